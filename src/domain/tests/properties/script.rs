//! Random command scripts. They use few subjects and purposes so that collisions, repeats, retries
//! and rejections are common.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{fixtures::*, *};

/// Purposes used in scripts. Some are built in, and scripts may register the others.
pub(super) const PURPOSES: [&str; 13] = [
    "*",
    "marketing",
    "marketing.email",
    "marketing.sms",
    "sale",
    "ai_training",
    "service",
    "service.legal",
    "games",
    "games.chess",
    "games.chess.blitz",
    "service.chat",
    "ai_training.images",
];

/// Namespaces used in scripts. The first is built in, the second may be added, and the third never
/// exists.
pub(super) const NAMESPACES: [&str; 3] = ["default", "other", "nowhere"];

/// The number of subjects.
pub(super) const SUBJECTS: u8 = 3;

/// The capacity of the request idempotency table in scripts. `IMPORTS` is the equivalent for
/// imports.
pub(super) const REQUEST_CAPACITY: usize = 12;
pub(super) const IMPORTS: usize = 2;

/// Principals that propose and approve changes.
pub(super) const PRINCIPALS: [&str; 3] = ["ann", "bob", "eve"];

/// A change to propose for two-person approval.
#[derive(Debug, Clone)]
pub(super) enum ProposalSpec {
    Override { purposes: Vec<usize>, subject: Option<u8>, service: &'static str, minutes: u64 },
    Purpose { purpose: usize, essential: bool },
    Floor { purpose: Option<usize>, version: u32 },
    Settings { purposes: Vec<usize> },
}

/// One step of a script. Requests get a fresh ID unless noted otherwise.
#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Sets preferences.
    Set {
        namespace: usize,
        tokens: Vec<u8>,
        purposes: Vec<usize>,
        change: Change,
        /// Purposes that the same request opts in to, in addition to its opt-outs.
        also_opt_in: Vec<usize>,
        signal: Signal,
        schema_version: u32,
        ahead: u64,
        evidence: bool,
        /// If set, the request's `if_last_revision` is the subject's last revision plus this
        /// offset.
        if_last: Option<u64>,
    },
    /// Reports a Global Privacy Control signal.
    Gpc { tokens: Vec<u8> },
    /// Sets the purposes covered by Global Privacy Control.
    Configure { purposes: Vec<usize> },
    /// Sets the schema floor of the cluster or of one purpose.
    Floor { purpose: Option<usize>, version: u32 },
    /// Proposes a change. `max_minutes` is the proposing node's limit on override duration.
    Propose { principal: usize, change: ProposalSpec, max_minutes: u32 },
    /// Approves a recent proposal. `max_minutes` is the approving node's limit on override
    /// duration, if any.
    Approve { principal: usize, back: usize, kind: ChangeKind, max_minutes: Option<u32> },
    /// Withdraws a recent proposal.
    Withdraw { principal: usize, back: usize, kind: ChangeKind },
    /// Reports a node's usage counts.
    Report { node: u64, number: u64, lifted: usize },
    /// Sends a chunk of rows for one of three imports. The chunk starts at or near the import's
    /// next expected row number.
    Import { import: u64, back: u64, rows: Vec<Option<(Vec<u8>, Vec<usize>)>> },
    /// Registers or updates a purpose.
    Put {
        purpose: usize,
        default_deny: bool,
        essential: bool,
        reworded: bool,
        /// Ignored below feature level 3.
        also_denied_by: Vec<usize>,
    },
    /// Sets the anomaly thresholds.
    Thresholds { threshold: u32 },
    /// Erases a subject's evidence.
    Erase { tokens: Vec<u8>, namespace: usize },
    /// Reads the evidence of the event `back` revisions ago.
    Read { tokens: Vec<u8>, back: u64 },
    /// Records a membership change for one of three nodes.
    Member { node: u64, change: MembershipChange },
    /// Adds a namespace.
    Add { namespace: usize },
    /// Removes a purpose. Skipped below feature level 3.
    RemovePurpose { purpose: usize },
    /// Removes a namespace. Skipped below feature level 3.
    RemoveNamespace { namespace: usize },
    /// Repeats the preference from `back` commands ago with a fresh request ID.
    Repeat { back: usize },
    /// Retries the request from `back` commands ago with the same ID.
    Retry { back: usize },
    /// Reuses the request ID from `back` commands ago for a different request.
    Reuse { back: usize },
    /// Sends an opt-out whose request ID is offset from the current time by `by` milliseconds.
    Skewed { by: i64 },
    /// Sends an opt-in that was delayed by `by` milliseconds. If `seen` is set, the request
    /// includes the subject's last revision.
    Late { tokens: Vec<u8>, purposes: Vec<usize>, by: u64, seen: bool },
    /// Moves the leader's clock forward or backward.
    Clock { by: i64 },
}

pub(super) fn scripts() -> impl Strategy<Value = Vec<Step>> {
    vec(steps(), 1..60)
}

fn steps() -> impl Strategy<Value = Step> {
    let tokens = || vec(0..SUBJECTS, 0..4);
    let purposes = || vec(0..PURPOSES.len(), 0..4);
    let changes = select(vec![Change::OptOut, Change::OptOut, Change::OptIn]);
    let signals = select(vec![
        Signal::User,
        Signal::User,
        Signal::User,
        Signal::Operator,
        Signal::Gpc,
        Signal::Import,
    ]);
    let also_opt_in = prop_oneof![5 => Just(Vec::new()), 2 => vec(0..6_usize, 1..3)];
    let if_last = prop_oneof![8 => Just(None), 1 => Just(Some(0)), 1 => Just(Some(1))];
    let set = (
        prop_oneof![6 => Just(0_usize), 2 => Just(1), 1 => Just(2)],
        prop_oneof![5 => vec(0..SUBJECTS, 1..3), 1 => tokens()],
        prop_oneof![
            6 => vec(0..4_usize, 1..2),
            3 => vec(0..6_usize, 1..3),
            2 => vec(0..PURPOSES.len(), 1..2),
            1 => purposes()
        ],
        (changes, also_opt_in, if_last),
        signals,
        0..4_u32,
        prop_oneof![8 => Just(0_u64), 1 => Just(1), 1 => Just(1_000)],
        prop::bool::weighted(0.95),
    )
        .prop_map(
            |(namespace, tokens, purposes, change, signal, schema_version, ahead, evidence)| {
                let (change, also_opt_in, if_last) = change;
                Step::Set {
                    namespace,
                    tokens,
                    purposes,
                    change,
                    also_opt_in,
                    signal,
                    schema_version: schema_version / 2,
                    ahead,
                    evidence,
                    if_last,
                }
            },
        );
    let row = prop::option::weighted(0.9, (vec(0..SUBJECTS, 0..3), vec(0..PURPOSES.len(), 1..3)));
    let import = (0..3_u64, 0..4_u64, vec(row, 0..6))
        .prop_map(|(import, back, rows)| Step::Import { import, back, rows });
    let put =
        (
            1..PURPOSES.len(),
            any::<[bool; 3]>(),
            prop_oneof![2 => Just(Vec::new()), 1 => vec(1..PURPOSES.len(), 1..3)],
        )
            .prop_map(|(purpose, [default_deny, essential, reworded], also_denied_by)| {
                Step::Put { purpose, default_deny, essential, reworded, also_denied_by }
            });
    let day = i64::try_from(DAY).unwrap();
    prop_oneof![
        8 => governance(),
        3 => vec(0..SUBJECTS, 1..3).prop_map(|tokens| Step::Gpc { tokens }),
        12 => set,
        3 => import,
        3 => put,
        1 => (0..NAMESPACES.len() - 1).prop_map(|namespace| Step::Add { namespace }),
        2 => (0..PURPOSES.len()).prop_map(|purpose| Step::RemovePurpose { purpose }),
        1 => (0..NAMESPACES.len()).prop_map(|namespace| Step::RemoveNamespace { namespace }),
        2 => select(vec![2, 2, 3, 0, 1]).prop_map(|threshold| Step::Thresholds { threshold }),
        3 => (vec(0..SUBJECTS, 0..3), 0..NAMESPACES.len())
            .prop_map(|(tokens, namespace)| Step::Erase { tokens, namespace }),
        2 => (vec(0..SUBJECTS, 1..3), 0..9_u64)
            .prop_map(|(tokens, back)| Step::Read { tokens, back }),
        6 => (1..6_usize).prop_map(|back| Step::Repeat { back }),
        3 => (1..20_usize).prop_map(|back| Step::Retry { back }),
        1 => (1..20_usize).prop_map(|back| Step::Reuse { back }),
        1 => (-40_000..20_000_i64).prop_map(|by| Step::Skewed { by }),
        6 => (
            vec(0..SUBJECTS, 1..3),
            vec(0..6_usize, 1..3),
            0..15_000_u64,
            prop::bool::weighted(0.2)
        )
            .prop_map(|(tokens, purposes, by, seen)| Step::Late { tokens, purposes, by, seen }),
        2 => select(vec![1, 1_000, 60_000, 200_000, day - 1, day, 3 * day, -5_000])
            .prop_map(|by| Step::Clock { by }),
    ]
}

/// Generates steps for two-person approval, settings, schema floors, usage reports and membership.
fn governance() -> impl Strategy<Value = Step> {
    let kinds = || select(vec![ChangeKind::Override, ChangeKind::Override, ChangeKind::Registry]);
    let some_purpose = || prop::option::of(1..PURPOSES.len());
    let proposal = prop_oneof![
        3 => (
            vec(0..6_usize, 1..3),
            prop::option::of(0..SUBJECTS),
            select(vec!["shop", "shop", "other"]),
            select(vec![0_u64, 1, 3, 59, 61]),
        )
            .prop_map(|(purposes, subject, service, minutes)| ProposalSpec::Override {
                purposes,
                subject,
                service,
                minutes,
            }),
        1 => (1..PURPOSES.len(), any::<bool>())
            .prop_map(|(purpose, essential)| ProposalSpec::Purpose { purpose, essential }),
        1 => (some_purpose(), 0..3_u32)
            .prop_map(|(purpose, version)| ProposalSpec::Floor { purpose, version }),
        1 => vec(0..6_usize, 1..3).prop_map(|purposes| ProposalSpec::Settings { purposes }),
    ];
    prop_oneof![
        4 => (0..3_usize, proposal, select(vec![60, 60, 2, 30 * 24 * 60 + 1]))
            .prop_map(|(principal, change, max_minutes)| Step::Propose {
                principal,
                change,
                max_minutes
            }),
        6 => (0..3_usize, 0..3_usize, kinds(), select(vec![None, Some(60), Some(2)]))
            .prop_map(|(principal, back, kind, max_minutes)| Step::Approve {
                principal,
                back,
                kind,
                max_minutes
            }),
        1 => (0..3_usize, 0..3_usize, kinds())
            .prop_map(|(principal, back, kind)| Step::Withdraw { principal, back, kind }),
        1 => vec(0..6_usize, 1..3).prop_map(|purposes| Step::Configure { purposes }),
        1 => (some_purpose(), 0..4_u32)
            .prop_map(|(purpose, version)| Step::Floor { purpose, version }),
        1 => (0..2_u64, 0..4_u64, 0..2_usize)
            .prop_map(|(node, number, lifted)| Step::Report { node, number, lifted }),
        1 => (
            0..3_u64,
            select(vec![
                MembershipChange::Learner,
                MembershipChange::Voter,
                MembershipChange::Removed { forced: false }
            ])
        )
            .prop_map(|(node, change)| Step::Member { node, change }),
    ]
}
