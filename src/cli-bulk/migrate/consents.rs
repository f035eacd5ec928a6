//! `refrain migrate consents`: records each row of an export as a backdated opt-in.

use std::sync::Arc;

use clap::Args;
use refrain_base::{clock::DAY_MS, purpose_tree::is_within};
use refrain_cli_shared::{CommandError, CommandResult, JOINED_ACCOUNTS, Session, exit};
use refrain_client::Error;
use refrain_lists::{
    DateOrder, Mapping,
    migration::{Consent, ConsentColumns, millis},
    partition::is_row_error,
};
use refrain_proto::v1::{Change, Evidence, Preference, SetOptInRequest, Signal};
use serde_json::json;

use super::{
    ExportArgs,
    compare::describe,
    findings::{Finding, Outcome},
    lookup::{Checked, Lookup},
};
use crate::{import::mapping::date_order, rate_limit::within_rate_limit};

/// Record the consents in a file as opt-ins, each with its original date and evidence
///
/// A consent revokes only the opt-outs from before its date. A consent that Refrain already has is
/// not sent again, so the command can be repeated or restarted at any time. It requires the
/// `opt_in` and `check` permissions.
///
/// A row is rejected if it lacks a date or evidence, or if another column or row shows that the
/// consent was withdrawn or never confirmed. The exit status is then 65. Because a load cannot be
/// undone, each unknown column must be named in --only-if, --evidence-column or --column.
#[derive(Debug, Args)]
pub struct ConsentsArgs {
    /// Column with the time at which each person consented
    ///
    /// A time without a UTC offset counts from its earliest instant in any time zone.
    #[arg(long, value_name = "NAME")]
    time_column: String,

    /// How to read a date such as 03/04/2026: `day-first` or `month-first`
    #[arg(long, value_name = "ORDER", value_parser = date_order)]
    date_format: Option<DateOrder>,

    /// Column with the evidence of consent; may be repeated to append optional columns
    #[arg(long, value_name = "NAME", required = true)]
    evidence_column: Vec<String>,

    /// Number of days after its date at which each consent expires, unless a column such as
    /// `expires_at` has an earlier date
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    valid_for: Option<u32>,

    /// Version of the consent text that all selected people saw; required if the purpose specifies
    /// a version
    #[arg(long, value_name = "VERSION", default_value = "")]
    consent_text: String,

    /// Predict the result of each row from the cluster's current state, and record nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    export: ExportArgs,
}

impl ConsentsArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        self.check_purpose(session).await?;
        let (args, date_format) = (&self.export, self.date_format);
        let mapping = Mapping { date_format, ..Mapping::default() };
        let mut input = args.open(mapping, session).await?;
        let (time, evidence) = (&self.time_column, &self.evidence_column);
        let columns = ConsentColumns::new(&mut input.0, time, evidence);
        let columns = columns.map_err(|error| args.failure(&error))?;
        let loader = Arc::new(Loader {
            lookup: args.lookup("", session),
            valid_for_days: self.valid_for,
            consent_text: self.consent_text,
            is_dry_run: self.dry_run,
        });
        let load = |consent, checked| Arc::clone(&loader).load(consent, checked);
        let mut findings = args.process(input, columns, &loader.lookup, session, load).await?;
        let title = if self.dry_run {
            "dry run, nothing was changed; expected results for"
        } else {
            "read"
        };
        let outcomes =
            [Outcome::Recorded, Outcome::Resubscribed, Outcome::Unchanged, Outcome::Superseded];
        let summary = (title, json!({ "dry_run": self.dry_run }));
        findings.finish(summary, &outcomes, &session.output).await?;
        Ok(match findings.count(Outcome::Rejected) {
            0 => exit::OK,
            _ => exit::DATA,
        })
    }

    /// Requires the purpose's current name, under which the cluster lists existing consents.
    async fn check_purpose(&self, session: &Session) -> Result<(), CommandError> {
        let (name, all) = (&self.export.purpose, session.client.purposes().await?);
        let mut purposes = all.purposes.iter();
        let Some(purpose) = purposes.find(|one| one.name == *name && !one.essential) else {
            let message = format!("`{name}` is not the current name of a nonessential purpose");
            return Err(CommandError::data(message).advise("see `refrain purpose list`"));
        };
        let version = &purpose.consent_text;
        if !version.is_empty() && *version != self.consent_text {
            let message = format!("`{name}` requires version {version} of the consent text");
            return Err(CommandError::data(message).advise(format!(
                "select only the consents to that text, and pass --consent-text {version}"
            )));
        }
        Ok(())
    }
}

struct Loader {
    lookup: Lookup,
    valid_for_days: Option<u32>,
    consent_text: String,
    is_dry_run: bool,
}

impl Loader {
    /// Records a consent, unless it would have no effect. An opt-out that arrives after the lookup
    /// is safe, because the cluster compares the dates again.
    async fn load(self: Arc<Self>, consent: Consent, row: Vec<Checked>) -> Result<Finding, Error> {
        if row.is_empty() {
            let message = "the line has no identifier";
            return Ok(Outcome::Rejected.because("ROW_WITHOUT_IDENTIFIER", message));
        }
        let template = &self.lookup.template;
        let given_at = millis(consent.given_at);
        let days = self.valid_for_days.into_iter().chain(consent.valid_for_days).min();
        let end = days.map_or(i64::MAX, |days| given_at + i64::from(days) * DAY_MS.cast_signed());
        // Of two consents with the same date, the shorter one prevails.
        let is_current = |one: &Preference| {
            let stated_at = one.stated_at.or(one.received_at).map_or(0, millis);
            let outlasts =
                one.change() == Change::OptIn && one.valid_until.map_or(i64::MAX, millis) > end;
            stated_at > given_at || (stated_at == given_at && !outlasts)
        };
        let (mut is_known, mut revoked) = (true, None);
        for checked in &row {
            let preferences = self.lookup.preferences(checked).await?;
            is_known &= preferences.iter().any(|one| {
                one.change() == Change::OptIn && one.purpose == template.purpose && is_current(one)
            });
            let opt_outs = preferences.iter().filter(|one| {
                checked.is_opted_out()
                    && one.change() == Change::OptOut
                    && !one.unconfirmed
                    && (one.purpose == "*" || is_within(&template.purpose, &one.purpose))
            });
            for opt_out in opt_outs {
                if is_current(opt_out) {
                    return Ok(Outcome::Superseded.because("OPTED_OUT_SINCE", describe(opt_out)));
                }
                revoked = Some(format!("revokes the {}", describe(opt_out)));
            }
        }
        let recorded = match revoked {
            _ if is_known => return Ok(Outcome::Unchanged.into()),
            Some(detail) => Outcome::Resubscribed.because("OPT_OUT_REVOKED", detail),
            None => Outcome::Recorded.into(),
        };
        if self.is_dry_run {
            return Ok(recorded);
        }
        let request = SetOptInRequest {
            identifiers: row.into_iter().map(|one| one.identifier).collect(),
            purposes: vec![template.purpose.clone()],
            signal: Signal::Operator.into(),
            service: template.service.clone(),
            schema_version: template.schema_version,
            expressed_at: Some(consent.given_at),
            evidence: Some(Evidence { statement: consent.evidence, ..Evidence::default() }),
            valid_for_days: days.unwrap_or_default(),
            consent_text: self.consent_text.clone(),
            ..SetOptInRequest::default()
        };
        match within_rate_limit(|| self.lookup.client.opt_in(request.clone())).await {
            Ok(response) if response.joined_accounts => {
                Ok(recorded.with_cause("JOINED_ACCOUNTS", JOINED_ACCOUNTS))
            }
            Ok(response) if response.changed => Ok(recorded),
            Ok(_) => Ok(Outcome::Unchanged.into()),
            Err(error) => match error.reason() {
                reason @ "OPTED_OUT_SINCE" => {
                    Ok(Outcome::Superseded.because(reason, "an opt-out is newer than the consent"))
                }
                reason @ ("EVIDENCE_INVALID" | "EVIDENCE_REQUIRED" | "EXPRESSED_AT_INVALID") => {
                    Ok(Outcome::Rejected.because(reason, error.message()))
                }
                reason if is_row_error(reason) => {
                    Ok(Outcome::Rejected.because(reason, error.message()))
                }
                _ => Err(error),
            },
        }
    }
}
