//! `refrain migrate compare`: lists the rows of an export on which Refrain decides differently.

use std::sync::Arc;

use clap::Args;
use futures::future::join_all;
use prost_types::Timestamp;
use refrain_cli_client::{
    CommandError, CommandResult, Session, exit, pluralize, rfc3339, short_enum_name, time,
};
use refrain_lists::{
    Question, TableError,
    migration::{Decisions, Status, millis},
};
use refrain_proto::v1::{Change, Preference, Reason};
use serde_json::json;

use super::{
    ExportArgs,
    findings::{Finding, Findings, Outcome},
    lookup::{Checked, Lookup},
};
use crate::mapping::OptOutArgs;

const SUBSCRIBERS: &str =
    "if nobody in the file has opted out, pass --subscribers, without --opted-out-if";

/// List every row of another system's export on which Refrain disagrees, with the reason
///
/// The opt-outs in the export are the rows that `refrain import` would record, and the old system
/// is taken to allow the others. An opt-out agrees only with a recorded one, not with a default of
/// DENY. Each identifier of a row is checked separately, so an opt-out that covers an address but
/// not its account ID is a difference. The command changes nothing and requires the `check`
/// permission for all purposes.
///
/// The exit status is 2 if any row differs. Otherwise, it is 65 if a row is unreadable, or if the
/// status matches no row.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Treat a row as an opt-out only if its status says so, and accept a file that has none
    #[arg(long, conflicts_with_all = ["all_rows", "opted_out_if"])]
    subscribers: bool,

    /// Time at which the export began, such as 2026-01-31T02:00:00Z or 10m
    ///
    /// A row that differs because of a later choice is reported as `changed`, and does not affect
    /// the exit status.
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    exported_at: Option<Timestamp>,

    /// Region of all people in the export, as in `refrain check --region`
    #[arg(long, value_name = "REGION", default_value = "")]
    people_in: String,

    #[command(flatten)]
    export: ExportArgs,

    #[command(flatten)]
    opt_outs: OptOutArgs,
}

impl CompareArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let (args, output) = (&self.export, &session.output);
        let mut mapping = args.load_mapping()?;
        args.rows.apply(&mut mapping);
        self.opt_outs.apply(&mut mapping);
        mapping.subscribers |= self.subscribers;
        let is_subscribers = mapping.subscribers;
        let (input, job) = args.open(&mut mapping, &self.people_in, session).await?;
        let is_about_rows = |one: &Question| matches!(one, Question::Rows { .. });
        let decisions = Decisions::open(input, mapping).map_err(|error| match error {
            TableError::Ambiguous(ref all) if !is_subscribers && all.iter().any(is_about_rows) => {
                args.failure(&error).advise(SUBSCRIBERS)
            }
            error => args.failure(&error),
        })?;
        for note in decisions.notes() {
            output.note(note);
        }
        let header = decisions.export.header();
        let mut findings = Findings::create(args.report.as_deref(), header, false, output.format)?;
        let comparison = Arc::new(Comparison {
            lookup: job.lookup.clone(),
            header: header.to_vec(),
            exported_at: self.exported_at.map(millis),
        });
        let compare = move |rows: Vec<_>| {
            join_all(
                rows.into_iter().map(|(status, row)| Arc::clone(&comparison).compare(status, row)),
            )
        };
        let decisions = match job.process(decisions, Some(&mut findings), compare).await {
            Ok(decisions) => decisions,
            Err(failure) => return Err(findings.abandon(failure).await),
        };
        let outcomes = [
            Outcome::Same,
            Outcome::Allowed,
            Outcome::Denied,
            Outcome::Changed,
            Outcome::Unidentified,
        ];
        let title = format!("the export has {} in", pluralize(decisions.opt_outs, "opt-out"));
        let summary = (&*title, json!({ "opt_outs": decisions.opt_outs }));
        findings.finish(summary, &outcomes, output).await?;
        let differences = findings.count(Outcome::Allowed) + findings.count(Outcome::Denied);
        if let Err(questions) = decisions.check_answered() {
            let status = if differences > 0 { exit::ALARM } else { exit::DATA };
            return Err(args.failure(&questions).with_status(status));
        }
        if differences == 0 && !decisions.has_selected {
            return Err(CommandError::data("no row matches --only-if; check its values"));
        }
        if differences == 0 && decisions.lacks_opt_outs() {
            let message = "no row matches --opted-out-if or the detected status; check its values";
            return Err(CommandError::data(message).advise(SUBSCRIBERS));
        }
        args.mapping.save(&decisions.saved_mapping())?;
        Ok(match (differences, findings.count(Outcome::Rejected)) {
            (0, 0) => exit::OK,
            (0, _) => exit::DATA,
            _ => exit::ALARM,
        })
    }
}

struct Comparison {
    lookup: Lookup,
    header: Vec<String>,
    exported_at: Option<i64>,
}

impl Comparison {
    async fn compare(
        self: Arc<Self>,
        status: Status,
        mut row: Vec<Checked>,
    ) -> Result<Finding, CommandError> {
        let is_opted_out = status != Status::Subscribed;
        if row.is_empty() {
            let message = "the row is an opt-out, but has no identifier";
            return Ok(if is_opted_out {
                Outcome::Unidentified.because("ROW_WITHOUT_IDENTIFIER", message)
            } else {
                Outcome::Unidentified.into()
            });
        }
        for checked in &mut row {
            self.find_opt_out(checked).await?;
        }
        // A default of DENY can change, and may not apply in every region.
        let is_recorded = |one: &&Checked| one.reason == Reason::OptedOut && !one.is_bounce;
        let (agreeing, differing): (Vec<_>, Vec<_>) = row.iter().partition(|one| match status {
            Status::Subscribed => one.is_allowed,
            Status::OptedOut => is_recorded(one) && !one.is_partial,
            Status::Bounced => matches!(one.reason, Reason::OptedOut | Reason::Bounced),
        });
        // A rollback selects the rows by this reason.
        let Some(first) =
            differing.iter().copied().find(is_recorded).or(differing.first().copied())
        else {
            return Ok(Outcome::Same.into());
        };
        let (mut details, mut is_newer) = (Vec::new(), true);
        for checked in &differing {
            is_newer = is_newer && self.is_newer(checked).await?;
            let detail = self.lookup.explain(checked).await?;
            details.push(format!("`{}`: {detail}", self.header[checked.column]));
        }
        let agreeing = agreeing.iter().map(|one| &self.header[one.column]);
        let decision = if is_opted_out { "denied" } else { "allowed" };
        details.extend(agreeing.map(|name| format!("`{name}` is {decision}.")));
        let outcome = match (is_newer, is_opted_out) {
            (true, _) => Outcome::Changed,
            (false, true) => Outcome::Allowed,
            (false, false) => Outcome::Denied,
        };
        let reason = if first.is_bounce {
            "BOUNCED"
        } else if is_opted_out && is_recorded(&first) {
            "PARTIAL_OPT_OUT"
        } else {
            short_enum_name(first.reason.as_str_name(), "REASON_")
        };
        Ok(outcome.because(reason, details.join(" ")))
    }

    /// Returns whether the deciding preference was stated after the export.
    async fn is_newer(&self, checked: &Checked) -> Result<bool, CommandError> {
        let Some(exported_at) = self.exported_at else {
            return Ok(false);
        };
        let preferences = self.lookup.preferences(checked).await?;
        let mut all = preferences.iter();
        // The deciding preference may have been replaced since the check.
        let cause = all.clone().find(|one| one.event_id == checked.event_id);
        let cause = cause.or_else(|| all.find(|one| one.revision > checked.revision));
        Ok(cause.and_then(|one| one.stated_at).is_some_and(|at| millis(at) >= exported_at))
    }

    /// Attributes a denial to the person's opt-out, if a bounce or an ended consent hides one.
    async fn find_opt_out(&self, checked: &mut Checked) -> Result<(), CommandError> {
        let has_address = matches!(&*checked.identifier.r#type, "email" | "phone");
        if checked.reason != Reason::ConsentEnded
            && !(checked.reason == Reason::OptedOut && has_address)
        {
            return Ok(());
        }
        let all = self.lookup.preferences(checked).await?;
        checked.is_bounce = all.iter().any(|one| one.bounce && one.event_id == checked.event_id);
        let purpose = &self.lookup.template.purpose;
        let opt_out = all.iter().find(|one| checked.is_denied_by(one, purpose));
        if let Some(opt_out) = opt_out
            && (checked.is_bounce || checked.reason == Reason::ConsentEnded)
        {
            checked.reason = Reason::OptedOut;
            checked.event_id.clone_from(&opt_out.event_id);
            checked.is_bounce = false;
            checked.is_partial = false;
        }
        Ok(())
    }
}

/// Describes a preference with its date and its source.
pub fn describe(preference: &Preference) -> String {
    let kind = match preference.change() {
        _ if preference.bounce => "bounce for",
        _ if preference.unconfirmed => "unconfirmed opt-in to",
        _ if preference.signalled => "browser signal for",
        Change::OptIn => "opt-in to",
        _ => "opt-out of",
    };
    let list = match &*preference.list {
        "" => String::new(),
        list => format!(", from the list {list}"),
    };
    let link = if preference.inherited {
        ", from a linked identifier or the parent namespace"
    } else {
        ""
    };
    let at = rfc3339(preference.stated_at.or(preference.received_at).as_ref());
    format!("{kind} {} at {at}{list}{link}", preference.purpose)
}
