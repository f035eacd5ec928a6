//! Reads large results without a long transaction, whose lock would block a migration and every
//! query behind it.

use anyhow::Result;
use async_stream::try_stream;
use futures::TryStreamExt as _;
use tokio_postgres::{Error, Row, error::SqlState, types::ToSql};

use super::{
    connect::{Connection, Database, describe, redact},
    table::SETUP_HINT,
};
use crate::{
    limits::STEP_IDENTIFIERS,
    target::{Batches, Key},
};

/// The quoted names and the types of the columns of a table's primary key, if the role may read
/// them. The key of an inheritance parent does not cover its children.
const PRIMARY_KEY: &str = "
    SELECT quote_ident(attname), format_type(atttypid, atttypmod),
      has_column_privilege(attrelid, attnum, 'SELECT')
    FROM pg_index JOIN pg_class ON pg_class.oid = indrelid,
      unnest(indkey) WITH ORDINALITY AS key (number, place), pg_attribute
    WHERE indrelid = to_regclass($1) AND indisprimary AND place <= indnkeyatts
      AND (relkind = 'p' OR NOT relhassubclass) AND attrelid = indrelid AND attnum = number
    ORDER BY place";

impl Connection {
    /// Reads expressions from a table, in pages along its primary key if possible.
    pub fn read_table(self, columns: String, table: String) -> Batches<Row> {
        Box::pin(try_stream! {
            let key = self.client.query(PRIMARY_KEY, &[&table]).await.map_err(describe)?;
            let mut pages = if !key.is_empty() && key.iter().all(|column| column.get(2)) {
                self.read_pages(&columns, &table, &key)
            } else {
                self.read_query(format!("SELECT {columns} FROM {table}"))
            };
            while let Some(rows) = pages.try_next().await? {
                yield rows;
            }
        })
    }

    fn read_pages(self, columns: &str, table: &str, key: &[Row]) -> Batches<Row> {
        let list = |item: &dyn Fn(usize, &str, &str) -> String| {
            let items = (1..).zip(key).map(|(number, row)| item(number, row.get(0), row.get(1)));
            items.collect::<Vec<_>>().join(", ")
        };
        let names = list(&|_, name, _| format!("source.{name}"));
        let texts = list(&|_, name, _| format!("source.{name}::text"));
        let parameters = list(&|number, _, kind| format!("${number}::text::{kind}"));
        let page = |filter: &str| {
            format!(
                "SELECT {columns}, {texts} FROM {table} AS source {filter} ORDER BY {names} \
                 LIMIT {STEP_IDENTIFIERS}"
            )
        };
        let (first, next) = (page(""), page(&format!("WHERE ({names}) > ({parameters})")));
        let key_length = key.len();
        Box::pin(try_stream! {
            let (connection, mut after) = (self, Vec::<String>::new());
            loop {
                let query = if after.is_empty() { &first } else { &next };
                let query = connection.client.prepare(query).await.map_err(describe)?;
                let parameters: Vec<&(dyn ToSql + Sync)> = after.iter().map(|text| text as _).collect();
                let rows = connection.query_read_only(&query, &parameters).await;
                let rows = rows.map_err(unreadable)?;
                let Some(row) = rows.last() else { break };
                after = (row.len() - key_length..row.len()).map(|at| row.get(at)).collect();
                yield rows;
            }
        })
    }

    /// Reads a query through a held cursor. The server stores the result and releases its locks, so
    /// they do not last until the rows have been checked.
    pub fn read_query(self, query: String) -> Batches<Row> {
        Box::pin(try_stream! {
            let connection = self;
            let declare = format!("DECLARE audience NO SCROLL CURSOR WITH HOLD FOR {query}");
            let declare = connection.client.prepare(&declare).await.map_err(describe)?;
            connection.query_read_only(&declare, &[]).await.map_err(unreadable)?;
            let fetch = format!("FETCH {STEP_IDENTIFIERS} FROM audience");
            loop {
                let rows = connection.client.query(&fetch, &[]).await.map_err(redact)?;
                if rows.is_empty() {
                    break;
                }
                yield rows;
            }
        })
    }
}

impl Database {
    /// Reads identifiers from a query that returns one text column for each of `kinds`.
    pub fn read_keys(self, query: String, kinds: Vec<String>) -> Batches<Key> {
        Box::pin(try_stream! {
            let mut pages = self.connect().await?.read_query(query);
            while let Some(rows) = pages.try_next().await? {
                let people = rows.iter().map(|row| identifiers(row, &kinds));
                yield people.collect::<Result<Vec<_>>>()?.concat();
            }
        })
    }
}

fn unreadable(error: Error) -> anyhow::Error {
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        return redact(error).context(SETUP_HINT);
    }
    redact(error)
}

/// Returns the identifiers in the first columns of a row, without the null and empty ones.
pub fn identifiers(row: &Row, kinds: &[String]) -> Result<Vec<Key>> {
    let mut keys = Vec::with_capacity(kinds.len());
    for (column, kind) in kinds.iter().enumerate() {
        let value: Option<String> = row.try_get(column).map_err(redact)?;
        let (kind, value) = (kind.clone(), value.filter(|value| !value.is_empty()));
        keys.extend(value.map(|value| Key { kind, value }));
    }
    Ok(keys)
}
