//! Validates preference requests and browser signals, and converts them to a [`SubjectChange`].

use super::change::SubjectChange;
use crate::state::State;
use crate::state::apply::Apply;
use crate::{
    command::{Body, ReportSignal, SetPreference},
    feature::Feature,
    outcome::{CommandOutcome, Reply},
    registry::PurposeId,
    rejection::Rejection,
};

impl Apply<'_> {
    pub fn set_preference(&mut self, set: &SetPreference) -> Reply {
        match self.apply_full_request(set) {
            Err(rejection)
                if set.has_opt_out() && self.state.supports(Feature::AcceptedOptOuts) =>
            {
                self.apply_opt_outs_only(set, rejection)
            }
            reply => reply,
        }
    }

    fn apply_full_request(&mut self, set: &SetPreference) -> Reply {
        let state = &*self.state;
        let namespace_id = state.namespaces.id(&set.namespace)?;
        state.registry.check_schema(set.schema_version)?;
        let denied = state.preferable(&set.denied)?;
        let opt_in = state.preferable(&set.opt_in)?;
        // Reject a purpose that is in both `opt_in` and `denied`. This must be checked by ID,
        // because a renamed purpose can appear under its old name in one list and its new name in
        // the other.
        if opt_in.iter().any(|purpose| denied.contains(purpose)) {
            return Err(Rejection::DuplicatePurpose);
        }
        // Enforce the minimum schema version only for opt-ins: a caller that records consent must
        // be built for the purpose's current definition. Opt-outs are accepted from outdated
        // callers too.
        for purpose in &opt_in {
            state.floors.check_subtree(&state.registry, *purpose, set.schema_version)?;
        }
        state.check_reached(set.min_revision)?;
        if let Some(expected) = set.if_last_revision {
            let last = state.last_revision_of(&set.namespace, &set.tokens);
            if expected != last {
                return Err(Rejection::SubjectChanged { asked: expected, last });
            }
        }
        if let Some(list) = &set.list {
            return self.remove_from_list(set, list, &opt_in);
        }
        if !opt_in.is_empty() {
            state.check_parent_tokens(namespace_id, &set.tokens)?;
        }
        let consents = if set.awaits_confirmation() { &denied } else { &opt_in };
        if !consents.is_empty() {
            state.check_groups(namespace_id, &set.tokens)?;
        }
        // An unconfirmed opt-in does not revoke any opt-out yet, so it is normally not checked for
        // staleness. If the request has an opaque idempotency key, run the check anyway, so that a
        // stale opt-in fails now rather than at confirmation.
        let revoking = set.opaque_key.map_or(&opt_in, |_| consents);
        let latest = if opt_in.is_empty() { None } else { self.latest_consent() };
        state.check_opt_in(set, revoking, latest)?;
        state.check_consent_text(&set.consent_text, consents)?;
        state.check_evidence(set.evidence.as_ref().map(|sealed| &sealed.key))?;
        // If an opt-in has no `expressed_at`, use the timestamp in its request ID. This is
        // unnecessary when `if_last_revision` is set, because that precondition proves that the
        // caller has seen the subject's latest event.
        let requested_at = (!opt_in.is_empty() && set.if_last_revision.is_none())
            .then(|| set.request_id.timestamp());
        let mut change = SubjectChange {
            event_id: self.command.event_id,
            namespace: &set.namespace,
            namespace_id,
            tokens: set.recorded_tokens(),
            ambiguous: &set.tokens[set.recorded_tokens().len()..],
            denied,
            opt_in,
            signal: set.signal,
            channel: set.channel,
            expressed_at: set.expressed_at.or(requested_at).into_iter().chain(latest).min(),
            is_backdated: false,
            evidence: set.evidence.as_ref(),
            service: &set.service,
            region: set.region,
            valid_for_days: set.valid_for_days,
            consent_text: &set.consent_text,
            children: &set.children,
        };
        self.date_opt_outs(&mut change, set);
        self.apply_change(change).map(CommandOutcome::Preference)
    }

    pub fn report_signal(&mut self, report: &ReportSignal) -> Reply {
        let namespace_id = self.state.namespaces.id(&report.namespace)?;
        self.state.registry.check_schema(report.schema_version)?;
        let purposes = self.state.signal_purposes(namespace_id);
        if purposes.is_empty() {
            return Err(Rejection::SignalUnconfigured);
        }
        let recorded = self.apply_change(SubjectChange {
            event_id: self.command.event_id,
            namespace: &report.namespace,
            namespace_id,
            tokens: &report.tokens,
            ambiguous: &[],
            denied: self.state.preferable(&purposes)?,
            opt_in: Vec::new(),
            signal: report.signal,
            channel: None,
            expressed_at: None,
            is_backdated: false,
            evidence: None,
            service: &report.service,
            region: None,
            valid_for_days: 0,
            consent_text: "",
            children: &report.children,
        })?;
        Ok(CommandOutcome::Signal { recorded, purposes })
    }

    /// Does the bookkeeping for a preference request that had no effect: a retry, a redundant
    /// change or a rejected request. Records that any attached evidence was not stored, and counts
    /// repeated requests for anomaly detection.
    pub fn track_no_op(&mut self, reply: &Reply, digest: &[u8; 16]) {
        let (namespace, tokens) = match &self.command.body {
            Body::SetPreference(set) => {
                if set.evidence.is_some() {
                    self.state.note_stray_evidence(reply);
                }
                (&set.namespace, &set.tokens)
            }
            Body::ReportSignal(report) => (&report.namespace, &report.tokens),
            _ => return,
        };
        // Probe traffic is excluded from anomaly detection.
        if reply.is_ok() && !namespace.is_probe() {
            self.count_repeat(namespace, tokens.first(), digest);
        }
    }
}

impl State {
    /// Rejects an opt-in whose consent text differs from the current text of any of its purposes.
    fn check_consent_text(&self, text: &str, purposes: &[PurposeId]) -> Result<(), Rejection> {
        let purposes = purposes.iter().filter_map(|id| self.registry.purpose(*id));
        let mut mismatched = purposes
            .filter(|purpose| !purpose.consent_text.is_empty() && purpose.consent_text != text);
        mismatched.next().map_or(Ok(()), |purpose| {
            Err(Rejection::ConsentTextDiffers {
                purpose: purpose.name.to_string(),
                text: purpose.consent_text.clone(),
            })
        })
    }
}
