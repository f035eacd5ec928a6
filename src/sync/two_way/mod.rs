//! The two-way connector for an email or SMS provider.
//!
//! `inbound` appends the provider's opt-outs to a list in the cluster. `outbound` suppresses the
//! people in an audience who have opted out. The `ledger` lets the first recognize the writes of
//! the second.

mod brake;
pub mod config;
mod inbound;
mod ledger;
pub mod operator;
mod outbound;
mod queue;
mod write;

use std::{
    cell::RefCell,
    collections::{HashMap, HashSet},
    convert::Infallible,
    rc::Rc,
};

use anyhow::{Result, ensure};
use refrain_client::{Client, identifier};
use refrain_proto::v1::{AudienceDecision, CheckAudienceRequest};
use tokio::{
    sync::{Mutex, Notify, RwLock},
    time::{Instant, sleep},
};

use self::{
    config::ProviderConfig,
    ledger::{Digest, Ledger, digest},
    operator::StateDir,
    queue::Queue,
};
use crate::{
    limits,
    provider::{api::Api, event::Scope, interface::Polling},
    status::{Log, Status},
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
    api: Rc<Api>,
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
    /// Signals a change to the queue.
    wake: Notify,
}

struct State {
    ledger: Ledger,
    queue: Queue,
    /// The slots that the provider suppresses although the cluster allows the address.
    drift: HashSet<Digest>,
    /// The time with which each slot was last appended, so that polls skip known rows.
    appended: HashMap<Digest, u64>,
    /// The cluster to which `appended` refers.
    cluster_id: String,
    totals: Totals,
}

impl<'a> Connector<'a> {
    pub fn open(
        (name, config): (&'a str, &'a ProviderConfig),
        directory: StateDir,
        record_lock: Rc<Mutex<()>>,
        client: &'a Client,
        log: Log,
        preview: Option<Preview<'a>>,
    ) -> Result<Self> {
        let status = Rc::new(Status::new(
            name,
            config.kind,
            limits::PROVIDER_MAX_LAG,
            log,
        ));
        let api = Rc::new(Api::new(config.api()?, Rc::clone(&status))?);
        let ledger = match preview {
            Some(_) => Ledger::read(&directory.0)?,
            None => Ledger::open(&directory.0)?,
        };
        if ledger.damaged > 0 {
            status.log(&format!("skipped {} damaged state records", ledger.damaged));
        }
        Ok(Self {
            name,
            config,
            status,
            client,
            api,
            directory,
            preview,
            state: RefCell::new(State {
                ledger,
                queue: Queue::default(),
                drift: HashSet::new(),
                appended: HashMap::new(),
                cluster_id: String::new(),
                totals: Totals::default(),
            }),
            recording: RwLock::new(()),
            record_lock,
            wake: Notify::new(),
        })
    }

    pub async fn run(&self) -> Infallible {
        let (writes, polls) = (self.writes(), self.config.profile.polling != Polling::None);
        tokio::select! {
            // Writes get the first turn under the rate limit.
            biased;
            never = self.keep_writing(), if writes => never,
            never = self.keep_mirroring(), if writes => never,
            never = self.keep_polling(), if polls => never,
            never = self.keep_counting() => never,
            never = self.status.keep_reporting(self.client) => never,
        }
    }

    /// Polls and writes once. Fails at the first error.
    pub async fn run_once(&self) -> Result<Totals> {
        self.probe().await?;
        if self.config.profile.polling != Polling::None {
            self.poll(true).await?;
        }
        if self.writes() {
            self.mirror(true).await?;
            while self.write_step().await? {}
            self.check_rejections()?;
        }
        self.count()?;
        Ok(self.state.borrow().totals)
    }

    fn writes(&self) -> bool {
        self.config.settings.audience.is_some()
    }

    /// Updates the counts in the status. A connector without a mirror also probes the cluster.
    async fn keep_counting(&self) -> Infallible {
        loop {
            self.status.set("state", self.count());
            if !self.writes() {
                self.status.set("cluster", self.probe().await);
            }
            sleep(limits::RETRY_DELAY).await;
        }
    }

    async fn probe(&self) -> Result<()> {
        let started_at = Instant::now();
        self.check(&[]).await?;
        self.status.verified(started_at);
        Ok(())
    }

    fn count(&self) -> Result<()> {
        let (state, to_review) = (self.state.borrow(), self.directory.to_review()?.len());
        let (pending, drift) = (state.queue.len(), state.drift.len());
        self.status
            .set_counts([pending, drift, to_review], state.queue.busy_since());
        ensure!(
            to_review < limits::MAX_MESSAGES_TO_REVIEW,
            "the review list is full, so further doubtful messages are not listed"
        );
        Ok(())
    }

    /// Checks up to 1,000 addresses.
    async fn check(&self, addresses: &[&str]) -> Result<Vec<AudienceDecision>> {
        let kind = &self.config.profile.identifier_type;
        let identifiers = (addresses.iter()).map(|address| identifier::value(kind, *address));
        let response = self.client.check_audience(CheckAudienceRequest {
            identifiers: identifiers.collect(),
            ..self.config.request()
        });
        let (response, mut state) = (response.await?, self.state.borrow_mut());
        // A restored cluster may lack opt-outs that were appended before.
        if state.cluster_id != response.cluster_id {
            state.cluster_id = response.cluster_id;
            state.appended.clear();
        }
        Ok(response.results)
    }

    fn show(&self, address: &str, action: Action) -> Result<()> {
        let key = Key {
            kind: self.config.profile.identifier_type.clone(),
            value: address.to_owned(),
        };
        (self.preview.as_ref()).map_or(Ok(()), |preview| preview(&key, action))
    }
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
    Some(digest(&[
        token,
        &[kind],
        name.as_bytes(),
        address.as_bytes(),
    ]))
}
