//! Combines opt-outs, erasures, bounces, overrides, consents and defaults into a reason.

use super::super::steps::{Check, Purpose, Region, Type};
use super::opt_outs::Evaluation;
use super::view::View;
use super::{Kind, Model, Statement, Token};
use crate::Reason;

impl Model {
    pub fn reason(&self, check: &Check) -> Reason {
        self.view(check.space, &check.ids).reason(check, false)
    }

    pub fn has_shared_erasure(&self, check: &Check) -> bool {
        self.count(check, Kind::SharedErasure) > 0
    }

    pub fn opt_ins_from_accounts(&self, check: &Check) -> usize {
        self.count(check, Kind::AccountOptIn)
    }

    fn count(&self, check: &Check, kind: Kind) -> usize {
        let view = self.view(check.space, &check.ids);
        let statements = check.ids.iter().flat_map(|id| view.statements(view.token(*id)));
        statements.filter(|one| one.kind == kind).count()
    }

    /// Returns the reason without inference (rule 7e), and as if every opt-in of an attached
    /// identifier were by the person in the check.
    pub fn lenient_reason(&self, check: &Check) -> Reason {
        self.view(check.space, &check.ids).reason(check, true)
    }
}

impl View<'_> {
    fn reason(&self, check: &Check, is_lenient: bool) -> Reason {
        if check.purpose == Purpose::Service {
            return Reason::Essential;
        }
        let tokens = check.ids.iter().map(|id| self.token(*id));
        let (groups, members): (Vec<_>, Vec<_>) =
            tokens.partition(|one| one.id.kind() == Type::Group);
        let evaluate =
            |tokens, purpose| Evaluation { is_lenient, ..Evaluation::new(self, tokens, purpose) };
        let whole = evaluate(&members, check.purpose);
        let descendants = check.purpose.descendants().iter().copied();
        let mut parts: Vec<_> = descendants.clone().map(|part| evaluate(&members, part)).collect();
        // "Groups": each has the opt-outs and erasures that it would have alone.
        for group in groups.chunks(1) {
            parts
                .extend(descendants.clone().chain([check.purpose]).map(|one| evaluate(group, one)));
        }

        let mut denials = Vec::new();
        let mut overridden = Vec::new();
        for evaluation in parts.iter().chain([&whole]) {
            for &token in &evaluation.tokens {
                let found = [evaluation.opt_outs(token), evaluation.blocks(token)].concat();
                if !found.is_empty() && self.is_overridden(token, evaluation.purpose) {
                    overridden.push(token);
                } else {
                    denials.extend(found);
                }
            }
        }
        denials.extend(whole.tokens.iter().flat_map(|token| whole.ended_consents(*token)));
        match denials
            .iter()
            .max_by_key(|one| (!one.kind.is_bounce(), one.kind != Kind::AccountOptIn, one.at))
        {
            Some(newest) if newest.kind.is_bounce() => Reason::Bounced,
            Some(newest) if newest.kind.opts_in() => Reason::ConsentEnded,
            Some(_) => Reason::OptedOut,
            None => whole.reason_without_denials(&overridden, check.region),
        }
    }

    /// "Overrides": an identifier that was ever erased is unaffected.
    fn is_overridden(&self, token: Token, purpose: Purpose) -> bool {
        let model = self.model;
        Purpose::Marketing.covers(purpose)
            && model.overrides.iter().any(|(space, end)| *space == self.space && model.now < *end)
            && !self
                .statements(token)
                .any(|one| one.kind.erases() && model.is_within(self.space, one.space))
    }
}

impl<'a> Evaluation<'a> {
    /// Rule 8: returns the erasures and bounces, which only the identifier's own opt-in ends.
    pub(super) fn blocks(&self, token: Token) -> Vec<&'a Statement> {
        let view = self.view;
        let may_receive = self.addresses.is_empty() || self.addresses.contains(&token);
        let blocks = view.statements(token).filter(|one| {
            (one.kind == Kind::Erasure
                || (one.kind.is_bounce() || one.kind.erases()) && may_receive)
                && one.purpose.covers(self.purpose)
                && view.model.is_within(view.space, one.space)
                && !self.consents(token).any(|own| own.kind == Kind::OptIn && own.revokes(one))
        });
        blocks.collect()
    }

    pub(super) fn ended_consents(&self, token: Token) -> impl Iterator<Item = &'a Statement> {
        self.view.statements(token).filter(move |ended| {
            self.is_consent(ended)
                && ended.purpose.covers(self.purpose)
                && ended.until.is_some_and(|until| until <= self.view.model.now)
                && !self.consents(token).any(|consent| consent.at > ended.at)
                && !self.recipients_revoke(ended, token)
        })
    }

    fn is_unconfirmed(&self, token: Token) -> bool {
        self.view.statements(token).any(|one| {
            (one.kind, one.space) == (Kind::Unconfirmed, self.view.space)
                && one.purpose.covers(self.purpose)
        })
    }

    /// The second half of rule 6. An `overridden` identifier neither has nor gets a consent.
    fn reason_without_denials(&self, overridden: &[Token], region: Option<Region>) -> Reason {
        let denying = self.denying_regions(region);
        let is_required = !denying.is_empty();
        let consenting = |regions: &[Region]| {
            let counts =
                |one| regions.iter().all(|at| self.view.model.covers(one, self.purpose, *at));
            let mut tokens = self.tokens.clone();
            tokens.retain(|token| !overridden.contains(token) && self.consents(*token).any(counts));
            tokens
        };
        let (willing, consenting) = (consenting(&[]), consenting(&denying));
        let mut reason = match (overridden, &consenting[..]) {
            _ if is_required && self.tokens.is_empty() => Reason::DefaultDeny,
            ([], []) => Reason::DefaultAllow,
            ([], _) => Reason::OptedIn,
            _ => Reason::Overridden,
        };
        for &token in self.tokens.iter().filter(|token| !consenting.contains(token)) {
            let may_be_covered = !overridden.contains(&token);
            if self.is_unconfirmed(token)
                && !willing.contains(&token)
                && !(may_be_covered && self.addresses_cover(token, &willing))
            {
                return Reason::Unconfirmed;
            }
            let is_covered = may_be_covered
                && (self.addresses_cover(token, &consenting)
                    || self.account_covers(token, &consenting));
            if !is_covered && is_required {
                reason = Reason::DefaultDeny;
            }
        }
        reason
    }

    /// Returns whether the consents of the addresses count for another identifier.
    fn addresses_cover(&self, token: Token, consenting: &[Token]) -> bool {
        let has_personal_consent = consenting.iter().any(|one| one.id.kind().is_personal());
        let covers = |&address: &Token| {
            consenting.contains(&address)
                && self.consents(address).any(|consent| {
                    consent.may_count_for(token)
                        && (has_personal_consent || self.is_by_person(consent, address))
                })
        };
        !self.addresses.is_empty() && self.addresses.iter().all(covers)
    }

    /// Returns whether an account's consent counts for one of its email addresses or numbers.
    fn account_covers(&self, token: Token, consenting: &[Token]) -> bool {
        let accounts = consenting.iter().filter(|one| one.id.kind() == Type::Account);
        self.addresses.is_empty()
            && matches!(token.id.kind(), Type::Email | Type::Phone)
            && accounts.map(|account| self.view.person(*account)).any(|person| {
                person.contains(&token) || self.view.attached(&person).contains(&token)
            })
    }
}
