//! Finds the events of erased people. See `docs/design/erasure.md`.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    mem,
    sync::{Arc, OnceLock},
};

use refrain_domain::{
    Detail, ErasedSubjects, Event, EventCounts, Millis, Namespace, Removal, RestateOptOuts,
    Revision, State, SubjectToken, Tally, Token, TokenRole,
};
use refrain_proof::path::WIDTH;
use refrain_storage::journal::Journal;
use tokio::time::Instant;

use super::{
    Batch, Feed, FeedError, Head, events, feed_error,
    statistics::mentions::{Fingerprint, is_history},
};
use crate::limits;

/// Finds any of many tokens in encoded events.
struct TokenSearch {
    /// Whether some token has each prefix.
    prefixes: Vec<bool>,
    tokens: HashSet<[u8; 16]>,
}

impl TokenSearch {
    /// The number of leading bits that index `prefixes`.
    const PREFIX_BITS: u32 = 20;

    fn new(erased: &ErasedSubjects) -> Self {
        let tokens: HashSet<_> = erased.tokens().map(|token| token.bytes).collect();
        let mut prefixes = vec![false; 1 << Self::PREFIX_BITS];
        for token in &tokens {
            prefixes[Self::prefix(token)] = true;
        }
        Self { prefixes, tokens }
    }

    fn prefix(&[first, second, third, fourth, ..]: &[u8; 16]) -> usize {
        (u32::from_be_bytes([first, second, third, fourth]) >> (32 - Self::PREFIX_BITS)) as usize
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        let mut windows = bytes.windows(16).filter_map(<[u8]>::first_chunk);
        windows.any(|window| self.prefixes[Self::prefix(window)] && self.tokens.contains(window))
    }

    /// Like [`events`], but skips the bundles that contain none of the tokens.
    fn events(
        &self,
        journal: &Journal,
        mut next: Revision,
        to: Revision,
    ) -> Result<Batch, FeedError> {
        for _ in 0..limits::MAX_SKIPPED_BUNDLES {
            let bundle = (next - 1) / WIDTH;
            let (may_match, end) = (
                journal.may_match(bundle, |bytes| self.is_in(bytes)),
                to.min((bundle + 1) * WIDTH),
            );
            if may_match.map_err(|error| feed_error(&error, next))? {
                return events(journal, next, end);
            }
            next = end + 1;
            if next > to {
                break;
            }
        }
        Ok(Batch { events: Vec::new(), next })
    }
}

/// A scan of the journal that completes the erasures that were pending at its start.
pub struct RemovalScan {
    erased: ErasedSubjects,
    /// Built by the first step, off the runtime thread.
    search: Arc<OnceLock<TokenSearch>>,
    next: Revision,
    last: Revision,
    erasures: u64,
    started_at: Millis,
    /// The entries that do not fill an event yet, and the size of their tallies.
    pending: (Removal, usize),
    /// The devices that lose events, and the commands for them that have not been returned yet.
    devices: BTreeSet<(Namespace, Token)>,
    restatements: Vec<RestateOptOuts>,
}

impl RemovalScan {
    pub fn new(state: &State) -> Self {
        Self {
            erased: state.erased_subjects(),
            search: Arc::default(),
            next: 1,
            last: state.revision(),
            erasures: state.removal_progress().erasures,
            started_at: state.log_time(),
            pending: Default::default(),
            devices: BTreeSet::new(),
            restatements: Vec::new(),
        }
    }

    pub fn is_finished(&self) -> bool {
        self.next > self.last
    }

    /// Scans one batch of events, and returns the commands to commit next, in that order. After an
    /// error, the scan must start over.
    pub async fn step(
        &mut self,
        feed: &Feed,
    ) -> Result<(Vec<RestateOptOuts>, Vec<Removal>), FeedError> {
        let (erased, next, last) = (self.erased.clone(), self.next, self.last);
        let search = Arc::clone(&self.search);
        let found = feed.read(move |journal| {
            let search = search.get_or_init(|| TokenSearch::new(&erased));
            let mut batch = search.events(journal, next, last)?;
            batch.events.retain(|event| {
                event.is_personal()
                    && event.subjects().any(|subject| erased.hides(event, subject.token))
                    || erased.hides_proposal(event, &[])
            });
            Ok(batch)
        });
        let batch = found.await?;
        let mut complete = Vec::new();
        if !batch.events.is_empty() {
            let deadline = Instant::now() + limits::TALLY_TIMEOUT;
            for (event, tally) in feed.tallies(batch.events, deadline).await? {
                complete.extend(self.add(&event, tally));
            }
        }
        self.next = batch.next;
        if self.is_finished() {
            let (last, _) = mem::take(&mut self.pending);
            complete.push(Removal {
                completes: self.erasures,
                scanned_at: self.started_at,
                ..last
            });
        }
        Ok((mem::take(&mut self.restatements), complete))
    }

    /// Adds an event that names an erased person. Returns the earlier entries if it does not fit.
    fn add(&mut self, event: &Event, tally: Option<Tally>) -> Option<Removal> {
        let devices = self.erased.remaining_devices(event, &[]);
        let revision = devices.is_some().then_some(event.revision);
        for device in devices.into_iter().flatten() {
            if let Some(namespace) = event.namespace.clone()
                && self.devices.insert((namespace.clone(), device.token))
            {
                let tokens = vec![SubjectToken { role: TokenRole::Primary, ..device.clone() }];
                self.restatements.push(RestateOptOuts { namespace, tokens });
            }
        }
        // A request that stays may be traceable from its violation only through removed events.
        let tally =
            tally.filter(|tally| revision == Some(tally.revision) || tally.violated_id.is_some());
        let bytes = tally.as_ref().map_or(0, Tally::bytes);
        let fits = Removal::fits(self.pending.0.revisions.len() + 1, self.pending.1 + bytes);
        let full = (!fits).then(|| mem::take(&mut self.pending).0);
        self.pending.0.revisions.extend(revision);
        self.pending.0.tallies.extend(tally);
        self.pending.1 += bytes;
        full
    }
}

impl Feed {
    /// Returns the events about any of the tokens that are not part of their history, oldest first.
    /// These include the approvals of changes that were proposed for the tokens.
    pub async fn mentions(
        &self,
        tokens: Vec<Token>,
        deadline: Instant,
    ) -> Result<Vec<Event>, FeedError> {
        let keys = tokens.iter().copied().map(Fingerprint::from).collect();
        let mut found = self.find_mentions(keys, deadline).await?;
        found.retain(|event| {
            !is_history(event) && event.mentions().any(|token| tokens.contains(&token))
        });
        let proposals = found.iter().filter(|event| matches!(event.detail, Detail::Proposed(_)));
        let proposals: Vec<_> =
            proposals.map(|event| event.change_id.unwrap_or(event.id)).collect();
        if !proposals.is_empty() {
            let keys = proposals.iter().copied().map(Fingerprint::from).collect();
            let related = self.find_mentions(keys, deadline).await?.into_iter();
            found.extend(
                related.filter(|event| event.change_id.is_some_and(|id| proposals.contains(&id))),
            );
            found.sort_unstable_by_key(|event| event.revision);
            found.dedup_by_key(|event| event.revision);
        }
        Ok(found)
    }

    async fn find_mentions(
        &self,
        keys: Vec<Fingerprint>,
        deadline: Instant,
    ) -> Result<Vec<Event>, FeedError> {
        let revisions =
            self.with_index(deadline, move |index, _, _| Ok(index.mentions.find(&keys))).await?;
        if revisions.len() > limits::MAX_COUNTED_EVENTS {
            return Err(FeedError::Deadline);
        }
        let events = tokio::time::timeout_at(deadline, self.events(revisions));
        events.await.map_err(|_| FeedError::Deadline)?
    }

    /// Counts the events that an erasure of `scope` would remove and keep, given the heads in each
    /// namespace. Events from before an earlier erasure are not counted again. Also returns the
    /// devices that would lose events.
    pub async fn count_events(
        &self,
        scope: Vec<Vec<Head>>,
        erased: &ErasedSubjects,
        deadline: Instant,
    ) -> Result<(EventCounts, BTreeSet<(Namespace, Token)>), FeedError> {
        let (mut is_removed, mut devices) = (BTreeMap::new(), BTreeSet::new());
        for heads in scope {
            let tokens: Vec<Token> = heads.iter().map(|head| head.token).collect();
            let history = self.history(heads, 0, limits::MAX_COUNTED_EVENTS, deadline).await?;
            if history.next_before > 0 {
                return Err(FeedError::Deadline);
            }
            let mentions = self.mentions(tokens.clone(), deadline).await?;
            for event in history.events.iter().chain(&mentions) {
                let is_counted =
                    |token: &Token| !tokens.contains(token) || erased.hides(event, *token);
                let named: Vec<Token> = event.mentions().collect();
                if event.is_erasure() || !named.is_empty() && named.iter().all(is_counted) {
                    continue;
                }
                let remaining = erased.remaining_devices(event, &tokens);
                is_removed.insert(event.revision, remaining.is_some());
                let primary = remaining
                    .into_iter()
                    .flatten()
                    .filter(|device| device.role == TokenRole::Primary);
                devices.extend(
                    primary.filter_map(|device| Some((event.namespace.clone()?, device.token))),
                );
            }
        }
        let removed = is_removed.values().filter(|is_removed| **is_removed).count() as u64;
        let kept = is_removed.len() as u64 - removed;
        Ok((EventCounts { removed, kept }, devices))
    }

    /// Returns the events of the erasure that starts at `revision`, which must have been applied.
    pub async fn erasure(&self, revision: Revision) -> Result<Vec<Event>, FeedError> {
        self.read(move |journal| {
            let (mut found, mut next) = (Vec::new(), revision);
            while next <= journal.size() {
                let batch = events(journal, next, next + 31)?;
                next = batch.next;
                for event in batch.events {
                    match &event.detail {
                        Detail::Erasure(erasure) if erasure.is_first == found.is_empty() => {
                            found.push(event);
                        }
                        _ => return Ok(found),
                    }
                }
            }
            Ok(found)
        })
        .await
    }
}
