//! Reads the audience of a table: all rows in each run, and new rows in between.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
};

use anyhow::{Context as _, Result};
use async_stream::{stream, try_stream};
use futures::TryStreamExt as _;
use postgres_protocol::escape::escape_identifier as quote;
use refrain_client::Client;
use tokio::time::{Instant, sleep};
use tokio_postgres::Row;

use super::{
    PostgresConfig,
    bitmap::{Bitmap, RowSet},
    connect::{Connection, describe, redact},
    link::Linker,
    read::identifiers,
};
use crate::{
    audience, limits,
    status::Status,
    target::{Batches, Key, remove_ignored_zeros},
};

pub struct Source {
    pub config: PostgresConfig,
    pub client: Client,
    pub status: Rc<Status>,
    pub(super) status_table: String,
    /// Whether the applied script ignores the all-zero ID. An older one needs a decision for it.
    pub(super) ignores_zeros: Cell<bool>,
    /// Both are `None` in a dry run.
    pub(super) linker: Option<Linker>,
    pub(super) bitmap: Option<Rc<RefCell<Bitmap>>>,
}

impl Source {
    pub fn audience(self: &Rc<Self>) -> Batches<Key> {
        let source = Rc::clone(self);
        Box::pin(try_stream! {
            let (config, connection) = (&source.config, source.config.database().connect().await?);
            let query = format!(
                "SELECT FROM {} AS status WHERE to_jsonb(status) ? 'ignores_zeros'",
                source.status_table
            );
            let found = connection.client.execute(&query, &[]).await.map_err(describe)?;
            source.ignores_zeros.set(found > 0);
            if let Some(path) = &config.file {
                let kinds = config.columns.values().cloned().collect();
                let mut batches = audience::read_file(path, kinds, found > 0);
                while let Some(keys) = batches.try_next().await? {
                    yield keys;
                }
                return;
            }
            let mut columns = config.identifier_columns();
            let mut row_set = None;
            if source.bitmap.is_some() && config.is_whole_table() {
                row_set = RowSet::begin(&connection, config, &source.status_table).await?;
            }
            if let Some(row_set) = &row_set {
                columns = format!("{columns}, {}::int8", quote(&row_set.key_column));
            }
            let mut pages = if config.is_whole_table() {
                connection.read_table(columns, config.audience_source())
            } else {
                connection.read_query(format!("SELECT {columns} FROM {}", config.audience_source()))
            };
            let mut links = source.linker.as_ref().map(Linker::start_run);
            while let Some(rows) = pages.try_next().await? {
                let people = source.people(&rows)?;
                if let (Some(row_set), Some(bitmap)) = (&mut row_set, &source.bitmap) {
                    let added = row_set.add(&rows, &people, &bitmap.borrow());
                    added?;
                }
                if let Some(links) = &mut links {
                    links.link(&source, &people).await;
                }
                yield people.into_iter().flatten().collect();
            }
            if let Some(links) = links {
                links.finish(&source.status);
            }
            if let Some(bitmap) = &source.bitmap {
                bitmap.borrow_mut().offer(row_set, &source.status);
            }
        })
    }

    fn people(&self, rows: &[Row]) -> Result<Vec<Vec<Key>>> {
        let kinds: Vec<_> = self.config.columns.values().cloned().collect();
        let people = rows.iter().map(|row| identifiers(row, &kinds));
        let mut people = people.collect::<Result<Vec<_>>>()?;
        if self.ignores_zeros.get() {
            people.iter_mut().for_each(remove_ignored_zeros);
        }
        Ok(people)
    }

    /// Polls for new and changed rows. Errors go to the status, because the next run finds the rows
    /// anyway.
    pub fn additions(self: &Rc<Self>) -> Batches<Key> {
        let source = Rc::clone(self);
        Box::pin(stream! {
            let mut poller = None;
            loop {
                let people = source.poll(&mut poller).await;
                let keys = people.as_ref().map_or_default(|people| people.concat());
                source.status.set("poll_column", people.map(drop));
                if !keys.is_empty() {
                    yield Ok(keys);
                }
                sleep(limits::ROW_POLL_INTERVAL).await;
            }
        })
    }

    async fn poll(&self, slot: &mut Option<Poller>) -> Result<Vec<Vec<Key>>> {
        let mut poller = match slot.take() {
            Some(poller) => poller,
            None => Poller::open(&self.config).await?,
        };
        let people = self.people(&poller.next().await?)?;
        *slot = Some(poller);
        if let Some(linker) = &self.linker {
            linker.start_run().link(self, &people).await;
        }
        Ok(people)
    }
}

struct Poller {
    connection: Connection,
    /// Returns the newest rows above the value of its parameter, with that column last.
    query: String,
    /// The greatest value at each of the recent polls.
    history: VecDeque<(Instant, Option<String>)>,
}

impl Poller {
    async fn open(config: &PostgresConfig) -> Result<Self> {
        let connection = config.database().connect().await?;
        let column = quote(config.poll_column.as_deref().unwrap_or_default());
        let source = config.audience_source();
        let probe = format!("SELECT {column} FROM {source}");
        let probe = connection.client.prepare(&probe).await.map_err(describe)?;
        let kind = probe.columns().first().context("the column is missing")?.type_();
        // A time in the future would hide all rows until then.
        let limit = if kind.name().starts_with("timestamp") {
            "< now() + interval '1 minute'"
        } else {
            "IS NOT NULL"
        };
        let kind = format!("{}.{}", quote(kind.schema()), quote(kind.name()));
        // The qualified name refers to the column, not to its text in the result.
        let column = format!("source.{column}");
        let alias = if config.is_whole_table() { "AS source" } else { "" };
        let query = format!(
            "SELECT {}, {column}::text FROM {source} {alias} WHERE {column} {limit} AND \
             ($1::text IS NULL OR {column} > $1::text::{kind}) ORDER BY {column} DESC LIMIT {}",
            config.identifier_columns(),
            limits::STEP_IDENTIFIERS
        );
        Ok(Self { connection, query, history: VecDeque::new() })
    }

    async fn next(&mut self) -> Result<Vec<Row>> {
        let is_old = |(at, _): &(Instant, _)| at.elapsed() >= limits::ROW_POLL_OVERLAP;
        while self.history.get(1).is_some_and(is_old) {
            self.history.pop_front();
        }
        let after = self.history.front().and_then(|(_, value)| value.clone());
        let query = self.connection.client.prepare(&self.query).await.map_err(redact)?;
        let rows = self.connection.query_read_only(&query, &[&after]).await.map_err(redact)?;
        let greatest = rows.first().map(|row| row.get(row.len() - 1));
        self.history.push_back((Instant::now(), greatest.or(after)));
        Ok(rows)
    }
}
