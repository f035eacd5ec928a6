//! `refrain apply`: makes the cluster's purposes and namespaces match a file.

mod execute;
mod file;
mod plan;

use std::path::PathBuf;

use clap::Args;
use refrain_cli_client::{
    Bad, Bold, CommandError, CommandResult, Good, Paint, Session, exit, pluralize, warn,
};
use refrain_proto::v1::{PutPurposeRequest, pending_change::Change};
use serde_json::{Value, json};

use self::{
    execute::{Executor, Outcome},
    file::{NO_TYPES, RegistryFile, assignment, list_or},
    plan::{Action, Registry, Step},
};
use super::{
    identifier_types,
    purpose::{is_allowed_somewhere, uncovered_siblings},
};

/// The most entries outside the file that the text output names.
const MAX_NAMED: usize = 5;

/// Make purposes and namespaces match a file
///
/// Changes that can turn a DENY into an ALLOW are proposed for approval. Settings that the file
/// omits keep their values.
///
/// Exits with 0 if the cluster matches the file, and with 2 if a dry run finds a difference or a
/// change awaits approval.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools)]
pub struct ApplyArgs {
    /// TOML file to apply, or `-` for standard input
    #[arg(long, short, value_name = "FILE", required_unless_present = "export")]
    file: Option<PathBuf>,

    /// Print the difference without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Remove the purposes and namespaces that the file does not list; fails for those in use
    #[arg(long)]
    prune: bool,

    /// Skip the confirmation prompt; warnings are still printed
    ///
    /// Scripts need this flag for removals, changes that invalidate consents, and new purposes that
    /// are allowed for people who opted out of their siblings. On a terminal, the prompt also
    /// appears if stricter defaults leave descendants allowed.
    #[arg(long, short)]
    yes: bool,

    /// Reason for proposed changes, shown to the approver; must not contain personal data
    #[arg(long, value_name = "TEXT", default_value = "")]
    reason: String,

    /// Print the current purposes and namespaces as a file for --file
    #[arg(long, conflicts_with_all = ["file", "dry_run", "prune", "yes", "reason"])]
    export: bool,
}

impl ApplyArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let file = self.file.as_deref().map(RegistryFile::read).transpose()?;
        let registry = Registry::read(&session.client).await?;
        let Some(file) = file else {
            let file = registry.export();
            return session.output.show(file.to_toml(), json!(file));
        };
        let steps = registry.plan(&file, self.prune)?;
        let mut warnings = Vec::new();
        let mut needs_yes = false;
        for step in &steps {
            let update = registry.warnings(&file, step).unwrap_or_default();
            let desired = registry.desired(&file, &step.name);
            let is_allowed = desired.as_ref().is_some_and(is_allowed_somewhere);
            let blocking = warning(step, is_allowed, session).await.or(update.consent);
            needs_yes |= blocking.is_some();
            let descendants = update.descendants.map(|text| text + " with `follows_parent = true`");
            warnings.extend(blocking.into_iter().chain(descendants));
        }
        if !self.dry_run && !warnings.is_empty() {
            confirm(&warnings, needs_yes, self.yes, session)?;
        }
        // A terminal already shows these warnings, so the summary omits them.
        let shown =
            if session.output.is_interactive() && !self.dry_run { warnings.len() } else { 0 };
        warnings.extend(steps.iter().filter_map(custom_types));
        for step in &steps {
            warnings.extend(omitted_types(&file, step, session).await);
        }
        warnings.extend(other_proposals(&file, &steps, session).await?);
        let mut unlisted = Vec::new();
        if !self.prune {
            let removals = registry.removals(&file).into_iter();
            unlisted
                .extend(removals.map(|step| format!("{} {}", step.action.labels().1, step.name)));
            unlisted.sort_unstable();
        }

        let mut results = Vec::new();
        let mut interruption = None;
        if self.dry_run {
            results.extend(steps.into_iter().map(|step| (step, Outcome::Planned)));
        } else {
            let executor = Executor {
                client: &session.client,
                file: &file,
                prune: self.prune,
                reason: &self.reason,
            };
            interruption = executor.run(&mut results).await.err();
            warnings.extend(results.iter().filter_map(|row| unused_reason(row, &self.reason)));
        }

        let (status, summary) = match interruption {
            Some(_) => (exit::TEMPORARY, "interrupted; run the command again".into()),
            None => summarize(&results),
        };
        let paint = session.output.paint;
        let mut lines: Vec<_> = results.iter().map(|row| as_text(row, paint)).collect();
        lines.extend(warnings.iter().skip(shown).map(|text| format!("warning: {text}")));
        if !unlisted.is_empty() {
            let names = match unlisted.len() {
                ..=MAX_NAMED => unlisted.join(", "),
                count => format!("{count} entries (--output json lists them)"),
            };
            lines.push(format!("not in the file, and kept without --prune: {names}"));
        }
        lines.push(summary);
        let json = json!({
            "matches": status == exit::OK,
            "changes": results.iter().map(as_json).collect::<Vec<_>>(),
            "unlisted": unlisted,
            "warnings": warnings,
        });
        session.output.show(lines.join("\n"), json)?;
        interruption.map_or(Ok(status), |failure| Err(failure.with_status(status)))
    }
}

/// Prints the warnings and, on a terminal, asks for confirmation. If `needs_yes` is set, fails
/// without a terminal or `--yes`, because an outdated file must not invalidate consents unattended.
fn confirm(
    warnings: &[String],
    needs_yes: bool,
    yes: bool,
    session: &Session,
) -> Result<(), CommandError> {
    let output = &session.output;
    let message = if needs_yes && !yes && !output.is_interactive() {
        format!("nothing was changed: {}", warnings.join("\n  "))
    } else {
        for warning in warnings {
            warn(output.format, warning);
        }
        if yes || output.confirm("Apply anyway?") {
            return Ok(());
        }
        "nothing was changed".to_owned()
    };
    Err(CommandError::rejected(message).advise("correct the file, or accept this with --yes"))
}

/// Describes a consequence of an addition or removal that its difference does not show.
/// `is_allowed` is whether a new purpose is allowed by default anywhere.
async fn warning(step: &Step, is_allowed: bool, session: &Session) -> Option<String> {
    let name = &step.name;
    match &step.action {
        Action::AddPurpose(purpose) if is_allowed => {
            let mut alone = purpose.clone();
            // The purposes in this list may not exist yet.
            alone.also_denied_by.clear();
            let request =
                PutPurposeRequest { purpose: Some(alone), dry_run: true, ..Default::default() };
            match session.client.put_purpose(request).await {
                Ok(response) => {
                    let siblings = uncovered_siblings(purpose, &response.siblings).join(", ");
                    (!siblings.is_empty()).then(|| {
                        format!(
                            "{name} is allowed for people who opted out of {siblings}; to apply \
                             their opt-outs, set also_denied_by"
                        )
                    })
                }
                // The children of a new purpose have no opt-outs.
                Err(error) if error.reason() == "PARENT_UNKNOWN" => None,
                Err(error) => Some(format!(
                    "cannot look for opt-outs of the siblings of {name}: {}",
                    error.message()
                )),
            }
        }
        Action::RemovePurpose | Action::RemoveNamespace => {
            Some(format!("removing {name} breaks the unsubscribe links that were sent for it"))
        }
        _ => None,
    }
}

/// Warns about pending proposals for entries that already match the file.
async fn other_proposals(
    file: &RegistryFile,
    steps: &[Step],
    session: &Session,
) -> Result<Vec<String>, CommandError> {
    let pending = match session.client.pending_changes().await {
        // Drift detection needs only the `check` permission.
        Err(error) if error.code() == tonic::Code::PermissionDenied => return Ok(Vec::new()),
        response => response?.changes,
    };
    let warnings = pending.into_iter().filter_map(|pending| {
        let name = match pending.change?.change? {
            Change::Purpose(new) if file.purpose.contains_key(&new.name) => new.name,
            Change::Settings(new) if file.namespace.contains_key(&new.namespace) => new.namespace,
            _ => return None,
        };
        let id = pending.change_id;
        steps.iter().all(|step| step.name != name).then(|| {
            format!("{name} has a proposal that is not in the file: refrain changes withdraw {id}")
        })
    });
    Ok(warnings.collect())
}

/// Warns if a reused proposal does not have the reason that this run was given.
fn unused_reason((step, outcome): &(Step, Outcome), given: &str) -> Option<String> {
    match outcome {
        Outcome::Proposed { id, reason } if !given.is_empty() && reason != given => Some(format!(
            "the proposal for {} keeps its earlier reason; to replace it, first run: refrain \
             changes withdraw {id}",
            step.name
        )),
        _ => None,
    }
}

/// Warns if a step declares types that omit a written one, given the file's aliases and groups.
async fn omitted_types(file: &RegistryFile, step: &Step, session: &Session) -> Option<String> {
    let Action::Configure(update) = &step.action else {
        return None;
    };
    let mut update = update.clone();
    let entry = file.namespace.get(&step.name)?;
    update.type_aliases = entry.type_aliases.as_ref().map_or_default(|all| list_or(all, NO_TYPES));
    update.group_types = entry.group_types.as_ref().map_or_default(|all| list_or(all, NO_TYPES));
    identifier_types::omitted(&session.client, &step.name, &update).await
}

/// Flags custom types in a change to `linked_types`. Any name is valid, including a misspelled one.
fn custom_types(step: &Step) -> Option<String> {
    const BUILT_IN: [&str; 5] = ["email", "phone", "account", "device", "ctv"];
    let types = step.after.get("linked_types")?.as_array()?;
    let types = types.iter().filter_map(Value::as_str);
    let custom: Vec<_> = types.filter(|name| !BUILT_IN.contains(name)).collect();
    (!custom.is_empty()).then(|| {
        let (name, custom) = (&step.name, custom.join(", "));
        format!("{name} links types that are not built in: {custom}; check their spelling")
    })
}

/// Returns the exit status and the last line of the output.
fn summarize(results: &[(Step, Outcome)]) -> (u8, String) {
    let (mut planned, mut pending) = (0, 0);
    let mut failures: Vec<&CommandError> = Vec::new();
    for (_, outcome) in results {
        match outcome {
            Outcome::Applied => {}
            Outcome::Planned => planned += 1,
            Outcome::Proposed { .. } | Outcome::Waiting => pending += 1,
            Outcome::Failed(failure) => failures.push(failure),
        }
    }
    let (status, count, state) = match failures.first() {
        Some(failure) => (failure.status, failures.len() as u64, "failed"),
        None if planned > 0 => (exit::ALARM, planned, "to apply"),
        None if pending > 0 => {
            (exit::ALARM, pending, "pending; run the command again after approval")
        }
        None => return (exit::OK, "the cluster matches the file".to_owned()),
    };
    let changes = pluralize(count, "change");
    let summary = format!("the cluster differs from the file: {changes} {state}");
    (status, summary)
}

fn as_text((step, outcome): &(Step, Outcome), paint: Paint) -> String {
    let (operation, kind) = step.action.labels();
    let heading = paint.text(Bold, format!("{operation} {kind} {}", step.name));
    let mut lines = vec![heading];
    for (sign, tone, fields) in [('-', Bad, &step.before), ('+', Good, &step.after)] {
        for (key, value) in fields {
            lines.push(paint.text(tone, format!("  {sign} {}", assignment(key, value))));
        }
    }
    lines.extend(match outcome {
        Outcome::Planned => step.obstacle.map(|why| format!("  would fail: {why}")),
        Outcome::Applied => Some("  applied".to_owned()),
        Outcome::Proposed { id, .. } => {
            Some(format!("  proposed; another principal must run: refrain changes approve {id}"))
        }
        Outcome::Waiting => Some("  not applied, because it depends on a proposal".to_owned()),
        Outcome::Failed(failure) => Some(failure.text().replacen("refrain:", "  failed:", 1)),
    });
    lines.join("\n")
}

fn as_json((step, outcome): &(Step, Outcome)) -> Value {
    let (operation, kind) = step.action.labels();
    let mut json = json!({
        "operation": operation,
        "kind": kind,
        "name": step.name,
        "before": step.before,
        "after": step.after,
    });
    let outcome = match outcome {
        Outcome::Planned => "planned",
        Outcome::Applied => "applied",
        Outcome::Waiting => "waiting",
        Outcome::Proposed { id, .. } => {
            json["change_id"] = id.as_str().into();
            "proposed"
        }
        Outcome::Failed(failure) => {
            json["error"] = failure.json()["error"].take();
            "failed"
        }
    };
    json["outcome"] = outcome.into();
    json
}
