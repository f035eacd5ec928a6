//! `refrain import undo`.

use clap::Args;
use refrain_cli_client::{CommandResult, ProposeArgs, RequestArgs, Session};
use refrain_proto::v1::{UndoImport, pending_change::Change};

#[derive(Debug, Args)]
pub struct UndoArgs {
    /// ID of the import, as printed by `refrain import`
    #[arg(value_name = "IMPORT")]
    import_id: String,

    /// Reason for undoing the import, shown to the approver and auditors; must not contain
    /// personal data
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    #[command(flatten)]
    request: RequestArgs,
}

impl UndoArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let change =
            Change::UndoImport(UndoImport { namespace: String::new(), import_id: self.import_id });
        let propose = ProposeArgs { propose: true, request: self.request, reason: self.reason };
        propose.propose(change, session).await
    }
}

pub fn command(import_id: &str, session: &Session) -> String {
    format!("refrain import undo {import_id}{}", namespace_flag(session))
}

/// Returns the flag, with a leading space, that makes a printed command use this namespace.
pub fn namespace_flag(session: &Session) -> String {
    match session.flags.namespace.as_deref() {
        None | Some("" | "default") => String::new(),
        Some(namespace) => format!(" --namespace {namespace}"),
    }
}
