//! Runs the connectors of a configuration file.

use std::{collections::BTreeMap, rc::Rc, time::SystemTime};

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
    mirror::{Mirror, Settings},
    postfix::PolicyService,
    postgres::{PostgresConfig, Table},
    status::Status,
    target::{Batches, Change, Key, Stored, Target},
    two_way::{Action, Connector, Preview},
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
    Table {
        allowed: u64,
        denied: u64,
        removed: u64,
    },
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
    let mut connectors: Vec<LocalBoxFuture<'_, Result<()>>> = Vec::new();
    for provider in &providers {
        connectors.push(
            stop.run_until_cancelled(provider.run())
                .map(|_| Ok(()))
                .boxed_local(),
        );
    }
    if let Some(webhooks) = &config.webhooks {
        let serve = stop.run_until_cancelled(webhooks::serve(webhooks, &providers, log));
        connectors.push(serve.map(|result| result.unwrap_or(Ok(()))).boxed_local());
    }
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

fn open_providers<'a>(
    config: &'a Config,
    client: &'a Client,
    log: Log,
    dry_run: Option<Show<'a>>,
) -> Result<Vec<Connector<'a>>> {
    let mut locks = BTreeMap::new();
    let open = config.providers.iter().map(|(name, provider)| {
        let preview = dry_run.map(|show| -> Preview<'a> {
            Box::new(move |key, action| show(name, &Difference::Provider(key, action)))
        });
        let connector = Connector::open(
            (name, provider),
            config.state_dir(name)?,
            Rc::clone(
                locks
                    .entry((provider.kind, &provider.profile.account))
                    .or_default(),
            ),
            client,
            log,
            preview,
        );
        connector.with_context(|| name.clone())
    });
    open.collect()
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
    Mirror::run(&settings, target).await
}

/// Brings each table and provider up to date once.
pub async fn run_once(config: &Config, client: &Client, log: Log) -> Result<Vec<Summary>> {
    let summaries = run_each(config, client, log, None).await?;
    for summary in &summaries {
        let report = client.report_connector(summary.status.clone()).await;
        report.context("the run has finished, but the report to the cluster failed")?;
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
    let mut summaries = Vec::new();
    for (name, postgres) in &config.postgres {
        let run = async {
            let status = Status::new(name, "postgres", postgres.freshness, log);
            let mut table = Table::open(name, postgres).await?;
            ensure!(
                dry_run.is_some() || table.lock().await?,
                "another connector is writing this table"
            );
            let mut counting = Counting {
                name,
                target: table,
                dry_run,
                counts: [0; 3],
            };
            mirror(postgres, client, &status, true, &mut counting).await?;
            let [allowed, denied, removed] = counting.counts;
            Ok(Summary {
                status: status.report(),
                counts: Counts::Table {
                    allowed,
                    denied,
                    removed,
                },
            })
        };
        summaries.push(run.await.with_context(|| name.clone())?);
    }
    for provider in open_providers(config, client, log, dry_run)? {
        let totals = Box::pin(provider.run_once()).await;
        let totals = totals.with_context(|| provider.name.to_owned())?;
        summaries.push(Summary {
            status: provider.status.report(),
            counts: Counts::Provider {
                imported: totals.imported,
                suppressed: totals.suppressed,
            },
        });
    }
    Ok(summaries)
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
            self.counts[change
                .after
                .map_or(2, |outcome| usize::from(!outcome.allowed))] += 1;
        }
        match self.dry_run {
            Some(show) => {
                (changes.iter()).try_for_each(|one| show(self.name, &Difference::Table(one)))
            }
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
