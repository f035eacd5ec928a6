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
        let change = Change::UndoImport(UndoImport {
            namespace: String::new(),
            import_id: self.import_id.clone(),
        });
        let propose = ProposeArgs { propose: true, request: self.request, reason: self.reason };
        propose.propose(change, session).await.map_err(|failure| {
            if failure.reason() != "SECOND_PRINCIPAL_REQUIRED" {
                return failure;
            }
            let message = "undoing an import needs two principals, but the node has none";
            let steps = steps_without_principals(&self.import_id, session);
            steps.into_iter().fold(failure.reworded(message), super::CommandError::advise)
        })
    }
}

/// Returns the lines that tell the user how to undo an import that has just succeeded.
pub fn instructions(import_id: &str, session: &Session) -> Vec<String> {
    // A node accepts a call without credentials only if it has no principals.
    if session.flags.has_credentials() {
        return vec![format!("to undo this import: {}", command(import_id, session))];
    }
    let heading = "undoing this import needs two principals, and the node has none; to undo it:";
    let steps = steps_without_principals(import_id, session).map(|step| format!("  {step}"));
    [heading.to_owned()].into_iter().chain(steps).collect()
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

fn steps_without_principals(import_id: &str, session: &Session) -> [String; 4] {
    [
        "1. run `refrain principal new NAME` twice, add both entries to the node's configuration \
         file with `permissions = [\"registry\"]`, and restart the node with `--config FILE`"
            .to_owned(),
        format!("2. REFRAIN_TOKEN=FIRST {}", command(import_id, session)),
        "3. REFRAIN_TOKEN=SECOND refrain changes approve CHANGE".to_owned(),
        "4. while principals exist, every caller needs a token; to go back, remove the entries \
         and restart the node"
            .to_owned(),
    ]
}
