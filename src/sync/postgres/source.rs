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
use refrain_client::{Client, identifier};
use refrain_proto::v1::CheckAudienceRequest;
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
    target::{Batches, Key, VETO_PREFIX, is_custom, remove_ignored_zeros},
};

pub struct Source {
    pub config: PostgresConfig,
    pub client: Client,
    pub status: Rc<Status>,
    pub(super) status_table: String,
    /// Whether the applied script ignores the all-zero ID. An older one needs a decision for it.
    pub(super) ignores_zeros: Cell<bool>,
    /// The columns' types that were group types at the start of the last run.
    pub(super) groups: RefCell<Vec<String>>,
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
            source.find_groups().await?;
            if let Some(path) = &config.file {
                let kinds = config.columns.values().cloned().collect();
                let mut batches = audience::read_file(path, kinds, found > 0);
                while let Some(keys) = batches.try_next().await? {
                    // The table's rows can have a listed group alone or beside a person.
                    let groups = keys.iter().filter(|key| source.is_group(key));
                    let vetoes = groups.map(veto).collect();
                    yield [keys, vetoes].concat();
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
        for row in &mut people {
            if !row.iter().all(|key| self.is_group(key)) {
                for key in row.iter_mut().filter(|key| self.is_group(key)) {
                    *key = veto(key);
                }
            }
        }
        Ok(people)
    }

    /// Finds the group types with a trial check, in which a group has tokens but no person. Reading
    /// the namespace's settings would require access to all namespaces.
    async fn find_groups(&self) -> Result<()> {
        let mut groups = Vec::new();
        for kind in self.config.columns.values().filter(|kind| is_custom(kind)) {
            let response = self.client.check_audience(CheckAudienceRequest {
                identifiers: vec![identifier::value(kind, "trial")],
                explain: true,
                ..self.config.request()
            });
            let results = match response.await {
                // The checks of the column's values report this, if it has any.
                Err(error) if error.reason() == "IDENTIFIER_TYPE_UNDECLARED" => continue,
                response => response?.results,
            };
            if results.iter().any(|one| one.person.is_empty() && !one.tokens.is_empty()) {
                groups.push(kind.clone());
            }
        }
        self.groups.replace(groups);
        Ok(())
    }

    pub(super) fn is_group(&self, key: &Key) -> bool {
        key.kind.starts_with(VETO_PREFIX) || self.groups.borrow().contains(&key.kind)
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

fn veto(group: &Key) -> Key {
    Key { kind: format!("{VETO_PREFIX}{}", group.kind), value: group.value.clone() }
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
