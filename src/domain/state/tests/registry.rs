//! Tests for cluster creation, purposes, namespaces and the feature level.

use crate::{fixtures::*, limits, *};

#[test]
fn cluster_is_created_only_once() {
    let mut harness = StateHarness::empty();
    assert_eq!(rejection_reason(&harness.opt_out(&[1], &["sale"])), "CLUSTER_NOT_INITIALISED");
    assert_eq!(rejection_reason(&harness.add_namespace("x")), "CLUSTER_NOT_INITIALISED");
    assert_eq!(
        harness.send(create_command(FEATURE_LEVEL)),
        Ok(CommandOutcome::Done { revision: 1 })
    );
    assert_eq!(
        rejection_reason(&harness.send(create_command(FEATURE_LEVEL))),
        "CLUSTER_ALREADY_INITIALISED"
    );
    assert_eq!(harness.state.cluster_id(), Some([7; 16]));
    assert_eq!(harness.state.key_fingerprint(), Some(KeyFingerprint([8; 16])));
    assert_eq!(harness.state.feature_level(), FEATURE_LEVEL);
    assert_eq!(harness.state.registry().schema_version(), 1);
    assert!(harness.state.registry().purposes().all(|p| p.schema_version == 1));
    assert_eq!(harness.events[0].kind, EventKind::Created);
}

#[test]
fn invalid_creation_leaves_state_empty() {
    let bad = |change: &dyn Fn(&mut Create)| {
        let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
        change(&mut create);
        let mut harness = StateHarness::empty();
        let reason = rejection_reason(&harness.send(Body::Create(create)));
        assert_eq!(harness.state.revision(), 0);
        assert_eq!(harness.state.cluster_id(), None);
        assert_eq!(harness.state.hash(), State::default().hash());
        reason
    };
    assert_eq!(bad(&|c| c.purposes.push(purpose("a.b"))), "PARENT_UNKNOWN");
    assert_eq!(bad(&|c| c.purposes.push(purpose("sale"))), "DUPLICATE_PURPOSE");
    assert_eq!(bad(&|c| c.namespaces.push(Namespace::default_namespace())), "STATE_INCONSISTENT");
    assert_eq!(bad(&|c| c.purposes[0].schema_version = 1), "PURPOSE_INVALID");
    assert_eq!(bad(&|c| c.feature_level = 0), "FEATURE_LEVEL_UNKNOWN");
    assert_eq!(bad(&|c| c.feature_level = FEATURE_LEVEL + 1), "FEATURE_LEVEL_UNKNOWN");
    let many = || (0..=limits::PURPOSES_AT_CREATION).map(|n| purpose(&format!("p{n}")));
    assert_eq!(bad(&|c| c.purposes = many().collect()), "REGISTRY_FULL");
}

#[test]
fn put_purpose_is_idempotent() {
    let mut harness = StateHarness::new();
    let reply = harness.put(purpose("games"));
    let Ok(CommandOutcome::Registry { event_id, revision: 2, changed: true, purpose: Some(put) }) =
        reply
    else {
        panic!("{reply:?}");
    };
    assert_eq!(event_id, Some(harness.events[1].id));
    assert_eq!(put.schema_version, 2);
    let again = harness.put(purpose("games"));
    assert!(matches!(
        again,
        Ok(CommandOutcome::Registry {
            event_id: None,
            revision: 2,
            changed: false,
            purpose: Some(_)
        })
    ));
    harness.opt_out(&[1], &["games"]).unwrap();
    assert_eq!(harness.reason(&[1], "games"), Reason::OptedOut);
    assert_eq!(rejection_reason(&harness.put(purpose("ai_training"))), "WIDENS_ALLOW");
}

#[test]
fn essential_purpose_can_become_non_essential() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["*"]).unwrap();
    harness.put(purpose("service.legal")).unwrap();
    assert_eq!(harness.reason(&[1], "service.legal"), Reason::OptedOut);
}

#[test]
fn namespaces_are_isolated() {
    let mut harness = StateHarness::new();
    assert!(matches!(
        harness.add_namespace("other"),
        Ok(CommandOutcome::Registry {
            event_id: Some(_),
            revision: 2,
            changed: true,
            purpose: None
        })
    ));
    assert!(matches!(
        harness.add_namespace("other"),
        Ok(CommandOutcome::Registry { event_id: None, revision: 2, changed: false, purpose: None })
    ));
    let names: Vec<_> = harness.state.namespaces().map(Namespace::as_str).collect();
    assert_eq!(names, ["default", "other"]);
    let mut set = harness.preference(Change::OptOut, &[1], &["sale"]);
    set.namespace = Namespace::parse("other").unwrap();
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::DefaultAllow);
}

#[test]
#[ignore = "slow: .ci/run"]
fn registry_size_is_limited() {
    let mut harness = StateHarness::new();
    for n in 0..limits::MAX_PURPOSES - default_purposes().len() {
        harness.put(purpose(&format!("p{n}"))).unwrap();
    }
    assert_eq!(rejection_reason(&harness.put(purpose("one_too_many"))), "REGISTRY_FULL");
    harness.opt_out(&[1], &["p4000"]).unwrap();
    assert_eq!(harness.reason(&[1], "p4000"), Reason::OptedOut);
    for n in 0..limits::MAX_NAMESPACES - 1 {
        harness.add_namespace(&format!("n{n}")).unwrap();
    }
    assert_eq!(rejection_reason(&harness.add_namespace("one_too_many")), "REGISTRY_FULL");
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(restored.hash(), harness.state.hash());
}

#[test]
fn feature_level_rises_only_to_supported_levels() {
    // Use feature level 0 to simulate a cluster created by an older version.
    let mut harness = StateHarness::new();
    let mut created = harness.events[0].clone();
    if let Detail::Created(create) = &mut created.detail {
        create.feature_level = 0;
    }
    harness.state = State::default();
    harness.state.fold(&created).unwrap();
    let raise = |level| Body::RaiseFeatureLevel(RaiseFeatureLevel { level });
    assert_eq!(rejection_reason(&harness.send(raise(FEATURE_LEVEL + 1))), "FEATURE_LEVEL_UNKNOWN");
    assert_eq!(harness.send(raise(1)), Ok(CommandOutcome::Done { revision: 2 }));
    assert_eq!(harness.state.feature_level(), 1);
    assert_eq!(harness.send(raise(1)), Ok(CommandOutcome::Done { revision: 2 }));
    assert_eq!(harness.events.last().unwrap().detail, Detail::FeatureLevel(1));
}

#[test]
fn inconsistent_event_leaves_state_unchanged() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let event = harness.events[1].clone();
    let mut state = State::default();
    assert_eq!(state.fold(&event).unwrap_err().reason(), "STATE_INCONSISTENT");
    state.fold(&harness.events[0]).unwrap();
    let before = state.hash();
    let changed = |change: &dyn Fn(&mut Event)| {
        let mut other = event.clone();
        change(&mut other);
        other
    };
    for bad in [
        changed(&|event| event.revision = 3),
        changed(&|event| event.namespace = None),
        changed(&|event| event.namespace = Some(Namespace::parse("x").unwrap())),
        changed(&|event| event.purposes.push(name("nothing"))),
        changed(&|event| event.detail = Detail::FeatureLevel(1)),
        changed(&|event| event.kind = EventKind::FeatureLevel),
    ] {
        assert!(state.fold(&bad).is_err(), "{bad:?}");
        assert_eq!(state.hash(), before);
    }
    state.fold(&event).unwrap();
    assert_eq!(state.hash(), harness.state.hash());
}

#[test]
fn purpose_records_revision_of_last_semantic_change() {
    let mut harness = StateHarness::new();
    let since = |harness: &StateHarness, text: &str| {
        harness.state.registry().get(&name(text)).unwrap().since
    };
    assert_eq!(since(&harness, "sale"), 1);
    harness.put(purpose("games")).unwrap();
    assert_eq!(since(&harness, "games"), 2);
    let reworded = Purpose { description: "Reworded.".to_owned(), ..purpose("games") };
    harness.put(reworded.clone()).unwrap();
    assert_eq!(since(&harness, "games"), 2);
    let denied = Purpose { default_deny: true, ..reworded };
    harness.put(denied).unwrap();
    assert_eq!(since(&harness, "games"), 4);
}

#[test]
fn legacy_purposes_are_dated_once() {
    let mut harness = StateHarness::at_level(2);
    harness.put(purpose("games")).unwrap();
    harness.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 3 })).unwrap();
    harness.put(purpose("chess")).unwrap();
    let date = |harness: &mut StateHarness, dates: &[(&str, Revision)]| {
        let dates = dates.iter().map(|(text, since)| (name(text), *since));
        let purposes = dates.collect();
        let before = harness.events.len();
        harness.send(Body::DatePurposes(DatePurposes { purposes })).unwrap();
        let kinds = harness.events[before..].iter().map(|event| event.kind);
        kinds.collect::<Vec<_>>()
    };
    let since = |harness: &StateHarness, text: &str| {
        harness.state.registry().get(&name(text)).unwrap().since
    };
    assert_eq!((since(&harness, "games"), since(&harness, "chess")), (0, 4));
    // The backfill of `since` skips an entry if the purpose is unknown, if its `since` is already
    // set, or if the given revision does not exist yet.
    let dates = [("sale", 1), ("games", 2), ("chess", 1), ("nothing", 1), ("sharing", 99)];
    let emitted = date(&mut harness, &dates);
    assert_eq!(emitted, [EventKind::Purpose; 2]);
    assert_eq!(date(&mut harness, &dates), []);
    let found = ["sale", "games", "chess", "sharing"].map(|text| since(&harness, text));
    assert_eq!(found, [1, 2, 4, 0]);
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert!(restored.registry().purposes().eq(harness.state.registry().purposes()));
}

#[test]
fn empty_also_denied_by_keeps_existing_entries() {
    let mut harness = StateHarness::new();
    let denied_by =
        |others: &[&str]| Purpose { also_denied_by: names(others), ..purpose("profiling") };
    let denied = |others: &[&str]| Purpose { default_deny: true, ..denied_by(others) };
    harness.put(denied(&["marketing", "sale"])).unwrap();
    harness.put(denied(&[])).unwrap();
    let named = |harness: &StateHarness| {
        let registry = harness.state.registry();
        registry.get(&name("profiling")).unwrap().also_denied_by.clone()
    };
    assert_eq!(named(&harness), names(&["sale", "marketing"]));
    assert_eq!(rejection_reason(&harness.put(denied(&["sale"]))), "WIDENS_ALLOW");
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Purpose(denied(&[]))));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
    assert_eq!(named(&harness), []);
}
