//! Validation of a stamp against the data, the clock and the current rules.

use super::*;

#[tokio::test]
async fn global_changes_invalidate_stamps_and_schema_floors_apply() {
    let node = Fake::start();
    seed_model(&node);
    let client = builder(&[&node], &ManualClock::at_noon()).schema_version(1).build().unwrap();
    let live = live(&client).await;
    wait_allowed(&live, 1, 1).await;
    for kind in [i32::from(EventKind::FeatureLevel), 4_711] {
        let revision = node.model().record(kind, &[]);
        wait_denied(&live, 1, revision - 1, |reason| {
            matches!(reason, NoGoAhead::RulesChanged { .. })
        })
        .await;
        wait_allowed(&live, 1, revision).await;
    }
    let raised = {
        let mut model = node.model();
        model.purposes.get_mut(PURPOSE).unwrap().schema_floor = 2;
        model.record(EventKind::SchemaFloor.into(), &[])
    };
    // The stamp was issued to a service that meets the new minimum schema version, 2. This client
    // was built for schema version 1, so it must reject the stamp.
    let too_old = |reason: &NoGoAhead| {
        let expected = NoGoAhead::SchemaTooOld { built: 1, needed: 2 };
        *reason == expected
    };
    wait_denied(&live, 1, raised, too_old).await;
    node.model().purposes.clear();
    let removed = node.model().record(EventKind::Purpose.into(), &[]);
    wait_denied(&live, 1, removed, |reason| *reason == NoGoAhead::PurposeUnknown).await;
    assert_all_denied(&live, removed);
}

fn assert_all_denied(live: &LiveStamps, last: u64) {
    for revision in 0..=last {
        assert!(check_stamp(live, 1, revision).is_err(), "{revision}");
    }
}

#[tokio::test]
async fn mismatched_or_forged_stamp_is_denied() {
    let node = Fake::start();
    seed_model(&node);
    let live = live(&builder(&[&node], &ManualClock::at_noon()).build().unwrap()).await;
    let genuine = stamp(1, 1, |_| ());
    let own = token(1);
    let other = token(2);
    let ahead = live.check_now(&genuine, WANTED, Whose::Token(&own));
    let printed = format!("{ahead:?}");
    assert!(printed.contains("revision: 1"), "{printed}");
    assert!(!printed.contains(&own), "{printed}");
    assert!(live.check_now(&genuine, WANTED, Whose::Token(&own)).is_ok());
    assert!(live.check_now(&genuine, WANTED, Whose::TheStamps).is_ok());
    let result = live.check_now(&genuine, WANTED, Whose::Token(&other));
    assert_eq!(result, Err(NoGoAhead::SubjectDiffers));
    let wanted = |namespace, purpose| Wanted { namespace, purpose };
    for (wanted, reason) in [
        (wanted("acme", PURPOSE), Denied::NamespaceDiffers),
        (wanted("", "marketing"), Denied::PurposeDiffers),
        (wanted("default", "marketing.email.weekly"), Denied::PurposeDiffers),
    ] {
        let result = live.check_now(&genuine, wanted, Whose::Token(&own));
        assert_eq!(result, Err(NoGoAhead::Stamp(reason)));
    }
    let forged = SigningKey::new(&[8; 32]);
    let forged = forged.sign(&Claims {
        cluster_id: hex::encode(CLUSTER),
        subject: token(1),
        tokens: vec![token(1)],
        namespace: "default".to_owned(),
        purposes: vec![PURPOSE.to_owned()],
        decision: Stamped::Allow,
        revision: 1,
        service: String::new(),
        issued_at: seconds(),
        expires_at: seconds() + 900,
        decision_id: String::new(),
    });
    for bad in [
        forged.unwrap(),
        stamp(1, 1, |claims| claims.cluster_id = "ab".repeat(16)),
        stamp(1, 1, |claims| claims.decision = Stamped::Deny),
        genuine.replace('.', "+"),
        String::new(),
        "x".repeat(100_000),
    ] {
        let result = live.check(&bad, WANTED, Whose::TheStamps).await;
        assert!(matches!(result, Err(NoGoAhead::Stamp(_))), "{result:?}");
    }
}

#[tokio::test]
async fn wrong_clock_does_not_extend_stamp_lifetime() {
    let node = Fake::start();
    seed_model(&node);
    let wall = ManualClock::at_noon();
    let live = live(&builder(&[&node], &wall).build().unwrap()).await;
    wait_allowed(&live, 1, 1).await;
    let expired = |reason: &NoGoAhead| *reason == NoGoAhead::Stamp(StampError::Expired.into());
    // Fifteen minutes pass on the nodes while the client's clock is frozen.
    node.model().seconds = 899;
    wait_allowed(&live, 1, 1).await;
    node.model().seconds = 900;
    wait_denied(&live, 1, 1, expired).await;
    // The nodes' clock is set back while the client's clock advances.
    node.model().seconds = 0;
    wait_allowed(&live, 1, 1).await;
    wall.advance(900);
    wait_denied(&live, 1, 1, expired).await;
    // After a clock jump, all stamps are denied until the next update from a node. Fresh stamps are
    // then accepted using the new time.
    let fresh = stamp(1, 1, |claims| {
        claims.issued_at += 900;
        claims.expires_at += 900;
    });
    let try_check = || live.check_now(&fresh, WANTED, Whose::TheStamps).ok();
    let _ = until("a fresh stamp is accepted", try_check).await;
}

#[tokio::test]
async fn stamps_of_unwatched_namespaces_are_denied() {
    let node = Fake::start();
    seed_model(&node);
    let client = builder(&[&node], &ManualClock::at_noon()).build().unwrap();
    let watching = client.live_stamps().heartbeat(HEARTBEAT).namespace("acme").start().unwrap();
    let check_in = |namespace: &'static str| {
        let stamp = stamp(1, 1, |claims| claims.namespace = namespace.to_owned());
        let wanted = Wanted { namespace, purpose: PURPOSE };
        watching.check_now(&stamp, wanted, Whose::TheStamps)
    };
    let _ = until("a stamp for acme is accepted", || check_in("acme").ok()).await;
    assert_eq!(check_in("default"), Err(NoGoAhead::NamespaceNotWatched));
}

#[tokio::test]
async fn invalid_heartbeat_interval_is_rejected() {
    let node = Fake::start();
    let client = node.client();
    for heartbeat in [Duration::ZERO, Duration::from_millis(99), Duration::from_secs(6)] {
        assert!(client.live_stamps().heartbeat(heartbeat).start().is_err());
    }
}

#[tokio::test]
async fn reader_verifies_signatures_and_caches_keys() {
    let node = Fake::start();
    let client = builder(&[&node], &ManualClock::at_noon()).build().unwrap();
    let stamps = client.stamps();
    let genuine = stamp(1, 7, |_| ());
    // No key is registered yet, so the signing key is unknown.
    let unknown = Err(NoGoAhead::Stamp(StampError::UnknownKey.into()));
    assert_eq!(stamps.read(&genuine, WANTED).await, unknown);
    assert_eq!(node.calls(), 1);
    // An immediate second read does not fetch the keys again.
    seed_model(&node);
    assert_eq!(stamps.read(&genuine, WANTED).await, unknown);
    assert_eq!(node.calls(), 1);
    let started = Instant::now();
    let read = loop {
        if let Ok(read) = stamps.read(&genuine, WANTED).await {
            break read;
        }
        assert!(started.elapsed() < TIMEOUT);
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!((read.revision(), read.tokens()), (7, &[token(1)][..]));
    assert_eq!(node.calls(), 2);
    let denied = stamp(1, 7, |claims| claims.decision = Stamped::Deny);
    let stamped_deny = Err(NoGoAhead::Stamp(Denied::Said { revision: 7 }));
    assert_eq!(stamps.read(&denied, WANTED).await, stamped_deny);
    // The keys are cached, so the read succeeds without a node.
    node.kill();
    assert!(stamps.read(&genuine, WANTED).await.is_ok());
    let result = client.stamps().read(&genuine, WANTED).await;
    assert!(matches!(result, Err(NoGoAhead::KeysUnread(_))), "{result:?}");
}

#[tokio::test]
async fn concurrent_readers_share_one_key_request() {
    let node = Fake::start();
    seed_model(&node);
    let readers = 20;
    node.fail((0..readers).map(|_| Fault::Hang));
    // The client waits at least one second between key requests. Set the deadline above one second,
    // so that a second request would be observed if the readers failed to share the first.
    let client = builder(&[&node], &ManualClock::at_noon())
        .deadline(Duration::from_millis(1_300))
        .build()
        .unwrap();
    let stamps = client.stamps();
    let genuine = stamp(1, 7, |_| ());
    let reads = (0..readers).map(|_| stamps.read(&genuine, WANTED));
    for read in futures::future::join_all(reads).await {
        assert!(matches!(read, Err(NoGoAhead::KeysUnread(_))), "{read:?}");
    }
    assert_eq!(node.calls(), 1);
}
