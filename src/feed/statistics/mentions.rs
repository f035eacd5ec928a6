//! Finds the events about a person that are not in their history, such as links and violations.

use refrain_domain::{Event, EventId, EventKind, Revision, Token};

/// The number of bits that store the revision of a mention.
const REVISION_BITS: u32 = 40;

/// One entry for each token in such an event, in revision order. An entry consists of three bytes
/// of the token, followed by the revision. A proposal's ID is indexed in the same way.
#[derive(Default)]
pub struct Mentions(pub Vec<u64>);

/// The last three bytes of a token or an ID, which are random.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// The key under which restores are indexed.
    pub const RESTORE: Self = Self(0);

    fn of([.., first, second, third]: [u8; 16]) -> Self {
        Self(u32::from_be_bytes([0, first, second, third]).into())
    }
}

impl From<Token> for Fingerprint {
    fn from(token: Token) -> Self {
        Self::of(token.bytes)
    }
}

impl From<EventId> for Fingerprint {
    fn from(id: EventId) -> Self {
        Self::of(id.0.into_bytes())
    }
}

fn revision(entry: u64) -> Revision {
    entry & ((1 << REVISION_BITS) - 1)
}

/// Returns whether an event is of a kind that histories contain.
pub fn is_history(event: &Event) -> bool {
    use EventKind::{OptIn, OptOut, Preferences, Released};
    matches!(event.kind, OptOut | OptIn | Preferences | Released)
}

impl Mentions {
    pub fn add(&mut self, event: &Event) {
        // A history reaches an event only through a record. A backdated choice can write none for a
        // token with a newer one, and a released record is lost if its list's slot is reused.
        let is_backdated =
            event.is_backdated || event.opted_in_at().is_some() && event.expressed_at.is_some();
        let may_be_unreachable =
            is_backdated && event.tokens.len() > 1 || event.kind == EventKind::Released;
        if is_history(event) && !may_be_unreachable {
            return;
        }
        let keys = event
            .mentions()
            .map(Fingerprint::from)
            .chain(event.change_id.map(Fingerprint::from))
            .chain((event.kind == EventKind::Restored).then_some(Fingerprint::RESTORE));
        self.0.extend(keys.map(|key| key.0 << REVISION_BITS | revision(event.revision)));
    }

    /// Forgets the events at the sorted `revisions`.
    pub fn remove(&mut self, revisions: &[Revision]) {
        let is_indexed = |wanted: &Revision| {
            self.0.binary_search_by_key(wanted, |entry| revision(*entry)).is_ok()
        };
        if revisions.iter().any(is_indexed) {
            self.0.retain(|entry| revisions.binary_search(&revision(*entry)).is_err());
        }
    }

    /// Returns the revisions of the events that may mention any of the keys.
    pub fn find(&self, keys: &[Fingerprint]) -> Vec<Revision> {
        let found =
            self.0.iter().filter(|entry| keys.contains(&Fingerprint(*entry >> REVISION_BITS)));
        let mut found: Vec<_> = found.map(|entry| revision(*entry)).collect();
        found.dedup();
        found
    }
}
