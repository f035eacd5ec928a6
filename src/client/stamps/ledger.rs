//! Tracks the changes observed by a watch, and determines whether a stamp is still current.
//!
//! This module performs no I/O, so tests can exercise any order of events.

use std::{
    collections::{HashMap, VecDeque},
    iter,
    time::Duration,
};

use refrain_base::clock::Millis;
use refrain_proto::v1::{Event, EventKind};
use tokio::time::Instant;

use super::denied::NoGoAhead;
use crate::{Seen, limits};

/// A point in time on both the monotonic clock and the wall clock.
///
/// Neither clock is reliable alone: the monotonic clock may pause during suspend, and the wall
/// clock may be set back. Elapsed time is therefore measured on both, and the larger value is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    pub(super) monotonic: Instant,
    pub(super) wall: Millis,
}

impl Moment {
    /// Returns the time elapsed since `earlier`.
    pub(super) fn since(self, earlier: Self) -> Duration {
        let wall = Duration::from_millis(self.wall.0.saturating_sub(earlier.wall.0));
        self.monotonic.saturating_duration_since(earlier.monotonic).max(wall)
    }
}

#[derive(Debug, Clone)]
pub(super) struct LedgerOptions {
    /// The maximum age of the ledger's view of the cluster. If the view is older, all stamps are
    /// denied.
    pub(super) max_staleness: Duration,
    /// The maximum number of recent preference changes to retain, counted per subject token.
    pub(super) capacity: usize,
    /// Whether the watch covers all namespaces. Such a watch receives every revision, so a gap
    /// indicates a lost event.
    pub(super) dense: bool,
}

/// A parsed subject token: its key generation and digest.
type ParsedToken = (u16, [u8; 16]);

/// The watch ended or delivered inconsistent data, and must be restarted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WatchLost(pub(super) String);

/// The client's view of the cluster: the changes observed since the watch started, and how up to
/// date that information is.
#[derive(Debug)]
pub(super) struct Ledger {
    options: LedgerOptions,
    /// The revision at which the watch started, or the reason why it is not running.
    began: Result<u64, String>,
    /// The revision up to which all events have been received.
    seen: u64,
    /// The time at which the watch last delivered an item.
    last_item_at: Option<Moment>,
    /// The time up to which the ledger is known to be complete. The watch has delivered every write
    /// that was acknowledged before this time.
    confirmed: Option<Moment>,
    /// The polls whose revision the watch has not reached yet. Each entry contains the time at
    /// which the poll was sent and the cluster revision that the poll returned. When the watch
    /// reaches that revision, `confirmed` advances to the poll's send time.
    pending_polls: VecDeque<(Moment, u64)>,
    /// The highest revision returned by a poll.
    polled_revision: u64,
    /// The revision of the latest change that can affect any subject.
    rules_revision: u64,
    /// The revision of the most recently evicted change.
    evicted_revision: u64,
    /// The revision of the latest change to each subject token.
    changed: HashMap<ParsedToken, u64>,
    /// The retained changes in eviction order, oldest first.
    order: VecDeque<(Moment, u64, ParsedToken)>,
    /// The node's timestamp from the last heartbeat, and the local time at which it arrived.
    node_clock: Option<(Millis, Moment)>,
}

/// Maximum length of `pending_polls`. When the queue is full, the oldest poll is dropped.
const MAX_PENDING_POLLS: usize = 16;

impl Ledger {
    pub(super) fn new(options: LedgerOptions) -> Self {
        Self {
            options,
            began: Err("the watch has not started".to_owned()),
            seen: 0,
            last_item_at: None,
            confirmed: None,
            pending_polls: VecDeque::new(),
            polled_revision: 0,
            rules_revision: 0,
            evicted_revision: 0,
            changed: HashMap::new(),
            order: VecDeque::new(),
            node_clock: None,
        }
    }

    /// Resets the ledger for a new watch that starts after `revision`.
    pub(super) fn begin(&mut self, revision: u64) {
        *self = Self {
            began: Ok(revision),
            seen: revision,
            polled_revision: revision,
            ..Self::new(self.options.clone())
        };
    }

    /// Clears the ledger because the watch ended or could not start.
    pub(super) fn invalidate(&mut self, reason: String) {
        *self = Self { began: Err(reason), ..Self::new(self.options.clone()) };
    }

    pub(super) fn seen(&self) -> u64 {
        self.seen
    }

    pub(super) fn rules_revision(&self) -> u64 {
        self.rules_revision
    }

    /// Returns whether the watch has lagged behind the cluster for longer than the staleness limit.
    pub(super) fn is_behind(&self, now: Moment) -> bool {
        let oldest = self.pending_polls.front();
        oldest.is_some_and(|(sent_at, _)| now.since(*sent_at) > self.options.max_staleness)
    }

    /// Records an item from the watch.
    pub(super) fn observe(&mut self, item: &Seen, now: Moment) -> Result<(), WatchLost> {
        match item {
            Seen::Event(event) => {
                let (next, revision) = (self.seen.saturating_add(1), event.revision);
                if revision < next || (self.options.dense && revision > next) {
                    return Err(WatchLost(format!(
                        "the watch delivered an event out of sequence: revision {revision} after \
                         revision {}",
                        self.seen
                    )));
                }
                self.record(event, now);
                self.seen = revision;
                self.last_item_at = Some(now);
                self.evict(now);
            }
            Seen::Heartbeat(beat) => {
                let gap = self.options.dense && beat.revision != self.seen;
                if gap || beat.revision < self.seen {
                    return Err(WatchLost(format!(
                        "the watch delivered a heartbeat out of sequence: revision {} after \
                         revision {}",
                        beat.revision, self.seen
                    )));
                }
                self.seen = beat.revision;
                self.last_item_at = Some(now);
                if let Some(sent) = beat.sent_at.as_ref().and_then(Millis::from_timestamp) {
                    self.node_clock = Some((sent, now));
                }
            }
            // The watch will resume without losing events. Until then the ledger may be out of
            // date, so its freshness must be confirmed again.
            Seen::Interrupted { .. } => {
                self.last_item_at = None;
                self.confirmed = None;
                self.pending_polls.clear();
            }
            Seen::Standing(_) | Seen::Synced(_) => {
                return Err(WatchLost(
                    "the watch delivered snapshot data that was not requested".to_owned(),
                ));
            }
        }
        self.catch_up();
        Ok(())
    }

    /// Records the revision returned by a poll sent at `sent_at`. That revision includes every
    /// write acknowledged before `sent_at`.
    pub(super) fn confirm(&mut self, sent_at: Moment, revision: u64) -> Result<(), WatchLost> {
        if revision < self.polled_revision {
            return Err(WatchLost(format!(
                "the cluster's revision went backward to {revision} from {}",
                self.polled_revision
            )));
        }
        self.polled_revision = revision;
        if self.pending_polls.len() == MAX_PENDING_POLLS {
            self.pending_polls.pop_front();
        }
        self.pending_polls.push_back((sent_at, revision));
        self.catch_up();
        Ok(())
    }

    /// Checks that no change after `revision` affects `tokens`. On success, returns the ledger's
    /// staleness, that is, the time since the ledger was last known to be up to date.
    pub(super) fn check(
        &self,
        revision: u64,
        tokens: &[String],
        now: Moment,
    ) -> Result<Duration, NoGoAhead> {
        let not_following = |reason: &str| NoGoAhead::NotFollowing(reason.to_owned());
        let began = self.began.as_ref().map_err(|reason| not_following(reason))?;
        let (Some(last_item_at), Some(confirmed)) = (self.last_item_at, self.confirmed) else {
            let reason = "the watch has just started or reconnected, and the cluster has not \
                responded yet";
            return Err(not_following(reason));
        };
        let (max_staleness, seen, evicted_revision) =
            (self.options.max_staleness, self.seen, self.evicted_revision);
        let age = now.since(last_item_at).max(now.since(confirmed));
        if age > max_staleness {
            return Err(NoGoAhead::Silent { age, bound: max_staleness });
        }
        if revision < *began {
            let began = *began;
            return Err(NoGoAhead::BeforeTheWatch { revision, began });
        }
        if revision > seen {
            return Err(NoGoAhead::NotReached { revision, seen });
        }
        if revision < self.rules_revision {
            let changed = self.rules_revision;
            return Err(NoGoAhead::RulesChanged { revision, changed });
        }
        if revision < evicted_revision {
            return Err(NoGoAhead::Forgotten { revision, forgotten: evicted_revision });
        }
        for token in tokens {
            // In a child namespace, the token has a suffix with the subject's token in the parent
            // namespace. Check both tokens, because opt-outs in the parent also apply. If either
            // token is malformed, deny the stamp.
            let (own, parent) = token.split_once('.').unwrap_or((token, ""));
            let generation = own.split(':').next().unwrap_or_default();
            // Skip the first four hex digits, which identify the parent namespace.
            let parent = (!parent.is_empty())
                .then(|| format!("{generation}:{}", parent.get(4..).unwrap_or_default()));
            for token in iter::once(own).chain(parent.as_deref()) {
                let key = parse_token(token).ok_or(NoGoAhead::SubjectDiffers)?;
                if let Some(&changed) = self.changed.get(&key)
                    && changed > revision
                {
                    return Err(NoGoAhead::SubjectChanged { revision, changed });
                }
            }
        }
        Ok(now.since(confirmed))
    }

    /// Returns the time to use for stamp expiry, which is the later of the local clock and the
    /// node's clock.
    pub(super) fn time(&self, now: Moment) -> Millis {
        let node_clock = self.node_clock.map(|(sent, last_item_at)| {
            let since = u64::try_from(
                now.monotonic.saturating_duration_since(last_item_at.monotonic).as_millis(),
            );
            Millis(sent.0.saturating_add(since.unwrap_or(u64::MAX)))
        });
        node_clock.map_or(now.wall, |node_clock| node_clock.max(now.wall))
    }

    fn record(&mut self, event: &Event, now: Moment) {
        let keys: Vec<Option<ParsedToken>> =
            event.tokens.iter().map(|entry| parse_token(&entry.token)).collect();
        // A malformed token could belong to any subject, so treat the event as a global change.
        if keys.contains(&None) || affects_all_subjects(event) {
            self.rules_revision = event.revision;
        }
        for key in keys.into_iter().flatten() {
            self.changed.insert(key, event.revision);
            self.order.push_back((now, event.revision, key));
        }
    }

    /// Evicts changes that exceed the age or count limit. Stamps that predate an evicted change are
    /// denied.
    fn evict(&mut self, now: Moment) {
        while let Some(&(received_at, revision, key)) = self.order.front() {
            let old = now.since(received_at) > limits::STAMP_CHANGE_RETENTION;
            if !old && self.order.len() <= self.options.capacity {
                return;
            }
            self.order.pop_front();
            self.evicted_revision = self.evicted_revision.max(revision);
            if self.changed.get(&key) == Some(&revision) {
                self.changed.remove(&key);
            }
        }
    }

    fn catch_up(&mut self) {
        while let Some(&(sent_at, revision)) = self.pending_polls.front()
            && revision <= self.seen
        {
            self.pending_polls.pop_front();
            self.confirmed = Some(sent_at);
        }
    }
}

/// Returns whether an event can change decisions for subjects other than those listed in the event.
fn affects_all_subjects(event: &Event) -> bool {
    match event.kind() {
        EventKind::OptOut
        | EventKind::OptIn
        | EventKind::Preferences
        | EventKind::Released
        | EventKind::Repeated
        | EventKind::Region => event.tokens.is_empty(),
        // The consent of a marked address does not count for other identifiers.
        EventKind::Linked if event.derivation.is_some() => true,
        // These events cannot turn an ALLOW into a DENY for any subject other than those listed in
        // the event:
        //
        // - An event that undoes an import lists all affected subjects.
        // - If an opt-out reaches a newly linked identifier, a separate event names it.
        // - An override can only turn a DENY into an ALLOW, and no stamp is issued for such a
        //   decision.
        // - A proposal has no effect until it is approved, and a new namespace has no records.
        // - Key and membership changes do not alter decisions.
        EventKind::Namespace
        | EventKind::ImportUndone
        | EventKind::Linked
        | EventKind::Unlinked
        | EventKind::ChangeProposed
        | EventKind::ChangeWithdrawn
        | EventKind::OverrideBegan
        | EventKind::OverrideRevoked
        | EventKind::OverrideEnded
        | EventKind::StampKey
        | EventKind::JournalKey
        | EventKind::Membership
        | EventKind::Violation
        | EventKind::Anomaly
        | EventKind::AnomalySettings
        | EventKind::EvidenceErased
        | EventKind::EvidenceKeysExported
        | EventKind::EventsRemoved
        | EventKind::EvidenceRead => false,
        // Event kinds that this client does not recognize decode as `Unspecified`. Assume that they
        // can affect any subject.
        EventKind::Unspecified
        | EventKind::Created
        | EventKind::Purpose
        | EventKind::Restored
        | EventKind::TimeReset
        | EventKind::NamespaceRemoved
        | EventKind::FeatureLevel
        | EventKind::NamespaceSettings
        | EventKind::SchemaFloor => true,
    }
}

/// Parses a subject token of the form `<generation>:<32 hex digits>`.
fn parse_token(token: &str) -> Option<ParsedToken> {
    let (generation, digits) = token.split_once(':')?;
    let mut bytes = [0; 16];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Some((generation.parse().ok()?, bytes))
}
