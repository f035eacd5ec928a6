//! Runs the connectors of a configuration file.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use futures::{
    FutureExt as _,
    future::{LocalBoxFuture, try_join_all},
};
use refrain_client::Client;
use refrain_proto::v1::ConnectorStatus;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{
    Config, Log, limits,
    mirror::{Mirror, Settings, Stop},
    postfix::PolicyService,
    postgres::{PostgresConfig, Table},
    status::Status,
    target::{Batches, Change, Key, Stored, Target},
};

/// The result of a single run of one connector.
pub struct Summary {
    pub status: ConnectorStatus,
    /// The number of decisions that were written as allowed.
    pub allowed: u64,
    /// The number of decisions that were written as denied.
    pub denied: u64,
    pub removed: u64,
}

/// Runs all connectors until `stop` is canceled. Fails only if a connector cannot start. Other
/// errors are logged and retried.
pub async fn run(
    config: &Config,
    client: &Client,
    log: Log,
    stop: &CancellationToken,
) -> Result<()> {
    let mut connectors: Vec<LocalBoxFuture<'_, Result<()>>> = Vec::new();
    for (name, postfix) in &config.postfix {
        let status = Status::new(name, "postfix", limits::POLICY_MAX_LAG, log);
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
        let status = Status::new(name, "postgres", postgres.freshness, log);
        let connector = async move {
            let retry = async {
                loop {
                    if let Err(error) = mirror_table(name, postgres, client, &status).await {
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
    try_join_all(connectors).await.map(drop)
}

/// Mirrors a table until an error occurs. Returns at once if another connector is writing it.
async fn mirror_table(
    name: &str,
    config: &PostgresConfig,
    client: &Client,
    status: &Status,
) -> Result<()> {
    let mut table = Table::open(name, config).await?;
    let is_locked = table.lock().await?;
    status.set_standby(!is_locked);
    if is_locked {
        mirror(config, client, status, false, &mut table).await?;
    }
    Ok(())
}

async fn mirror(
    config: &PostgresConfig,
    client: &Client,
    status: &Status,
    once: bool,
    target: &mut impl Target,
) -> Result<()> {
    let settings = Settings {
        client,
        status,
        request: config.request(),
        audience: &|| config.audience(),
        refresh: config.refresh,
        full_run: config.full_run,
        once,
    };
    while let Stop::Invalidated = Mirror::run(&settings, target).await? {
        status.log("the namespace has changed; checking all identifiers again");
    }
    Ok(())
}

/// Brings each table up to date once.
pub async fn run_once(config: &Config, client: &Client, log: Log) -> Result<Vec<Summary>> {
    let summaries = run_each(config, client, log, None).await?;
    for summary in &summaries {
        let report = client.report_connector(summary.status.clone()).await;
        report.context("the table is up to date, but the report to the cluster failed")?;
    }
    Ok(summaries)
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

type Show<'a> = &'a dyn Fn(&str, &Change) -> Result<()>;

async fn run_each(
    config: &Config,
    client: &Client,
    log: Log,
    dry_run: Option<Show<'_>>,
) -> Result<Vec<Summary>> {
    ensure!(
        !config.postgres.is_empty(),
        "a single run needs a [postgres.NAME] section"
    );
    let mut summaries = Vec::new();
    for (name, postgres) in &config.postgres {
        let run = async {
            let status = Status::new(name, "postgres", postgres.freshness, log);
            let mut table = Table::open(name, postgres).await?;
            ensure!(
                dry_run.is_some() || table.lock().await?,
                "another connector is writing this table"
            );
            let summary = Summary {
                status: status.report(),
                allowed: 0,
                denied: 0,
                removed: 0,
            };
            let mut counting = Counting {
                target: table,
                dry_run,
                summary,
            };
            mirror(postgres, client, &status, true, &mut counting).await?;
            counting.summary.status = status.report();
            Ok(counting.summary)
        };
        summaries.push(run.await.with_context(|| name.clone())?);
    }
    Ok(summaries)
}

/// Counts the changes to a target, and withholds them in a dry run.
struct Counting<'a, T> {
    target: T,
    dry_run: Option<Show<'a>>,
    summary: Summary,
}

impl<T: Target> Target for Counting<'_, T> {
    fn scan(&self) -> Batches<(Key, Stored)> {
        self.target.scan()
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        for change in changes {
            *match change.after {
                Some(outcome) if outcome.allowed => &mut self.summary.allowed,
                Some(_) => &mut self.summary.denied,
                None => &mut self.summary.removed,
            } += 1;
        }
        match self.dry_run {
            Some(show) => (changes.iter()).try_for_each(|one| show(&self.summary.status.name, one)),
            None => self.target.write(changes).await,
        }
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
