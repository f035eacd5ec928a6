//! `refrain changes`: changes that can widen ALLOW, which one principal proposes and another approves.

use clap::{Args, Subcommand};
use refrain::proto::v1::{
    ApproveChangeRequest, Pending, PendingChange, ProposeChangeRequest, WithdrawChangeRequest,
    pending_change::Change,
};
use refrain_formats::words::{self, named};
use serde_json::{Value, json};

use crate::cli::program::{
    Bold, Ended, Plain, RequestArgs, Session, foreign, grouped, json, moment, with,
};

#[derive(Debug, Subcommand)]
pub enum ChangesCommand {
    /// Lists the changes that wait for a second principal; without approval, each expires after a day
    List,
    /// Approves a change that another principal proposed, which makes it
    Approve(ChangeArgs),
    /// Withdraws a change that was proposed
    Withdraw(ChangeArgs),
}

#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// The change's id, as `refrain changes list` shows it
    #[arg(value_name = "CHANGE")]
    id: String,

    #[command(flatten)]
    request: RequestArgs,
}

/// Flags of changes that may need a second principal.
#[derive(Debug, Args)]
pub struct ProposeArgs {
    /// Propose the change, for another principal to approve; needed if it can turn a DENY into an ALLOW
    #[arg(long)]
    pub propose: bool,

    #[command(flatten)]
    pub request: RequestArgs,

    /// Why, for whoever approves it and for audits; no personal data
    #[arg(long, value_name = "TEXT", requires = "propose")]
    pub reason: Option<String>,
}

impl ProposeArgs {
    pub async fn propose(self, change: Change, session: &Session) -> Ended {
        let request = ProposeChangeRequest {
            request_id: self.request.id(session),
            reason: self.reason.unwrap_or_default(),
            change: Some(PendingChange {
                change: Some(change),
            }),
        };
        let done = session.client.propose_change(request).await?;
        let text = format!(
            "proposed; the change is made when another principal approves it:\n  refrain changes approve {}",
            done.change_id
        );
        session.output.show(text, json(&done))
    }
}

impl ChangesCommand {
    pub async fn run(self, session: &Session) -> Ended {
        let output = &session.output;
        match self {
            Self::List => list(session).await,
            Self::Approve(args) => {
                let request = ApproveChangeRequest {
                    request_id: args.request.id(session),
                    change_id: args.id,
                };
                let done = session.client.approve_change(request).await?;
                let revision = grouped(done.revision);
                output.show(
                    format!("approved and made, revision {revision}"),
                    json(&done),
                )
            }
            Self::Withdraw(args) => {
                let request = WithdrawChangeRequest {
                    request_id: args.request.id(session),
                    change_id: args.id,
                };
                let done = session.client.withdraw_change(request).await?;
                let revision = grouped(done.revision);
                output.show(format!("withdrawn, revision {revision}"), json(&done))
            }
        }
    }
}

async fn list(session: &Session) -> Ended {
    let all = session.client.pending_changes().await?;
    let changes: Vec<Value> = all.changes.iter().map(as_json).collect();
    let json = with(json(&all), json!({ "changes": changes }));
    if all.changes.is_empty() {
        let none = "No change waits for a second principal.";
        return session.output.show(none, json);
    }
    let table = session.output.paint.table(
        &all.changes,
        [
            ("CHANGE", &|it| Bold.cell(&it.change_id)),
            ("WHAT", &|it| Plain.cell(words::proposed(it))),
            ("WHY", &|it| Plain.cell(foreign(&it.reason))),
            ("PROPOSED BY", &|it| Plain.cell(&it.proposed_by)),
            ("PROPOSED", &|it| {
                Plain.cell(moment(it.proposed_at.as_ref()))
            }),
            ("EXPIRES", &|it| Plain.cell(moment(it.lapses_at.as_ref()))),
        ],
    );
    session.output.show(table, json)
}

fn as_json(pending: &Pending) -> Value {
    let mut pending = pending.clone();
    let change = pending.change.take().and_then(|it| it.change);
    let mut all = json(&pending);
    match change {
        Some(Change::Purpose(it)) => all["purpose"] = json(&it),
        Some(Change::Floor(it)) => all["schema_floor"] = json(&it),
        Some(Change::Settings(it)) => {
            let settings = json(&it.settings.unwrap_or_default());
            all["settings"] = with(settings, json!({ "namespace": it.namespace }));
        }
        Some(Change::Unlink(it)) => {
            let identifiers: Vec<String> = it.identifiers.iter().map(named).collect();
            all["unlink"] = json!({ "namespace": it.namespace, "identifiers": identifiers });
        }
        Some(Change::UndoImport(it)) => all["undo_import"] = json(&it),
        None => {}
    }
    all
}

#[cfg(test)]
mod tests {
    use refrain::proto::v1::{NamespaceChange, NamespaceSettings};

    use super::*;

    #[test]
    fn namespace_settings_are_shown_with_their_namespace() {
        let settings = NamespaceChange {
            namespace: "acme".to_owned(),
            settings: Some(NamespaceSettings {
                gpc_purposes: vec!["sale".to_owned()],
                parent: "company".to_owned(),
                ..NamespaceSettings::default()
            }),
        };
        let pending = Pending {
            change_id: "an id".to_owned(),
            proposed_by: "ada".to_owned(),
            change: Some(PendingChange {
                change: Some(Change::Settings(settings)),
            }),
            ..Pending::default()
        };
        let expected = json!({
            "change_id": "an id",
            "proposed_by": "ada",
            "proposed_at": "",
            "lapses_at": "",
            "reason": "",
            "settings": {
                "namespace": "acme",
                "gpc_purposes": ["sale"],
                "linked_types": [],
                "ask_again_after_days": null,
                "parent": "company",
                "phone_country": "",
            },
        });
        assert_eq!(as_json(&pending), expected);
    }
}
