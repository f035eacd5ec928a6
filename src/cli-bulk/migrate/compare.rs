//! `refrain migrate compare`: lists the rows of an export on which Refrain decides differently.

use std::{cell::Cell, sync::Arc};

use clap::Args;
use prost_types::Timestamp;
use refrain_cli_shared::{
    CommandError, CommandResult, Session, exit, pluralize, rfc3339, short_enum_name, time,
};
use refrain_client::Error;
use refrain_lists::{
    Mapping, Rule,
    migration::{DecidingColumns, millis},
};
use refrain_proto::v1::{Change, Preference, Reason};
use serde_json::json;

use super::{
    ExportArgs,
    findings::{Finding, Outcome},
    lookup::{Checked, Lookup},
};

/// List every row of another system's export on which Refrain disagrees, with the reason
///
/// Each identifier of a row is checked separately, so an opt-out that covers an address but not its
/// account ID is a difference. The command changes nothing and requires the `check` permission.
///
/// The exit status is 2 if any row differs. Otherwise, it is 65 if a row is unreadable, or if
/// none is an opt-out.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The deciding column, and the values for which the old system denies; may be repeated
    ///
    /// For example, `unsubscribed=t`. An empty value matches a blank cell, and `*` matches any
    /// other. The old system is taken to allow all remaining rows.
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = Rule::opted_out_if, required = true)]
    opted_out_if: Vec<Rule>,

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
}

impl CompareArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let (args, mut mapping) = (&self.export, Mapping::default());
        mapping.set_rules(self.opted_out_if);
        let input = args.open(mapping, session).await?;
        let columns = DecidingColumns::new(&input.0).map_err(|error| args.failure(&error))?;
        let comparison = Arc::new(Comparison {
            lookup: args.lookup(&self.people_in, session),
            header: input.0.header().to_vec(),
            exported_at: self.exported_at.map_or(i64::MAX, millis),
        });
        let opt_outs = Cell::new(0);
        let compare = |is_opted_out, checked| {
            opt_outs.set(opt_outs.get() + u64::from(is_opted_out));
            Arc::clone(&comparison).compare(is_opted_out, checked)
        };
        let findings = args.process(input, columns, &comparison.lookup, session, compare);
        let mut findings = findings.await?;
        let outcomes = [
            Outcome::Same,
            Outcome::Allowed,
            Outcome::Denied,
            Outcome::Changed,
            Outcome::Unidentified,
        ];
        let title = format!("the export has {} in", pluralize(opt_outs.get(), "opt-out"));
        let summary = (&*title, json!({ "opt_outs": opt_outs.get() }));
        findings.finish(summary, &outcomes, &session.output).await?;
        let differences = findings.count(Outcome::Allowed) + findings.count(Outcome::Denied);
        if differences == 0 && opt_outs.get() == 0 {
            return Err(CommandError::data("no row matches --opted-out-if; check its values"));
        }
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
    exported_at: i64,
}

impl Comparison {
    async fn compare(
        self: Arc<Self>,
        is_opted_out: bool,
        row: Vec<Checked>,
    ) -> Result<Finding, Error> {
        if row.is_empty() {
            let message = "the row is an opt-out, but has no identifier";
            return Ok(if is_opted_out {
                Outcome::Unidentified.because("ROW_WITHOUT_IDENTIFIER", message)
            } else {
                Outcome::Unidentified.into()
            });
        }
        let (agreeing, differing): (Vec<_>, Vec<_>) =
            row.iter().partition(|one| one.is_allowed != is_opted_out);
        let Some(first) = differing.first() else {
            return Ok(Outcome::Same.into());
        };
        let (mut details, mut is_newer) = (Vec::new(), true);
        for checked in &differing {
            let preferences = self.lookup.preferences(checked).await?;
            let mut all = preferences.iter();
            // The deciding preference may have been replaced since the check.
            let cause = all.clone().find(|one| one.event_id == checked.event_id);
            let cause = cause.or_else(|| all.find(|one| one.revision > checked.revision));
            let stated_at = cause.and_then(|one| one.stated_at);
            is_newer &= stated_at.is_some_and(|at| millis(at) >= self.exported_at);
            let detail = match (cause, checked.reason) {
                (_, Reason::Essential) => "the purpose is essential".to_owned(),
                (Some(one), Reason::Overridden) => format!("overridden {}", describe(one)),
                (Some(one), Reason::ConsentEnded) => format!("ended {}", describe(one)),
                (
                    Some(one),
                    Reason::Unspecified
                    | Reason::OptedOut
                    | Reason::DefaultDeny
                    | Reason::OptedIn
                    | Reason::DefaultAllow
                    | Reason::Unconfirmed,
                ) => describe(one),
                (None, _) if checked.event_id.is_empty() => "no preference is recorded".to_owned(),
                (None, _) => format!("decided by event {}", checked.event_id),
            };
            details.push(format!("`{}`: {detail}", self.header[checked.column]));
        }
        let agreeing = agreeing.iter().map(|one| &self.header[one.column]);
        let decision = if is_opted_out { "denied" } else { "allowed" };
        details.extend(agreeing.map(|name| format!("`{name}` is {decision}")));
        let outcome = match (is_newer, is_opted_out) {
            (true, _) => Outcome::Changed,
            (false, true) => Outcome::Allowed,
            (false, false) => Outcome::Denied,
        };
        let reason = short_enum_name(first.reason.as_str_name(), "REASON_");
        Ok(outcome.because(reason, details.join("; ")))
    }
}

/// Describes a preference with its date and its source.
pub fn describe(preference: &Preference) -> String {
    let kind = match preference.change() {
        _ if preference.unconfirmed => "unconfirmed opt-in to",
        _ if preference.signalled => "browser signal for",
        Change::OptIn => "opt-in to",
        _ => "opt-out of",
    };
    let source = match &*preference.list {
        _ if preference.inherited => ", from a linked identifier or the parent namespace",
        "" => "",
        list => &format!(", from the list {list}"),
    };
    let at = rfc3339(preference.stated_at.or(preference.received_at).as_ref());
    format!("{kind} {} at {at}{source}", preference.purpose)
}
