//! A plain Postgres table for comparison. A check maps to a `SELECT` on the primary, and an opt-out
//! maps to an `INSERT` that the primary and the standby both sync.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::ensure;
use tokio_postgres::{Client, Statement};

use super::load::{BATCH, Load};
use super::postgres_server::Servers;
use super::requests::address;
use super::{PEOPLE, System, Workload, is_opted_out, people};

/// Number of connections. Additional callers share them, and their queries are pipelined.
const CONNECTIONS: usize = 64;

const PURPOSE: &str = "analytics";

const CREATE: &str =
    "CREATE TABLE opt_outs (identifier text, purpose text, PRIMARY KEY (identifier, purpose))";
const POPULATE: &str = "INSERT INTO opt_outs SELECT unnest($1::text[]), $2::text";
const CHECK: &str = "SELECT 1 FROM opt_outs WHERE identifier = $1 AND purpose = $2";
const BATCH_CHECK: &str =
    "SELECT identifier FROM opt_outs WHERE identifier = ANY($1) AND purpose = $2";
const OPT_OUT: &str = "INSERT INTO opt_outs VALUES ($1, $2)";

/// A connection and its prepared statements.
struct Session {
    client: Client,
    check: Statement,
    batch_check: Statement,
    opt_out: Statement,
}

impl Session {
    async fn prepare(client: Client) -> anyhow::Result<Self> {
        Ok(Self {
            check: client.prepare(CHECK).await?,
            batch_check: client.prepare(BATCH_CHECK).await?,
            opt_out: client.prepare(OPT_OUT).await?,
            client,
        })
    }

    async fn check(&self, person: u64) -> anyhow::Result<()> {
        let identifier = address(person);
        let row = self.client.query_opt(&self.check, &[&identifier, &PURPOSE]).await?;
        ensure!(
            row.is_some() == is_opted_out(person),
            "PostgreSQL returned the wrong result for {identifier}"
        );
        Ok(())
    }

    async fn batch_check(&self, from: u64) -> anyhow::Result<()> {
        let identifiers: Vec<String> = people(from, BATCH).map(address).collect();
        let rows = self.client.query(&self.batch_check, &[&identifiers, &PURPOSE]).await?;
        let mut found: Vec<&str> = rows.iter().map(|row| row.get(0_usize)).collect();
        found.sort_unstable();
        for (person, identifier) in people(from, BATCH).zip(&identifiers) {
            ensure!(
                found.binary_search(&identifier.as_str()).is_ok() == is_opted_out(person),
                "PostgreSQL returned the wrong result for {identifier}"
            );
        }
        Ok(())
    }

    async fn opt_out(&self, number: u64) -> anyhow::Result<()> {
        let identifier = format!("new{number}@example.com");
        let inserted = self.client.execute(&self.opt_out, &[&identifier, &PURPOSE]).await?;
        ensure!(inserted == 1, "PostgreSQL inserted {inserted} rows");
        Ok(())
    }
}

pub struct Postgres {
    sessions: Vec<Arc<Session>>,
    next: Arc<AtomicU64>,
    servers: Servers,
}

impl Postgres {
    /// Starts the servers and loads the opt-outs. Returns `None` if Postgres is not installed.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Some(servers) = Servers::start().await? else {
            return Ok(None);
        };
        let client = servers.connect().await?;
        client.batch_execute(CREATE).await?;
        let opted_out = (0..PEOPLE).filter(|person| is_opted_out(*person));
        let identifiers: Vec<String> = opted_out.map(address).collect();
        client.execute(POPULATE, &[&identifiers, &PURPOSE]).await?;
        // Collect statistics and enable index-only scans, as autovacuum eventually would.
        client.batch_execute("VACUUM ANALYZE opt_outs").await?;
        let mut sessions = Vec::new();
        for _ in 0..CONNECTIONS {
            sessions.push(Arc::new(Session::prepare(servers.connect().await?).await?));
        }
        Ok(Some(Self { sessions, next: Arc::default(), servers }))
    }
}

impl System for Postgres {
    fn name(&self) -> &'static str {
        "postgres"
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        let results_per_call = match workload {
            Workload::Check | Workload::OptOut => 1,
            Workload::Batch => BATCH,
            // Reads on the standby can be stale, so they are not equivalent to a check.
            _ => return None,
        };
        let (sessions, next) = (self.sessions.clone(), Arc::clone(&self.next));
        let call = move |caller: usize| {
            let session = Arc::clone(&sessions[caller % CONNECTIONS]);
            let number = next.fetch_add(1, Ordering::Relaxed);
            async move {
                match workload {
                    Workload::OptOut => session.opt_out(number).await,
                    Workload::Batch => session.batch_check(number).await,
                    _ => session.check(number % PEOPLE).await,
                }
            }
        };
        Some(Load::new(callers, results_per_call, call))
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.processes()
    }
}
