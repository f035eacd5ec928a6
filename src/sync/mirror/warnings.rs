//! Shows the cluster's warnings about an audience in the connector's status.

use std::collections::BTreeMap;

use anyhow::anyhow;
use refrain_proto::v1::IdentifierWarning;

use super::{Mirror, index::MemberId};
use crate::{
    limits,
    status::{abridge, mistakes},
    target::Target,
};

/// A summary of each warning since the start of the last run, by reason and identifier type.
pub type Warnings = BTreeMap<(String, String), String>;

impl<T: Target> Mirror<'_, T> {
    pub(super) fn note_warnings(&mut self, batch: &[MemberId], warnings: &[IdentifierWarning]) {
        for warning in mistakes(warnings) {
            let (reason, kind) = (&warning.reason, &warning.identifier_type);
            let key = (reason.clone(), kind.clone());
            if self.warnings.len() >= limits::MAX_MIRROR_WARNINGS
                || self.warnings.contains_key(&key)
            {
                continue;
            }
            let summary = match &*warning.nearest_type {
                "" => format!("{reason} for `{kind}`"),
                nearest => format!("{reason} for `{kind}` (did you mean `{nearest}`?)"),
            };
            self.warnings.insert(key, summary);
            for id in batch {
                self.index.member(*id).has_warning = true;
            }
        }
    }

    /// Queues the batch that first had each warning. A warning can end without an event for any
    /// member, for example when the type is first written for someone else.
    pub(super) fn retest_warnings(&mut self) {
        self.warnings.clear();
        for id in (0..).take(self.index.members.len()) {
            if std::mem::take(&mut self.index.member(id).has_warning) {
                self.enqueue(id);
            }
        }
    }

    pub(super) fn report_warnings(&self) {
        let (mut errors, mut others) = (Vec::new(), Vec::new());
        for ((reason, kind), summary) in &self.warnings {
            // A built-in type is no typo, and the audit finds a whole column of addresses.
            let is_custom = !matches!(&**kind, "email" | "phone" | "account" | "device" | "ctv");
            if is_custom
                && reason.starts_with("TYPE_")
                && self.settings.unverified_types.contains(kind)
            {
                errors.push(summary);
            } else {
                others.push(summary);
            }
        }
        let status = self.settings.status;
        let noun = if others.len() == 1 { "mistake" } else { "mistakes" };
        let message = format!("likely {noun} in identifiers: {}", abridge(&others));
        status.set_skipped("identifier_warning", others.len(), &message);
        let error = anyhow!(
            "{}; correct the type or add its column to `verified_columns`",
            abridge(&errors)
        );
        status.set("columns", if errors.is_empty() { Ok(()) } else { Err(error) });
    }
}
