//! Audits the database's catalog for ways around the view and the policy.

use std::{collections::BTreeMap, convert::Infallible};

use anyhow::{Result, anyhow};
use tokio::time::sleep;

use super::{
    PostgresConfig,
    connect::{bounded, describe},
    query_path,
    sql::relation,
    table::SETUP_HINT,
};
use crate::{
    limits,
    status::{Status, abridge},
};

/// The findings that leave opt-outs unenforced, with their messages. `{}` stands for the names.
const ERRORS: [(&str, &str); 11] = [
    ("layout", "the configuration has changed; {setup}"),
    ("policy", "the policy is missing, disabled or changed on {}; {setup}"),
    (
        "foreign_key",
        "the policy on {} ignores a foreign key to itself or to a later table; reorder \
         `related_tables` or add the constraint to `exempt`",
    ),
    ("view", "the view is missing or reads another table; {setup}"),
    (
        "bypass",
        "row security does not apply to {}; remove the role's privilege, or add a member to `exempt`",
    ),
    (
        "exposed",
        "a restricted role can read opted-out rows in {}; revoke its access or add it to `exempt`",
    ),
    (
        "unprotected_table",
        "a restricted role can read {}, whose rows reference hidden ones; add it to `related_tables` or `exempt`",
    ),
    ("reader", "{} can access the decisions; revoke the access or add it to `exempt`"),
    ("blind", "a policy hides rows of {} from the connector"),
    (
        "column",
        "the data type of {} is unsupported or missing; if its text is spelled as in opt-outs, add it to `verified_columns`",
    ),
    (
        "email_type",
        "{} contains email addresses; use the type `email` or add it to `verified_columns`",
    ),
];

/// The other findings. Each message follows their number, and is followed by their names.
const WARNINGS: [(&str, &str); 3] = [
    (
        "old_script",
        "setup script is outdated, so it can hide allowed rows without an error; apply the output of `refrain sync sql` to",
    ),
    (
        "restore_conflict",
        "materialized views need `pg_restore --enable-row-security`, or an owner with BYPASSRLS:",
    ),
    ("unindexed_poll", "poll column has no index, so each poll reads the whole table:"),
];

impl PostgresConfig {
    /// Audits at every refresh, and more often at first, while the decisions are being written.
    pub async fn keep_auditing(&self, name: &str, status: &Status) -> Infallible {
        let mut pause = limits::RETRY_DELAY;
        loop {
            sleep(pause).await;
            self.audit(name, status).await;
            pause = (2 * pause).min(self.refresh).min(limits::AUDIT_INTERVAL);
        }
    }

    /// Audits once, and records the findings in the status.
    pub async fn audit(&self, name: &str, status: &Status) {
        let result = bounded(Box::pin(self.findings(name))).await.and_then(|findings| {
            for (kind, message) in WARNINGS {
                let names = findings.get(kind).map_or(&[][..], Vec::as_slice);
                status.set_skipped(kind, names.len(), &format!("{message} {}", abridge(names)));
            }
            if let Some(path) = findings.get("query_path").and_then(|paths| paths.first()) {
                status.set_note("query_path", query_path::describe(path));
            }
            let errors = ERRORS.iter().filter_map(|(kind, message)| {
                let message = message.replace("{setup}", SETUP_HINT);
                Some(message.replace("{}", &abridge(findings.get(*kind)?)))
            });
            match errors.collect::<Vec<_>>().join("; ") {
                errors if errors.is_empty() => Ok(()),
                errors => Err(anyhow!(errors)),
            }
        });
        status.set("audit", result);
    }

    /// Returns the names of the affected objects for each kind of finding.
    async fn findings(&self, name: &str) -> Result<BTreeMap<String, Vec<String>>> {
        let query = include_str!("audit.sql")
            .replace("{status}", &relation(name, "_status"))
            .replace("{decisions}", &relation(name, "_decisions"));
        let (columns, kinds): (Vec<_>, Vec<_>) = self.unverified_columns().unzip();
        let poll_column = self.poll_column.as_ref().filter(|_| self.is_whole_table());
        let connection = self.database().connect().await?;
        let rows = connection
            .client
            .query(
                &query,
                &[
                    &name,
                    &self.layout(),
                    &self.table,
                    &self.related_tables,
                    &self.restricted_roles,
                    &self.exempt,
                    &columns,
                    &kinds,
                    &poll_column,
                    &!self.readers.is_empty(),
                    &self.file.is_none(),
                ],
            )
            .await;
        let mut findings = BTreeMap::<_, Vec<_>>::new();
        for row in rows.map_err(describe)? {
            findings.entry(row.try_get(0)?).or_default().push(row.try_get(1)?);
        }
        Ok(findings)
    }
}
