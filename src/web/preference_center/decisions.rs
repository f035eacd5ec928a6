//! Selects the position of each switch. A page shows the result of a check with all of the link's
//! identifiers and its region.

use std::collections::BTreeMap;

use refrain_domain::{
    Decision, DecisionQuery, Preferences, Purpose, PurposeName, Reason, Rejection, Revision, State,
    SubjectToken, Verdict,
};

use crate::linked;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Position {
    On,
    Off,
    /// The check denies, but an identifier or a descendant is allowed.
    Partly,
    /// The check denies only because the region is unknown.
    ByRegion,
}

#[derive(Clone)]
pub struct Status {
    pub position: Position,
    /// Whether the switch is on, although a check of one of the link's identifiers alone denies.
    pub lacks_consent: bool,
    /// Whether a group's opt-out denies the purpose.
    pub is_vetoed: bool,
    /// The names of the texts that qualify "On" if another identifier or a brand may deny.
    pub hints: [Option<&'static str>; 2],
}

impl Status {
    /// Returns the status for a person without preferences or a known region.
    pub fn by_default(purpose: &Purpose) -> Self {
        let position = if !purpose.denies(None) {
            Position::On
        } else if purpose.default_deny && purpose.regions.iter().all(|(_, denies)| *denies) {
            Position::Off
        } else {
            Position::ByRegion
        };
        Self { position, lacks_consent: false, is_vetoed: false, hints: [None; 2] }
    }
}

pub struct Decisions {
    pub purposes: BTreeMap<PurposeName, Status>,
    pub last_revision: Revision,
}

pub fn verdict<'a>(preferences: &'a Preferences, name: &PurposeName) -> Option<&'a Verdict> {
    let index = preferences.decisions.binary_search_by(|(other, _)| other.cmp(name)).ok()?;
    Some(&preferences.decisions[index].1)
}

/// `is_parent` is whether the namespace has children, in which an opt-in may not apply.
pub fn read(
    state: &State,
    query: &DecisionQuery<'_>,
    is_parent: bool,
) -> Result<Decisions, Rejection> {
    let settings = state.read_settings(query.namespace);
    let check = |parts: &[&[SubjectToken]]| state.preferences_of(&parts.concat(), query);
    let (groups, own): (Vec<_>, Vec<_>) = SubjectToken::identifiers(query.tokens)
        .partition(|tokens| settings.types.is_group(tokens[0].identifier_type.as_str()));
    // A link that names no person is the group's own page, which has no vetoes.
    let groups = if own.is_empty() { Vec::new() } else { groups.concat() };
    let vetoes = (!groups.is_empty()).then(|| check(&[&groups])).transpose()?;
    // A service might check only one of the identifiers, or a linked address.
    let alone = own.iter().map(|tokens| check(&[tokens, &groups]));
    let alone = alone.collect::<Result<Vec<_>, _>>()?;
    let mut others = Vec::new();
    for tokens in linked::identifiers(state, query)? {
        let checks = [check(&[&tokens, &groups])?, check(&[query.tokens, &tokens])?];
        others.push((tokens[0].identifier_type.clone(), checks));
    }
    let denials = linked::denials_in(state, query)?;
    let all = check(&[query.tokens])?;

    let status = |(name, combined): &(PurposeName, Verdict)| {
        let allows = |one| verdict(one, name).is_some_and(|one| one.decision == Decision::Allow);
        let addresses =
            others.iter().filter(|(kind, _)| state.registry().is_decided_by(name, kind));
        let position = if combined.decision == Decision::Allow {
            Position::On
        } else if alone.iter().chain(addresses.flat_map(|(_, checks)| checks)).any(allows) {
            Position::Partly
        } else if all.by_region.contains(name) {
            Position::ByRegion
        } else {
            Position::Off
        };
        let is_on = position == Position::On;
        let lacks_consent = is_on && !alone.iter().all(allows);
        let is_denied = denials.iter().flat_map(|(_, names)| names).any(|one| one == name.as_str());
        let skips_brands = combined.reason == Reason::OptedIn && is_parent;
        let veto = vetoes.as_ref().and_then(|vetoes| verdict(vetoes, name));
        let is_vetoed =
            veto.is_some_and(|one| one.reason == Reason::OptedOut && one.refused_part.is_none());
        let hints = [
            (lacks_consent || is_on && is_denied).then_some("partly_on"),
            skips_brands.then_some("off_in_brands"),
        ];
        (name.clone(), Status { position, lacks_consent, is_vetoed, hints })
    };
    let purposes = all.decisions.iter().map(status).collect();
    Ok(Decisions { purposes, last_revision: all.last_revision })
}
