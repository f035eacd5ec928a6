//! Erasures in random histories with links, lists, parents and overrides.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};

use super::{
    company::{
        Check, Company, NAMESPACES, PEOPLE, PURPOSES, Step, Target, histories, namespace, token,
        token_in, verdicts,
    },
    gates,
};
use crate::{fixtures::*, *};

#[derive(Debug, Clone)]
enum Action {
    Step(Step),
    Erase { name: &'static str, person: u8, linked: bool, related: bool },
    Override(&'static str),
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let erase = (select(&NAMESPACES), select(&PEOPLE), any::<bool>(), any::<bool>());
    let added = prop_oneof![
        3 => erase.prop_map(|(name, person, linked, related)| Action::Erase { name, person, linked, related }),
        2 => select(&NAMESPACES).prop_map(Action::Override),
    ];
    (histories(), vec((any::<Index>(), added), 1..6)).prop_map(|(history, added)| {
        let mut actions: Vec<_> = history.into_iter().map(Action::Step).collect();
        for (at, action) in added {
            actions.insert(at.index(actions.len() + 1), action);
        }
        actions
    })
}

/// Builds the command as a node does.
fn erase_command(
    driven: &mut StateHarness,
    name: &str,
    person: u8,
    linked: bool,
    related: bool,
) -> ErasePerson {
    let (request_id, state, name) = (driven.next_request_id(), &driven.state, namespace(name));
    let parent = state.parent(&name).map(|(_, parent)| parent);
    let children = state.children(parent.as_ref().unwrap_or(&name));
    let others = parent.into_iter().chain(children).filter(|other| *other != name);
    let with_token = |other: Namespace| (other.clone(), vec![token(&other, person)]);
    ErasePerson {
        request_id,
        tokens: vec![token_in(state, &name, person)],
        linked,
        related: others.filter(|_| related).map(with_token).collect(),
        children: state.children(&name).into_iter().filter(|_| !related).map(with_token).collect(),
        namespace: name,
        scope_digest: 0,
        counts: None,
        other_identifiers: 0,
        several_accounts: true,
        whole_person: false,
    }
}

/// Tokens with their namespaces, because a child can also have records under the parent's tokens.
type Tokens = BTreeSet<(Namespace, Token)>;

/// Returns whether a check reads the records of one of the tokens.
fn names_any(state: &State, (name, person, ..): Check, tokens: &Tokens) -> bool {
    let name = namespace(name);
    let parent = state.parent(&name).map_or(name.clone(), |(_, parent)| parent);
    [(&name, &name), (&name, &parent), (&parent, &parent)]
        .into_iter()
        .any(|(owner, issuer)| tokens.contains(&(owner.clone(), token(issuer, person).token)))
}

/// Returns the latest change for each token and purpose, as a simple watcher tracks it.
fn watch<'a>(
    events: impl Iterator<Item = &'a Event>,
) -> BTreeMap<(Option<&'a Namespace>, Token, &'static str), Change> {
    let mut latest = BTreeMap::new();
    for event in events {
        for ((changed, change), own) in event
            .changes()
            .into_iter()
            .flat_map(|change| event.tokens.iter().map(move |own| (change, own)))
        {
            let covered = PURPOSES.into_iter().filter(|purpose| name(purpose).is_within(changed));
            latest.extend(
                covered.map(|purpose| {
                    ((event.namespace.as_ref(), own.subject.token, purpose), change)
                }),
            );
        }
    }
    latest
}

/// A node with a registered gate, which follows the commands of a company.
struct Follower {
    state: State,
    change_log: ChangeLog,
    index: u64,
    subscription: Subscription,
    gate: PartialReplica,
}

impl Follower {
    fn new(driven: &mut StateHarness) -> Self {
        let mut change_log = ChangeLog::default();
        let state = gates::register(driven, &mut change_log);
        let subscription = Subscription {
            namespaces: NAMESPACES.map(namespace).to_vec(),
            purposes: names(&["*"]),
        };
        driven.log = Some(Vec::new());
        let gate = gates::snapshot(&state, &change_log, &subscription, 1_000);
        Self { state, change_log, index: 1, subscription, gate }
    }

    fn follow(&mut self, driven: &mut StateHarness) {
        for command in driven.log.replace(Vec::new()).unwrap() {
            self.index += 1;
            let (_, delta) = self.state.apply_at(self.index, std::slice::from_ref(&command));
            self.change_log.record(delta);
        }
        let (state, position) = (&self.state, self.gate.position().unwrap());
        let changes = self.change_log.changes_since(state, &self.subscription, position);
        if changes.and_then(|changes| self.gate.apply(changes)).is_none() {
            self.gate = gates::snapshot(state, &self.change_log, &self.subscription, 1_000);
        }
        for (check @ (text, person, purpose, region), expected) in verdicts(state, driven.now) {
            let verdict = self.gate.decide(&DecisionQuery {
                namespace: &namespace(text),
                tokens: &[token_in(state, &namespace(text), person)],
                purpose: &name(purpose),
                service: &service("shop"),
                schema_version: 0,
                min_revision: 0,
                at: Millis(driven.now),
                region: region.map(|region| Region::parse(region).unwrap()),
            });
            assert!(
                verdict.is_none_or(|verdict| verdict.reason == expected.reason),
                "the gate disagrees about {check:?}"
            );
        }
    }
}

/// Erases a person, checks the immediate effects, and returns the erased tokens.
fn erase(driven: &mut StateHarness, command: ErasePerson) -> Tokens {
    let scope = driven.state.erasure_scope(&command).unwrap().0;
    let tokens: Tokens = scope
        .iter()
        .flat_map(|(name, tokens)| tokens.iter().map(|one| (name.clone(), one.token)))
        .collect();
    let earlier_state = driven.state.clone();
    let before = verdicts(&earlier_state, driven.now);
    let (start, linked) = (driven.events.len(), command.linked);
    driven.send(Body::ErasePerson(command)).unwrap();
    let state = &driven.state;
    // With linked identifiers, a child also denies those that it has linked to the person.
    let written = driven.events[start..].iter().filter(|event| linked && event.is_erasure());
    let denied = written
        .map(|event| (event.namespace.clone().unwrap(), event.tokens[0].subject.token))
        .collect();
    // An erased identifier's opt-in in one namespace no longer revokes the opt-outs of another.
    let is_denied_by_relative = |(text, person, ..): Check| {
        let own = Some(namespace(text));
        let (earlier, new) = driven.events.split_at(start);
        let is_kept =
            |one: &Event| matches!(one.derivation, Some(Derivation::Kept | Derivation::KeptPart));
        let mut others = earlier.iter().filter(|one| one.namespace != own);
        let has_opt_out = others.any(|one| one.kind == EventKind::OptOut);
        let checked = [token_in(&earlier_state, &namespace(text), person)];
        let linked = earlier_state.identifiers(&namespace(text), &checked).unwrap().concat();
        let is_erased = |one: &SubjectToken| {
            tokens.contains(&(namespace(text), one.token))
                && linked.iter().any(|own| own.token == one.token)
        };
        let mut opt_ins =
            earlier.iter().filter(|one| one.namespace == own && one.opted_in_at().is_some());
        opt_ins.any(|opt_in| {
            has_opt_out && opt_in.subjects().any(is_erased)
                || new.iter().any(|one| one.namespace != own && is_kept(one))
        })
    };
    for (check, verdict) in verdicts(state, driven.now) {
        if names_any(state, check, &tokens) || names_any(state, check, &denied) {
            assert_eq!(verdict.reason, Reason::OptedOut, "an erased person is allowed: {check:?}");
        } else if !matches!(verdict.reason, Reason::OptedOut | Reason::Overridden)
            || !is_denied_by_relative(check)
        {
            assert_eq!(verdict.reason, before[&check].reason, "{check:?}");
        }
    }
    // A namespace still follows the links of relatives that the erasure does not cover.
    let is_alone = |name| state.parent(name).is_none() && state.children(name).is_empty();
    for (name, subjects) in scope.iter().filter(|(name, _)| scope.len() > 1 || is_alone(name)) {
        assert!(state.identifiers(name, subjects).unwrap().iter().all(|person| person.len() == 1));
    }
    for record in state.active_records() {
        if tokens.contains(&(record.namespace.clone(), record.token)) {
            assert!(record.purpose.is_root() && record.change == Change::OptOut, "{record:?}");
        }
    }
    tokens
}

fn play(company: &mut Company, action: &Action, unrevoked: &mut Tokens) {
    company.driven.now += 10;
    let driven = &mut company.driven;
    match action {
        Action::Step(step) => {
            if let Step::OptIn { target, .. } = step {
                let own = target
                    .people
                    .iter()
                    .flat_map(|person| NAMESPACES.map(|name| token(&namespace(name), *person)));
                for subject in own {
                    unrevoked.retain(|(_, token)| *token != subject.token);
                }
            }
            company.play(step);
        }
        Action::Erase { name, person, linked, related } => {
            let command = erase_command(driven, name, *person, *linked, *related);
            unrevoked.extend(erase(driven, command));
        }
        Action::Override(text) => {
            let terms = OverrideTerms {
                namespace: namespace(text),
                ..terms(driven.now, 30, &["marketing"])
            };
            let id = registry_event_id(&driven.propose("ann", ProposedChange::Override(terms)));
            driven.approve("bob", id, ChangeKind::Override).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(super::cases(128))]

    #[test]
    fn erasure_denies_only_the_erased_everywhere(actions in actions(), cut: Index) {
        let mut company = Company::at_level(FEATURE_LEVEL);
        let mut follower = Follower::new(&mut company.driven);
        let (mut unrevoked, mut ends) = (BTreeSet::new(), vec![company.driven.events.len()]);
        for action in &actions {
            play(&mut company, action, &mut unrevoked);
            follower.follow(&mut company.driven);
            let (state, now) = (&company.driven.state, company.driven.now);
            for (check, verdict) in verdicts(state, now) {
                let is_erased = names_any(state, check, &unrevoked);
                prop_assert!(!is_erased || verdict.decision == Decision::Deny,
                    "an erased person is allowed: {:?}", check);
            }
            ends.push(company.driven.events.len());
        }
        let StateHarness { state, events, now, .. } = &company.driven;

        let erased = state.erased_subjects();
        let remaining = events.iter().filter(|event| !erased.is_removable(event));
        prop_assert!(watch(remaining) == watch(events.iter()), "a replaying watcher disagrees");

        let mut folded = State::default();
        for event in events {
            folded.fold_from_backup(&Event::decode(&event.encode()).unwrap()).unwrap();
        }
        prop_assert_eq!([folded.hash(), restored(state).hash()], [state.hash(); 2]);
        prop_assert_eq!(restored(state).removal_progress(), state.removal_progress());

        let (rewound, _) = rewound(&company.driven, *cut.get(&ends)).unwrap();
        prop_assert_eq!(rewound.removal_progress().pending(), state.removal_progress().pending());
        let latest = verdicts(state, *now);
        for (check, verdict) in verdicts(&rewound, *now) {
            // A restore ends the overrides, which `rewound` leaves to its caller.
            let is_denied = latest.get(&check).is_some_and(|own| own.decision == Decision::Deny);
            let is_allowed = verdict.decision == Decision::Allow && verdict.override_id.is_none();
            prop_assert!(!(is_denied && is_allowed), "{:?}", check);
        }
        let mut records = rewound.active_records();
        let is_consent = |record: &StoredPreference| unrevoked.contains(&(record.namespace.clone(), record.token)) && record.change == Change::OptIn;
        prop_assert!(!records.any(|record| is_consent(&record)));
    }
}

fn target(namespace: &'static str, people: &[u8]) -> Target {
    Target { namespace, people: people.to_vec(), by_value: true }
}

fn opt_out_of_everything() -> Step {
    Step::OptOut(target("co", &[0]), "*", None)
}

fn opt_in_to(purpose: &'static str) -> Step {
    Step::OptIn {
        target: target("b1", &[1]),
        purpose,
        region: None,
        valid_for_days: 0,
        backdated_ms: None,
        unconfirmed: false,
    }
}

/// Links two identifiers and erases one of them in the parent only, between two lists of steps.
/// Returns the reason for the other identifier in the child.
fn reason_in_child(before: &[Step], after: &[Step]) -> Reason {
    let mut company = Company::at_level(FEATURE_LEVEL);
    for step in [Step::Link(target("co", &[0, 1]))].iter().chain(before) {
        company.play(step);
    }
    company.driven.now += 10;
    let command = erase_command(&mut company.driven, "co", 0, false, false);
    erase(&mut company.driven, command);
    for step in after {
        company.play(step);
    }
    let StateHarness { state, now, .. } = &company.driven;
    verdicts(state, *now)[&("b1", 1, "profiling", None)].reason
}

#[test]
fn opt_out_after_erasure_in_parent_reaches_links_in_child() {
    assert_eq!(reason_in_child(&[], &[]), Reason::DefaultDeny);
    let reason = reason_in_child(&[], &[opt_out_of_everything()]);
    assert_eq!(reason, Reason::OptedOut);
}

#[test]
fn erasure_in_parent_keeps_consent_of_links_in_child() {
    let before = [opt_out_of_everything(), opt_in_to("profiling")];
    for (after, reason) in
        [(opt_in_to("sale"), Reason::OptedIn), (opt_out_of_everything(), Reason::OptedOut)]
    {
        assert_eq!(reason_in_child(&before, &[after]), reason);
    }
}

#[test]
fn revoked_consent_does_not_stop_an_opt_out_from_propagating_in_child() {
    let opt_out = |person| Step::OptOut(target("b1", &[person]), "*", None);
    for steps in
        [vec![opt_in_to("sale"), opt_out(0)], vec![opt_out(0), opt_in_to("sale"), opt_out(1)]]
    {
        let mut company = Company::at_level(FEATURE_LEVEL);
        for step in [Step::Link(target("b1", &[0, 1]))].iter().chain(&steps) {
            company.play(step);
        }
        for (name, person) in [("co", 0), ("b1", 1)] {
            let command = erase_command(&mut company.driven, name, person, false, false);
            erase(&mut company.driven, command);
        }
        company.play(&Step::Link(target("b1", &[0, 2])));
        let StateHarness { state, now, .. } = &company.driven;
        let reason = verdicts(state, *now)[&("b1", 2, "sale", None)].reason;
        assert_eq!(reason, Reason::OptedOut, "{steps:?}");
    }
}

#[test]
fn snapshot_opens_after_erasure_of_repeated_opt_out() {
    let opt_out = |namespace, people: &[u8]| {
        let target = Target { namespace, people: people.to_vec(), by_value: false };
        Action::Step(Step::OptOut(target, "*", None))
    };
    let mut company = Company::at_level(FEATURE_LEVEL);
    for action in [
        opt_out("b1", &[0, 2]),
        opt_out("co", &[0]),
        Action::Step(Step::Parent("b1", "-")),
        opt_out("b1", &[2]),
        Action::Erase { name: "b1", person: 0, linked: true, related: false },
    ] {
        play(&mut company, &action, &mut Tokens::new());
        let state = &company.driven.state;
        assert_eq!(restored(state).hash(), state.hash());
    }
}

#[test]
fn erasure_keeps_the_purpose_that_was_opted_out_instead_of_a_related_one() {
    let target =
        |people: &[u8]| Target { namespace: "b2", people: people.to_vec(), by_value: false };
    let email = "marketing.email";
    let mut company = Company::at_level(FEATURE_LEVEL);
    for step in [
        Step::Link(target(&[1, 2])),
        Step::OptOut(target(&[0, 2]), email, None),
        Step::Put {
            purpose: "marketing",
            default_deny: false,
            regions: Vec::new(),
            consent_text: "",
            also_denied_by: Some(email),
        },
        Step::OptIn {
            target: target(&[2]),
            purpose: email,
            region: None,
            valid_for_days: 0,
            backdated_ms: None,
            unconfirmed: false,
        },
    ] {
        company.play(&step);
    }
    let command = erase_command(&mut company.driven, "b2", 0, false, false);
    erase(&mut company.driven, command);
}

#[test]
fn erasure_keeps_a_related_purpose_if_its_source_is_kept_only_in_parts() {
    let target =
        |people: &[u8]| Target { namespace: "b2", people: people.to_vec(), by_value: false };
    let mut company = Company::at_level(FEATURE_LEVEL);
    for step in [
        Step::Put {
            purpose: "sale",
            default_deny: false,
            regions: Vec::new(),
            consent_text: "",
            also_denied_by: Some("marketing"),
        },
        Step::Link(target(&[0, 1])),
        Step::OptOut(target(&[0]), "marketing", None),
        Step::OptIn {
            target: target(&[0]),
            purpose: "marketing.email",
            region: None,
            valid_for_days: 0,
            backdated_ms: None,
            unconfirmed: false,
        },
    ] {
        company.play(&step);
    }
    let command = erase_command(&mut company.driven, "b2", 0, false, false);
    erase(&mut company.driven, command);
}
