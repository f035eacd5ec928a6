//! Reports the opt-outs that are still in effect after an opt-in or a link.

use refrain_proto::v1::RemainingOptOut;

use super::merge::{MergedSubject, RecordView};
use crate::state::State;
use crate::state::preferences::Statement;
use crate::state::preferences::read::decide::{DecisionQuery, Reason};
use crate::{
    IdentifierType, Millis, Namespace, PurposeName, Rejection, ServiceName, SubjectToken,
    TokenRole, limits,
};

impl State {
    /// Returns the `wanted` purposes that an opt-out denies for the subject, a linked identifier or
    /// one of their devices.
    pub fn legacy_remaining_opt_outs(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        wanted: &dyn Fn(&PurposeName) -> bool,
        at: Millis,
    ) -> Result<Vec<RemainingOptOut>, Rejection> {
        let id = self.namespaces.id(namespace)?;
        if !self.may_reach_opt_out(id, tokens) {
            return Ok(Vec::new());
        }
        let at = self.evaluation_time(at);
        let is_linked = |one: &SubjectToken| {
            one.role == TokenRole::Primary && tokens.iter().all(|named| named.token != one.token)
        };
        // A placeholder can have links from before feature level 19.
        let mut real = tokens.to_vec();
        real.retain(|one| one.identifier_type != IdentifierType::PLACEHOLDER);
        let linked = self.identifiers(namespace, &real)?.into_iter().flatten().filter(is_linked);
        let all: Vec<SubjectToken> = tokens.iter().cloned().chain(linked).collect();
        let with_devices = [all.clone(), self.other_devices(id, &real)].concat();
        let person = MergedSubject { is_one_check: false, ..self.merge_subject(id, &with_devices) };
        let is_wish = |record: &Statement| record.opts_out() && !record.is_bounce();
        let has_opt_outs = person.identifiers().any(|(tokens, merged)| {
            let view = self.identifier_view(id, tokens, merged, at);
            view.own.iter().chain(view.inherited.iter()).chain(view.listed.iter()).any(is_wish)
        });
        if !has_opt_outs {
            return Ok(Vec::new());
        }
        let named = SubjectToken::identifiers(tokens).count();
        let purposes = self.registry.purposes().filter(|one| !one.essential && wanted(&one.name));
        let remaining = purposes.filter_map(|purpose| {
            let purpose_id = self.registry.id(&purpose.name)?;
            let denials = |subject: &MergedSubject<'_>| {
                self.denials(subject, purpose_id, at, |view: RecordView<'_>| {
                    self.denial_at(view, purpose_id, &is_wish)
                })
            };
            let denied = denials(&person).iter().position(Option::is_some)?;
            // A check has one of the request's addresses, or else the person's.
            let deciding = self.registry.deciding_type(purpose_id);
            let is_address = |one: &SubjectToken| Some(&one.identifier_type) == deciding;
            let has_address = |one: &&[SubjectToken]| one.iter().any(is_address);
            let with_others = |address| {
                let others = SubjectToken::identifiers(&all).filter(|one| !has_address(one));
                others.chain([address]).flatten().cloned().collect()
            };
            let addresses = SubjectToken::identifiers(tokens).filter(has_address);
            let mut checks: Vec<Vec<SubjectToken>> = addresses.map(with_others).collect();
            if checks.is_empty() && all.iter().any(is_address) {
                checks.push(all.clone());
            }
            let allows = |checked: &Vec<SubjectToken>| {
                let query = DecisionQuery {
                    namespace,
                    tokens: checked,
                    purpose: &purpose.name,
                    service: &ServiceName::none(),
                    schema_version: 0,
                    min_revision: 0,
                    at,
                    region: None,
                };
                denials(&self.merge_subject(id, checked)).iter().all(Option::is_none)
                    && self.verdict(&query, id, purpose_id, purpose, false).reason
                        != Reason::DefaultDeny
            };
            Some(RemainingOptOut {
                purpose: purpose.name.to_string(),
                named: denied < named,
                outranked: !checks.is_empty() && checks.iter().all(allows),
            })
        });
        Ok(remaining.take(limits::MAX_PURPOSES_PER_REQUEST).collect())
    }
}
