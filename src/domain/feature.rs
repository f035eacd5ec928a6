//! The rules that depend on the cluster's feature level.
//!
//! Members that run different versions must apply each command identically. A new rule therefore
//! takes effect only from a new level, and the rules of a released level never change. Level 1 is
//! the baseline, which has none of these features.

/// Defines [`Feature`] from a table of names and levels.
macro_rules! features {
    ($($(#[$doc:meta])+ $name:ident = $level:literal,)+) => {
        /// A rule that takes effect at a feature level. Test for it with [`State::supports`].
        ///
        /// [`State::supports`]: crate::State::supports
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])+ $name,)+
        }

        impl Feature {
            /// All features, in ascending order of level.
            const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the first feature level that has this rule.
            pub const fn level(self) -> u32 {
                match self {
                    $(Self::$name => $level,)+
                }
            }
        }
    };
}

features! {
    /// An opt-in, or the approval of an override for one person, is rejected if the person opted
    /// out after it was requested. Repeated opt-outs are tracked for this purpose.
    StaleOptInCheck = 2,

    /// An opt-out covers all of the person's linked identifiers. Preference events record links and
    /// regions.
    LinkedIdentifiers = 3,
    /// An opt-out of a purpose also denies checks of its ancestors.
    DescendantOptOuts = 3,
    /// An opt-out is recorded even if the rest of its request is rejected.
    AcceptedOptOuts = 3,
    /// A preference is dated by `expressed_at`, and a browser signal by its first occurrence.
    StatedTimes = 3,
    /// An override for one person does not suspend opt-outs that are newer than its proposal.
    NewerOptOutsBeatOverrides = 3,
    /// A preference change can have a region, an expiry or a consent text, or await confirmation.
    ConsentTerms = 3,
    /// A purpose can have related purposes, regional defaults and a consent text. It can be renamed
    /// or removed, and it records when its meaning last changed.
    PurposeSettings = 3,
    /// A namespace can have a parent, linked types and a waiting period, and it can be removed.
    NamespaceSettings = 3,
    /// A preference event lists the decisions that result from it.
    EventDecisions = 3,

    /// Each imported list has its own partition, and imports can be undone.
    Lists = 4,
    /// An identifier can have several tokens, and a namespace can have a phone country.
    AlternateTokens = 4,

    /// Nodes reject unencrypted peer connections.
    PeerEncryption = 5,
    /// Members answer the `Confirm` and `Silent` messages, which quorum checks and fast failover
    /// use.
    QuorumChecks = 5,

    /// If a repeated opt-out and an opt-in have the same timestamp, log order breaks the tie.
    RepeatOrdering = 6,

    /// Evidence can be read, and each read is recorded.
    EvidenceReads = 7,
    /// Violation events list every affected person, override events include the override's terms
    /// and usage, and a proposed change can have a reason.
    DetailedEvents = 7,
    /// A new import ends its principal's idle imports, so that its size is compared with theirs.
    ConsecutiveImports = 7,

    /// Gates can be registered, and writes wait for them. Gates receive the token key, so it may
    /// exist outside the cluster.
    Gates = 8,

    /// Nodes replicate wrapping keys and can export evidence keys. Evidence keys are never
    /// rewrapped with a retired key.
    KeyReplication = 9,
    /// The digest of evidence is hashed again with a key that gates never receive.
    BlindedEvidence = 9,
    /// An idempotency key can be an opaque string.
    OpaqueKeys = 9,
    /// Repeated opt-outs are recorded in the journal.
    JournaledRepeats = 9,
    /// Identifiers that are linked in a parent namespace are also linked in its children, and a
    /// child's unsubscribe link links them in the parent. Only opt-outs propagate to children.
    ChildLinks = 9,
    /// An ended consent does not hide an older opt-out of a descendant purpose.
    OptOutsOutliveConsent = 9,
    /// A change to a purpose cannot revive an outdated consent, and needs approval if it lets an
    /// existing opt-in revoke more opt-outs.
    GuardedPurposeChanges = 9,

    /// The Raft log uses a write-ahead ring.
    LogRing = 10,

    /// Rows can be appended to a list without an import.
    AppendRows = 11,
    /// In a namespace with lists, a repeated opt-in records its later time.
    ConsentRenewal = 11,

    /// An opt-out that staff enter can have a channel and an encrypted reference. It is never
    /// redundant.
    Channels = 12,

    /// A command is rejected if its tokens were derived with outdated namespace settings.
    SettingsDigest = 13,
    /// An empty list frees its slot, and the lists of related namespaces have separate limits.
    SlotReuse = 13,
    /// A command checks all of its lists before it changes any.
    AtomicListChanges = 13,

    /// A write that joins two accounts says so and records an anomaly. An import reports the result
    /// of each row, including its effect on consents.
    SideEffects = 14,

    /// A person can be erased, and their events can be removed from the journal.
    Erasure = 15,

    /// The state tracks the written identifier types and the mistakes of callers. A namespace can
    /// declare its types and give them aliases. A repeated opt-out outranks an earlier opt-in under
    /// another spelling.
    IdentifierTypes = 16,
    /// Inherited opt-outs are stored apart from statements and derived after every change. Related
    /// namespaces share their links, an undo is exact, and an unlink has options.
    Inheritance = 17,

    /// An opt-in that a fast clock dated does not outrank new list entries, and log time can be
    /// reset.
    ClockRepair = 18,
    /// Only memory limits the number of evidence keys.
    UnlimitedEvidence = 18,

    /// A purpose can have a deciding identifier type, whose consent counts for the other
    /// identifiers in a check. An opt-in records which kinds of identifiers it named.
    DecidingTypes = 19,
    /// A list entry can be a bounce, which nobody inherits.
    Bounces = 19,
    /// An identifier can be marked as a placeholder or as shared, and is then never linked. A link
    /// records which number or address connected two people.
    Marks = 19,
    /// A double opt-in is recorded even if an opt-out or an ended consent denies its purpose.
    PendingOptIns = 19,
    /// A write reports when two children use one account ID with different addresses.
    AccountCollisions = 19,
    /// A parent can list purposes whose opt-outs apply in its whole family.
    FamilyPurposes = 19,
    /// A device can inherit the opt-outs of the people with whom it was named.
    Devices = 19,
    /// An ID has the tokens of its other spellings.
    IdSpellings = 19,
    /// An erasure covers one customer, also if a number or an account ID leads to another.
    OneCustomer = 19,
    /// An import can be complete, and a row that returns to such a list is a new opt-out.
    CompleteImports = 19,
    /// A log entry can contain several commands.
    PackedEntries = 19,
}

/// The highest feature level that this build supports.
pub const FEATURE_LEVEL: u32 = Feature::ALL[Feature::ALL.len() - 1].level();

/// The lowest feature level at which a node serves requests. A cluster at a lower level raises
/// itself after its first election, so the older rules only replay logs and backups.
pub const MIN_SERVED_LEVEL: u32 = 19;

/// Summaries of the levels that matter to operators, as `cluster status` shows them.
const LEVEL_SUMMARIES: &[(u32, &str)] = &[
    (2, "a retried or delayed opt-in no longer overrides a more recent opt-out"),
    (
        3,
        "an opt-out covers all of a person's linked identifiers, and also applies to the parents \
         of the opted-out purpose and to any purposes that replace the opted-out purpose",
    ),
    (
        4,
        "an opt-out applies to all equivalent forms of an email address or phone number, and \
         imports can be undone",
    ),
    (5, "traffic between nodes must be encrypted"),
    (
        7,
        "consent evidence can be retrieved (each retrieval is audited), proposals can include a \
         reason, and violation events list every affected person",
    ),
    (8, "services can run gates, which make decisions from a local in-memory replica"),
    (
        9,
        "consent evidence is replicated and backed up; repeated opt-outs are preserved when a \
         backup is restored; idempotency keys can be opaque strings",
    ),
    (12, "an opt-out that staff enter can have a channel and a ticket reference"),
    (
        13,
        "writes are verified against the current namespace settings without an extra round trip; \
         an empty list frees its slot; a rejected import row never takes effect",
    ),
    (
        14,
        "writes report when they join two accounts, and imports report the consents that they \
         revoke or keep",
    ),
    (15, "people can be erased"),
    (
        16,
        "checks with an unknown identifier type are reported, and namespaces can declare their \
         types",
    ),
    (
        17,
        "opt-outs follow the links of related namespaces, and undoing an import or a link keeps \
         all other opt-outs",
    ),
    (
        18,
        "the cluster's time can be reset after a clock jump, and more than 16 million opt-ins can \
         be stored",
    ),
    (
        19,
        "an address's consent can count for the other identifiers in a check, a bounce denies only \
         its address, a shared number or a placeholder can be kept from linking people, and an \
         opt-out can reach every brand, device and spelling of an ID",
    ),
];

/// Returns summaries of the levels above `level` that this build supports.
pub fn pending_features(level: u32) -> impl Iterator<Item = &'static str> {
    let pending = LEVEL_SUMMARIES.iter().filter(move |(at, _)| *at > level);
    pending.map(|(_, summary)| *summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_lists_every_level() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.level()));
        let page = std::fs::read_to_string("../../docs/reference/compatibility.md").unwrap();
        for feature in Feature::ALL {
            let row = format!("| {} |", feature.level());
            assert!(
                page.lines().any(|line| line.starts_with(&row)),
                "add the row {row} to docs/reference/compatibility.md"
            );
        }
    }
}
