//! Tests for browser signals, which are stored separately from stated preferences. A signal opts
//! the person out until they explicitly opt in.

use crate::{fixtures::*, *};

#[test]
fn signal_opts_out_of_configured_purposes() {
    let mut harness = StateHarness::new();
    let reply = harness.gpc(&[1]);
    let Ok(CommandOutcome::Signal { recorded, purposes }) = &reply else { panic!("{reply:?}") };
    assert!(recorded.changed);
    assert_eq!(*purposes, names(&["sale", "sharing", "advertising.targeted"]));
    for purpose in ["sale", "sharing", "advertising.targeted"] {
        assert_eq!(harness.reason(&[1], purpose), Reason::OptedOut);
    }
    assert_eq!(harness.reason(&[1], "analytics"), Reason::DefaultAllow);

    let configure = |harness: &mut StateHarness, purposes: &[&str]| {
        let body = Body::ConfigureNamespace(ConfigureNamespace {
            request_id: harness.next_request_id(),
            settings: NamespaceSettings {
                gpc_purposes: names(purposes),
                ..unchanged_settings(Namespace::default_namespace())
            },
        });
        harness.send(body)
    };
    // Adding GPC purposes, or replacing a purpose with its parent, only denies more processing, so
    // no approval is needed.
    let more = ["sale", "sharing", "advertising", "analytics"];
    registry_event_id(&configure(&mut harness, &more));
    let again = configure(&mut harness, &more).unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    harness.gpc(&[2]).unwrap();
    for purpose in ["analytics", "sale", "advertising.targeted"] {
        assert_eq!(harness.reason(&[2], purpose), Reason::OptedOut);
    }
    registry_event_id(&configure(&mut harness, &["*"]));
    harness.gpc(&[3]).unwrap();
    assert_eq!(harness.reason(&[3], "marketing"), Reason::OptedOut);
    assert_eq!(rejection_reason(&configure(&mut harness, &["service"])), "PURPOSE_ESSENTIAL");
    assert_eq!(rejection_reason(&configure(&mut harness, &[])), "PURPOSES_REQUIRED");
}

#[test]
fn signal_overrides_only_older_opt_ins() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["sale"]).unwrap();
    let (signal, ..) = preference_outcome(&harness.gpc(&[1]));
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);

    harness.opt_in(&[1], &["sale"]).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
    // The browser keeps sending the signal. Repeated signals must not cancel the opt-in to `sale`,
    // even a day later. They renew only the opt-outs for the other purposes.
    for later in [1, DAY] {
        harness.now += later;
        harness.gpc(&[1]).unwrap();
        assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
        assert_eq!(harness.reason(&[1], "sharing"), Reason::OptedOut);
    }
    let event = harness.events.last().unwrap();
    assert_eq!(event.purposes, names(&["sharing", "advertising.targeted"]));

    // Once the person has opted in to every GPC purpose, a signal emits no event.
    harness.opt_in(&[1], &["sharing", "advertising.targeted"]).unwrap();
    harness.now += 2 * DAY;
    let events = harness.events.len();
    let (_, _, changed) = preference_outcome(&harness.gpc(&[1]));
    assert!(!changed);
    assert_eq!(harness.events.len(), events);
    // The opt-in and the signal are stored as separate records.
    let query = DecisionQuery {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[1]),
        purpose: &PurposeName::root(),
        service: &ServiceName::none(),
        schema_version: 0,
        min_revision: 0,
        at: Millis(0),
        region: None,
    };
    let records = harness.state.preferences(&query).unwrap().records;
    let sale: Vec<_> = records
        .iter()
        .filter(|(_, record)| record.purpose.as_str() == "sale")
        .map(|(_, record)| (record.change, record.from_signal))
        .collect();
    assert_eq!(sale, [(Change::OptIn, false), (Change::OptOut, true)]);
    assert!(records.iter().any(|(_, record)| record.event_id == signal));

    // An explicit opt-out overrides the opt-in.
    harness.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn gpc_is_accepted_only_through_report_signal() {
    let mut harness = StateHarness::new();
    let mut set = harness.preference(Change::OptOut, &[1], &["sale"]);
    set.signal = Signal::Gpc;
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(set))), "SIGNAL_INVALID");
    let report = Body::ReportSignal(ReportSignal {
        request_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1]),
        signal: Signal::User,
        schema_version: 0,
        service: ServiceName::none(),
        children: Vec::new(),
        opaque_key: None,
    });
    assert_eq!(rejection_reason(&harness.send(report)), "SIGNAL_INVALID");
}

#[test]
fn signal_skips_essential_purposes() {
    let mut harness = StateHarness::new();
    let essential = Purpose { essential: true, ..purpose("sale") };
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Purpose(essential)));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
    harness.gpc(&[1]).unwrap();
    assert_eq!(harness.reason(&[1], "sharing"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "sale"), Reason::Essential);
}

#[test]
fn narrowing_gpc_purposes_requires_approval() {
    let mut harness = StateHarness::new();
    harness.add_namespace("other").unwrap();
    for namespace in ["default", "other"].map(|text| Namespace::parse(text).unwrap()) {
        let signals = |harness: &StateHarness| {
            harness.state.namespace_settings(&namespace).unwrap().gpc_purposes
        };
        let settings = |purposes: &[&str]| NamespaceSettings {
            gpc_purposes: names(purposes),
            ..unchanged_settings(namespace.clone())
        };
        let configure = |harness: &mut StateHarness, purposes: &[&str]| {
            let request_id = harness.next_request_id();
            harness.send(Body::ConfigureNamespace(ConfigureNamespace {
                request_id,
                settings: settings(purposes),
            }))
        };
        let less = ["sale", "sharing"];
        assert_eq!(rejection_reason(&configure(&mut harness, &less)), "WIDENS_ALLOW");
        let beneath = ["sale", "sharing", "marketing"];
        assert_eq!(rejection_reason(&configure(&mut harness, &beneath)), "WIDENS_ALLOW");
        let more = ["sale", "sharing", "advertising"];
        let propose = |purposes: &[&str]| ProposedChange::Settings(settings(purposes));
        let reply = harness.propose("ann", propose(&more));
        assert_eq!(rejection_reason(&reply), "CHANGE_WIDENS_NOTHING");
        registry_event_id(&configure(&mut harness, &more));
        // If a purpose were replaced with its child, the signal would opt people out of fewer
        // purposes. This change requires approval, so applying it directly fails.
        let targeted = ["sale", "sharing", "advertising.targeted"];
        assert_eq!(rejection_reason(&configure(&mut harness, &targeted)), "WIDENS_ALLOW");

        let id = registry_event_id(&harness.propose("ann", propose(&less)));
        assert_eq!(signals(&harness), names(&more));
        let alone = harness.approve("ann", id, ChangeKind::Registry);
        assert_eq!(rejection_reason(&alone), "SECOND_PRINCIPAL_REQUIRED");
        registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
        assert_eq!(signals(&harness), names(&less));
        let event = harness.events.last().unwrap();
        assert_eq!(event.kind, EventKind::NamespaceSettings);
        assert_eq!(event.proposed_by, Principal::parse("ann").ok());
        assert_eq!(harness.state.pending_changes(Millis(0)).count(), 0);
    }
}

#[test]
fn settings_with_essential_purpose_survive_snapshot() {
    let mut harness = StateHarness::new();
    let request_id = harness.next_request_id();
    let configure = Body::ConfigureNamespace(ConfigureNamespace {
        request_id,
        settings: NamespaceSettings {
            gpc_purposes: names(&["sale", "sharing", "advertising.targeted"]),
            ..unchanged_settings(Namespace::default_namespace())
        },
    });
    harness.send(configure).unwrap();
    let essential = Purpose { essential: true, ..purpose("sale") };
    let change = registry_event_id(&harness.propose("ann", ProposedChange::Purpose(essential)));
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}
