//! Checks that no command from a single principal turns a DENY into an ALLOW, except an opt-in with
//! evidence.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, limits, *};

/// The DENY decisions that a command is permitted to turn into ALLOW.
enum PermittedWidening<'a> {
    Nothing,
    /// Only the decisions for the request's person and the purposes that it opts in to.
    OptIn(&'a SetPreference),
    /// Any denial, because the command approves another principal's proposal.
    Approved,
}

/// Classifies a command. The match is exhaustive so that every new command has to be classified
/// here.
fn permitted_widening<'a>(command: &'a Command, before: &State) -> PermittedWidening<'a> {
    match &command.body {
        Body::SetPreference(set) if !set.opt_in.is_empty() && set.evidence.is_some() => {
            PermittedWidening::OptIn(set)
        }
        Body::Approve(approve) => {
            let mut pending = before.pending_changes(Millis(0));
            let proposed = pending.find(|change| change.id == approve.change_id);
            let another = proposed.is_some_and(|change| {
                let first = change.basis.as_ref().map(|basis| basis.credential);
                let same = first.is_some() && first == approve.credential;
                change.proposed_by != command.principal && !same
            });
            if another {
                PermittedWidening::Approved
            } else {
                PermittedWidening::Nothing
            }
        }
        Body::SetPreference(_)
        | Body::Create(_)
        | Body::ReportSignal(_)
        | Body::ImportChunk(_)
        | Body::AppendRows(_)
        | Body::PutPurpose(_)
        | Body::AddNamespace(_)
        | Body::ConfigureNamespace(_)
        | Body::SetSchemaFloor(_)
        | Body::Propose(_)
        | Body::Withdraw(_)
        | Body::StampKey(_)
        | Body::JournalKey(_)
        | Body::RecordMembership(_)
        | Body::ReportViolations(_)
        | Body::ConfigureAnomalies(_)
        | Body::EraseEvidence(_)
        | Body::ErasePerson(_)
        | Body::RemoveEvents(_)
        | Body::RestateOptOuts(_)
        | Body::ResetTime(_)
        | Body::ReadEvidence(_)
        | Body::ExportEvidenceKeys(_)
        | Body::RewrapEvidence(_)
        | Body::RotateWrappingKey(_)
        | Body::ChangeGates(_)
        | Body::ReportUsage(_)
        | Body::RaiseFeatureLevel(_)
        | Body::LinkIdentifiers(_)
        | Body::BackfillLinks(_) | Body::BackfillTypes(_)
        | Body::DatePurposes(_)
        | Body::RemovePurpose(_)
        | Body::RemoveNamespace(_)
        | Body::RenamePurpose(_)
        // This command only completes an import undo that two principals have already approved.
        | Body::CleanUpUndone(_) => PermittedWidening::Nothing,
    }
}

/// The parameters of a consent check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct CheckParams {
    namespace: Namespace,
    /// Subject numbers, which may include [`SIGNALLED`].
    subjects: Vec<u8>,
    purpose: &'static str,
    service: &'static str,
    schema_version: u32,
}

/// A subject whose only recorded preference is a Global Privacy Control signal.
const SIGNALLED: u8 = 200;

/// Returns whether each check is allowed.
///
/// A namespace that does not exist yet is treated as a newly added, empty namespace. An
/// unregistered purpose is treated like its nearest registered ancestor.
fn allowed(state: &State, versions: [u32; 2], at: Millis) -> BTreeMap<CheckParams, bool> {
    let mut driven = StateHarness { state: state.clone(), now: at.0, ..StateHarness::empty() };
    // Enlarge the idempotency tables so that the setup commands below are not rejected.
    driven
        .state
        .set_table_capacities(limits::MAX_IDEMPOTENCY_ENTRIES, limits::MAX_RETAINED_IMPORTS);
    // Re-register the removed purposes with their old settings. More permissive settings would need
    // approval from a second principal.
    let removed = state.registry().in_order().filter(|purpose| purpose.removed);
    for (number, removed) in (0_u64..).zip(removed) {
        let put = Body::PutPurpose(PutPurpose {
            request_id: request_id(at.0, u64::MAX - 100 - number),
            purpose: Purpose {
                schema_version: 0,
                since: 0,
                removed: false,
                also_denied_by: (removed.also_denied_by.iter())
                    .filter(|other| driven.state.registry().get(other).is_some())
                    .cloned()
                    .collect(),
                ..removed.clone()
            },
        });
        let command = Command {
            event_id: EventId::new(at, [0xFF, 0xFF, 0, 0, 0, 0, 0, 0, 0, number.to_le_bytes()[0]]),
            ..driven.command(put)
        };
        // Ignore failures: the purpose may already have been re-registered, or its parent may be
        // missing.
        let _ = driven.apply(&command);
    }
    let namespaces = NAMESPACES.map(|text| Namespace::parse(text).unwrap());
    for (number, namespace) in (0_u8..).zip(&namespaces) {
        let command = |driven: &mut StateHarness, body| Command {
            event_id: EventId::new(at, [0xFF, number, 0, 0, 0, 0, 0, 0, 0, 0]),
            ..driven.command(body)
        };
        let add = Body::AddNamespace(AddNamespace {
            request_id: request_id(at.0, u64::MAX - 2 * u64::from(number)),
            namespace: namespace.clone(),
        });
        let add = command(&mut driven, add);
        driven.apply(&add).unwrap();
        let signal = Body::ReportSignal(ReportSignal {
            request_id: request_id(at.0, u64::MAX - 2 * u64::from(number) - 1),
            namespace: namespace.clone(),
            tokens: subjects(&[SIGNALLED]),
            signal: Signal::Gpc,
            schema_version: 0,
            service: ServiceName::none(),
            children: Vec::new(),
            opaque_key: None,
        });
        let signal = command(&mut driven, signal);
        // The signal is rejected if all of its purposes have become essential.
        let _ = driven.apply(&signal);
    }
    let mut all = BTreeMap::new();
    let subject_sets = (0..SUBJECTS).map(|n| vec![n]);
    let subject_sets: Vec<_> = subject_sets.chain([vec![0, 1], vec![SIGNALLED]]).collect();
    for namespace in namespaces {
        for subjects in &subject_sets {
            for purpose in PURPOSES.into_iter().filter(|purpose| *purpose != "*") {
                for (service, schema_version) in
                    [("shop", versions[0]), ("shop", versions[1]), ("", versions[1])]
                {
                    let check = CheckParams {
                        namespace: namespace.clone(),
                        subjects: subjects.clone(),
                        purpose,
                        service,
                        schema_version,
                    };
                    let allowed = allows(&driven.state, &check, at);
                    all.insert(check, allowed);
                }
            }
        }
    }
    all
}

fn allows(state: &State, check: &CheckParams, at: Millis) -> bool {
    let tokens = subjects(&check.subjects);
    let mut purpose = check.purpose;
    let question = DecisionQuery {
        namespace: &check.namespace,
        tokens: &tokens,
        purpose: &PurposeName::root(),
        service: &service(check.service),
        schema_version: check.schema_version,
        min_revision: 0,
        at,
        region: None,
    };
    while state.registry().get(&name(purpose)).is_none() {
        let Some((parent, _)) = purpose.rsplit_once('.') else {
            return !denies_future_purposes(state, &question);
        };
        purpose = parent;
    }
    let question = DecisionQuery { purpose: &name(purpose), ..question };
    state.decide(&question).is_ok_and(|verdict| verdict.decision == Decision::Allow)
}

/// Returns whether a purpose that is registered in the future would be denied. This is the case if
/// the subject's latest preference for `*` is an opt-out, or if the query is rejected.
fn denies_future_purposes(state: &State, question: &DecisionQuery<'_>) -> bool {
    let Ok(found) = state.preferences(question) else {
        return true;
    };
    let at_root = |change, subject: &SubjectToken| {
        let records = found.records.iter().filter(move |(_, record)| record.purpose.is_root());
        let matching =
            records.filter(|(_, record)| record.change == change && record.token == subject.token);
        matching.map(|(_, record)| record.revision).max()
    };
    let mut tokens = question.tokens.iter();
    tokens.any(|subject| at_root(Change::OptOut, subject) > at_root(Change::OptIn, subject))
}

/// A state, the result of each check in that state, and the time of the checks.
struct Before<'a>(&'a State, BTreeMap<CheckParams, bool>, Millis);

/// Returns the schema versions to check. Future versions are excluded, because checks that use them
/// fail with an error that is unrelated to opt-outs.
fn versions(before: &State) -> [u32; 2] {
    [0, before.registry().schema_version()]
}

impl<'a> Before<'a> {
    fn new(state: &'a State, at: Millis) -> Self {
        Self(state, allowed(state, versions(state), at), at)
    }
}

/// Asserts that `command` turns a DENY into an ALLOW only in the cases that `permitted_widening`
/// allows.
fn check_widening(
    Before(before, was, at): &Before<'_>,
    after: &State,
    command: &Command,
) -> Result<(), TestCaseError> {
    let is = allowed(after, versions(before), *at);
    // Skip purposes that this command removed. Checks for a removed purpose fail, and registering
    // it again with more permissive settings requires approval.
    let removed = |check: &CheckParams| match &command.body {
        Body::RemovePurpose(remove) => name(check.purpose).is_within(&remove.purpose),
        _ => false,
    };
    let opened = is.iter().filter(|(check, now)| **now && !was[*check] && !removed(check));
    match permitted_widening(command, before) {
        PermittedWidening::Approved => {}
        PermittedWidening::Nothing => {
            let opened: Vec<_> = opened.map(|(check, _)| check).collect();
            prop_assert!(
                opened.is_empty(),
                "command {:?} changed these checks from DENY to ALLOW: {:?}",
                command,
                opened
            );
        }
        PermittedWidening::OptIn(set) => {
            // An opt-out ends for the whole person if it is revoked where it was made.
            let person =
                after.identifiers(&set.namespace, &set.tokens).unwrap_or_default().concat();
            for (check, _) in opened {
                let tokens = subjects(&check.subjects);
                let theirs = tokens.iter().any(|token| person.contains(token));
                // A parent purpose is denied as long as any of its children is denied. An opt-in to
                // a child can therefore also change the parent's decision to ALLOW.
                let covers = |purpose: &PurposeName| {
                    name(check.purpose).is_within(purpose)
                        || purpose.is_within(&name(check.purpose))
                };
                let named = set.opt_in.iter().any(covers);
                prop_assert!(
                    theirs && named && set.namespace == check.namespace,
                    "command {:?} changed this check from DENY to ALLOW: {:?}",
                    command,
                    check
                );
            }
        }
    }
    Ok(())
}

/// Returns additional commands that need no second approver, including the cluster's internal
/// commands. They are generated for all test purposes and namespaces.
fn extra_commands(driven: &mut StateHarness) -> Vec<Body> {
    let mut id = || driven.next_request_id();
    let mut bodies = vec![
        create_command(FEATURE_LEVEL),
        Body::StampKey(ReplaceKey { node_id: 1, public_key: Some([1; 32]) }),
        Body::StampKey(ReplaceKey { node_id: 1, public_key: None }),
        Body::JournalKey(ReplaceKey { node_id: 1, public_key: Some([1; 32]) }),
        Body::JournalKey(ReplaceKey { node_id: 1, public_key: None }),
        Body::RecordMembership(membership(2, MembershipChange::Voter)),
        Body::RecordMembership(membership(2, MembershipChange::Removed { forced: true })),
        Body::ReportViolations(violation_report(1, 1)),
        Body::ConfigureAnomalies(ConfigureAnomalies { request_id: id(), settings: thresholds(2) }),
        Body::EraseEvidence(EraseEvidence {
            request_id: id(),
            namespace: Namespace::default_namespace(),
            tokens: vec![subject(0), subject(SIGNALLED)],
        }),
        Body::ReadEvidence(ReadEvidence {
            request_id: id(),
            namespace: Namespace::default_namespace(),
            tokens: vec![subject(0)],
            revision: 2,
            reason: "an audit".to_owned(),
        }),
        Body::RotateWrappingKey(RotateWrappingKey {
            node_id: 1,
            since: 1,
            retired: vec![sealer().id()],
            abandoned: vec![1, 2],
        }),
        Body::RaiseFeatureLevel(RaiseFeatureLevel { level: FEATURE_LEVEL }),
        Body::SetSchemaFloor(SetSchemaFloor {
            request_id: id(),
            floor: SchemaFloor { purpose: None, version: 0 },
        }),
    ];
    for text in PURPOSES {
        for (default_deny, essential) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            bodies.push(Body::PutPurpose(PutPurpose {
                request_id: id(),
                purpose: Purpose { default_deny, essential, ..purpose(text) },
            }));
        }
        for version in 0..3 {
            bodies.push(Body::SetSchemaFloor(SetSchemaFloor {
                request_id: id(),
                floor: SchemaFloor { purpose: Some(name(text)), version },
            }));
        }
        bodies.push(Body::RemovePurpose(RemovePurpose { request_id: id(), purpose: name(text) }));
        for namespace in NAMESPACES {
            bodies.push(Body::RemoveNamespace(RemoveNamespace {
                request_id: id(),
                namespace: Namespace::parse(namespace).unwrap(),
            }));
            bodies.push(Body::ConfigureNamespace(ConfigureNamespace {
                request_id: id(),
                settings: NamespaceSettings {
                    gpc_purposes: vec![name(text)],
                    ..unchanged_settings(Namespace::parse(namespace).unwrap())
                },
            }));
        }
    }
    bodies
}

proptest! {
    // Run fewer cases, because each step evaluates hundreds of checks twice.
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 16))]

    #[test]
    #[ignore = "slow: .ci/run"]
    fn single_principal_cannot_turn_deny_into_allow(script in scripts()) {
        let mut player = Player::new();
        for step in &script {
            let Some(command) = player.command(step) else { continue };
            let before = player.driven.state.clone();
            let _ = player.driven.apply(&command);
            let after = &player.driven.state;
            // If the state hash is unchanged, the command was rejected or redundant. No decision
            // can have changed, so skip the comparison.
            if after.hash() != before.hash() {
                check_widening(&Before::new(&before, after.log_time()), after, &command)?;
            }
        }
        let end = player.driven;
        let before = Before::new(&end.state, end.state.evaluation_time(Millis(end.now)));
        for body in extra_commands(&mut end.clone()) {
            let mut driven = end.clone();
            let command = driven.command(body);
            let _ = driven.apply(&command);
            if driven.state.hash() != end.state.hash() {
                check_widening(&before, &driven.state, &command)?;
            }
        }
    }
}
