//! The table of decisions.
//!
//! An advisory lock elects one writer. The writer also stores a random ID in the status row and
//! verifies it in every transaction, which fences off a former writer even behind a connection
//! pooler.

use std::{cell::RefCell, pin::pin, rc::Rc, time::SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use async_stream::try_stream;
use futures::TryStreamExt as _;
use refrain_client::Client;
use tokio_postgres::{Error, Transaction, binary_copy::BinaryCopyInWriter, types::Type};

use super::{
    PostgresConfig, Source,
    bitmap::{Bitmap, Header},
    connect::{Connection, bounded, describe, is_pooler_error, redact},
    link::Linker,
    sql::relation,
};
use crate::{
    limits,
    status::Status,
    target::{Batches, Change, Key, Outcome, Stored, Target},
};

/// The first key of the advisory lock. The second is the table's OID.
const LOCK_CLASS: i32 = 0x7265_6672;

pub const SETUP_HINT: &str = "apply the output of `refrain sync sql` to the database";
const FENCED: &str = "another connector or the setup script has taken over the table";

pub struct Table<'a> {
    /// The connector's name.
    name: &'a str,
    config: &'a PostgresConfig,
    connection: Connection,
    decisions: String,
    status: String,
    chunks: String,
    /// The writer's ID. Empty in a dry run.
    writer: String,
    bitmap: Rc<RefCell<Bitmap>>,
    /// Whether the database may contain a bitmap of this writer.
    has_bitmap: bool,
}

impl<'a> Table<'a> {
    pub async fn open(name: &'a str, config: &'a PostgresConfig) -> Result<Self> {
        let table = Self {
            name,
            config,
            connection: config.database().connect().await?,
            decisions: relation(name, "_decisions"),
            status: relation(name, "_status"),
            chunks: relation(name, "_chunks"),
            writer: String::new(),
            bitmap: Rc::default(),
            has_bitmap: false,
        };
        let (client, timeout) = (&table.connection.client, limits::DATABASE_TIMEOUT.as_millis());
        let scope = bounded(async {
            // The server ends the session of a connector that hangs, which releases the lock.
            let settings = format!(
                "SET statement_timeout = {timeout}; SET idle_session_timeout = {timeout}; SET \
                 idle_in_transaction_session_timeout = {timeout}; SET \
                 default_transaction_read_only = off"
            );
            client.batch_execute(&settings).await.map_err(describe)?;
            let query = format!("SELECT scope FROM {}", table.status);
            let row = match client.query_one(&query, &[]).await {
                Err(error) if is_pooler_error(&error) => Err(describe(error)),
                row => row.map_err(describe).context(SETUP_HINT),
            };
            Ok(row?.try_get::<_, String>(0)?)
        });
        let (scope, expected) = (scope.await?, config.scope());
        ensure!(
            scope == expected,
            "the table was set up for `{scope}`, but the connector is configured for \
             `{expected}`; {SETUP_HINT}"
        );
        Ok(table)
    }

    /// Becomes the table's only writer. Returns `false` if there is another one, and fails if the
    /// lock is stranded.
    pub async fn lock(&mut self) -> Result<bool> {
        bounded(async {
            let client = &self.connection.client;
            let lock = "SELECT pg_try_advisory_lock($1, $2::text::regclass::oid::int)";
            let row = client.query_one(lock, &[&LOCK_CLASS, &self.decisions]).await;
            if !row.map_err(describe)?.try_get::<_, bool>(0)? {
                return self.check_lock_holder().await.map(|()| false);
            }
            let claim = format!(
                "UPDATE {} SET writer = gen_random_uuid(), fresh_until = least(fresh_until, \
                 clock_timestamp() + interval '{} seconds') WHERE scope = $1 RETURNING \
                 writer::text",
                self.status,
                self.config.freshness.as_secs()
            );
            let row = client.query_opt(&claim, &[&self.config.scope()]).await;
            self.writer = row.map_err(describe)?.context(FENCED)?.try_get(0)?;
            Ok(true)
        })
        .await
    }

    /// Fails if the decisions are stale and the lock's holder is not a working connector, which
    /// uses its session continually, even during its first run.
    async fn check_lock_holder(&self) -> Result<()> {
        let query = format!(
            "SELECT pid, concat_ws(', ', 'role ' || usename, 'client ' || host(client_addr), \
             'application ' || nullif(application_name, '')) \
             FROM pg_locks JOIN pg_stat_activity USING (pid) \
             WHERE locktype = 'advisory' AND granted AND datname = current_database() \
             AND (classid, objid, objsubid) = ({LOCK_CLASS}, $1::text::regclass::oid, 2) \
             AND (application_name = 'refrain sync' \
             AND state_change > now() - interval '10 seconds') IS NOT TRUE \
             AND (SELECT fresh_until < now() FROM {}) LIMIT 1",
            self.status
        );
        let client = &self.connection.client;
        let row = client.query_opt(&query, &[&self.decisions]).await;
        let Some(row) = row.map_err(describe)? else {
            return Ok(());
        };
        let (pid, session): (i32, &str) = (row.try_get(0)?, row.try_get(1)?);
        bail!(
            "the decisions are stale, and the session with PID {pid} ({session}) holds the \
             connector's lock; a pooler in transaction mode may have stranded it. Use a direct \
             connection or session pooling, then run `SELECT pg_terminate_backend({pid})`"
        )
    }

    /// Returns the reader of the audience. It writes only if this table is locked.
    pub fn source(&self, client: &Client, status: &Rc<Status>) -> Rc<Source> {
        let is_writer = !self.writer.is_empty();
        Rc::new(Source {
            config: self.config.clone(),
            client: client.clone(),
            status: Rc::clone(status),
            status_table: self.status.clone(),
            ignores_zeros: true.into(),
            groups: RefCell::default(),
            linker: (is_writer && self.config.link_identifiers).then(Linker::default),
            bitmap: is_writer.then(|| Rc::clone(&self.bitmap)),
        })
    }

    /// Stores the bitmap of the last run. Returns `false` if this writer was fenced off.
    async fn publish(&mut self) -> Result<bool, Error> {
        let published = self.bitmap.borrow_mut().publish();
        if published.is_none() && !self.has_bitmap {
            return Ok(true);
        }
        let (status, transaction) = (&self.status, self.connection.client.transaction().await?);
        if !is_writer(&transaction, status, &self.writer).await? {
            return Ok(false);
        }
        let clear = format!("UPDATE {status} SET bitmap_writer = NULL");
        transaction.execute(&clear, &[]).await?;
        self.has_bitmap = published.is_some();
        if let Some((header, chunks)) = published {
            let trim = format!("DELETE FROM {} WHERE chunk NOT BETWEEN $1 AND $2", self.chunks);
            let [first, last] = header.chunks();
            transaction.execute(&trim, &[&first, &last]).await?;
            chunks.store(&transaction, &self.chunks).await?;
            // The script may have been applied, or the table swapped, during the run.
            let update = format!(
                "UPDATE {status} SET bitmap_writer = writer, bitmap_table = $1, \
                 bitmap_horizon = $2::text::xid8, bitmap_first = $3, bitmap_last = $4 \
                 WHERE script_id::text = $5 AND to_regclass($6)::oid = $1"
            );
            let table = self.config.audience_source();
            let Header { script_id, table_oid, horizon, first, last } = &header;
            transaction
                .execute(&update, &[table_oid, horizon, first, last, script_id, &table])
                .await?;
        }
        transaction.commit().await.map(|()| true)
    }

    /// Applies the changes in one transaction. Returns `false` if this writer was fenced off.
    async fn apply(&mut self, changes: &[Change]) -> Result<bool, Error> {
        let chunks = self.bitmap.borrow_mut().apply(changes);
        let (decisions, transaction) =
            (&self.decisions, self.connection.client.transaction().await?);
        if !is_writer(&transaction, &self.status, &self.writer).await? {
            return Ok(false);
        }
        chunks.store(&transaction, &self.chunks).await?;
        let (mut added, mut updated, mut removed) = (Vec::new(), Vec::new(), Vec::new());
        for Change { key, before, after } in changes {
            match (before, after) {
                (Stored::Absent, Some(outcome)) => added.push((key, *outcome)),
                (_, Some(outcome)) => updated.push((key, *outcome)),
                (_, None) => removed.push(key),
            }
        }
        let columns = "(identifier_type, identifier, allowed, reason)";
        if !added.is_empty() {
            let copy = format!("COPY {decisions} {columns} FROM STDIN (FORMAT binary)");
            let types = [Type::TEXT, Type::TEXT, Type::BOOL, Type::TEXT];
            let mut writer =
                pin!(BinaryCopyInWriter::new(transaction.copy_in(&copy).await?, &types));
            for (key, outcome) in added {
                let reason = outcome.reason_name();
                writer.as_mut().write(&[&key.kind, &key.value, &outcome.allowed, &reason]).await?;
            }
            writer.finish().await?;
        }
        if !updated.is_empty() {
            let upsert = format!(
                "INSERT INTO {decisions} {columns} SELECT * FROM unnest($1::text[], $2::text[], \
                 $3::boolean[], $4::text[]) ON CONFLICT (identifier, identifier_type) DO UPDATE \
                 SET allowed = excluded.allowed, reason = excluded.reason"
            );
            let (kinds, values) = split(updated.iter().map(|(key, _)| *key));
            let outcomes = updated.iter().map(|(_, to)| (to.allowed, to.reason_name()));
            let (allowed, reasons): (Vec<bool>, Vec<&str>) = outcomes.unzip();
            transaction.execute(&upsert, &[&kinds, &values, &allowed, &reasons]).await?;
        }
        if !removed.is_empty() {
            let delete = format!(
                "DELETE FROM {decisions} WHERE (identifier_type, identifier) IN (SELECT * FROM \
                 unnest($1::text[], $2::text[]))"
            );
            let (kinds, values) = split(removed.into_iter());
            transaction.execute(&delete, &[&kinds, &values]).await?;
        }
        transaction.commit().await.map(|()| true)
    }
}

/// Locks the status row, if it still names `writer`.
async fn is_writer(
    transaction: &Transaction<'_>,
    status: &str,
    writer: &str,
) -> Result<bool, Error> {
    let fence = format!("SELECT FROM {status} WHERE writer::text = $1 FOR UPDATE");
    Ok(transaction.execute(&fence, &[&writer]).await? == 1)
}

fn split<'a>(keys: impl Iterator<Item = &'a Key>) -> (Vec<&'a str>, Vec<&'a str>) {
    keys.map(|key| (key.kind.as_str(), key.value.as_str())).unzip()
}

impl Target for Table<'_> {
    fn scan(&self) -> Batches<(Key, Stored)> {
        let columns = "identifier_type, identifier, allowed, reason".to_owned();
        let (database, table) = (self.config.database(), self.decisions.clone());
        let bitmap = Rc::clone(&self.bitmap);
        bitmap.borrow_mut().forget_stored();
        Box::pin(try_stream! {
            let mut pages = database.connect().await?.read_table(columns, table);
            while let Some(rows) = pages.try_next().await? {
                let mut entries = Vec::with_capacity(rows.len());
                for row in rows {
                    let key = Key { kind: row.try_get(0)?, value: row.try_get(1)? };
                    let outcome = Outcome::parse(row.try_get(2)?, row.try_get(3)?);
                    // The mirror writes a decision again if this read is outdated.
                    if !outcome.is_some_and(|outcome| outcome.allowed) {
                        bitmap.borrow_mut().deny(&key);
                    }
                    entries.push((key, outcome.map_or(Stored::Unknown, Stored::Is)));
                }
                yield entries;
            }
        })
    }

    async fn finish_run(&mut self) -> Result<()> {
        let is_writer = bounded(async { self.publish().await.map_err(describe) });
        ensure!(is_writer.await.context("cannot write the row bitmap")?, FENCED);
        Ok(())
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let is_writer = bounded(async { self.apply(changes).await.map_err(redact) });
        ensure!(is_writer.await.context("cannot write decisions")?, FENCED);
        Ok(())
    }

    fn invalid_advice(&self) -> String {
        format!(
            "such rows count as opted out, and have the reason `IDENTIFIER_INVALID` in \
             `refrain_internal.{}_decisions`",
            self.name
        )
    }

    async fn now(&mut self) -> Result<SystemTime> {
        let query = self.connection.client.query_one("SELECT clock_timestamp()", &[]);
        let now = bounded(async { Ok(query.await.map_err(describe)?.try_get(0)?) });
        now.await.context("lost the database connection")
    }

    async fn renew(&mut self, as_of: SystemTime, revision: u64) -> Result<()> {
        let update = format!(
            "UPDATE {} SET fresh_until = $1, revision = $2 WHERE writer::text = $3",
            self.status
        );
        let (until, revision) = (as_of + self.config.freshness, i64::try_from(revision)?);
        let client = &self.connection.client;
        let updated = bounded(async {
            let updated = client.execute(&update, &[&until, &revision, &self.writer]).await;
            updated.map_err(describe)
        });
        ensure!(updated.await? == 1, FENCED);
        Ok(())
    }
}
