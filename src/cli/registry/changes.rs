//! `refrain changes`: two-person approval for changes that can turn a DENY into an ALLOW.

use clap::{Args, Subcommand};
use refrain_cli_client::{
    Bold, CommandError, CommandResult, Plain, RequestArgs, Session, group_digits, json, rfc3339,
    with,
};
use refrain_client::Error;
use refrain_formats::labels::{self, describe_identifier};
use refrain_proto::v1::{
    ApproveChangeRequest, Pending, WithdrawChangeRequest, pending_change::Change,
};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub enum ChangesCommand {
    /// List changes that are awaiting approval
    ///
    /// A proposal expires after a day if it is not approved.
    List,
    /// Approve and apply a change proposed by another principal
    Approve(ChangeArgs),
    /// Withdraw a proposed change
    Withdraw(ChangeArgs),
}

#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// ID of the change, as shown by `refrain changes list`
    #[arg(value_name = "CHANGE")]
    id: String,

    #[command(flatten)]
    request: RequestArgs,
}

impl ChangesCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let output = &session.output;
        match self {
            Self::List => list(session).await,
            Self::Approve(args) => {
                note_effect(&args.id, session).await;
                let request = ApproveChangeRequest {
                    request_id: args.request.id(session),
                    change_id: args.id.clone(),
                };
                let response = session.client.approve_change(request).await;
                let response = response.map_err(|error| approval_failure(error, &args.id))?;
                let revision = group_digits(response.revision);
                output.show(format!("approved and applied, revision {revision}"), json(&response))
            }
            Self::Withdraw(args) => {
                let request = WithdrawChangeRequest {
                    request_id: args.request.id(session),
                    change_id: args.id,
                };
                let response = session.client.withdraw_change(request).await?;
                let revision = group_digits(response.revision);
                output.show(format!("withdrawn, revision {revision}"), json(&response))
            }
        }
    }
}

/// Advises the withdrawal of a change that has become obsolete since it was proposed.
fn approval_failure(error: Error, id: &str) -> CommandError {
    if !matches!(error.reason(), "IMPORT_UNKNOWN" | "LINK_INVALID" | "CHANGE_WIDENS_NOTHING") {
        return error.into();
    }
    let message = error.message().to_owned();
    let advice = format!("the change is obsolete; run `refrain changes withdraw {id}`");
    CommandError::from(error).reworded(message).advise(advice)
}

/// Prints the current effect of a pending unlink, if the caller can list it.
async fn note_effect(id: &str, session: &Session) {
    let listed = match session.client.pending_changes().await {
        Ok(listed) => listed,
        Err(error) if error.code() == tonic::Code::PermissionDenied => return,
        Err(error) => {
            return session.output.note(format_args!(
                "warning: cannot show the effect of the change: {}",
                error.message()
            ));
        }
    };
    if let Some(pending) = listed.changes.into_iter().find(|one| one.change_id == id)
        && let Some(change) = pending.change.and_then(|wrapper| wrapper.change)
    {
        for line in labels::change_effect(&change, pending.unlink_effect.as_ref()) {
            session.output.note(line);
        }
    }
}

async fn list(session: &Session) -> CommandResult {
    let response = session.client.pending_changes().await?;
    let changes: Vec<Value> = response.changes.iter().map(as_json).collect();
    let json = with(json(&response), json!({ "changes": changes }));
    if response.changes.is_empty() {
        let message = "No changes are awaiting approval.";
        return session.output.show(message, json);
    }
    let table = session.output.paint.table(
        &response.changes,
        [
            ("CHANGE", &|pending| Bold.cell(&pending.change_id)),
            ("DESCRIPTION", &|pending| Plain.cell(labels::describe_pending(pending))),
            ("REASON", &|pending| Plain.cell(&pending.reason)),
            ("PROPOSED BY", &|pending| Plain.cell(&pending.proposed_by)),
            ("PROPOSED", &|pending| Plain.cell(rfc3339(pending.proposed_at.as_ref()))),
            ("EXPIRES", &|pending| Plain.cell(rfc3339(pending.lapses_at.as_ref()))),
        ],
    );
    let effects = response.changes.iter().filter_map(|pending| {
        let change = pending.change.as_ref()?.change.as_ref()?;
        let lines = labels::change_effect(change, pending.unlink_effect.as_ref());
        (!lines.is_empty()).then(|| format!("\n\n{}:\n  {}", pending.change_id, lines.join("\n  ")))
    });
    let effects: String = effects.collect();
    session.output.show(format!("{table}{effects}"), json)
}

fn as_json(pending: &Pending) -> Value {
    let mut pending = pending.clone();
    let change = pending.change.take().and_then(|wrapper| wrapper.change);
    let mut output = json(&pending);
    match change {
        Some(Change::Purpose(purpose)) => output["purpose"] = json(&purpose),
        Some(Change::Floor(floor)) => output["schema_floor"] = json(&floor),
        Some(Change::Settings(update)) => {
            let settings = json(&update.settings.unwrap_or_default());
            output["settings"] = with(settings, json!({ "namespace": update.namespace }));
        }
        Some(Change::Unlink(unlink)) => {
            let identifiers: Vec<String> =
                unlink.identifiers.iter().map(describe_identifier).collect();
            output["unlink"] = json!({ "namespace": unlink.namespace, "identifiers": identifiers });
        }
        Some(Change::UnlinkWithOptions(unlink)) => {
            let tokens: Vec<_> = unlink.identifiers.iter().map(describe_identifier).collect();
            output["unlink_with_options"] = with(json(&unlink), json!({ "identifiers": tokens }));
        }
        Some(Change::Mark(marked)) => {
            let tokens: Vec<_> = marked.identifiers.iter().map(describe_identifier).collect();
            output["mark"] = with(json(&marked), json!({ "identifiers": tokens }));
        }
        Some(Change::UndoImport(undo)) => output["undo_import"] = json(&undo),
        None => {}
    }
    output
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::{NamespaceChange, NamespaceSettings, PendingChange};

    use super::*;

    #[test]
    fn settings_json_includes_namespace() {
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
            change: Some(PendingChange { change: Some(Change::Settings(settings)) }),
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
                "identifier_types": [],
                "type_aliases": [],
                "group_types": [],
                "family_purposes": [],
                "devices_inherit": null,
                "ask_again_after_days": null,
                "parent": "company",
                "phone_country": "",
            },
        });
        assert_eq!(as_json(&pending), expected);
    }
}
