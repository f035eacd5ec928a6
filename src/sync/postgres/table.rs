//! The table of decisions.
//!
//! An advisory lock elects one writer. The writer also stores a random ID in the status row and
//! verifies it in every transaction, which fences off a former writer even behind a connection
//! pooler.

use std::{pin::pin, time::SystemTime};

use anyhow::{Context as _, Result, ensure};
use tokio_postgres::{Error, binary_copy::BinaryCopyInWriter, types::Type};

use super::{
    PostgresConfig,
    connect::{Connection, bounded, describe, redact},
    sql::relation,
};
use crate::{
    limits,
    target::{Batches, Change, Key, Outcome, Stored, Target},
};

/// The first key of the advisory lock. The second is the table's OID.
const LOCK_CLASS: i32 = 0x7265_6672;

const SETUP_HINT: &str = "apply the output of `refrain sync sql` to the database";
const FENCED: &str = "another connector or the setup script has taken over the table";

pub struct Table<'a> {
    config: &'a PostgresConfig,
    connection: Connection,
    decisions: String,
    status: String,
    writer: String,
}

impl<'a> Table<'a> {
    pub async fn open(name: &str, config: &'a PostgresConfig) -> Result<Self> {
        let table = Self {
            config,
            connection: config.database().connect().await?,
            decisions: relation(name, "_decisions"),
            status: relation(name, "_status"),
            writer: String::new(),
        };
        let (client, timeout) = (
            &table.connection.client,
            limits::DATABASE_TIMEOUT.as_millis(),
        );
        let scope = bounded(async {
            // The server ends the session of a connector that hangs, which releases the lock.
            let settings = format!(
                "SET statement_timeout = {timeout}; SET idle_session_timeout = {timeout}; SET \
                 idle_in_transaction_session_timeout = {timeout}"
            );
            client.batch_execute(&settings).await.map_err(describe)?;
            let query = format!("SELECT scope FROM {}", table.status);
            let row = client.query_one(&query, &[]).await.map_err(describe);
            Ok(row.context(SETUP_HINT)?.try_get::<_, String>(0)?)
        });
        let (scope, expected) = (scope.await?, config.scope());
        ensure!(
            scope == expected,
            "the table was set up for `{scope}`, but the connector is configured for \
             `{expected}`; {SETUP_HINT}"
        );
        Ok(table)
    }

    /// Becomes the table's only writer. Returns `false` if there is another one.
    pub async fn lock(&mut self) -> Result<bool> {
        let client = &self.connection.client;
        bounded(async {
            let lock = "SELECT pg_try_advisory_lock($1, $2::text::regclass::oid::int)";
            let row = client
                .query_one(lock, &[&LOCK_CLASS, &self.decisions])
                .await;
            if !row.map_err(describe)?.try_get::<_, bool>(0)? {
                return Ok(false);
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

    /// Applies the changes in one transaction. Returns `false` if this writer was fenced off.
    async fn apply(&mut self, changes: &[Change]) -> Result<bool, Error> {
        let (decisions, transaction) =
            (&self.decisions, self.connection.client.transaction().await?);
        let fence = format!(
            "SELECT FROM {} WHERE writer::text = $1 FOR UPDATE",
            self.status
        );
        if transaction.execute(&fence, &[&self.writer]).await? != 1 {
            return Ok(false);
        }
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
            let mut writer = pin!(BinaryCopyInWriter::new(
                transaction.copy_in(&copy).await?,
                &types
            ));
            for (key, outcome) in added {
                let reason = outcome.reason_name();
                (writer
                    .as_mut()
                    .write(&[&key.kind, &key.value, &outcome.allowed, &reason]))
                .await?;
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
            transaction
                .execute(&upsert, &[&kinds, &values, &allowed, &reasons])
                .await?;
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

fn split<'a>(keys: impl Iterator<Item = &'a Key>) -> (Vec<&'a str>, Vec<&'a str>) {
    keys.map(|key| (key.kind.as_str(), key.value.as_str()))
        .unzip()
}

impl Target for Table<'_> {
    fn scan(&self) -> Batches<(Key, Stored)> {
        let columns = "identifier_type, identifier, allowed, reason";
        let query = format!("SELECT {columns} FROM {}", self.decisions);
        self.config.database().read(query, |row, entries| {
            let (kind, value) = (row.try_get(0)?, row.try_get(1)?);
            let outcome = Outcome::parse(row.try_get(2)?, row.try_get(3)?);
            entries.push((
                Key { kind, value },
                outcome.map_or(Stored::Unknown, Stored::Is),
            ));
            Ok(())
        })
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let is_writer = bounded(async { self.apply(changes).await.map_err(redact) });
        ensure!(is_writer.await.context("cannot write decisions")?, FENCED);
        Ok(())
    }

    async fn now(&mut self) -> Result<SystemTime> {
        let query = self
            .connection
            .client
            .query_one("SELECT clock_timestamp()", &[]);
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
            let updated = client
                .execute(&update, &[&until, &revision, &self.writer])
                .await;
            updated.map_err(describe)
        });
        ensure!(updated.await? == 1, FENCED);
        Ok(())
    }
}
