//! The rules that depend on the cluster's feature level.
//!
//! Members that run different versions must apply each command identically. A new rule therefore
//! takes effect only from a new level, and the rules of a released level never change. Level 1 is
//! the baseline, which has none of these features.
//!
//! Nodes serve only at [`MIN_SERVED_LEVEL`] or later. The features up to that level exist to replay
//! older logs and backups, and only this crate may test them.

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
    /// A purpose can have related purposes, regional defaults and a consent text. It can be renamed
    /// or removed, and it records when its meaning last changed.
    PurposeSettings = 3,
    /// A preference event lists the decisions that result from it.
    EventDecisions = 3,

    /// An identifier can have several tokens, and a namespace can have a phone country.
    AlternateTokens = 4,

    /// If a repeated opt-out and an opt-in have the same timestamp, log order breaks the tie.
    RepeatOrdering = 6,

    /// Violation events list every affected person, override events include the override's terms
    /// and usage, and a proposed change can have a reason.
    DetailedEvents = 7,
    /// A new import ends its principal's idle imports, so that its size is compared with theirs.
    ConsecutiveImports = 7,

    /// Nodes replicate wrapping keys and can export evidence keys. Evidence keys are never
    /// rewrapped with a retired key.
    KeyReplication = 9,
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

    /// In a namespace with lists, a repeated opt-in records its later time.
    ConsentRenewal = 11,

    /// An empty list frees its slot, and the lists of related namespaces have separate limits.
    SlotReuse = 13,
    /// A command checks all of its lists before it changes any.
    AtomicListChanges = 13,

    /// A write that joins two accounts says so and records an anomaly. An import reports the result
    /// of each row, including its effect on consents.
    SideEffects = 14,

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

    /// The caller of a node without principals can undo an import, unlink and mark on its own.
    SoleOperator = 20,
    /// A consent counts whenever the version of its consent text is the current one.
    ConsentVersions = 20,
    /// An erasure can cover a customer's own linked identifiers and devices.
    WholePerson = 20,
    /// An erasure also removes the reasons of changes that were proposed for the person.
    ErasedReasons = 20,
    /// One function decides from statements and pairwise links, and no opt-out is copied.
    LatestWish = 20,
    /// `EU` includes the territories that have their own country codes.
    EuTerritories = 20,
    /// An event lists the purposes that a descendant of its purposes denies.
    RelatedDecisions = 20,
    /// A purpose without a default of its own follows its parent.
    ParentDefaults = 20,
    /// A link can store a region, and an event with a region lists the purposes that depend on it.
    LinkedRegions = 20,
    /// A namespace can declare types whose identifiers only veto.
    Groups = 20,
    /// Writes about people share a command, whose rows are applied independently.
    SharedCommands = 20,
    /// The idempotency table grows while its entries are recent, and shrinks afterward.
    GrowingIdempotency = 20,
    /// An anomaly counter keeps a key's first occurrence in a fixed array.
    FirstOccurrences = 20,
    /// The repeated opt-outs of one request share an event.
    GroupedRepeats = 20,
}

/// The highest feature level that this build supports.
pub const FEATURE_LEVEL: u32 = Feature::ALL[Feature::ALL.len() - 1].level();

/// The lowest feature level at which a node serves requests. A cluster at a lower level raises
/// itself after its first election, so the older rules only replay logs and backups.
pub const MIN_SERVED_LEVEL: u32 = 19;

/// Returns the levels above `level` that an operator can enable with this build.
pub fn pending_levels(level: u32) -> impl Iterator<Item = u32> {
    level.max(MIN_SERVED_LEVEL) + 1..=FEATURE_LEVEL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_sorted_by_level() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.level()));
    }
}
