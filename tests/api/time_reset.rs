//! Searches by time in a journal whose times decrease.

use std::{os::unix::fs::PermissionsExt as _, sync::atomic::Ordering::Relaxed};

use refrain::clock::{Clock as _, DAY_MS, Millis};
use test_support::{expect, refrain};

use super::{principals::ADA, support::TOKEN_KEY, violated_requests::Shop};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_and_restore_include_events_from_a_fast_clock() {
    let shop = Shop::start().await;
    let tomorrow = Millis(shop.clock.now().0 + DAY_MS);
    let until = format!("--until={}", tomorrow.timestamp());
    shop.clock.0.store(9 * DAY_MS, Relaxed);
    shop.set("default", ADA, "sale", "in").await;
    shop.clock.0.store(0, Relaxed);
    let address = shop.node.running.client_address.to_string();
    let run = |words: &[&str]| expect(&refrain(&address, words), 0);
    run(&["cluster", "reset-time"]);
    assert!(run(&["audit", "export", &until]).contains("OPT_IN"));

    let since = until.replace("until", "since");
    assert!(!run(&["audit", "export", &since]).contains("OPT_IN"));

    let dir = tempfile::tempdir().unwrap();
    let [backup, key, token_key, data] = ["backup", "backup.key", "token.key", "data"]
        .map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&token_key, hex::encode(TOKEN_KEY)).unwrap();
    std::fs::set_permissions(&token_key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let recipient = run(&["backup", "key", &key]);
    run(&["backup", &backup, "--recipient", recipient.trim()]);
    let restore = ["restore", &backup, "--data", &data, &until];
    let keys = [
        "--key",
        &key,
        "--token-key-file",
        &token_key,
        "--output=json",
    ];
    let restored: serde_json::Value =
        serde_json::from_str(&run(&[restore, keys].concat())).unwrap();
    let until = restored["until_revision"].as_u64().unwrap();
    assert_eq!(restored["revision"], until + 1, "no event was replayed");
}
