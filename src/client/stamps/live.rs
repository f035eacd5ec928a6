//! Stamp validation against a live watch, without a network call for each stamp.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use refrain_stamp::{AllowedAsOf, Offline, Wanted};
use tokio::{
    task::AbortHandle,
    time::{Instant, timeout_at},
};

use super::{
    denied::NoGoAhead,
    follow,
    shared::{Options, Shared},
};
use crate::{Client, Error, limits};

/// The person whose data is being processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whose<'a> {
    /// The person with this subject token (`<generation>:<32 hex digits>`). A stamp issued for
    /// anyone else is denied.
    Token(&'a str),
    /// The person that the stamp was issued for. Use this if the data itself does not identify a
    /// person.
    ///
    /// Nothing then ties the stamp to the data, so the sender could attach another person's stamp
    /// without being detected.
    TheStamps,
}

/// Permission to process data now.
///
/// Only [`LiveStamps`] creates this value. It applies to the single use that was checked, so do not
/// store it.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct GoAhead {
    allowed: AllowedAsOf,
    age: Duration,
}

impl GoAhead {
    /// Returns the ALLOW decision contained in the stamp.
    pub fn allowed(&self) -> &AllowedAsOf {
        &self.allowed
    }

    /// Returns how stale this result may be. Writes that were acknowledged at least this long
    /// before the check are reflected in the result; more recent writes may not be.
    pub fn age(&self) -> Duration {
        self.age
    }
}

/// Builder for [`LiveStamps`].
#[derive(Clone)]
#[must_use]
pub struct LiveStampsBuilder {
    client: Client,
    namespaces: BTreeSet<String>,
    heartbeat: Duration,
    remembered: usize,
}

impl LiveStampsBuilder {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            namespaces: BTreeSet::new(),
            heartbeat: Duration::from_millis(limits::STAMP_HEARTBEAT_MS),
            remembered: limits::STAMP_CHANGES,
        }
    }

    /// Restricts the watch to a namespace. Call this repeatedly to watch several namespaces. By
    /// default, all namespaces are watched.
    ///
    /// With a restricted watch, stamps from other namespaces are denied. Checking a newly issued
    /// stamp may also have to wait for the next heartbeat.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespaces.insert(namespace.into());
        self
    }

    /// Sets the interval for watch heartbeats and for polling the cluster's revision. The interval
    /// must be between 100 milliseconds and 5 seconds, and defaults to 1 second.
    ///
    /// If the client's view of the cluster is older than three intervals or 5 seconds, whichever is
    /// shorter, all stamps are denied.
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.heartbeat = interval;
        self
    }

    /// Sets how many recent preference changes to keep in memory, counted per subject token. Each
    /// takes about 100 bytes. Defaults to 262,144.
    ///
    /// Changes are normally kept for 17 minutes, slightly longer than a stamp's maximum lifetime.
    /// If the limit is reached sooner, the oldest changes are evicted, and stamps issued before
    /// those changes are denied.
    pub fn remembered(mut self, tokens: usize) -> Self {
        self.remembered = tokens;
        self
    }

    /// Starts the watch in a background task, which stops when the last `LiveStamps` clone is
    /// dropped. Must be called from within a Tokio runtime.
    ///
    /// # Errors
    ///
    /// Returns an error if the heartbeat interval is out of range.
    pub fn start(self) -> Result<LiveStamps, Error> {
        let min = Duration::from_millis(limits::MIN_WATCH_HEARTBEAT_MS.into());
        if !(min..=limits::STAMP_MAX_STALENESS).contains(&self.heartbeat) {
            return Err(Error::invalid_setting(
                "the heartbeat interval must be between 100 ms and 5 s",
            ));
        }
        let options = Options {
            client: self.client,
            namespaces: self.namespaces,
            heartbeat: self.heartbeat,
            max_staleness: (self.heartbeat * limits::STAMP_HEARTBEATS)
                .min(limits::STAMP_MAX_STALENESS),
        };
        let shared = Arc::new(Shared::new(options, self.remembered));
        let task_shared = Arc::clone(&shared);
        let task = tokio::spawn(async move { follow::run(&task_shared).await });
        Ok(LiveStamps(Arc::new(WatchHandle { shared, task: task.abort_handle() })))
    }
}

/// Validates stamps against a live watch of the cluster. See the [module
/// documentation](super#when-a-stamp-is-a-go-ahead) for the guarantees.
///
/// Cloning is cheap, and clones share the watch.
#[derive(Clone)]
pub struct LiveStamps(Arc<WatchHandle>);

/// Aborts the background task when the last clone is dropped.
struct WatchHandle {
    shared: Arc<Shared>,
    task: AbortHandle,
}

impl Drop for WatchHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn check(
        &self,
        stamp: &str,
        wanted: Wanted<'_>,
        whose: Whose<'_>,
    ) -> Result<GoAhead, NoGoAhead> {
        let (keys, time) = {
            let view = self.view();
            let keys =
                view.keys.as_ref().map_err(|reason| NoGoAhead::KeysUnread(reason.clone()))?;
            (Arc::clone(keys), view.ledger.time(self.now()))
        };
        // Verify the signature outside the lock, because verification is slow.
        let wanted = self.options.client.with_default_namespace(wanted);
        let allowed = match keys.judge(stamp, wanted, time.0 / 1_000) {
            Offline::AllowedAsOf(allowed) => allowed,
            Offline::Deny(denied) => return Err(denied.into()),
        };
        if let Whose::Token(token) = whose
            && !allowed
                .tokens()
                .iter()
                .any(|stamped| without_parent(stamped) == without_parent(token))
        {
            return Err(NoGoAhead::SubjectDiffers);
        }
        let watched = &self.options.namespaces;
        // Opt-outs in a parent namespace also apply to its children. A stamp from a child namespace
        // can therefore be accepted only if the client watches all namespaces.
        let has_parent = allowed.tokens().iter().any(|token| token.contains('.'));
        if !watched.is_empty() && (has_parent || !watched.contains(allowed.namespace())) {
            return Err(NoGoAhead::NamespaceNotWatched);
        }
        let view = self.view();
        let now = self.now();
        let age = view.ledger.check(allowed.revision(), allowed.tokens(), now)?;
        let built = self.options.client.0.settings.schema_version;
        view.floors()?.check(wanted.purpose, built)?;
        Ok(GoAhead { allowed, age })
    }
}

/// Strips the parent-namespace suffix from a subject token.
fn without_parent(token: &str) -> &str {
    token.split('.').next().unwrap_or_default()
}

impl LiveStamps {
    /// Checks whether a stamp currently authorizes processing for the given namespace, purpose and
    /// person.
    ///
    /// If the watch has not reached the stamp's revision yet, waits for up to three heartbeat
    /// intervals.
    pub async fn check(
        &self,
        stamp: &str,
        wanted: Wanted<'_>,
        whose: Whose<'_>,
    ) -> Result<GoAhead, NoGoAhead> {
        let shared = &self.0.shared;
        let deadline = Instant::now() + shared.options.max_staleness;
        let mut updates = shared.updates.subscribe();
        loop {
            updates.mark_unchanged();
            let result = shared.check(stamp, wanted, whose);
            if !matches!(result, Err(NoGoAhead::NotReached { .. })) {
                return result;
            }
            if !matches!(timeout_at(deadline, updates.changed()).await, Ok(Ok(()))) {
                return result;
            }
        }
    }

    /// Like [`LiveStamps::check`], but never waits for the watch to catch up.
    pub fn check_now(
        &self,
        stamp: &str,
        wanted: Wanted<'_>,
        whose: Whose<'_>,
    ) -> Result<GoAhead, NoGoAhead> {
        self.0.shared.check(stamp, wanted, whose)
    }

    /// Waits until the watch is live. All stamps are denied until then.
    pub async fn until_live(&self) {
        let shared = &self.0.shared;
        let mut updates = shared.updates.subscribe();
        loop {
            updates.mark_unchanged();
            {
                let view = shared.view();
                let result = view.ledger.check(view.ledger.seen(), &[], shared.now());
                if view.keys.is_ok() && view.floors().is_ok() && result.is_ok() {
                    return;
                }
            }
            // Cannot fail: `shared` holds the sender.
            let _ = updates.changed().await;
        }
    }

    /// Returns the latest revision that the watch has received, or 0 if it has not started.
    pub fn revision(&self) -> u64 {
        self.0.shared.view().ledger.seen()
    }
}
