//! Searches by time in a journal whose times decrease.

use std::{
    os::unix::fs::PermissionsExt as _,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use refrain::clock::{Clock as _, DAY_MS, Millis};
use refrain::node::storage::{log::MemoryLog, memory::MemoryFiles};
use refrain::proto::v1::{
    Reason, ResetTimeRequest, SetOptInRequest, cluster_service_client::ClusterServiceClient,
};
use test_support::{
    builders::{email, evidence},
    expect, refrain,
};

use super::{
    preference_center::OffsetClock,
    principals::ADA,
    support::{Node, TOKEN_KEY},
    violated_requests::Shop,
};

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
    consent_for_100_days(&shop, ADA, 0).await;
    for (number, day) in [20, 40, 1, 41].into_iter().enumerate() {
        shop.clock.0.store(day * DAY_MS, Relaxed);
        shop.set("default", &format!("p{number}@example.com"), "sale", "out").await;
    }
    consent_for_100_days(&shop, BOB, 0).await;
    reset_to(&shop, 40 * DAY_MS).await;

    let address = shop.node.running.client_address.to_string();
    for (day, has_opt_out) in [(10, false), (30, true)] {
        let until = format!("--until={}", Millis(start.0 + day * DAY_MS).timestamp());
        let export = expect(&refrain(&address, &["audit", "export", &until]), 0);
        assert_eq!(export.contains("OPT_OUT"), has_opt_out, "day {day}: {export}");
    }
    // Ada's consent keeps its date, day 20. Bob's moves to eight days before the reset.
    assert_consent_ends(&shop, ADA, 120).await;
    assert_consent_ends(&shop, BOB, 132).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reset_without_a_correct_event_keeps_old_consents() {
    let clock = Arc::new(OffsetClock::default());
    clock.0.store(DAY_MS, Relaxed);
    let disk = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_with_clock(clock.clone(), disk.0.clone(), disk.1.clone(), |_| {}).await;
    let shop = Shop { node, clock, disk };
    consent_for_100_days(&shop, ADA, 31).await;
    consent_for_100_days(&shop, BOB, 0).await;
    reset_to(&shop, 0).await;
    assert_consent_ends(&shop, ADA, 70).await;
    assert_consent_ends(&shop, BOB, 92).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_reset_finds_the_correct_events_before_the_first() {
    let shop = Shop::start().await;
    consent_for_100_days(&shop, ADA, 3).await;
    shop.clock.0.store(2 * DAY_MS, Relaxed);
    consent_for_100_days(&shop, BOB, 0).await;
    reset_to(&shop, DAY_MS).await;
    reset_to(&shop, DAY_MS / 24).await;
    assert_consent_ends(&shop, ADA, 97).await;
    assert_consent_ends(&shop, BOB, 100).await;
}

/// Sets the clock's offset, and resets the cluster's time to it.
async fn reset_to(shop: &Shop, offset_ms: u64) {
    shop.clock.0.store(offset_ms, Relaxed);
    let request = ResetTimeRequest { now: Some(shop.clock.now().timestamp()) };
    let mut cluster = ClusterServiceClient::new(shop.node.channel.clone());
    assert!(cluster.reset_time(request).await.unwrap().get_ref().changed);
}

/// Asserts that a consent ends within a day of `day`. Check in order, because time cannot go back.
async fn assert_consent_ends(shop: &Shop, address: &str, day: u64) {
    for (day, reason) in [(day - 1, Reason::OptedIn), (day + 1, Reason::ConsentEnded)] {
        shop.clock.0.store(day * DAY_MS, Relaxed);
        let response = shop.node.check(address, "profiling").await;
        assert_eq!(response.reason(), reason, "day {day}: {address}");
    }
}

async fn consent_for_100_days(shop: &Shop, address: &str, days_ago: u64) {
    let request = SetOptInRequest {
        expressed_at: Some(Millis(shop.clock.now().0 - days_ago * DAY_MS).timestamp()),
        identifiers: vec![email(address)],
        purposes: vec!["profiling".to_owned()],
        evidence: Some(evidence("ticked the box")),
        valid_for_days: 100,
        ..SetOptInRequest::default()
    };
    shop.node.preferences().set_opt_in(request).await.unwrap();
}
