//! Proposals for changes that need a second approver.

use clap::Args;
use refrain_formats::labels;
use refrain_proto::v1::{PendingChange, ProposeChangeRequest, pending_change::Change};

use super::{CommandResult, RequestArgs, Session, group_digits, json};

/// Flags for changes that may require approval by a second principal.
#[derive(Debug, Args)]
pub struct ProposeArgs {
    /// Propose the change for another principal to approve; required if it can turn a DENY into an
    /// ALLOW
    #[arg(long)]
    pub propose: bool,

    #[command(flatten)]
    pub request: RequestArgs,

    /// Reason for the change, shown to the approver and auditors; must not contain personal data
    #[arg(long, value_name = "TEXT", requires = "propose")]
    pub reason: Option<String>,
}

impl ProposeArgs {
    pub async fn propose(self, change: Change, session: &Session) -> CommandResult {
        let request = ProposeChangeRequest {
            request_id: self.request.id(session),
            reason: self.reason.unwrap_or_default(),
            change: Some(PendingChange { change: Some(change.clone()) }),
        };
        let response = session.client.propose_change(request).await?;
        let effect = response.unlink_effect.as_ref();
        let mut lines = labels::change_effect(&change, effect);
        if response.applied {
            lines = lines.iter().map(|line| labels::as_applied(line)).collect();
        }
        lines.push(if response.applied && matches!(change, Change::UndoImport(_)) {
            "applied; the import's opt-outs end in the background, within seconds for a small one"
                .to_owned()
        } else if response.applied {
            format!("applied, revision {}", group_digits(response.revision))
        } else {
            let id = &response.change_id;
            format!("proposed; another principal must approve the change:\n  refrain changes approve {id}")
        });
        session.output.show(lines.join("\n"), json(&response))
    }
}
