//! Records the consent of one row.

use std::{io, sync::Arc};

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
    compare::describe,
    findings::{Finding, Outcome},
    lookup::{Checked, Lookup},
    revocations::{RevocationCounts, RevokedFile},
};
use crate::batch_writer::BatchWriter;

pub struct Loader {
    pub lookup: Lookup,
    pub writer: BatchWriter,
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
    /// Counts a row if its consent would revoke an opt-out.
    pub async fn count(
        self: Arc<Self>,
        consent: Consent,
        row: Vec<Checked>,
    ) -> Result<Finding, CommandError> {
        if row.iter().any(Checked::may_be_opted_out)
            && let Effect::Records(revoked) = self.effect(&consent, &row).await?
            && !revoked.is_empty()
        {
            self.counts.add(millis(consent.given_at))?;
        }
        Ok(Outcome::Skipped.into())
    }

    /// Records a consent, unless it would have no effect. An opt-out that arrives after the lookup
    /// is safe, because the cluster compares the dates again.
    pub async fn load(
        self: Arc<Self>,
        consent: Consent,
        row: Vec<Checked>,
    ) -> Result<Finding, CommandError> {
        let revoked = match self.effect(&consent, &row).await? {
            Effect::None(finding) => return Ok(finding),
            Effect::Records(revoked) => revoked,
        };
        let recorded = match revoked.last() {
            Some((_, opt_out)) => {
                Outcome::Resubscribed.because("OPT_OUT_REVOKED", format!("revokes the {opt_out}"))
            }
            None => Outcome::Recorded.into(),
        };
        if self.is_dry_run {
            return Ok(recorded);
        }
        if !revoked.is_empty() {
            let loader = Arc::clone(&self);
            let written = spawn_blocking(move || loader.revoked.record(&revoked));
            written.await.map_err(io::Error::from)??;
        }
        self.send(consent, row, recorded).await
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
                if !is_current(opt_out) {
                    revoked.push((checked.identifier.clone(), describe(opt_out)));
                } else if !(opt_out.inherited && self.lookup.is_inferred(checked).await?) {
                    let finding = Outcome::Superseded.because("OPTED_OUT_SINCE", describe(opt_out));
                    return Ok(Effect::None(finding));
                }
            }
        }
        revoked.dedup();
        Ok(if is_known {
            Effect::None(Outcome::Unchanged.into())
        } else {
            Effect::Records(revoked)
        })
    }

    /// Sends a consent whose expected finding is `recorded`.
    async fn send(
        &self,
        consent: Consent,
        row: Vec<Checked>,
        recorded: Finding,
    ) -> Result<Finding, CommandError> {
        let request = SetPreferencesRequest {
            identifiers: row.into_iter().map(|one| one.identifier).collect(),
            opt_in: vec![self.lookup.template.purpose.clone()],
            signal: Signal::Operator.into(),
            service: self.lookup.template.service.clone(),
            schema_version: self.lookup.template.schema_version,
            expressed_at: Some(consent.given_at),
            evidence: Some(Evidence { statement: consent.evidence.clone(), ..Evidence::default() }),
            valid_for_days: self.days(&consent).unwrap_or_default(),
            consent_text: self.consent_text.clone(),
            ..SetPreferencesRequest::default()
        };
        let item = BatchWriteItem { change: Some(request), ..BatchWriteItem::default() };
        match self.writer.write(item).await? {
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
}
