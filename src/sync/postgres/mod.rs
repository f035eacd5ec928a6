//! The Postgres connector, which mirrors decisions into a table.

mod audit;
mod bitmap;
mod connect;
mod link;
mod query_path;
mod read;
mod source;
mod sql;
mod table;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};
use refrain_domain::{IdentifierType, Namespace, PurposeName};
use refrain_proto::v1::CheckAudienceRequest;
use serde::Deserialize;

pub use self::{connect::Database, source::Source, table::Table};
use crate::setting::{default_namespace, duration, seconds};

/// Leaves time for a few renewals.
const MIN_FRESHNESS: Duration = Duration::from_secs(2);

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PostgresConfig {
    url: String,
    password_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default = "default_namespace")]
    pub(crate) namespace: String,
    purpose: String,
    #[serde(default)]
    region: String,
    /// The table of people, optionally with its schema.
    table: String,
    /// The identifier type of each identifier column.
    columns: BTreeMap<String, String>,
    /// A query that replaces `table` as the audience.
    query: Option<String>,
    /// A list that replaces `table` as the audience.
    file: Option<PathBuf>,
    /// The roles that may use the view. Without readers, there is no view.
    #[serde(default)]
    readers: Vec<String>,
    /// The name of the column that the view adds.
    #[serde(default = "default_view_column")]
    view_column: String,
    /// The roles to which the row security policy applies.
    #[serde(default)]
    restricted_roles: Vec<String>,
    /// The tables whose rows the policy hides along with the rows that they reference.
    #[serde(default)]
    related_tables: Vec<String>,
    /// The relations and roles that the audit accepts.
    #[serde(default)]
    exempt: Vec<String>,
    /// The columns whose data type and identifier type the audit accepts.
    #[serde(default)]
    verified_columns: Vec<String>,
    #[serde(default)]
    pub link_identifiers: bool,
    /// A column that increases with each new or changed row.
    pub poll_column: Option<String>,
    #[serde(default)]
    when_stale: WhenStale,
    #[serde(default = "seconds::<60>", deserialize_with = "duration")]
    pub freshness: Duration,
    #[serde(default = "seconds::<60>", deserialize_with = "duration")]
    pub refresh: Duration,
    #[serde(default = "seconds::<3_600>", deserialize_with = "duration")]
    pub full_run: Duration,
}

/// The result of a statement that starts while the decisions are stale.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WhenStale {
    #[default]
    Error,
    /// Every row counts as opted out.
    Hide,
}

fn default_view_column() -> String {
    "opted_out".to_owned()
}

impl PostgresConfig {
    pub fn validate(&self) -> Result<()> {
        let user = self.database().user()?;
        ensure!(
            (self.restricted_roles.iter()).all(|role| role != "public" && *role != user),
            "`restricted_roles` must not include `public` or the connector's role, because the \
             connector must read every row; name a group role instead"
        );
        ensure!(
            self.related_tables.is_empty() || !self.restricted_roles.is_empty(),
            "`related_tables` needs `restricted_roles`"
        );
        ensure!(
            self.file.is_none() || self.poll_column.is_none() && !self.link_identifiers,
            "`poll_column` and `link_identifiers` cannot be used with `file`"
        );
        Namespace::parse(&self.namespace).context("`namespace`")?;
        PurposeName::parse(&self.purpose).context("`purpose`")?;
        ensure!(
            !self.columns.is_empty(),
            "`columns` must map at least one column to an identifier type, such as {{ id = \
             \"account\" }}"
        );
        for kind in self.columns.values() {
            IdentifierType::parse(kind).context("`columns`")?;
        }
        ensure!(self.query.is_none() || self.file.is_none(), "set either `query` or `file`");
        ensure!(self.freshness >= MIN_FRESHNESS, "`freshness` must be at least {MIN_FRESHNESS:?}");
        Ok(())
    }

    pub fn paths(&mut self) -> [&mut Option<PathBuf>; 3] {
        [&mut self.password_file, &mut self.ca_file, &mut self.file]
    }

    pub fn request(&self) -> CheckAudienceRequest {
        CheckAudienceRequest {
            namespace: self.namespace.clone(),
            purpose: self.purpose.clone(),
            region: self.region.clone(),
            ..CheckAudienceRequest::default()
        }
    }

    /// Returns the name and the identifier type of each column that is not in `verified_columns`.
    pub fn unverified_columns(&self) -> impl Iterator<Item = (&String, &String)> {
        let columns = self.columns.iter();
        columns.filter(|(column, _)| !self.verified_columns.contains(column))
    }

    /// Describes the settings that the setup script depends on, other than the scope.
    fn layout(&self) -> String {
        let layout = serde_json::json!({
            "script": 2,
            "table": self.table,
            "columns": self.columns,
            "whole_table": self.is_whole_table(),
            "readers": self.readers,
            "view_column": self.view_column,
            "restricted_roles": self.restricted_roles,
            "related_tables": self.related_tables,
            "poll_column": self.poll_column,
            "raises": self.when_stale == WhenStale::Error,
        });
        layout.to_string()
    }

    /// Returns whether the audience consists of all rows of the table.
    fn is_whole_table(&self) -> bool {
        self.query.is_none() && self.file.is_none()
    }

    /// Describes the question that the stored decisions answer.
    fn scope(&self) -> String {
        let scope = format!("{} {} {}", self.namespace, self.purpose, self.region);
        scope.trim_end().to_owned()
    }

    fn database(&self) -> Database {
        Database {
            url: self.url.clone(),
            password_file: self.password_file.clone(),
            ca_file: self.ca_file.clone(),
        }
    }
}
