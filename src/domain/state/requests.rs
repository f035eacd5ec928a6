//! The idempotency table for requests. A retry receives the reply of the original request.

use refrain_proto::persisted::RememberedRequest;

use super::State;
use super::idempotency::{Entry, IdempotencyTable};
use crate::{
    Revision,
    encoding::{DecodeError, Stored},
    ids::{EventId, Millis, OpaqueKey, RequestId},
    limits,
    outcome::{CommandOutcome, Recorded, Reply},
    rejection::Rejection,
};

/// Cached replies, keyed by request ID.
pub type Requests = IdempotencyTable<CachedReply>;

/// The cached reply to an accepted request.
#[derive(Debug, Clone)]
pub struct CachedReply {
    /// A digest of the principal and the request content.
    digest: [u8; 16],
    outcome: PackedOutcome,
}

/// A command outcome. The common variants are stored inline, and the others are boxed to keep
/// entries small.
#[derive(Debug, Clone)]
enum PackedOutcome {
    Preference(Recorded),
    /// [`CommandOutcome::Registry`] without a purpose, which is the outcome of a link.
    Registry {
        event_id: Option<EventId>,
        revision: Revision,
        changed: bool,
    },
    Other(Box<CommandOutcome>),
}

impl Entry for CachedReply {
    const CAPACITY: usize = limits::MAX_IDEMPOTENCY_ENTRIES;
    const GROWTH: usize = limits::MAX_RECENT_IDEMPOTENCY_ENTRIES / limits::MAX_IDEMPOTENCY_ENTRIES;
    const WINDOW_MS: u64 = limits::IDEMPOTENCY_WINDOW_MS;
}

impl CachedReply {
    pub fn new(digest: [u8; 16], outcome: &CommandOutcome) -> Self {
        let outcome = match outcome {
            CommandOutcome::Preference(recorded) => PackedOutcome::Preference(*recorded),
            &CommandOutcome::Registry { event_id, revision, changed, purpose: None } => {
                PackedOutcome::Registry { event_id, revision, changed }
            }
            other => PackedOutcome::Other(Box::new(other.clone())),
        };
        Self { digest, outcome }
    }

    fn outcome(&self) -> CommandOutcome {
        match &self.outcome {
            PackedOutcome::Preference(recorded) => CommandOutcome::Preference(*recorded),
            &PackedOutcome::Registry { event_id, revision, changed } => {
                CommandOutcome::Registry { event_id, revision, changed, purpose: None }
            }
            PackedOutcome::Other(outcome) => (**outcome).clone(),
        }
    }
}

impl State {
    /// Returns whether a request with this ID was accepted and is still in the idempotency table.
    pub fn has_accepted(&self, id: RequestId) -> bool {
        self.requests.get(id).is_some()
    }

    /// Adds an accepted request to the idempotency table. If the request has an opaque idempotency
    /// key, the key is indexed until the request is evicted.
    pub fn cache_reply(&mut self, id: RequestId, key: Option<OpaqueKey>, reply: CachedReply) {
        self.requests.insert(id, reply);
        if let Some(key) = key {
            self.opaque_keys.insert(key, id);
        }
    }

    /// Evicts the old requests that exceed the table's capacity. Runs after every command.
    pub fn shrink_requests(&mut self) {
        self.requests.shrink(self.log_time);
        self.opaque_keys.evict_through(self.requests.floor());
    }

    /// Discards the digests and replies of the requests whose events are at the sorted `revisions`.
    /// The IDs stay, so that a retry is rejected instead of applied again.
    pub fn forget_replies(&mut self, revisions: &[Revision]) {
        let is_removed = |reply: &CachedReply| {
            let revision = match reply.outcome() {
                CommandOutcome::Preference(recorded)
                | CommandOutcome::OptOuts { recorded, .. }
                | CommandOutcome::Signal { recorded, .. } => recorded.revision,
                CommandOutcome::Registry { event_id: Some(_), revision, .. } => revision,
                _ => return false,
            };
            revisions.binary_search(&revision).is_ok()
        };
        let removed = self.requests.iter().filter(|(_, reply)| is_removed(reply));
        for id in removed.map(|(id, _)| id).collect::<Vec<_>>() {
            self.requests
                .insert(id, CachedReply::new([0; 16], &CommandOutcome::Done { revision: 0 }));
        }
    }

    pub fn request_rows(&self) -> impl Iterator<Item = RememberedRequest> {
        self.requests.iter().map(|(id, reply)| RememberedRequest {
            id: id.store(),
            digest: reply.digest.store(),
            outcome: reply.outcome().store(),
            opaque_key: self.opaque_keys.key(id).store(),
        })
    }

    pub fn restore_requests(&mut self, rows: Vec<RememberedRequest>) -> Result<(), DecodeError> {
        for row in rows {
            let id = Stored::load(&row.id)?;
            let reply = CachedReply::new(Stored::load(&row.digest)?, &Stored::load(&row.outcome)?);
            if !self.requests.restore(id, reply) {
                return Err(DecodeError::Damaged("the idempotency table entries are out of order"));
            }
            if let Some(key) = Stored::load(&row.opaque_key)? {
                self.opaque_keys.insert(key, id);
            }
        }
        Ok(())
    }
}

impl Requests {
    /// Returns the cached reply for a retry, a rejection if the ID cannot be used, or `None` for a
    /// new request.
    pub fn lookup(
        &self,
        id: RequestId,
        digest: &[u8; 16],
        now: Millis,
        may_grow: bool,
    ) -> Option<Reply> {
        match self.get(id) {
            Some(cached) if cached.digest == *digest => Some(Ok(cached.outcome())),
            Some(_) => Some(Err(Rejection::RequestIdReused)),
            None => self.check_new(id, now, may_grow).err().map(Err),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn id(n: u16) -> RequestId {
        RequestId::new(Millis(u64::from(n)), [0; 10])
    }

    fn outcome(n: u16) -> CommandOutcome {
        CommandOutcome::Done { revision: u64::from(n) }
    }

    fn cached_reply(n: u16) -> CachedReply {
        CachedReply::new([1; 16], &outcome(n))
    }

    #[test]
    fn entries_are_small() {
        assert!(size_of::<(RequestId, CachedReply)>() <= 72);
    }

    proptest! {
        #[test]
        fn table_matches_btree_map_model(
            steps in proptest::collection::vec((0u16..30_000, 0u64..300), 0..1_500),
            capacity in 1usize..900,
        ) {
            let mut table = Requests::default();
            table.set_capacity(capacity);
            let mut map = BTreeMap::new();
            let mut floor = None;
            let mut now = 20_000;
            for (n, passed) in steps {
                now += passed;
                let first = map.first_key_value().map(|(first, _)| *first);
                let evicts = first.map(|first: u16| first.min(n)).filter(|_| map.len() == capacity);
                let is_recent = |n: u16| u64::from(n) + limits::IDEMPOTENCY_WINDOW_MS > now;
                match table.lookup(id(n), &[1; 16], Millis(now), false) {
                    Some(Ok(outcome)) => prop_assert_eq!(map.get(&n), Some(&outcome)),
                    None => {
                        prop_assert!(!map.contains_key(&n));
                        prop_assert!(Some(n) > floor);
                        prop_assert!(evicts.is_none_or(|evicts| !is_recent(evicts) && evicts != n));
                        table.insert(id(n), cached_reply(n));
                        table.shrink(Millis(now));
                        map.insert(n, outcome(n));
                        if evicts.is_some() {
                            floor = map.pop_first().map(|(n, _)| n);
                        }
                    }
                    Some(Err(Rejection::TooManyRequests)) =>
                        prop_assert!(evicts.is_some_and(is_recent)),
                    Some(Err(Rejection::RequestIdExpired)) => {
                        prop_assert!(!is_recent(n));
                        prop_assert!(Some(n) <= floor || evicts == Some(n));
                    }
                    Some(Err(rejection)) => {
                        prop_assert_eq!(rejection.reason(), "REQUEST_ID_INVALID");
                        prop_assert!(u64::from(n) > now + limits::MAX_REQUEST_ID_AHEAD_MS);
                    }
                }
                prop_assert!(floor.is_none_or(|floor| !is_recent(floor)));
                prop_assert_eq!(table.len(), map.len());
                prop_assert_eq!(table.floor(), floor.map(id));
            }
            let actual: Vec<_> = table.iter().map(|(id, _)| id).collect();
            let expected: Vec<_> = map.keys().map(|n| id(*n)).collect();
            prop_assert_eq!(actual, expected);
        }
    }

    #[test]
    fn table_grows_while_entries_are_recent_and_shrinks_afterward() {
        let mut table = Requests::default();
        table.set_capacity(2);
        let max = u16::try_from(2 * CachedReply::GROWTH).unwrap();
        for n in 0..max {
            assert_eq!(table.lookup(id(n), &[1; 16], Millis(100), true), None);
            table.insert(id(n), cached_reply(n));
            table.shrink(Millis(100));
        }
        let lookup = |n, now| table.lookup(id(n), &[1; 16], Millis(now), true);
        assert_eq!(lookup(0, 100), Some(Ok(outcome(0))));
        assert_eq!(lookup(max, 100), Some(Err(Rejection::TooManyRequests)));
        assert_eq!(lookup(max, limits::IDEMPOTENCY_WINDOW_MS), None);

        table.shrink(Millis(limits::IDEMPOTENCY_WINDOW_MS + 4));
        assert_eq!(table.floor(), Some(id(4)));
        table.shrink(Millis(2 * limits::IDEMPOTENCY_WINDOW_MS));
        assert_eq!((table.len(), table.floor()), (2, Some(id(max - 3))));
    }

    #[test]
    fn reused_and_future_ids_are_rejected() {
        let mut table = Requests::default();
        table.insert(id(5), cached_reply(5));
        let reused = table.lookup(id(5), &[2; 16], Millis(0), true);
        assert_eq!(reused, Some(Err(Rejection::RequestIdReused)));
        let far = RequestId::new(Millis(limits::MAX_REQUEST_ID_AHEAD_MS + 8), [0; 10]);
        let too_far = table.lookup(far, &[1; 16], Millis(7), true).unwrap();
        assert_eq!(too_far.unwrap_err().reason(), "REQUEST_ID_INVALID");
        assert_eq!(table.lookup(far, &[1; 16], Millis(8), true), None);
    }
}
