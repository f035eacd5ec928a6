//! Records the consents of a batch of rows.

use std::{io, sync::Arc};

use futures::future::join_all;
use refrain_base::clock::DAY_MS;
use refrain_cli_client::{CommandError, JOINED_ACCOUNTS};
use refrain_client::{Error, Written};
use refrain_lists::{
    migration::{Consent, millis},
    partition::is_row_error,
};
use refrain_proto::v1::{
    BatchWriteItem, Change, Evidence, Identifier, Preference, SetPreferencesRequest, Signal,
};
use tokio::task::spawn_blocking;

use super::{
    Handled,
    compare::describe,
    findings::{Finding, Outcome},
    lookup::{Checked, Lookup},
    revocations::{RevocationCounts, RevokedFile},
};
use crate::batch_writer::write_batch;

pub struct Loader {
    pub lookup: Lookup,
    pub valid_for_days: Option<u32>,
    pub consent_text: String,
    pub is_dry_run: bool,
    pub counts: RevocationCounts,
    pub revoked: RevokedFile,
}

/// The expected effect of a consent.
enum Effect {
    None(Finding),
    /// The consent is new. It revokes the described opt-outs of these identifiers.
    Records(Vec<(Identifier, String)>),
}

impl Loader {
    /// Counts the rows whose consent would revoke an opt-out.
    pub async fn count(self: Arc<Self>, rows: Vec<(Consent, Vec<Checked>)>) -> Vec<Handled> {
        let count = async |(consent, row): &(Consent, Vec<Checked>)| {
            if row.iter().any(Checked::may_be_opted_out)
                && let Effect::Records(revoked) = Box::pin(self.effect(consent, row)).await?
                && !revoked.is_empty()
            {
                self.counts.add(millis(consent.given_at))?;
            }
            Ok(Outcome::Skipped.into())
        };
        join_all(rows.iter().map(count)).await
    }

    /// Records the consents that have an effect. An opt-out that arrives after the lookup is safe,
    /// because the cluster compares the dates again.
    pub async fn load(self: Arc<Self>, rows: Vec<(Consent, Vec<Checked>)>) -> Vec<Handled> {
        let plans: Vec<_> = rows.iter().map(|(consent, row)| self.plan(consent, row)).collect();
        let plans = join_all(plans).await;
        let sent = rows.iter().zip(&plans).filter(|(_, plan)| matches!(plan, Ok((true, _))));
        let sent: Vec<_> = sent.map(|(row, _)| row).collect();
        let written =
            write_batch(&self.lookup.client, &sent, |(consent, row)| self.item(consent, row));
        let mut written = written.await.into_iter();
        let result = |plan: Result<(bool, Finding), _>| {
            let (is_sent, expected) = plan?;
            match is_sent.then(|| written.next()).flatten() {
                Some(written) => finding(written, expected),
                None => Ok(expected),
            }
        };
        plans.into_iter().map(result).collect()
    }

    /// Returns whether to send a consent, and its expected finding. Saves the opt-outs that it will
    /// revoke.
    async fn plan(
        self: &Arc<Self>,
        consent: &Consent,
        row: &[Checked],
    ) -> Result<(bool, Finding), CommandError> {
        // Only a default has decided, so there is nothing to look up.
        if !row.is_empty()
            && row.iter().all(|one| one.event_id.is_empty() && !one.may_be_opted_out())
        {
            return Ok((!self.is_dry_run, Outcome::Recorded.into()));
        }
        let revoked = match Box::pin(self.effect(consent, row)).await? {
            Effect::None(finding) => return Ok((false, finding)),
            Effect::Records(revoked) => revoked,
        };
        let recorded = match revoked.last() {
            Some((_, opt_out)) => {
                Outcome::Resubscribed.because("OPT_OUT_REVOKED", format!("revokes the {opt_out}"))
            }
            None => Outcome::Recorded.into(),
        };
        if !self.is_dry_run && !revoked.is_empty() {
            let loader = Arc::clone(self);
            let written = spawn_blocking(move || loader.revoked.record(&revoked));
            written.await.map_err(io::Error::from)??;
        }
        Ok((!self.is_dry_run, recorded))
    }

    fn days(&self, consent: &Consent) -> Option<u32> {
        self.valid_for_days.into_iter().chain(consent.valid_for_days).min()
    }

    async fn effect(&self, consent: &Consent, row: &[Checked]) -> Result<Effect, Error> {
        if row.is_empty() {
            let message = "the line has no identifier";
            return Ok(Effect::None(Outcome::Rejected.because("ROW_WITHOUT_IDENTIFIER", message)));
        }
        let (purpose, given_at) = (&self.lookup.template.purpose, millis(consent.given_at));
        let end = self
            .days(consent)
            .map_or(i64::MAX, |days| given_at + i64::from(days) * DAY_MS.cast_signed());
        // Of two consents with the same date, the shorter one prevails.
        let is_current = |one: &Preference| {
            let stated_at = one.stated_at.or(one.received_at).map_or(0, millis);
            let outlasts =
                one.change() == Change::OptIn && one.valid_until.map_or(i64::MAX, millis) > end;
            // The milliseconds only mark an inexact time.
            let (stated, given) = (stated_at / 1_000, given_at / 1_000);
            stated > given || (stated == given && !outlasts)
        };
        let (mut is_known, mut revoked) = (true, Vec::new());
        for checked in row {
            if self.lookup.is_veto(checked).await? {
                let message = "a group gives no consent; skip its column with --column ignore=NAME";
                return Ok(Effect::None(Outcome::Rejected.because("IDENTIFIER_INVALID", message)));
            }
            let preferences = self.lookup.preferences(checked).await?;
            is_known &= preferences.iter().any(|one| {
                one.change() == Change::OptIn && one.purpose == *purpose && is_current(one)
            });
            for opt_out in preferences.iter().filter(|one| checked.is_denied_by(one, purpose)) {
                if opt_out.inherited && self.lookup.is_inferred(checked).await? {
                    continue;
                }
                if is_current(opt_out) {
                    let finding = Outcome::Superseded.because("OPTED_OUT_SINCE", describe(opt_out));
                    return Ok(Effect::None(finding));
                }
                revoked.push((checked.identifier.clone(), describe(opt_out)));
            }
        }
        revoked.dedup();
        Ok(if is_known {
            Effect::None(Outcome::Unchanged.into())
        } else {
            Effect::Records(revoked)
        })
    }

    fn item(&self, consent: &Consent, row: &[Checked]) -> BatchWriteItem {
        let request = SetPreferencesRequest {
            identifiers: row.iter().map(|one| one.identifier.clone()).collect(),
            opt_in: vec![self.lookup.template.purpose.clone()],
            signal: Signal::Operator.into(),
            service: self.lookup.template.service.clone(),
            schema_version: self.lookup.template.schema_version,
            expressed_at: Some(consent.given_at),
            evidence: Some(Evidence { statement: consent.evidence.clone(), ..Evidence::default() }),
            valid_for_days: self.days(consent).unwrap_or_default(),
            consent_text: self.consent_text.clone(),
            ..SetPreferencesRequest::default()
        };
        BatchWriteItem { change: Some(request), ..BatchWriteItem::default() }
    }
}

/// Returns the finding of a consent that was sent, and whose expected finding is `recorded`.
fn finding(written: Result<Written, Error>, recorded: Finding) -> Handled {
    match written {
        Ok(Written::Change(response)) if response.joined_accounts => {
            Ok(recorded.with_cause("JOINED_ACCOUNTS", JOINED_ACCOUNTS))
        }
        Ok(Written::Change(response)) if response.changed => Ok(recorded),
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
            _ => Err(error.into()),
        },
    }
}
