//! Searches by time in a journal whose times decrease.

use std::{os::unix::fs::PermissionsExt as _, sync::atomic::Ordering::Relaxed};

use refrain::clock::{Clock as _, DAY_MS, Millis};
use refrain::proto::v1::{
    Reason, ResetTimeRequest, SetOptInRequest, cluster_service_client::ClusterServiceClient,
};
use test_support::{
    builders::{email, evidence},
    expect, refrain,
};

use super::{principals::ADA, support::TOKEN_KEY, violated_requests::Shop};

const BOB: &str = "bob@example.com";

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
    let keys = ["--key", &key, "--token-key-file", &token_key, "--output=json"];
    let restored: serde_json::Value =
        serde_json::from_str(&run(&[restore, keys].concat())).unwrap();
    let until = restored["until_revision"].as_u64().unwrap();
    assert_eq!(restored["revision"], until + 1, "no event was replayed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reset_after_a_slow_clock_spares_old_events() {
    let shop = Shop::start().await;
    let start = shop.clock.now();
    shop.clock.0.store(20 * DAY_MS, Relaxed);
    consent_for_100_days(&shop, ADA).await;
    for (number, day) in [20, 40, 1, 41].into_iter().enumerate() {
        shop.clock.0.store(day * DAY_MS, Relaxed);
        shop.set("default", &format!("p{number}@example.com"), "sale", "out").await;
    }
    consent_for_100_days(&shop, BOB).await;
    shop.clock.0.store(40 * DAY_MS, Relaxed);
    let address = shop.node.running.client_address.to_string();
    let mut cluster = ClusterServiceClient::connect(format!("http://{address}")).await.unwrap();
    let now = Some(shop.clock.now().timestamp());
    assert!(cluster.reset_time(ResetTimeRequest { now }).await.unwrap().get_ref().changed);

    for (day, has_opt_out) in [(10, false), (30, true)] {
        let until = format!("--until={}", Millis(start.0 + day * DAY_MS).timestamp());
        let export = expect(&refrain(&address, &["audit", "export", &until]), 0);
        assert_eq!(export.contains("OPT_OUT"), has_opt_out, "day {day}: {export}");
    }
    // Ada's consent keeps its date, day 20. Bob's moves back to that day's last event.
    for (day, reason) in [(119, Reason::OptedIn), (125, Reason::ConsentEnded)] {
        shop.clock.0.store(day * DAY_MS, Relaxed);
        for person in [ADA, BOB] {
            let response = shop.node.check(person, "profiling").await;
            assert_eq!(response.reason(), reason, "day {day}: {person}");
        }
    }
}

async fn consent_for_100_days(shop: &Shop, address: &str) {
    let request = SetOptInRequest {
        identifiers: vec![email(address)],
        purposes: vec!["profiling".to_owned()],
        evidence: Some(evidence("ticked the box")),
        valid_for_days: 100,
        ..SetOptInRequest::default()
    };
    shop.node.preferences().set_opt_in(request).await.unwrap();
}
