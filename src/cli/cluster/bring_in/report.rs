//! The command's output and exit status.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use refrain_cli_shared::{CommandResult, Session, exit, pluralize};
use serde::Serialize;
use serde_json::json;

/// One identifier's opt-out that loses against an opt-in with a later date.
#[derive(Serialize)]
pub struct Outranked {
    pub namespace: String,
    /// The value for `--token`.
    pub token: String,
    pub purposes: Vec<String>,
}

#[derive(Default)]
pub struct ReplayReport {
    pub replayed: u64,
    /// Number of opt-outs that the cluster rejected for some or all of their purposes.
    pub remaining: u64,
    /// Number of opt-outs that lose against an opt-in with a later date.
    pub outranked: u64,
    pub outranked_opt_outs: Vec<Outranked>,
    pub reasons: BTreeSet<String>,
    pub damaged_files: Vec<PathBuf>,
    /// The errors from reading the snapshot, the log and the journal.
    pub unreadable: Vec<String>,
    /// Whether the cluster has the node's committed writes even if they are unreadable.
    pub is_replicated: bool,
    /// Whether the directory has erasures that are not in the shared history.
    pub has_erasures: bool,
    pub is_key_verified: bool,
}

impl ReplayReport {
    /// Returns whether damage hides the token key, so that replayed records may be needed again.
    pub fn keeps_records(&self) -> bool {
        !self.is_key_verified && !self.unreadable.is_empty()
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let warnings = [
            self.is_replicated.then_some(
                "the unreadable files could not be compared with the cluster. The node was a \
                 member, so they are not needed unless the cluster has lost acknowledged writes. \
                 Keep the directory if you used --accept-loss or rolled back a node's disk",
            ),
            (!self.is_replicated && !self.unreadable.is_empty()).then_some(
                "the cluster may lack opt-outs that could not be read. Keep the directory. Run \
                 this command on another copy or on the directory of another old member, or resend \
                 the opt-out requests that this node received",
            ),
            self.has_erasures.then_some(
                "people were erased on this node, and only their opt-outs were recovered; repeat \
                 those erasures in the cluster",
            ),
            (!self.is_key_verified && self.replayed > 0).then_some(
                "the directory does not identify its token key; the opt-outs are in effect only if \
                 the node used the cluster's key",
            ),
        ];
        let outranked = (self.outranked > 0).then(|| {
            format!(
                "opt-ins with a later date stay in effect despite {}. That is correct if the \
                 clocks were right. If this node's clock was slow, review each person with \
                 `refrain history` (omit --purpose), and run `refrain opt-out` if the opt-out \
                 came last. Save this output, because another run may not list them again",
                pluralize(self.outranked, "recovered opt-out")
            )
        });
        warnings.into_iter().flatten().map(str::to_owned).chain(outranked)
    }

    pub fn show(&self, directory: &Path, session: &Session) -> CommandResult {
        let directory = directory.display();
        let complete = self.reasons.is_empty()
            && self.damaged_files.is_empty()
            && (self.unreadable.is_empty() || self.is_replicated);
        let mut lines = vec![if complete && self.replayed == 0 {
            format!("no opt-outs to replay in {directory}")
        } else {
            format!("replayed {}", pluralize(self.replayed, "opt-out"))
        }];
        lines.extend(self.reasons.iter().map(|reason| format!("rejected: {reason}")));
        if self.remaining > 0 {
            lines.push(format!(
                "could not replay {} from {directory}: fix the errors above and run this command \
                 again. You can ignore errors about purposes or namespaces that were removed \
                 deliberately",
                pluralize(self.remaining, "opt-out")
            ));
        }
        let damaged = self.damaged_files.iter();
        let damaged: Vec<String> = damaged.map(|file| file.display().to_string()).collect();
        lines.extend(damaged.iter().map(|file| {
            format!(
                "{file} is damaged: the intact records were sent, but some opt-outs may be lost. \
                 Run this command on another copy of the directory, or resend the opt-out requests \
                 found in your access logs"
            )
        }));
        lines.extend(self.unreadable.iter().cloned());
        lines.extend(self.warnings());
        // Never truncate this list: a second run cannot print the spooled records.
        lines.extend(self.outranked_opt_outs.iter().map(|one| {
            let purposes = one.purposes.join("' --purpose '");
            format!("  --namespace {} --token {} --purpose '{purposes}'", one.namespace, one.token)
        }));
        let json = json!({
            "brought_in": self.replayed,
            "outranked": self.outranked,
            "outranked_opt_outs": self.outranked_opt_outs,
            "refused": self.reasons,
            "remaining": self.remaining,
            "damaged": damaged,
            "unreadable": self.unreadable,
            "warnings": self.warnings().collect::<Vec<_>>(),
        });
        session.output.show(lines.join("\n"), json)?;
        Ok(if complete { exit::OK } else { exit::DATA })
    }
}
