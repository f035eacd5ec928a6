//! Shows the cluster's warnings about an audience in the connector's status.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, ensure};
use refrain_domain::{is_uuid, parse_sha256};
use refrain_proto::v1::{CheckAudienceResponse, Decision, IdentifierWarning};

use super::{Mirror, TOKEN_BYTES, index::MemberId};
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

/// Fails if a node has allowed a UUID or a hash after looking up only one spelling, as older nodes
/// do. A connector has no permission to read the feature level, so this counts the tokens.
pub fn require_all_spellings<'a>(
    keys: impl Iterator<Item = (&'a str, &'a str)>,
    response: &CheckAudienceResponse,
) -> Result<()> {
    let one_spelling = TOKEN_BYTES * (1 + usize::from(!response.parent_namespace.is_empty()));
    for ((kind, value), result) in keys.zip(&response.results) {
        ensure!(
            result.tokens.len() > one_spelling
                || result.decision() != Decision::Allow
                || !has_other_spelling(kind, value),
            "the cluster is older than the connector, and would miss opt-outs of UUIDs or hashes \
             of the type `{kind}`; upgrade the cluster"
        );
    }
    Ok(())
}

fn has_other_spelling(kind: &str, value: &str) -> bool {
    match kind {
        "email" | "phone" | "device" | "ctv" => false,
        "sha256_email" | "sha256_phone" | "email_sha256" | "phone_sha256" => {
            parse_sha256(value).is_some()
        }
        // Only the hyphenated form has this length.
        _ => {
            value.len() == 36
                && is_uuid(value)
                && value.bytes().any(|byte| byte.is_ascii_alphabetic())
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::AudienceDecision;

    use super::*;

    #[test]
    fn allow_from_older_node_is_rejected_only_if_a_spelling_is_missing() {
        let (uuid, hash) = ("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", &*"ab".repeat(32));
        for (kind, value, parent, tokens, is_accepted) in [
            ("account", uuid, "", 1, false),
            ("account", uuid, "", 2, true),
            ("account", uuid, "group", 2, false),
            ("account", uuid, "group", 4, true),
            ("sha256_email", hash, "", 1, false),
            ("email_sha256", hash, "", 1, false),
            ("account", &hash[..32], "", 1, true),
            ("device", uuid, "", 1, true),
            ("account", "4711", "", 1, true),
            ("account", "11111111-1111-1111-1111-111111111111", "", 1, true),
        ] {
            let response = CheckAudienceResponse {
                results: vec![AudienceDecision {
                    decision: Decision::Allow.into(),
                    tokens: vec![1; tokens * TOKEN_BYTES],
                    ..AudienceDecision::default()
                }],
                parent_namespace: parent.to_owned(),
                ..CheckAudienceResponse::default()
            };
            let result = require_all_spellings([(kind, value)].into_iter(), &response);
            assert_eq!(result.is_ok(), is_accepted, "{kind} {value} {tokens}");
        }
    }
}
