//! Runs the connectors of a configuration file.

use std::{
    rc::Rc,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{
    FutureExt as _,
    future::{LocalBoxFuture, join_all, try_join_all},
};
use refrain_client::Client;
use refrain_proto::v1::{ConnectorState, ConnectorStatus};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{
    Config, Log, limits,
    mirror::{Mirror, Settings},
    postfix::PolicyService,
    postgres::{PostgresConfig, Source, Table},
    status::Status,
    target::{Batches, Change, Key, Stored, Target},
    two_way::{Action, Connector, Preview, Siblings, Totals},
    webhooks,
};

/// The result of a single run of one connector.
pub struct Summary {
    pub status: ConnectorStatus,
    pub counts: Counts,
}

/// The changes that a single run made, or would make.
pub enum Counts {
    /// The numbers of decisions that were written as allowed, written as denied, and removed.
    Table { allowed: u64, denied: u64, removed: u64 },
    /// The numbers of opt-outs that were recorded from a provider and sent to it.
    Provider { imported: u64, suppressed: u64 },
}

/// A difference that a dry run has found.
pub enum Difference<'a> {
    Table(&'a Change),
    Provider(&'a Key, Action),
}

/// Runs all connectors until `stop` is canceled. Fails only if a connector cannot start. Other
/// errors are logged and retried.
pub async fn run(
    config: &Config,
    client: &Client,
    log: Log,
    stop: &CancellationToken,
) -> Result<()> {
    let providers = open_providers(config, client, log, None)?;
    let new_status = |name, kind, max_lag| Rc::new(Status::new(name, kind, max_lag, log));
    let mut statuses: Vec<_> = providers.iter().map(|one| Rc::clone(&one.status)).collect();
    let mut connectors: Vec<LocalBoxFuture<'_, Result<()>>> = Vec::new();
    for provider in &providers {
        let run = stop.run_until_cancelled(provider.run());
        connectors.push(run.map(|_| Ok(())).boxed_local());
    }
    for (name, postfix) in &config.postfix {
        let status = new_status(name, "postfix", limits::POLICY_MAX_LAG);
        status.set_starting();
        statuses.push(Rc::clone(&status));
        let connector = async move {
            let service = PolicyService::new(postfix, client, &status);
            let result = tokio::select! {
                result = service.run() => result.with_context(|| name.clone()),
                never = status.keep_reporting(client) => match never {},
                () = stop.cancelled() => Ok(()),
            };
            service.close().await;
            result
        };
        connectors.push(connector.boxed_local());
    }
    for (name, postgres) in &config.postgres {
        let status = new_status(name, "postgres", postgres.freshness);
        statuses.push(Rc::clone(&status));
        let connector = async move {
            let retry = async {
                loop {
                    if let Err(error) =
                        Box::pin(mirror_table(name, postgres, client, &status)).await
                    {
                        status.fail(&error);
                    }
                    sleep(limits::RETRY_DELAY).await;
                }
            };
            tokio::select! {
                () = retry => {}
                never = status.keep_reporting(client) => match never {},
                () = stop.cancelled() => {}
            }
            Ok(())
        };
        connectors.push(connector.boxed_local());
    }
    let listeners = [
        config
            .webhooks
            .as_ref()
            .map(|hooks| webhooks::serve(hooks, &providers, &statuses, log).boxed_local()),
        config
            .health
            .as_ref()
            .map(|health| webhooks::serve_health(health, &statuses, log).boxed_local()),
    ];
    let listeners = try_join_all(listeners.into_iter().flatten());
    let listeners = stop.run_until_cancelled(listeners).map(Option::transpose);
    tokio::try_join!(try_join_all(connectors), listeners)?;
    join_all(statuses.iter().map(|status| status.report_stopped(client))).await;
    Ok(())
}

fn open_providers<'a>(
    config: &'a Config,
    client: &'a Client,
    log: Log,
    dry_run: Option<Show<'a>>,
) -> Result<Vec<Connector<'a>>> {
    let mut siblings = Siblings::default();
    let open = config.providers.iter().map(|(name, provider)| {
        let preview = dry_run.map(|show| -> Preview<'a> {
            Box::new(move |key, action| show(name, &Difference::Provider(key, action)))
        });
        let directory = config.state_dir(name)?;
        let connector =
            Connector::open((name, provider), directory, &mut siblings, client, log, preview);
        connector.with_context(|| name.clone())
    });
    open.collect()
}

/// Takes an address through a round trip with each provider, and passes the name and the result of
/// each step to `report`. It needs no lock, so the connector may be running.
pub async fn round_trip(
    config: &Config,
    client: &Client,
    log: Log,
    (address, wait): (&str, Duration),
    report: &dyn Fn(&str, &str) -> Result<()>,
) -> Result<()> {
    for provider in open_providers(config, client, log, Some(&|_, _| Ok(())))? {
        Box::pin(provider.round_trip(address, wait, report)).await?;
    }
    Ok(())
}

/// Mirrors a table until an error occurs. Returns at once if another connector is writing it.
async fn mirror_table(
    name: &str,
    config: &PostgresConfig,
    client: &Client,
    status: &Rc<Status>,
) -> Result<()> {
    let mut table = Table::open(name, config).await?;
    let is_locked = (table.lock().await).inspect_err(|_| status.set_standby(false))?;
    let was_standby = status.is_standby();
    status.set_standby(!is_locked);
    if !is_locked {
        if !was_standby {
            status.log("another connector is writing this table; waiting as a standby");
        }
        return Ok(());
    }
    let source = table.source(client, status);
    config.audit(name, status).await;
    tokio::select! {
        result = mirror(&source, false, &mut table) => result,
        never = config.keep_auditing(name, status) => match never {},
    }
}

async fn mirror(source: &Rc<Source>, once: bool, target: &mut impl Target) -> Result<()> {
    let (config, additions) = (&source.config, || source.additions());
    let settings = Settings {
        client: &source.client,
        status: &source.status,
        request: config.request(),
        audience: &|| source.audience(),
        additions: (config.poll_column.is_some() && !once).then_some(&additions),
        reports_all: false,
        unverified_types: config.unverified_columns().map(|(_, kind)| kind.clone()).collect(),
        refresh: config.refresh,
        full_run: config.full_run,
        once,
    };
    Mirror::run(&settings, target).await
}

/// Brings each table and provider up to date once.
pub async fn run_once(config: &Config, client: &Client, log: Log) -> Result<Vec<Summary>> {
    run_each(config, client, log, None).await
}

/// Passes each difference to `show`, with the connector's name, instead of writing it.
pub async fn dry_run(
    config: &Config,
    client: &Client,
    log: Log,
    show: Show<'_>,
) -> Result<Vec<Summary>> {
    run_each(config, client, log, Some(show)).await
}

type Show<'a> = &'a dyn Fn(&str, &Difference<'_>) -> Result<()>;

async fn run_each(
    config: &Config,
    client: &Client,
    log: Log,
    dry_run: Option<Show<'_>>,
) -> Result<Vec<Summary>> {
    ensure!(
        config.postgres.len() + config.providers.len() > 0,
        "a single run needs a database or provider connector"
    );
    let mut results = Vec::new();
    for (name, postgres) in &config.postgres {
        let status = Rc::new(Status::new(name, "postgres", postgres.freshness, log));
        let counts = Box::pin(run_table(name, postgres, client, &status, dry_run)).await;
        results.push((status, counts));
    }
    // All imports come first, so that one run carries them to every other provider.
    let (providers, mut imports) = (open_providers(config, client, log, dry_run)?, Vec::new());
    for provider in &providers {
        imports.push(Box::pin(provider.import_once()).await);
    }
    for (provider, imported) in providers.iter().zip(imports) {
        let totals = match imported {
            Ok(()) => Box::pin(provider.write_once()).await,
            Err(error) => Err(error),
        };
        let counted = provider.count().await;
        let counts = totals.and_then(|Totals { imported, suppressed }| {
            counted.map(|()| Counts::Provider { imported, suppressed })
        });
        results.push((Rc::clone(&provider.status), counts));
    }
    let mut summaries = Vec::new();
    for (status, counts) in results {
        let mut report = status.report();
        report.set_state(ConnectorState::Finished);
        // Without a report of a failure, the last successful run would keep the status `ok`.
        if let Err(error) = &counts {
            report.error = format!("{error:#}");
        }
        let mut reported = Ok(());
        // A report would reserve the connector's name for a principal that cannot run it.
        let cause = counts.as_ref().err().and_then(anyhow::Error::downcast_ref);
        let is_denied = cause.map(refrain_client::Error::reason) == Some("PERMISSION_DENIED");
        if dry_run.is_none() && !status.is_standby() && !is_denied {
            reported = client.report_connector(report.clone()).await;
        }
        summaries.push(counts.with_context(|| report.name.clone()).and_then(|counts| {
            reported.context("the run has finished, but the report to the cluster failed")?;
            Ok(Summary { status: report, counts })
        }));
    }
    for error in summaries.iter().filter_map(|result| result.as_ref().err()).skip(1) {
        log(&format!("error: {error:#}"));
    }
    summaries.into_iter().collect()
}

async fn run_table(
    name: &str,
    config: &PostgresConfig,
    client: &Client,
    status: &Rc<Status>,
    dry_run: Option<Show<'_>>,
) -> Result<Counts> {
    let mut table = Table::open(name, config).await?;
    if dry_run.is_none() && !table.lock().await? {
        status.set_standby(true);
        bail!("another connector is writing this table");
    }
    if dry_run.is_some() && config.link_identifiers {
        status.log("warning: the counts omit the effects of `link_identifiers`");
    }
    let source = table.source(client, status);
    let mut counting = Counting { name, target: table, dry_run, counts: [0; 3] };
    mirror(&source, true, &mut counting).await?;
    config.audit(name, status).await;
    let [allowed, denied, removed] = counting.counts;
    Ok(Counts::Table { allowed, denied, removed })
}

/// Counts the changes to a target, and withholds them in a dry run.
struct Counting<'a, T> {
    name: &'a str,
    target: T,
    dry_run: Option<Show<'a>>,
    /// The numbers of allowed, denied and removed identifiers.
    counts: [u64; 3],
}

impl<T: Target> Target for Counting<'_, T> {
    fn scan(&self) -> Batches<(Key, Stored)> {
        self.target.scan()
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        for change in changes {
            self.counts[change.after.map_or(2, |outcome| usize::from(!outcome.allowed))] += 1;
        }
        match self.dry_run {
            Some(show) => {
                changes.iter().try_for_each(|one| show(self.name, &Difference::Table(one)))
            }
            None => self.target.write(changes).await,
        }
    }

    async fn finish_run(&mut self) -> Result<()> {
        self.target.finish_run().await
    }

    fn invalid_advice(&self) -> String {
        self.target.invalid_advice()
    }

    async fn now(&mut self) -> Result<SystemTime> {
        self.target.now().await
    }

    async fn renew(&mut self, as_of: SystemTime, revision: u64) -> Result<()> {
        match self.dry_run {
            Some(_) => Ok(()),
            None => self.target.renew(as_of, revision).await,
        }
    }
}
