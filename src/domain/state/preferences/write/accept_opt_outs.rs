//! Ensures that opt-outs are always accepted.
//!
//! An opt-out takes effect even if the rest of its request is rejected, for example because of an
//! invalid opt-in, request ID, timestamp or precondition.

use super::change::SubjectChange;
use crate::state::State;
use crate::state::apply::Apply;
use crate::{
    command::{Body, PreferenceWrite, SetPreference},
    feature::Feature,
    outcome::{CommandOutcome, Reply},
    rejection::Rejection,
};

impl State {
    /// Returns whether a command contains opt-outs that must be applied even if the command is
    /// rejected.
    pub fn has_opt_outs(&self, body: &Body) -> bool {
        let opts_out = match body.preference_write() {
            Some(PreferenceWrite::Set(set)) => set.has_opt_out(),
            Some(PreferenceWrite::Signal(_)) => true,
            Some(PreferenceWrite::Import(_) | PreferenceWrite::Append(_)) | None => false,
        };
        opts_out && self.supports(Feature::AcceptedOptOuts)
    }
}

impl Apply<'_> {
    /// Handles a retry of an accepted request. A success response promises that the request's
    /// opt-outs are in effect, so any that were revoked after the first attempt are applied again.
    pub fn handle_retry(&mut self, cached: CommandOutcome) -> Reply {
        let Body::SetPreference(set) = &self.command.body else {
            return Ok(cached);
        };
        let change = self.opt_outs_of(set)?;
        if !self.state.supports(Feature::LatestWish) {
            return self.retry_with_copies(change, cached);
        }
        self.retry_opt_outs(change, set, cached)
    }

    /// Applies only the opt-outs of a request that was otherwise rejected.
    pub fn apply_opt_outs_only(&mut self, set: &SetPreference, rejection: Rejection) -> Reply {
        let change = self.opt_outs_of(set)?;
        if change.denied.is_empty() {
            return Err(rejection);
        }
        let purposes = self.state.names(&change.denied);
        let recorded = self.apply_change(change)?;
        let fully_applied =
            set.opt_in.is_empty() && set.evidence.is_none() && purposes.len() == set.denied.len();
        Ok(if fully_applied && is_request_id_error(&rejection) {
            // The request was rejected only because of its request ID. It contained nothing but
            // valid opt-outs, and all of them have been applied. Opt-outs are idempotent, so report
            // success.
            CommandOutcome::Preference(recorded)
        } else {
            CommandOutcome::OptOuts { recorded, purposes, refusal: rejection }
        })
    }

    /// Extracts the valid opt-outs of a request and discards the rest.
    fn opt_outs_of<'a>(&self, set: &'a SetPreference) -> Result<SubjectChange<'a>, Rejection> {
        let requested = set.denied.iter();
        let valid =
            requested.filter_map(|name| self.state.registry.resolve_for_preference(name).ok());
        let mut change = SubjectChange {
            event_id: self.command.event_id,
            namespace: &set.namespace,
            namespace_id: self.state.namespaces.id(&set.namespace)?,
            tokens: set.recorded_tokens(),
            ambiguous: &set.tokens[set.recorded_tokens().len()..],
            denied: valid.collect(),
            opt_in: Vec::new(),
            signal: set.signal,
            channel: set.channel,
            expressed_at: set.expressed_at,
            is_backdated: false,
            evidence: None,
            service: &set.service,
            region: set.region,
            valid_for_days: 0,
            consent_text: "",
            children: &set.children,
        };
        self.date_opt_outs(&mut change, set);
        Ok(change)
    }
}

fn is_request_id_error(rejection: &Rejection) -> bool {
    matches!(
        rejection,
        Rejection::RequestIdReused
            | Rejection::RequestIdExpired
            | Rejection::RequestIdInvalid { .. }
            | Rejection::TooManyRequests
    )
}
