//! The Postgres connector, which mirrors decisions into a table.

mod connect;
mod sql;
mod table;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};
use refrain_domain::{IdentifierType, Namespace, PurposeName};
use refrain_proto::v1::CheckAudienceRequest;
use serde::Deserialize;

pub use self::{connect::Database, table::Table};
use crate::{
    audience,
    setting::{default_namespace, duration, seconds},
    target::{Batches, Key},
};

/// Leaves time for a few renewals.
const MIN_FRESHNESS: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PostgresConfig {
    url: String,
    password_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default = "default_namespace")]
    namespace: String,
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
    #[serde(default = "seconds::<60>", deserialize_with = "duration")]
    pub freshness: Duration,
    #[serde(default = "seconds::<60>", deserialize_with = "duration")]
    pub refresh: Duration,
    #[serde(default = "seconds::<3_600>", deserialize_with = "duration")]
    pub full_run: Duration,
}

fn default_view_column() -> String {
    "opted_out".to_owned()
}

impl PostgresConfig {
    pub fn validate(&self) -> Result<()> {
        self.database().user()?;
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
        ensure!(
            self.query.is_none() || self.file.is_none(),
            "set either `query` or `file`"
        );
        ensure!(
            self.freshness >= MIN_FRESHNESS,
            "`freshness` must be at least {MIN_FRESHNESS:?}"
        );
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

    pub fn audience(&self) -> Batches<Key> {
        if let Some(path) = &self.file {
            return audience::read_file(path);
        }
        let kinds = self.columns.values().cloned().collect();
        self.database().read_keys(self.audience_query(), kinds)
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
