//! The tables of written types and of mistakes, and the type settings.

use crate::{fixtures::*, *};

fn write(harness: &mut StateHarness, number: u8, kind: &str) {
    let tokens = vec![SubjectToken {
        identifier_type: IdentifierType::parse(kind).unwrap(),
        ..subject(number)
    }];
    let (id, namespace) = (harness.next_request_id(), Namespace::default_namespace());
    let set = SetPreference::new_opt_out(id, namespace, tokens, names(&["sale"]), Signal::User);
    harness.send(Body::SetPreference(set)).unwrap();
}

fn settings(state: &State) -> TokenSettings {
    state.token_settings(&Namespace::default_namespace())
}

fn update(
    harness: &mut StateHarness,
    alias: Option<&str>,
    parent: Option<&str>,
) -> ConfigureNamespace {
    ConfigureNamespace {
        request_id: harness.next_request_id(),
        settings: NamespaceSettings {
            parent: parent.map(|name| Parent::parse(name).unwrap()),
            types: TypeSettings::parse(&[], alias.map(str::to_owned).as_slice(), &[]).unwrap(),
            ..unchanged_settings(Namespace::default_namespace())
        },
    }
}

fn configure(harness: &mut StateHarness, alias: Option<&str>, parent: Option<&str>) {
    let update = update(harness, alias, parent);
    harness.send(Body::ConfigureNamespace(update)).unwrap();
}

fn approve(harness: &mut StateHarness, alias: Option<&str>, parent: Option<&str>) {
    let change = ProposedChange::Settings(update(harness, alias, parent).settings);
    let id = registry_event_id(&harness.propose("one", change));
    harness.approve("other", id, ChangeKind::Registry).unwrap();
}

#[test]
fn no_type_is_unknown_until_earlier_events_are_scanned() {
    let mut harness = StateHarness::at_level(15);
    write(&mut harness, 1, "patron");
    assert_eq!(settings(&harness.state).types, TypeRules::default());
    let (to, mut history) = (
        harness.state.revision(),
        TypeHistory {
            namespace: Namespace::default_namespace(),
            written: Vec::new(),
            has_left_parent: false,
        },
    );
    harness.events.iter().for_each(|event| history.add(event));
    harness.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 16 })).unwrap();
    write(&mut harness, 2, "card");
    harness.state = restored(&harness.state);
    assert!(!settings(&harness.state).types.is_new("user_id"));

    harness
        .send(Body::BackfillTypes(BackfillTypes { after: 0, to, found: vec![history] }))
        .unwrap();
    let types = settings(&restored(&harness.state)).types;
    assert_eq!(["patron", "card", "user_id"].map(|name| types.is_new(name)), [false, false, true]);
}

#[test]
fn misplaced_identifiers_are_not_stored_and_leave_room_for_types() {
    let mut harness = StateHarness::new();
    for number in 0..100 {
        write(&mut harness, number, &format!("lovelace{number}"));
    }
    write(&mut harness, 100, "card");
    let written = &harness.state.written_types()[0].types;
    assert_eq!((written.len(), &*written[64]), (65, "card"));
    assert!(
        !harness.state.chunks().any(|chunk| String::from_utf8_lossy(&chunk).contains("lovelace"))
    );
}

#[test]
fn flood_of_checksums_evicts_no_named_mistake() {
    let source = |name: &str| MistakeSource {
        namespace: Namespace::default_namespace(),
        service: service("shop"),
        kind: MistakeKind::TypeUnknown,
        label: TypeLabel::of(name),
    };
    let mut mistakes = Mistakes::<4>::default();
    mistakes.add(source("user_id"), 1, Millis(1));
    (2..50).for_each(|number| mistakes.add(source(&format!("u{number}")), 9, Millis(number)));
    let mistakes: Vec<_> = mistakes.rows().collect();
    assert_eq!((mistakes.len(), &mistakes[3].source), (4, &source("user_id")));

    let mut harness = StateHarness::new();
    let report = ReportUsage {
        node_id: 1,
        start: 1,
        number: 1,
        services: Vec::new(),
        lifted: Vec::new(),
        mistakes,
    };
    for _ in 0..2 {
        harness.send(Body::ReportUsage(report.clone())).unwrap();
    }
    let state = restored(&harness.state);
    assert_eq!(state.mistakes(Vec::new(), state.log_time())[3].calls, 1);
    assert_eq!(state.mistakes(Vec::new(), Millis(state.log_time().0 + DAY + 1)), []);
}

#[test]
fn restore_to_an_earlier_point_keeps_a_later_alias() {
    let mut harness = StateHarness::new();
    let (point, digest) = (harness.events.len(), settings(&harness.state).digest());
    configure(&mut harness, Some("user_id=account"), None);
    assert_ne!(settings(&restored(&harness.state)).digest(), digest);
    approve(&mut harness, Some("none"), None);
    assert_eq!(settings(&restored(&harness.state)).digest(), digest);
    let (state, _) = rewound(&harness, point).unwrap();
    assert_eq!(settings(&state).types.aliases().count(), 1);
}

#[test]
fn extended_token_is_accepted_after_leaving_the_parent() {
    let mut harness = StateHarness::new();
    harness.add_namespace("company").unwrap();
    let mut parent_token = [0; 18];
    parent_token[1] = 1;
    let tokens = vec![SubjectToken { parent_token: Some(parent_token), ..subject(1) }];
    assert!(settings(&harness.state).own_parts(tokens.clone()).is_err());
    configure(&mut harness, None, Some("company"));
    approve(&mut harness, None, Some("-"));
    assert_eq!(settings(&restored(&harness.state)).own_parts(tokens.clone()).unwrap(), tokens);
}

#[test]
fn repeated_opt_out_beats_an_earlier_opt_in_under_another_spelling() {
    let mut harness = StateHarness::at_level(15);
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_in(&[2], &["marketing.email"]).unwrap();
    let tokens = [subject(1), SubjectToken { role: TokenRole::Alternate, ..subject(2) }];
    let reason =
        |state: &State| decide(state, "default", &tokens, "marketing.email").unwrap().reason;
    assert_eq!(reason(&harness.state), Reason::OptedIn);
    harness.now += 1_000;
    harness.opt_out(&[1], &["marketing"]).unwrap();
    assert_eq!(reason(&harness.state), Reason::OptedIn);
    harness.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 16 })).unwrap();
    assert_eq!(reason(&harness.state), Reason::OptedOut);
}

#[test]
fn custom_synonyms_are_reported_once_until_joined() {
    let mut harness = StateHarness::new();
    write(&mut harness, 1, "customer_id");
    write(&mut harness, 2, "user_id");
    assert_eq!(harness.state.written_types()[0].synonyms, ["customer_id=user_id"]);
    configure(&mut harness, Some("customer_id=user_id"), None);
    assert_eq!(harness.state.written_types()[0].synonyms, [""; 0]);
}
