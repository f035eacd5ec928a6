//! Extends an opt-out of marketing texts to marketing calls.

use anyhow::{Context as _, Result};
use refrain_base::clock::Millis;
use refrain_client::{Outcome, identifier};
use refrain_proto::v1::{AppendOptOutsRequest, CheckAudienceRequest, ImportRow};

use super::{Connector, inbound::Row};
use crate::provider::event::now;

const CALLS: &str = "marketing.phone";

/// The time of an opt-out of calls whose STOP has only an upper bound, such as the time of a
/// blocked text. The STOP may be years older than that bound, so January 1, 2000 is used, which
/// revokes no later consent.
const UNDATED: u64 = 946_684_800_000;

impl Connector<'_> {
    /// Appends the opt-outs of calls in a request of their own, so that a rejection does not affect
    /// texts. Reports a rejection in the status, and fails only if a retry may succeed.
    pub(super) async fn end_calls(
        &self,
        list: &str,
        events: &[Row<'_>],
        keep_times: bool,
    ) -> Result<()> {
        let rows: Vec<_> = events
            .iter()
            .filter(|(event, ..)| self.config.ends_calls(&event.scope))
            .map(|(event, ..)| {
                let kind = &self.config.profile.identifier_type;
                let time = if keep_times { UNDATED } else { event.time.or(now()) };
                ImportRow {
                    identifiers: vec![identifier::value(kind, &event.address)],
                    purposes: vec![CALLS.to_owned()],
                    expressed_at: Some(Millis(time).timestamp()),
                }
            })
            .collect();
        let count = rows.len();
        if count == 0 || self.preview.is_some() {
            return Ok(());
        }
        let request = AppendOptOutsRequest {
            namespace: self.config.settings.namespace.clone(),
            list: list.to_owned(),
            rows,
            keep_times,
        };
        match self.client.append_opt_outs(request).await {
            Ok(mut response) => {
                // Invalid addresses were already counted for texts.
                response.refusals.retain(|refusal| refusal.reason != "IDENTIFIER_INVALID");
                if let Some(first) = response.refusals.first() {
                    self.skip_calls(response.refusals.len(), &first.reason);
                }
            }
            Err(error) if !error.is_temporary() && error.outcome() == Outcome::NotApplied => {
                self.skip_calls(count, error.reason());
            }
            Err(error) => return Err(error).context("cannot record opt-outs of calls"),
        }
        Ok(())
    }

    /// Tries an opt-out of calls in a dry run, and reports a rejection in the status.
    pub(super) async fn probe_calls(&self) -> Result<()> {
        let append = AppendOptOutsRequest {
            list: "probe".to_owned(),
            rows: vec![ImportRow {
                identifiers: vec![identifier::value("phone", "+12025550100")],
                purposes: vec![CALLS.to_owned()],
                expressed_at: None,
            }],
            ..AppendOptOutsRequest::default()
        };
        let request = CheckAudienceRequest { assumed: vec![append], ..self.config.request() };
        let Err(error) = self.client.check_audience(request).await else {
            return Ok(());
        };
        if error.is_temporary() {
            return Err(error).context("cannot test opt-outs of calls");
        }
        // Any other rejection may concern only the made-up row.
        if matches!(error.reason(), "PERMISSION_DENIED" | "PURPOSE_UNKNOWN" | "PURPOSE_ESSENTIAL") {
            self.skip_calls(1, error.reason());
        }
        Ok(())
    }

    fn skip_calls(&self, count: usize, reason: &str) {
        let remedy = match reason {
            "PERMISSION_DENIED" => "grant `import` for",
            "PURPOSE_UNKNOWN" => "register",
            "PURPOSE_ESSENTIAL" => "clear the essential flag of",
            _ => "check that the cluster accepts imports for",
        };
        let message = format!(
            "of the opt-outs ended texts but not calls ({reason}); {remedy} `{CALLS}` and restart \
             the connector, or set `fallback_purposes = [\"marketing.sms\"]` to omit calls"
        );
        self.state.borrow_mut().lacks_calls = true;
        self.status.skip("calls_not_ended", count, &message);
    }
}
