//! Keeps a target's decisions equal to the cluster's.
//!
//! A mirror is one loop that alternates between the event feed and a run over the audience, so a
//! long run does not delay opt-outs. Checks and feed reads never overlap. An event is therefore
//! either reflected in a check or read after the checked identifier's tokens have been indexed.
//!
//! The target's freshness is renewed through barriers. A barrier pairs a reading of the target's
//! clock with the revision of a linearizable read that starts afterward. Once the feed has reached
//! that revision and the queue is empty, the target reflects every write that was acknowledged
//! before the clock was read.

mod feed;
mod index;
mod run;
mod warnings;

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use refrain_base::limits::MAX_BATCH_ITEMS;
use refrain_client::{Client, identifier};
use refrain_proto::v1::{
    AudienceDecision, CheckAudienceRequest, CheckAudienceResponse, Decision, Reason,
};
use tokio::time::{Instant, sleep, sleep_until};

use self::{
    feed::{Feed, FeedEffect},
    index::{Index, MemberId, TokenPrefix},
    run::Run,
    warnings::Warnings,
};
use crate::{
    limits,
    status::Status,
    target::{Batches, Change, Key, Outcome, Stored, Target, VETO_PREFIX},
};

/// The size of a subject token in an `AudienceDecision`, in bytes.
const TOKEN_BYTES: usize = 16;

pub struct Settings<'a> {
    pub client: &'a Client,
    pub status: &'a Status,
    /// The check request, without identifiers.
    pub request: CheckAudienceRequest,
    pub audience: &'a dyn Fn() -> Batches<Key>,
    /// Opens an endless stream of identifiers that have joined the audience since the last run.
    pub additions: Option<&'a dyn Fn() -> Batches<Key>>,
    /// Whether the target also receives the decisions that a new check has left unchanged.
    pub reports_all: bool,
    /// The identifier types that must be known to the cluster, unless they are built in.
    pub unverified_types: Vec<String>,
    /// The pause between runs, which look for new and removed identifiers.
    pub refresh: Duration,
    /// The interval between full runs, which also verify every entry of the target.
    pub full_run: Duration,
    /// Whether to stop at the first renewal or the first error.
    pub once: bool,
}

/// The reason that a mirror stopped without an error.
enum Stop {
    /// The target is current, and `once` is set.
    Current,
    /// Subject tokens may have changed, so a new mirror must index them again.
    Invalidated,
}

#[derive(Clone, Copy)]
struct Barrier {
    target_time: SystemTime,
    started_at: Instant,
    revision: u64,
}

pub struct Mirror<'a, T> {
    settings: &'a Settings<'a>,
    target: &'a mut T,
    cluster_id: String,
    warnings: Warnings,
    feed: Feed,
    index: Index,
    /// The members to check.
    queue: Vec<MemberId>,
    started_at: Instant,
    /// A lower bound on the members' `expires`.
    next_expiry: u32,
    barrier: Option<Barrier>,
    run: Run,
    additions: Batches<Key>,
}

impl<'a, T: Target> Mirror<'a, T> {
    /// Mirrors the audience until an error occurs, or until the target is current if `once` is set.
    pub async fn run(settings: &Settings<'_>, target: &mut T) -> Result<()> {
        while let Stop::Invalidated = Mirror::start(settings, target).await? {
            settings.status.log("the namespace has changed; checking all identifiers again");
        }
        Ok(())
    }

    async fn start(settings: &'a Settings<'a>, target: &'a mut T) -> Result<Stop> {
        let (client, request) = (settings.client, &settings.request);
        client.require_level_19(&request.namespace).await?;
        let start = client.check_audience(request.clone()).await?;
        let mut namespaces = vec![request.namespace.clone(), start.parent_namespace];
        namespaces.retain(|namespace| !namespace.is_empty());
        let mut mirror = Self {
            settings,
            target,
            cluster_id: start.cluster_id,
            warnings: Warnings::default(),
            feed: Feed::new(client, namespaces.clone(), start.revision),
            index: Index::default(),
            queue: Vec::new(),
            started_at: Instant::now(),
            next_expiry: u32::MAX,
            barrier: None,
            run: Run::new(),
            additions: settings
                .additions
                .map_or_else(|| stream::pending().boxed_local(), |open| open()),
        };
        // The parent may have changed between the node's reading of it and the start revision.
        let again = client.check_audience(request.clone()).await?;
        if again.parent_namespace != namespaces.get(1).map_or("", String::as_str) {
            return Ok(Stop::Invalidated);
        }
        mirror.serve().await
    }

    async fn serve(&mut self) -> Result<Stop> {
        let mut tick = Instant::now();
        loop {
            for _ in 0..limits::STEP_IDENTIFIERS {
                let Some(effect) = self.feed.next().now_or_never() else {
                    break;
                };
                if !self.absorb(effect?) {
                    return Ok(Stop::Invalidated);
                }
            }
            let mut run = std::mem::replace(&mut self.run, Run::new());
            let is_drained = tokio::select! {
                biased;
                is_drained = self.catch_up(&mut tick) => is_drained?,
                never = run.prefetch() => match never {},
            };
            self.run = run;
            if !is_drained {
                continue;
            }
            if self.renew().await? && self.settings.once {
                return Ok(Stop::Current);
            }
            let is_scanned = self.run.full_run_at.is_some();
            tokio::select! {
                // The feed comes last, because it is also read at the top of the loop.
                biased;
                // Until the target has been read, an identifier's entry may exist unseen.
                Some(keys) = self.additions.next(), if is_scanned => self.add_new_keys(&keys?)?,
                input = self.run.next() => self.advance_run(input).await?,
                effect = self.feed.next() => if !self.absorb(effect?) {
                    return Ok(Stop::Invalidated);
                },
                () = sleep_until(tick) => {}
            }
        }
    }

    /// Raises a barrier if one is due, and drains the queue. Returns `false`, after a pause, if the
    /// checks are failing. Does not use `self.run`.
    async fn catch_up(&mut self, tick: &mut Instant) -> Result<bool> {
        if Instant::now() >= *tick {
            self.raise_barrier().await?;
            *tick = Instant::now() + limits::RENEWAL_INTERVAL;
        }
        let is_drained = self.drain_queue().await?;
        if !is_drained {
            sleep(limits::RENEWAL_INTERVAL).await;
        }
        Ok(is_drained)
    }

    /// Queues the members that an event affects. Returns `false` if it invalidates the index.
    fn absorb(&mut self, effect: FeedEffect) -> bool {
        let tokens = match effect {
            FeedEffect::Tokens(tokens) => tokens,
            FeedEffect::Decisions => {
                let status = self.settings.status;
                status.log("a purpose has changed; checking all identifiers again");
                self.run = Run::new();
                return true;
            }
            FeedEffect::Everything => return false,
        };
        let ids = tokens.iter().flat_map(|token| self.index.with_token(*token));
        for id in ids.collect::<Vec<_>>() {
            self.enqueue(id);
        }
        true
    }

    fn enqueue(&mut self, id: MemberId) {
        let member = self.index.member(id);
        if member.is_live && !std::mem::replace(&mut member.is_queued, true) {
            self.queue.push(id);
        }
    }

    fn seconds(&self, at: Instant) -> u32 {
        let seconds = at.saturating_duration_since(self.started_at).as_secs();
        seconds.try_into().unwrap_or(u32::MAX)
    }

    async fn raise_barrier(&mut self) -> Result<()> {
        // This also keeps the target's connection alive while no barrier can be raised.
        let target_time = self.target.now().await?;
        if let Some(barrier) = self.barrier {
            self.feed.reopen_if_stalled(barrier.revision, barrier.started_at);
            return Ok(());
        }
        let started_at = Instant::now();
        let Some(response) = self.check(&[&[]]).await?.pop().flatten() else {
            return Ok(());
        };
        self.barrier = Some(Barrier { target_time, started_at, revision: response.revision });
        // Consents expire without an event.
        let now = self.seconds(Instant::now());
        if self.next_expiry <= now {
            self.next_expiry = u32::MAX;
            for id in (0..).take(self.index.members.len()) {
                match self.index.member(id).expires {
                    expires if expires <= now => self.enqueue(id),
                    expires => self.next_expiry = self.next_expiry.min(expires),
                }
            }
        }
        Ok(())
    }

    /// Renews the target if the barrier has been passed. The queue must be empty.
    async fn renew(&mut self) -> Result<bool> {
        let passed = self.barrier.take_if(|barrier| barrier.revision <= self.feed.revision);
        let (Some(barrier), Some(_)) = (passed, self.run.full_run_at) else {
            return Ok(false);
        };
        let revision = barrier.revision;
        self.target.renew(barrier.target_time, revision).await?;
        self.settings.status.verified(barrier.started_at);
        if !self.run.has_failed {
            self.settings.status.recover();
        }
        Ok(true)
    }

    /// Checks batches of members concurrently. Returns `None` for each batch that must be retried.
    async fn check(&self, batches: &[&[MemberId]]) -> Result<Vec<Option<CheckAudienceResponse>>> {
        let mut results = join_all(batches.iter().map(|batch| self.check_batch(batch))).await;
        // A rate limit can reject some batches of every step, which only slows the mirror down.
        if results.iter().all(Result::is_err)
            && let Some(Err(error)) = results.pop()
        {
            self.tolerate(error)?;
            return Ok(vec![None; batches.len()]);
        }
        let responses: Vec<_> = results.into_iter().map(Result::ok).collect();
        ensure!(
            (responses.iter().flatten()).all(|response| response.cluster_id == self.cluster_id),
            "the cluster ID has changed"
        );
        Ok(responses)
    }

    async fn check_batch(&self, batch: &[MemberId]) -> Result<CheckAudienceResponse> {
        let keys = batch.iter().map(|id| self.index.parts(*id));
        let identifiers = keys
            .map(|(kind, value)| identifier::value(kind.trim_start_matches(VETO_PREFIX), value));
        let response = self.settings.client.check_audience(CheckAudienceRequest {
            identifiers: identifiers.collect(),
            ..self.settings.request.clone()
        });
        Ok(response.await?)
    }

    /// Records an error after which the index remains valid.
    fn tolerate(&self, error: anyhow::Error) -> Result<()> {
        if self.settings.once {
            return Err(error);
        }
        self.settings.status.fail(&error);
        Ok(())
    }

    /// Checks the queued members and writes the differences. Returns whether the queue is empty.
    async fn drain_queue(&mut self) -> Result<bool> {
        while !self.queue.is_empty() {
            let count = self.queue.len().min(limits::STEP_IDENTIFIERS);
            let ids: Vec<_> = self.queue.drain(..count).collect();
            let batches: Vec<_> = ids.chunks(MAX_BATCH_ITEMS).collect();
            let (sent_at, mut changes) = (Instant::now(), Vec::new());
            let responses = self.check(&batches).await?;
            for (batch, response) in batches.into_iter().zip(&responses) {
                let Some(response) = response else {
                    self.queue.extend(batch);
                    continue;
                };
                self.note_warnings(batch, &response.warnings);
                for (id, result) in batch.iter().zip(&response.results) {
                    changes.extend(self.record(*id, result, sent_at));
                }
            }
            if responses.iter().all(Option::is_none) {
                return Ok(false);
            }
            self.target.write(&changes).await?;
        }
        Ok(true)
    }

    fn record(&mut self, id: MemberId, result: &AudienceDecision, at: Instant) -> Option<Change> {
        let tokens = result.tokens.chunks(TOKEN_BYTES);
        for prefix in tokens.filter_map(<[u8]>::first_chunk) {
            self.index.add_token(TokenPrefix::from_be_bytes(*prefix), id);
        }
        let expiry = at.checked_add(Duration::from_millis(result.valid_for_ms));
        let expiry = expiry.filter(|_| result.valid_for_ms > 0);
        let expires = expiry.map_or(u32::MAX, |at| self.seconds(at));
        self.next_expiry = self.next_expiry.min(expires);
        let mut outcome =
            Outcome { allowed: result.decision() == Decision::Allow, reason: result.reason() };
        if outcome.reason == Reason::DefaultDeny && self.index.parts(id).0.starts_with(VETO_PREFIX)
        {
            outcome = Outcome { allowed: true, reason: Reason::DefaultAllow };
        }
        let member = self.index.member(id);
        (member.is_queued, member.expires) = (false, expires);
        let before = std::mem::replace(&mut member.stored, Stored::Is(outcome));
        (before != Stored::Is(outcome) || self.settings.reports_all).then(|| Change {
            key: self.index.key(id),
            before,
            after: Some(outcome),
        })
    }
}
