//! Rejects stale opt-ins and overrides.
//!
//! A request can be delayed for any length of time. It must not revoke an opt-out that was made in
//! the meantime, because the sender could not have known about that opt-out.

use smallvec::SmallVec;

use super::change::SubjectChange;
use crate::decision::{Author, Choice, ChoiceKind, Denial, Kind};
use crate::state::State;
use crate::{
    change::OverrideTerms,
    command::{SetPreference, Signal},
    feature::Feature,
    ids::Millis,
    limits,
    names::IdentifierType,
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// The part of a subject's history that the sender of a request could have seen.
#[derive(Clone, Copy)]
pub(crate) struct SeenHistory {
    /// The sender is assumed to have seen every preference that was stated before this time.
    pub(crate) before: Millis,
    /// Whether the sender has also seen all of the subject's events, regardless of their
    /// timestamps.
    pub(crate) all_events: bool,
}

/// Returns a request's tokens with each ambiguous one, which comes last, after every identifier to
/// which it may belong.
fn regrouped(set: &SetPreference) -> SmallVec<SubjectToken, 4> {
    let (own, ambiguous) = set.tokens.split_at(set.recorded_tokens().len());
    let tokens = SubjectToken::identifiers(own).flat_map(|identifier| {
        let kind = Kind::of(&identifier[0].identifier_type);
        let belongs = move |one: &&SubjectToken| {
            kind != Kind::Email
                && (kind == Kind::Phone) == (one.identifier_type == IdentifierType::PHONE)
        };
        identifier.iter().chain(ambiguous.iter().filter(belongs))
    });
    tokens.cloned().collect()
}

impl State {
    /// Rejects an opt-in if it would revoke an opt-out that the sender could not have seen. All of
    /// the request's tokens are checked.
    ///
    /// If the request sets `if_last_revision` but not `expressed_at`, the sender has seen all of
    /// the subject's events, so event timestamps are ignored. However, repeating an opt-out does
    /// not always create an event, so the opt-in is always checked against the time of the last
    /// repeat. `latest` limits the date of the opt-in.
    pub(crate) fn check_opt_in(
        &self,
        set: &SetPreference,
        opt_in: &[PurposeId],
        latest: Option<Millis>,
    ) -> Result<(), Rejection> {
        // Use `expressed_at`, if set, instead of the time of the request. An opt-in may be
        // submitted long after the person gave consent. It must not revoke opt-outs made in the
        // meantime, even if the caller has seen those opt-outs.
        let expressed_at =
            if self.supports(Feature::StatedTimes) { set.expressed_at } else { None };
        if expressed_at.is_some_and(|at| {
            at.0 > self.log_time.0.saturating_add(limits::MAX_REQUEST_ID_AHEAD_MS)
        }) {
            return Err(Rejection::ExpressedAtInvalid);
        }
        let seen = SeenHistory {
            before: expressed_at
                .unwrap_or(set.request_id.timestamp())
                .min(latest.unwrap_or(Millis(u64::MAX))),
            all_events: expressed_at.or(latest).is_none() && set.if_last_revision.is_some(),
        };
        let undated = set.signal == Signal::Operator || set.opaque_key.is_some();
        let needs_expressed_at =
            self.supports(Feature::StatedTimes) && expressed_at.is_none() && undated;
        let namespace = self.namespaces.id(&set.namespace)?;
        if opt_in.is_empty() {
            return Ok(());
        }
        if !self.supports(Feature::LatestWish) {
            return self.legacy_check_opt_in(namespace, set, opt_in, seen, needs_expressed_at);
        }
        let web = self.web(namespace, &regrouped(set));
        let names_person = web.named.iter().any(|id| web.people[*id].is_personal());
        for named in web.named.chunks(1) {
            let check = web.check(self, named, self.log_time);
            let denials = opt_in.iter().flat_map(|purpose| check.direct_denials(*purpose));
            for Denial { choice, holder, denied, .. } in
                denials.filter(|one| !one.is_inferred && one.choice.kind != ChoiceKind::OptIn)
            {
                // Another user's opt-out on a shared number does not make this person's opt-in
                // stale.
                let is_own = web.people[denied].is_personal()
                    || choice.kind != ChoiceKind::OptOut
                    || holder == denied && (choice.author == Author::Anonymous || !names_person)
                    || !names_person && web.people.users(denied).len() == 1;
                // A bounce is not a wish. It outranks an older opt-in, which still ends opt-outs.
                if is_own && choice.kind != ChoiceKind::Bounce && self.is_unseen(choice, seen) {
                    return Err(Rejection::OptedOutSince);
                }
                if needs_expressed_at && (is_own || holder == denied) {
                    return Err(Rejection::ExpressedAtRequired);
                }
            }
        }
        Ok(())
    }

    /// Rejects a single-subject override that would suspend an opt-out made at or after
    /// `requested_at`.
    pub fn check_override(
        &self,
        terms: &OverrideTerms,
        requested_at: Millis,
    ) -> Result<(), Rejection> {
        let Some(subject) = &terms.subject else {
            return Ok(());
        };
        let seen = SeenHistory { before: requested_at, all_events: false };
        let namespace = self.namespaces.id(&terms.namespace)?;
        let token = std::slice::from_ref(subject);
        if !self.supports(Feature::LatestWish) {
            return self.legacy_check_override(namespace, token, terms, seen);
        }
        let web = self.web(namespace, token);
        for name in &terms.purposes {
            let denials =
                web.check(self, &web.named, self.log_time).denials(self.purpose_id(name)?);
            let mut opt_outs = denials.iter().filter(|one| one.choice.kind != ChoiceKind::OptIn);
            if opt_outs.any(|one| self.is_unseen(one.choice, seen)) {
                return Err(Rejection::OptedOutSince);
            }
        }
        Ok(())
    }

    /// Returns whether the sender of a request could not have known about an opt-out.
    fn is_unseen(&self, opt_out: &Choice, seen: SeenHistory) -> bool {
        let is_entry = self.namespaces.list_info(opt_out.key.namespace()).is_some();
        let is_repeat = !is_entry && opt_out.record.repeated_at() == opt_out.at;
        self.repeats_tracked_since >= seen.before
            || opt_out.at >= seen.before && (is_repeat || !seen.all_events)
    }

    /// If a change repeats existing opt-outs of `subjects`, updates the time of their last repeat.
    ///
    /// Repeated browser signals are ignored. They are sent automatically and are not new statements
    /// by the person, so they must neither cancel nor block an opt-in.
    ///
    /// Changes in the probe namespace, which is used for synthetic test writes, are also ignored.
    /// The only client of that namespace alternates between opt-outs and opt-ins. If the client's
    /// clock were behind, its opt-ins could look stale.
    pub fn track_repeat(&mut self, change: &SubjectChange<'_>, subjects: &[SubjectToken]) {
        let stated_at = change.import_time().unwrap_or(self.log_time).min(self.log_time);
        let is_stated =
            change.is_direct_statement() && !change.is_backdated || change.import_time().is_some();
        if !self.supports(Feature::StaleOptInCheck) || !is_stated || change.namespace.is_probe() {
            return;
        }
        for position in 0..subjects.len() {
            for purpose in &change.denied {
                self.repeat(change.namespace_id, (subjects, position), *purpose, stated_at);
            }
        }
    }

    /// Starts tracking repeated opt-outs if a feature level upgrade has just enabled tracking.
    /// Earlier repeats were not recorded, so every existing opt-out is conservatively treated as if
    /// it had just been repeated.
    pub fn start_tracking_repeats(&mut self, level_before: u32) {
        if self.has_gained(Feature::StaleOptInCheck, level_before) {
            self.repeats_tracked_since = self.log_time;
        }
    }
}
