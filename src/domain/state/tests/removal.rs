//! Tests for removing unreferenced purposes and namespaces.

use crate::{fixtures::*, *};

fn remove(harness: &mut StateHarness, text: &str) -> Result<CommandOutcome, Rejection> {
    let request_id = harness.next_request_id();
    harness.send(Body::RemovePurpose(RemovePurpose { request_id, purpose: name(text) }))
}

fn remove_namespace(harness: &mut StateHarness, text: &str) -> Result<CommandOutcome, Rejection> {
    let request_id = harness.next_request_id();
    harness.send(Body::RemoveNamespace(RemoveNamespace {
        request_id,
        namespace: Namespace::parse(text).unwrap(),
    }))
}

fn restored(harness: &StateHarness) -> State {
    let state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert!(state.chunks().eq(harness.state.chunks()));
    state
}

#[test]
fn removed_purpose_can_be_registered_again() {
    let mut harness = StateHarness::new();
    harness.put(purpose("gmaes")).unwrap();
    harness.put(purpose("games")).unwrap();
    remove(&mut harness, "gmaes").unwrap();
    assert_eq!(rejection_reason(&remove(&mut harness, "gmaes")), "PURPOSE_UNKNOWN");
    assert_eq!(rejection_reason(&remove(&mut harness, "*")), "PURPOSE_UNKNOWN");
    assert_eq!(rejection_reason(&harness.opt_out(&[1], &["gmaes"])), "PURPOSE_UNKNOWN");
    harness.state = restored(&harness);
    // Purposes registered after the removed one keep their IDs.
    harness.opt_out(&[1], &["games"]).unwrap();
    assert_eq!(harness.reason(&[1], "games"), Reason::OptedOut);
    harness.put(purpose("gmaes")).unwrap();
    assert_eq!(harness.reason(&[1], "gmaes"), Reason::DefaultAllow);
    remove(&mut harness, "gmaes").unwrap();
    let listed = harness.state.registry().purposes();
    assert_eq!(listed.filter(|purpose| purpose.name == name("gmaes")).count(), 0);
    restored(&harness);
}

/// A setup step that creates a reference to a purpose.
type AddReference<'a> = &'a dyn Fn(&mut StateHarness);

#[test]
fn referenced_purpose_cannot_be_removed() {
    let used: [(&str, AddReference); 8] = [
        ("for the purpose (2 in total)", &|harness| {
            harness.opt_out(&[1], &["games"]).unwrap();
            harness.opt_in(&[2], &["games"]).unwrap();
        }),
        ("has a child purpose (`games.chess`)", &|harness| {
            harness.put(purpose("games.chess")).unwrap();
        }),
        ("`analytics` lists the purpose", &|harness| {
            let put = Purpose { also_denied_by: names(&["games"]), ..purpose("analytics") };
            harness.put(put).unwrap();
        }),
        ("the purpose has a schema floor", &|harness| {
            let request_id = harness.next_request_id();
            let floor = SchemaFloor { purpose: Some(name("games")), version: 1 };
            let set = SetSchemaFloor { request_id, floor };
            harness.send(Body::SetSchemaFloor(set)).unwrap();
        }),
        ("Global Privacy Control applies to the purpose in the namespace `default`", &|harness| {
            let request_id = harness.next_request_id();
            let all = ["sale", "sharing", "advertising.targeted", "games"];
            let configure = ConfigureNamespace {
                request_id,
                settings: NamespaceSettings {
                    gpc_purposes: names(&all),
                    ..unchanged_settings(Namespace::default_namespace())
                },
            };
            harness.send(Body::ConfigureNamespace(configure)).unwrap();
        }),
        ("a proposed change refers to the purpose", &|harness| {
            let terms = terms(harness.now, 30, &["games"]);
            registry_event_id(&harness.propose("ann", ProposedChange::Override(terms)));
        }),
        ("an override applies to the purpose", &|harness| {
            let terms = terms(harness.now, 30, &["games"]);
            let id = registry_event_id(&harness.propose("ann", ProposedChange::Override(terms)));
            registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
        }),
        ("a proposed change refers to the purpose", &|harness| {
            let open = Purpose { also_denied_by: names(&["games"]), ..purpose("ai_training") };
            registry_event_id(&harness.propose("ann", ProposedChange::Purpose(open)));
        }),
    ];
    for (expected, used) in used {
        let mut harness = StateHarness::new();
        harness.put(purpose("games")).unwrap();
        used(&mut harness);
        let rejection = remove(&mut harness, "games").unwrap_err();
        assert_eq!(rejection.reason(), "STILL_IN_USE");
        assert!(rejection.to_string().contains(expected), "{rejection}");
    }
    // An unconfigured namespace uses the default GPC purposes, which include `sale`.
    assert_eq!(rejection_reason(&remove(&mut StateHarness::new(), "sale")), "STILL_IN_USE");
}

#[test]
fn relaxing_removed_purpose_requires_approval() {
    let mut harness = StateHarness::new();
    let denied = Purpose { default_deny: true, ..purpose("ai_training") };
    remove(&mut harness, "ai_training").unwrap();
    assert_eq!(rejection_reason(&harness.put(purpose("ai_training"))), "WIDENS_ALLOW");
    harness.put(denied.clone()).unwrap();
    remove(&mut harness, "ai_training").unwrap();
    let open = ProposedChange::Purpose(purpose("ai_training"));
    let id = registry_event_id(&harness.propose("ann", open));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
    remove(&mut harness, "ai_training").unwrap();
    harness.put(purpose("ai_training")).unwrap();

    let denied_by = Purpose { also_denied_by: names(&["marketing"]), ..purpose("games") };
    harness.put(denied_by).unwrap();
    remove(&mut harness, "games").unwrap();
    assert_eq!(rejection_reason(&harness.put(purpose("games"))), "WIDENS_ALLOW");
}

#[test]
fn indirectly_denied_child_purpose_cannot_be_removed() {
    let mut harness = StateHarness::new();
    let letters = Purpose {
        also_denied_by: names(&["advertising.targeted"]),
        ..purpose("marketing.letters")
    };
    harness.put(letters).unwrap();
    harness.opt_out(&[1], &["advertising"]).unwrap();
    harness.now += 1_000;
    harness.opt_in(&[1], &["marketing"]).unwrap();
    let rejection = remove(&mut harness, "marketing.letters").unwrap_err();
    assert!(rejection.to_string().contains("inherits opt-outs from those purposes"), "{rejection}");
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);

    // Removal is also blocked through a transitive `also_denied_by` chain.
    let denied_by =
        |text: &str, other: &str| Purpose { also_denied_by: names(&[other]), ..purpose(text) };
    let mut harness = StateHarness::new();
    harness.put(denied_by("texts", "sale")).unwrap();
    harness.put(denied_by("marketing.letters", "texts")).unwrap();
    harness.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(rejection_reason(&remove(&mut harness, "marketing.letters")), "STILL_IN_USE");
}

#[test]
fn only_unused_namespace_can_be_removed() {
    let mut harness = StateHarness::new();
    for text in ["ohter", "other", "linked"] {
        harness.add_namespace(text).unwrap();
    }
    remove_namespace(&mut harness, "ohter").unwrap();
    let again = remove_namespace(&mut harness, "ohter");
    assert_eq!(rejection_reason(&again), "NAMESPACE_UNKNOWN");
    let mut set = harness.preference(Change::OptOut, &[1], &["sale"]);
    set.namespace = Namespace::parse("other").unwrap();
    harness.send(Body::SetPreference(set)).unwrap();
    let link = LinkIdentifiers {
        request_id: harness.next_request_id(),
        namespace: Namespace::parse("linked").unwrap(),
        tokens: subjects(&[1, 2]),
        children: Vec::new(),
        region: None,
        may_allow: false,
    };
    harness.send(Body::LinkIdentifiers(link)).unwrap();
    harness.state = restored(&harness);
    assert_eq!(harness.state.namespaces().count(), 3);
    let denied = decide(&harness.state, "other", &subjects(&[1]), "sale");
    assert_eq!(denied.unwrap().reason, Reason::OptedOut);
    for (text, expected) in [
        ("other", "the namespace contains recorded preferences"),
        ("linked", "the namespace contains linked identifiers"),
        ("default", "it is the default namespace"),
    ] {
        let rejection = remove_namespace(&mut harness, text).unwrap_err();
        assert_eq!(rejection.reason(), "STILL_IN_USE");
        assert!(rejection.to_string().contains(expected), "{rejection}");
    }
    harness.add_namespace("ohter").unwrap();
    let allowed = decide(&harness.state, "ohter", &subjects(&[1]), "sale");
    assert_eq!(allowed.unwrap().reason, Reason::DefaultAllow);
}
