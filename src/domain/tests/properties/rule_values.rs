//! Strategies for schema floors, proposed changes, signals and usage reports.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::values::*;
use crate::*;

pub(super) fn floors() -> impl Strategy<Value = SchemaFloor> {
    (option::of(purpose_names()), any::<u32>())
        .prop_map(|(purpose, version)| SchemaFloor { purpose, version })
}

pub(super) fn settings() -> impl Strategy<Value = NamespaceSettings> {
    (
        namespaces(),
        vec(purpose_names(), 0..4),
        vec(types(), 0..3),
        option::of(any::<u32>()),
        option::of(option::of(namespaces())),
        (option::of(vec(purpose_names(), 0..3)), option::of(any::<bool>())),
    )
        .prop_map(
            |(namespace, gpc_purposes, linked_types, days, parent, (family, devices))| {
                NamespaceSettings {
                    namespace,
                    gpc_purposes,
                    linked_types,
                    ask_again_after_days: days,
                    parent: parent.map(Parent),
                    phone_country: None,
                    types: crate::TypeSettings::default(),
                    family_purposes: crate::FamilyPurposes(family),
                    devices_inherit: devices,
                }
            },
        )
}

pub(super) fn proposed() -> impl Strategy<Value = ProposedChange> {
    let terms = (
        namespaces(),
        vec(purpose_names(), 0..3),
        vec(services(), 0..3),
        option::of(subject_tokens()),
        "\\PC{0,40}",
        times(),
    )
        .prop_map(|(namespace, purposes, services, subject, reason, expires_at)| {
            OverrideTerms { namespace, purposes, services, subject, reason, expires_at }
        });
    prop_oneof![
        terms.prop_map(ProposedChange::Override),
        purposes().prop_map(ProposedChange::Purpose),
        floors().prop_map(ProposedChange::SchemaFloor),
        settings().prop_map(ProposedChange::Settings),
    ]
}

fn credentials() -> impl Strategy<Value = Credential> {
    any::<[u8; 16]>().prop_map(Credential)
}

pub(super) fn bases() -> impl Strategy<Value = Basis> {
    (credentials(), any::<u32>(), option::of(proposed()), ".{0,9}").prop_map(
        |(credential, max_minutes, baseline, reason)| Basis {
            people: baseline
                .iter()
                .filter_map(ProposedChange::subjects)
                .flat_map(|(_, tokens)| tokens.to_vec())
                .collect(),
            reason,
            credential,
            max_minutes,
            previous: baseline.map(Box::new),
        },
    )
}

pub(super) fn reports() -> impl Strategy<Value = ReportUsage> {
    let usage = (services(), any::<u32>(), any::<u64>(), any::<u64>()).prop_map(
        |(service, schema_version, calls, below_floor)| ServiceUsage {
            service,
            schema_version,
            calls,
            below_floor,
        },
    );
    let lifted = (event_ids(), services(), any::<u64>())
        .prop_map(|(override_id, service, count)| OverrideUsage { override_id, service, count });
    (any::<[u64; 3]>(), vec(usage, 0..3), vec(lifted, 0..3)).prop_map(
        |([node_id, start, number], services, lifted)| ReportUsage {
            mistakes: Vec::new(),
            node_id,
            start,
            number,
            services,
            lifted,
        },
    )
}

pub(super) fn anomalies() -> impl Strategy<Value = Anomaly> {
    (
        select(AnomalyKind::ALL.to_vec()),
        option::of(subject_tokens()),
        any::<[u64; 2]>(),
        any::<u32>(),
    )
        .prop_map(|(kind, subject, [count, expected], window_s)| Anomaly {
            kind,
            subject,
            count,
            expected,
            window_s,
        })
}

pub(super) fn erased() -> impl Strategy<Value = ErasedEvidence> {
    (vec(subject_tokens(), 0..4), vec(any::<u64>(), 0..5))
        .prop_map(|(tokens, revisions)| ErasedEvidence { tokens, revisions })
}

pub(super) fn evidence_read() -> impl Strategy<Value = EvidenceRead> {
    (vec(subject_tokens(), 0..4), any::<u64>(), ".{0,8}")
        .prop_map(|(tokens, revision, reason)| EvidenceRead { tokens, revision, reason })
}

fn wrapping_ids() -> impl Strategy<Value = WrappingId> {
    any::<[u8; 16]>().prop_map(WrappingId)
}

pub(super) fn memberships() -> impl Strategy<Value = RecordMembership> {
    let change = select(vec![
        MembershipChange::Learner,
        MembershipChange::Voter,
        MembershipChange::Removed { forced: false },
        MembershipChange::Removed { forced: true },
    ]);
    (any::<u64>(), addresses(), change).prop_map(|(node_id, peer_address, change)| {
        RecordMembership { node_id, peer_address, change }
    })
}

pub(super) fn anomaly_settings() -> impl Strategy<Value = AnomalySettings> {
    any::<[u32; 9]>().prop_map(|values| AnomalySettings {
        subject_window_s: values[0],
        subject_changes: values[1],
        subject_turns: values[2],
        caller_window_s: values[3],
        caller_changes: values[4],
        repeat_window_s: values[5],
        repeats: values[6],
        import_factor: values[7],
        import_rows: values[8],
    })
}

pub(super) fn violations() -> impl Strategy<Value = Violations> {
    let sample = (subject_tokens(), any::<u64>(), option::of(event_ids()))
        .prop_map(|(token, at, opt_out)| Sample { token, at: Millis(at), opt_out });
    (
        (namespaces(), services(), purpose_names(), principals()),
        select(ViolationKind::ALL.to_vec()),
        any::<[u64; 3]>(),
        vec(sample, 0..3),
    )
        .prop_map(
            |(
                (namespace, service, purpose, reported_by),
                kind,
                [count, first_at, last_at],
                samples,
            )| {
                Violations {
                    namespace,
                    service,
                    purpose,
                    kind,
                    count,
                    first_at: Millis(first_at),
                    last_at: Millis(last_at),
                    samples,
                    reported_by,
                }
            },
        )
}

fn violation_reports() -> impl Strategy<Value = ReportViolations> {
    (any::<[u64; 3]>(), vec((services(), any::<u64>()), 0..3), vec(violations(), 0..3)).prop_map(
        |([node_id, start, number], judged, found)| ReportViolations {
            node_id,
            start,
            number,
            judged,
            found,
        },
    )
}

pub(super) fn kinds() -> impl Strategy<Value = ChangeKind> {
    select(vec![ChangeKind::Override, ChangeKind::Registry])
}

/// Generates the commands that were added after the first release of the encoding.
pub(super) fn later_bodies() -> impl Strategy<Value = Body> {
    let signal = (
        request_ids(),
        namespaces(),
        vec(subject_tokens(), 0..4),
        signals(),
        (any::<u32>(), services()),
    )
        .prop_map(|(request_id, namespace, tokens, signal, (schema_version, service))| {
            Body::ReportSignal(ReportSignal {
                request_id,
                namespace,
                tokens,
                signal,
                schema_version,
                service,
                children: Vec::new(),
                opaque_key: None,
            })
        });
    prop_oneof![
        signal,
        (request_ids(), settings()).prop_map(|(request_id, settings)| Body::ConfigureNamespace(
            ConfigureNamespace { request_id, settings }
        )),
        (request_ids(), floors()).prop_map(|(request_id, floor)| Body::SetSchemaFloor(
            SetSchemaFloor { request_id, floor }
        )),
        (request_ids(), proposed(), any::<u32>(), option::of(credentials())).prop_map(
            |(request_id, change, max_minutes, credential)| {
                Body::Propose(Propose {
                    request_id,
                    change,
                    max_minutes,
                    credential,
                    reason: String::new(),
                })
            }
        ),
        (request_ids(), event_ids(), kinds(), option::of(any::<u32>()), option::of(credentials()))
            .prop_map(|(request_id, change_id, kind, max_minutes, credential)| {
                Body::Approve(Approve { request_id, change_id, kind, max_minutes, credential })
            }),
        (request_ids(), event_ids(), kinds()).prop_map(|(request_id, change_id, kind)| {
            Body::Withdraw(Withdraw { request_id, change_id, kind })
        }),
        (any::<u64>(), any::<[u8; 32]>()).prop_map(|(node_id, public_key)| Body::StampKey(
            ReplaceKey { node_id, public_key: Some(public_key) }
        )),
        any::<u64>().prop_map(|node_id| Body::StampKey(ReplaceKey { node_id, public_key: None })),
        (any::<u64>(), any::<[u8; 32]>()).prop_map(|(node_id, public_key)| {
            Body::JournalKey(ReplaceKey { node_id, public_key: Some(public_key) })
        }),
        any::<u64>().prop_map(|node_id| Body::JournalKey(ReplaceKey { node_id, public_key: None })),
        memberships().prop_map(Body::RecordMembership),
        (request_ids(), purpose_names(), purpose_names()).prop_map(
            |(request_id, purpose, name)| {
                Body::RenamePurpose(RenamePurpose { request_id, purpose, name })
            }
        ),
        (request_ids(), purpose_names()).prop_map(|(request_id, purpose)| Body::RemovePurpose(
            RemovePurpose { request_id, purpose }
        )),
        (request_ids(), namespaces()).prop_map(|(request_id, namespace)| Body::RemoveNamespace(
            RemoveNamespace { request_id, namespace }
        )),
        vec((purpose_names(), any::<u64>()), 0..4)
            .prop_map(|purposes| Body::DatePurposes(DatePurposes { purposes })),
        reports().prop_map(Body::ReportUsage),
        (request_ids(), namespaces(), vec(subject_tokens(), 0..4)).prop_map(
            |(request_id, namespace, tokens)| {
                Body::EraseEvidence(EraseEvidence { request_id, namespace, tokens })
            }
        ),
        (request_ids(), namespaces(), evidence_read()).prop_map(|(request_id, namespace, read)| {
            Body::ReadEvidence(ReadEvidence {
                request_id,
                namespace,
                tokens: read.tokens,
                revision: read.revision,
                reason: read.reason,
            })
        }),
        (wrapping_ids(), vec((any::<u64>(), wrapped_keys()), 0..4))
            .prop_map(|(from, keys)| Body::RewrapEvidence(RewrapEvidence { from, keys })),
        (any::<[u64; 2]>(), vec(wrapping_ids(), 0..4), vec(any::<u64>(), 0..4)).prop_map(
            |([node_id, since], retired, abandoned)| {
                Body::RotateWrappingKey(RotateWrappingKey { node_id, since, retired, abandoned })
            }
        ),
        violation_reports().prop_map(Body::ReportViolations),
        (request_ids(), anomaly_settings()).prop_map(|(request_id, settings)| {
            Body::ConfigureAnomalies(ConfigureAnomalies { request_id, settings })
        }),
    ]
}
