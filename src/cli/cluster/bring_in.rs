//! Arguments, output and exit status of `refrain cluster bring-in`.

use std::path::{Path, PathBuf};

use clap::Args;
use refrain_cli_client::{CommandResult, Session, exit, pluralize};
use refrain_recovery::{ReplayReport, recover};
use serde_json::json;

/// Recover the opt-outs and erasures in a stopped node's data directory
///
/// Sends the opt-outs that the cluster lacks: those in the node's snapshot, Raft log and journal,
/// those that it spooled, and those that were overwritten in its log. Later opt-ins stay in effect.
/// Erasures that the cluster lacks are repeated. The node must have used the cluster's token key.
/// Requires the `backup`, `cluster`, `erase`, `erase_person`, `import` and `opt_out` permissions,
/// and at least as much memory as a node.
///
/// If opt-outs may be lost in a damaged file or the cluster rejects one, the command sends the
/// others and exits with status 65. Keep the directory until it exits with status 0.
#[derive(Debug, Args)]
pub struct BringInArgs {
    /// Data directory of the stopped node, or a copy of it
    #[arg(id = "folder", value_name = "DATA_DIR")]
    directory: PathBuf,
}

impl BringInArgs {
    /// Sends the directory's opt-outs to the cluster. The exit status is 0 only if the cluster then
    /// has all of them.
    pub async fn run(self, session: &Session) -> CommandResult {
        let report = recover(&self.directory, &session.client).await?;
        show(&report, &self.directory, session)
    }
}

fn warnings(report: &ReplayReport) -> impl Iterator<Item = String> {
    let warnings = [
        report.is_replicated.then_some(
            "the unreadable files could not be compared with the cluster. The node was a \
             member, so they are not needed unless the cluster has lost acknowledged writes. \
             Keep the directory if you used --accept-loss or rolled back a node's disk",
        ),
        (!report.is_replicated && !report.unreadable.is_empty()).then_some(
            "the cluster may lack opt-outs that could not be read. Keep the directory. Run \
             this command on another copy or on the directory of another old member, or resend \
             the opt-out requests that this node received",
        ),
        (!report.is_key_verified && report.replayed > 0).then_some(
            "the directory does not identify its token key; the opt-outs are in effect only if \
             the node used the cluster's key",
        ),
    ];
    let outranked = (report.outranked > 0).then(|| {
        format!(
            "opt-ins with a later date stay in effect despite {}. That is correct if the \
             clocks were right. If this node's clock was slow, review each person with \
             `refrain history` (omit --purpose), and run `refrain opt-out` if the opt-out \
             came last. Save this output, because another run may not list them again",
            pluralize(report.outranked, "recovered opt-out")
        )
    });
    let returned = report.outranked_erasures.iter().map(|command| {
        format!(
            "an erasure was not repeated for identifiers that have opted in to the cluster since, \
             so it has their earlier history. To erase that and the new consent, run `{command}`"
        )
    });
    let (opt_ins, settings) = (report.unrecovered_opt_ins, report.unrecovered_settings);
    let unrecovered = (opt_ins + settings > 0).then(|| {
        format!(
            "not recovered: {}, {} of purposes or settings, and any new links between \
             identifiers. Repeat those that still apply",
            pluralize(opt_ins, "opt-in"),
            pluralize(settings, "change")
        )
    });
    let warnings = warnings.into_iter().flatten().map(str::to_owned);
    warnings.chain(unrecovered).chain(returned).chain(outranked)
}

fn show(report: &ReplayReport, directory: &Path, session: &Session) -> CommandResult {
    let directory = directory.display();
    let complete = report.reasons.is_empty()
        && report.damaged_files.is_empty()
        && (report.unreadable.is_empty() || report.is_replicated);
    let mut lines = vec![if complete && report.replayed == 0 {
        format!("no opt-outs to replay in {directory}")
    } else {
        format!("replayed {}", pluralize(report.replayed, "opt-out"))
    }];
    if report.erased > 0 {
        lines.push(format!("repeated {}", pluralize(report.erased, "erasure")));
    }
    lines.extend(report.reasons.iter().map(|reason| format!("rejected: {reason}")));
    if report.remaining > 0 {
        lines.push(format!(
            "could not replay {} from {directory}: fix the errors above and run this command \
             again. You can ignore errors about purposes or namespaces that were removed \
             deliberately",
            pluralize(report.remaining, "opt-out")
        ));
    }
    let damaged: Vec<String> =
        report.damaged_files.iter().map(|file| file.display().to_string()).collect();
    lines.extend(damaged.iter().map(|file| {
        format!(
            "{file} is damaged: the intact records were sent, but some opt-outs may be lost. \
             Run this command on another copy of the directory, or resend the opt-out requests \
             found in your access logs"
        )
    }));
    lines.extend(report.unreadable.iter().cloned());
    lines.extend(warnings(report));
    // Never truncate this list: a second run cannot print the spooled records.
    lines.extend(report.outranked_opt_outs.iter().map(|one| {
        let purposes = one.purposes.join("' --purpose '");
        format!("  --namespace {} --token {} --purpose '{purposes}'", one.namespace, one.token)
    }));
    let json = json!({
        "brought_in": report.replayed,
        "erased": report.erased,
        "outranked": report.outranked,
        "outranked_opt_outs": report.outranked_opt_outs,
        "refused": report.reasons,
        "remaining": report.remaining,
        "damaged": damaged,
        "unreadable": report.unreadable,
        "warnings": warnings(report).collect::<Vec<_>>(),
    });
    session.output.show(lines.join("\n"), json)?;
    Ok(if complete { exit::OK } else { exit::DATA })
}
