//! The two-way connector for an email or SMS provider.
//!
//! `inbound` appends the provider's opt-outs, from webhooks and from each `poll`, to a list in the
//! cluster. `outbound` finds the people in an audience who have opted out, and `write` suppresses
//! them. The `ledger` lets the first recognize the writes of the second.

mod brake;
mod calls;
pub mod config;
mod dry_run;
mod inbound;
mod ledger;
pub mod operator;
mod outbound;
mod poll;
mod queue;
mod replies;
mod round_trip;
mod siblings;
mod write;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashMap},
    convert::Infallible,
    rc::Rc,
};

use anyhow::{Result, anyhow, ensure};
use refrain_client::{Client, identifier};
use refrain_proto::v1::{AudienceDecision, CheckAudienceRequest};
use tokio::{
    sync::{Mutex, Notify, RwLock},
    time::{Instant, sleep},
};

pub use self::siblings::Siblings;
use self::{
    config::{Audience, ProviderConfig},
    dry_run::Assumed,
    ledger::{Digest, Ledger, Record, digest},
    operator::StateDir,
    queue::Queue,
    siblings::{UNMAPPED_SUFFIX, Unmapped},
};
use crate::{
    limits,
    provider::{api::Api, event::Scope, interface::Polling},
    status::{Log, Status, abridge},
    target::Key,
};

/// A difference between a provider and the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The provider has an opt-out that the connector has not recorded.
    Import,
    /// The person has opted out, but the provider does not suppress the address.
    Suppress,
    /// The provider suppresses an address that the cluster allows.
    Drift,
    /// The address is not suppressed, because only an unmapped scope denies it.
    Withhold,
}

/// Receives the differences of a dry run.
pub type Preview<'a> = Box<dyn Fn(&Key, Action) -> Result<()> + 'a>;

#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub imported: u64,
    pub suppressed: u64,
}

pub struct Connector<'a> {
    pub name: &'a str,
    pub config: &'a ProviderConfig,
    pub status: Rc<Status>,
    client: &'a Client,
    api: Api,
    directory: StateDir,
    /// Set in a dry run, which writes nothing.
    preview: Option<Preview<'a>>,
    /// Never borrowed across an `await`.
    state: RefCell<State>,
    /// Held for reading while opt-outs are appended but not yet in the ledger. Without it, the
    /// connector could write a person's own unsubscribe back to the provider.
    recording: RwLock<()>,
    /// Shared by the connectors of one account, and held from reading a record to replacing it.
    record_lock: Rc<Mutex<()>>,
    /// Held from a check until the queue reflects it, so that an older result cannot replace it.
    comparing: Mutex<()>,
    unmapped: Rc<RefCell<Unmapped>>,
    assumed: Rc<RefCell<Assumed>>,
    /// Signals new candidates.
    wake_comparer: Notify,
    /// Signals a change to the pending writes.
    wake_writer: Notify,
}

struct State {
    ledger: Ledger,
    queue: Queue,
    /// The addresses that the provider suppresses although the cluster allows them.
    drift: HashMap<Digest, String>,
    /// The time with which each slot was last appended, so that polls skip known rows.
    appended: BTreeMap<Digest, u64>,
    /// Whether the cluster has rejected an opt-out of calls since the process started.
    lacks_calls: bool,
    /// The cluster to which `appended` refers.
    cluster_id: String,
    /// The revision after which an opt-out counts as new.
    baseline: Option<u64>,
    checkpointed_at: Option<Instant>,
    totals: Totals,
}

impl<'a> Connector<'a> {
    pub fn open(
        (name, config): (&'a str, &'a ProviderConfig),
        directory: StateDir,
        siblings: &mut Siblings,
        client: &'a Client,
        log: Log,
        preview: Option<Preview<'a>>,
    ) -> Result<Self> {
        let status = Rc::new(Status::new(name, config.kind, limits::PROVIDER_MAX_LAG, log));
        let mut ledger = match preview {
            Some(_) => Ledger::read(&directory.0)?,
            None => Ledger::open(&directory.0)?,
        };
        if config.profile.polling == Polling::None {
            ledger.set_receiver(digest(&[config.profile.fingerprint.as_bytes()]))?;
        }
        let damaged = usize::try_from(ledger.damaged)?;
        status.skip("damaged_state", damaged, "records in the state directory were damaged");
        let settings = config.api()?;
        let limiter = siblings.limiters.entry(config.quota(&settings)?).or_default();
        limiter.pause_until(ledger.paused_until);
        let api = Api::new(settings, Rc::clone(&status), Rc::clone(limiter))?;
        let account = (config.kind, config.profile.account.clone());
        siblings.unmapped.borrow_mut().add_list(unmapped_list(name), config, &ledger.unmapped);
        Ok(Self {
            name,
            config,
            status,
            client,
            api,
            directory,
            preview,
            state: RefCell::new(State {
                baseline: ledger.checkpoint.map(|checkpoint| checkpoint.revision),
                ledger,
                queue: Queue::default(),
                drift: HashMap::new(),
                appended: BTreeMap::new(),
                lacks_calls: false,
                cluster_id: String::new(),
                checkpointed_at: None,
                totals: Totals::default(),
            }),
            recording: RwLock::new(()),
            record_lock: Rc::clone(siblings.record_locks.entry(account).or_default()),
            comparing: Mutex::new(()),
            unmapped: Rc::clone(&siblings.unmapped),
            assumed: Rc::clone(&siblings.assumed),
            wake_comparer: Notify::new(),
            wake_writer: Notify::new(),
        })
    }

    pub async fn run(&self) -> Infallible {
        let (writes, polls) = (self.writes(), self.config.profile.polling != Polling::None);
        tokio::select! {
            never = self.keep_writing(), if writes => never,
            never = self.keep_comparing(), if writes => never,
            never = self.keep_mirroring(), if writes => never,
            never = self.keep_polling(), if polls => never,
            never = self.keep_counting() => never,
            never = self.status.keep_reporting(self.client) => never,
        }
    }

    /// Performs the first half of a single run.
    pub async fn import_once(&self) -> Result<()> {
        self.probe().await?;
        if self.config.profile.polling != Polling::None {
            let polled = self.poll(true, None).await;
            polled.and(self.save_pause())?;
        }
        Ok(())
    }

    /// Performs the second half of a single run. Fails at the first error.
    pub async fn write_once(&self) -> Result<Totals> {
        self.recheck_drift().await?;
        if self.writes() {
            self.mirror(true).await?;
            while self.compare_candidates().await? {}
            let written = match self.preview {
                Some(_) => self.show_writes().await,
                None => self.write_all().await,
            };
            written.and(self.save_pause())?;
        }
        let drift: BTreeSet<_> = self.state.borrow().drift.values().cloned().collect();
        drift.iter().try_for_each(|address| self.show(address, Action::Drift))?;
        Ok(self.state.borrow().totals)
    }

    fn writes(&self) -> bool {
        self.config.settings.audience.is_some()
    }

    /// Updates the counts in the status. A connector without a mirror also probes the cluster.
    async fn keep_counting(&self) -> Infallible {
        loop {
            if !self.writes() {
                self.status.set("cluster", self.probe().await);
            } else if self.state.borrow().baseline.is_none() {
                // The first check sets the baseline. The mirror reports any error.
                drop(self.check(&[]).await);
            }
            self.status.set("state", self.count().await.and(self.save_pause()));
            sleep(limits::RETRY_DELAY).await;
        }
    }

    async fn probe(&self) -> Result<()> {
        let started_at = Instant::now();
        self.check(&[]).await?;
        self.status.verified(started_at);
        Ok(())
    }

    fn save_pause(&self) -> Result<()> {
        let (until, ledger) =
            (self.api.limiter.paused_until(), &mut self.state.borrow_mut().ledger);
        let record = (until > ledger.paused_until).then_some(Record::Paused(until));
        ledger.commit(record.as_slice())
    }

    pub async fn count(&self) -> Result<()> {
        let directory = self.directory.clone();
        let review = tokio::task::spawn_blocking(move || directory.review_backlog());
        let (to_review, wait) = review.await??;
        let (state, status) = (self.state.borrow(), &self.status);
        status.set_review(to_review, wait);
        status.set_counts(state.queue.len(), state.drift.len(), state.queue.busy_since());
        let message = "opted-out addresses have no contact at the provider; each full run retries";
        status.set_skipped("missing_contact", state.queue.missing.len(), message);
        // A failed export often leaves only a header.
        let is_exported = !matches!(self.config.settings.audience, Some(Audience::Provider(_)));
        let is_empty = is_exported && state.queue.is_complete && status.report().identifiers == 0;
        let error = anyhow!("the audience is empty, so no opt-out is written");
        status.set("size", if is_empty { Err(error) } else { Ok(()) });
        self.count_unmapped(state.queue.withheld.len());
        let overflow = || {
            ensure!(
                state.ledger.overflow == [None; 2],
                "the list is full; further replies are listed after `refrain sync review {} \
                 --dismiss ID` has made room",
                self.name
            );
            Ok(())
        };
        status.set("review", overflow());
        Ok(())
    }

    fn count_unmapped(&self, withheld: usize) {
        let (all, status) = (&self.unmapped.borrow().names, &self.status);
        let own = all.get(&unmapped_list(self.name)).into_iter().flatten();
        let message = format!(
            "scopes are missing from `scopes`, so `fallback_purposes` applies: {}",
            abridge(own.clone())
        );
        status.set_skipped("unmapped_scope", own.count(), &message);
        let message = "addresses are not suppressed, because they are denied only by a scope \
                       that had no mapping; `refrain sync --dry-run --show-identifiers` lists them";
        status.set_skipped("withheld", withheld, message);
        let names = abridge(all.values().flatten().collect::<BTreeSet<_>>());
        let error = anyhow!("{withheld} writes are withheld until `scopes` maps {names}");
        let is_waiting = withheld > 0 && !names.is_empty();
        status.set("scopes", if is_waiting { Err(error) } else { Ok(()) });
    }

    /// Checks up to 1,000 addresses.
    async fn check(&self, addresses: &[&str]) -> Result<Vec<AudienceDecision>> {
        let kind = &self.config.profile.identifier_type;
        let identifiers = addresses.iter().map(|address| identifier::value(kind, *address));
        let request = CheckAudienceRequest {
            identifiers: identifiers.collect(),
            explain: self.writes() || self.preview.is_some(),
            ..self.config.request()
        };
        self.client.require_level_19(&request.namespace).await?;
        let copy = self.preview.as_ref().map(|_| request.clone());
        let mut response = self.client.check_audience(request).await?;
        if let Some(request) = copy {
            self.apply_assumed(&request, &mut response.results).await?;
        }
        let mut state = self.state.borrow_mut();
        // A restored cluster may lack opt-outs that were appended before.
        if state.cluster_id != response.cluster_id {
            state.cluster_id = response.cluster_id;
            state.appended.clear();
            state.baseline = state.baseline.into_iter().chain([response.revision]).min();
        }
        Ok(response.results)
    }

    fn show(&self, address: &str, action: Action) -> Result<()> {
        let key =
            Key { kind: self.config.profile.identifier_type.clone(), value: address.to_owned() };
        self.preview.as_ref().map_or(Ok(()), |preview| preview(&key, action))
    }
}

/// Returns the list for the opt-outs of a connector's unmapped scopes.
fn unmapped_list(connector: &str) -> String {
    format!("{connector}{UNMAPPED_SUFFIX}")
}

/// Returns the ledger key of an address in a scope, or `None` if the address is invalid.
///
/// The key includes the address, because a provider may distinguish addresses that have the same
/// subject token.
fn slot(result: &AudienceDecision, scope: &Scope, address: &str) -> Option<Digest> {
    let (kind, name) = match scope {
        Scope::Account => (0, ""),
        Scope::Complaint => (1, ""),
        Scope::Unknown => (2, ""),
        Scope::Named(name) => (3, name.as_str()),
    };
    let (token, address) = (result.tokens.get(..16)?, address.trim().to_lowercase());
    Some(digest(&[token, &[kind], name.as_bytes(), address.as_bytes()]))
}
