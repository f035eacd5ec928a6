//! Rules 1 and 5: opt-outs, signals and opt-ins.

use super::super::steps::{GPC_PURPOSE, Outcome, Purpose, Region, Terms, Type};
use super::opt_outs::Evaluation;
use super::view::View;
use super::{Kind, Model, Request, Statement, Token};
use crate::fixtures::DAY;

impl Model {
    /// Returns a request's statement for each of its identifiers.
    pub(super) fn statements_of(
        &self,
        request: Request,
        kind: Kind,
        purpose: Purpose,
        at: u64,
    ) -> Vec<Statement> {
        let real = self.without_placeholders(request);
        let statement = |holder| {
            let mut named = real.clone();
            named.retain(|other| *other != holder && other.id.kind().is_personal());
            let is_anonymous = named.is_empty();
            Statement {
                authors: named.clone(),
                named,
                is_anonymous,
                ..Statement::new(request.space, holder, kind, purpose, at)
            }
        };
        request.tokens().into_iter().map(statement).collect()
    }

    /// An opt-out deletes its holder's older opt-in to the same purpose, unless that one expires.
    /// It does not record a region that would turn a default DENY into an ALLOW.
    pub(super) fn opt_out(
        &mut self,
        request: Request,
        purpose: Purpose,
        at: u64,
        region: Option<Region>,
    ) {
        for opt_out in self.statements_of(request, Kind::OptOut, purpose, at) {
            self.delete(request.space, opt_out.holder, |old| {
                (old.kind, old.purpose, old.until) == (Kind::OptIn, purpose, None) && old.at <= at
            });
            self.add_opt_out(opt_out);
        }
        self.set_region(request, region.filter(|region| *region != Region::Texas));
        self.share_and_link(request);
    }

    /// A signal has the date of its holder's first signal.
    pub(super) fn signal(&mut self, request: Request) {
        for signal in self.statements_of(request, Kind::Signal, GPC_PURPOSE, self.now) {
            let first =
                self.held_by(signal.space, signal.holder).find(|one| one.kind == signal.kind);
            self.add_opt_out(Statement { at: first.map_or(signal.at, |first| first.at), ..signal });
        }
        self.share_and_link(request);
    }

    /// If one of a holder's opt-outs of a purpose is anonymous, all of them are.
    fn add_opt_out(&mut self, opt_out: Statement) {
        let key = |one: &Statement| (one.space, one.holder, one.kind, one.purpose);
        let own = key(&opt_out);
        self.statements.push(opt_out);
        let is_anonymous = self.statements.iter().any(|one| key(one) == own && one.is_anonymous);
        for statement in self.statements.iter_mut().filter(|one| key(one) == own) {
            statement.is_anonymous = is_anonymous;
        }
    }

    /// In one request, the narrower choice wins.
    pub(super) fn opt_out_except(&mut self, request: Request, broad: Purpose, narrow: Purpose) {
        self.opt_out(Request { by_value: false, ..request }, broad, self.now, None);
        self.record_opt_in(request, narrow, self.now + 1, None);
    }

    pub(super) fn opt_in(&mut self, request: Request, purpose: Purpose, terms: Terms) -> Outcome {
        let at = terms.expressed.map_or(self.now, |ago| ago.before(self.now));
        if self.view(request.space, request.ids).has_opted_out_since(request, purpose, at) {
            return Err("OPTED_OUT_SINCE");
        }
        let until = terms.valid_for_a_day.then_some(at + DAY);
        // Of two opt-ins that never expire, the one that arrives later sets the region.
        let supersedes = |old: &Statement| {
            (old.kind, old.purpose) == (Kind::OptIn, purpose)
                && old.at > at
                && old.until.or(until).is_some()
        };
        let is_superseded = |token| self.held_by(request.space, token).any(supersedes);
        if !request.tokens().into_iter().all(is_superseded) {
            self.set_region(request, terms.region);
        }
        self.share_and_link(Request { by_value: false, ..request });
        self.record_opt_in(request, purpose, at, until);
        Ok(())
    }

    fn record_opt_in(&mut self, request: Request, purpose: Purpose, at: u64, until: Option<u64>) {
        let mut opt_ins = self.statements_of(request, Kind::OptIn, purpose, at);
        if let Some(account) = only_account(self.without_placeholders(request)) {
            let view = self.view(request.space, &[]);
            for holder in view.represented_by(view.resolve(account), purpose) {
                let own = Token { space: request.space, ..holder };
                let holder = if self.resolve(own) == holder { own } else { holder };
                let opt_in = Statement::new(request.space, holder, Kind::AccountOptIn, purpose, at);
                opt_ins.push(Statement { named: vec![account], authors: vec![account], ..opt_in });
            }
        }
        for opt_in in opt_ins {
            self.add_opt_in(Statement { until, ..opt_in });
        }
        // The children share their tokens after rule 5 has been settled.
        self.share(request);
    }

    /// An opt-in replaces its holder's older opt-in to the same purpose. A number or custom
    /// ID keeps one for each author.
    fn add_opt_in(&mut self, opt_in: Statement) {
        let Statement { space, holder, kind, purpose, at, .. } = opt_in;
        let has_authors = matches!(holder.id.kind(), Type::Phone | Type::Custom);

        let is_same = |old: &Statement| {
            let has_same_author = old.named.len() == opt_in.named.len()
                && old.named.iter().all(|token| opt_in.named.contains(token));
            (old.kind, old.purpose) == (kind, purpose) && (!has_authors || has_same_author)
        };
        if self.held_by(space, holder).any(|old| is_same(old) && old.at > at) {
            return;
        }
        self.delete(space, holder, |old| {
            let is_confirmed = kind == Kind::OptIn && old.kind.awaits_confirmation();
            is_same(old) || is_confirmed && old.purpose == purpose
        });
        self.statements.push(opt_in);
    }

    /// Rule 5: an account's opt-in counts for another identifier only while their link lasts.
    pub(super) fn end_account_opt_ins(&mut self) {
        let mut statements = std::mem::take(&mut self.statements);
        statements.retain(|one| {
            if one.kind != Kind::AccountOptIn {
                return true;
            }
            let Some(account) = one.authors.first().map(|token| self.resolve(*token)) else {
                return false;
            };
            let view = self.view(one.space, &[]);
            let mut links = view.links(self.resolve(one.holder));
            links.any(|(other, link)| other == account && link.imports.is_none())
        });
        self.statements = statements;
    }

    /// "Double opt-in": an earlier preference stays in effect, and nothing is linked.
    pub(super) fn ask_to_confirm(&mut self, request: Request, purpose: Purpose) {
        for statement in self.statements_of(request, Kind::Unconfirmed, purpose, self.now) {
            let has_preference = self.held_by(request.space, statement.holder).any(|old| {
                old.purpose.covers(purpose)
                    && !old.kind.is_kept()
                    && !matches!(old.kind, Kind::AccountOptIn | Kind::Pending)
            });
            let kind = if has_preference { Kind::Pending } else { Kind::Unconfirmed };
            self.statements.push(Statement { kind, ..statement });
        }
        self.share(Request { by_value: false, ..request });
    }

    fn set_region(&mut self, request: Request, region: Option<Region>) {
        if let Some(region) = region {
            self.regions.extend(request.tokens().into_iter().map(|token| (token, region)));
        }
    }
}

/// Returns the account of a request that names one, and no address or number.
fn only_account(mut tokens: Vec<Token>) -> Option<Token> {
    tokens.retain(|token| !matches!(token.id.kind(), Type::Device | Type::Custom));
    match tokens[..] {
        [token] if token.id.kind() == Type::Account => Some(token),
        _ => None,
    }
}

impl View<'_> {
    /// Rule 1: returns whether the person's own opt-out, erasure or bounce outranks an opt-in.
    fn has_opted_out_since(&self, request: Request, purpose: Purpose, at: u64) -> bool {
        let tokens: Vec<_> = request.ids.iter().map(|id| self.token(*id)).collect();
        let names_person = tokens.iter().any(|token| self.is_personal(*token));
        tokens.iter().any(|&token| {
            let alone = Evaluation::new(self, &[token], purpose);
            let mut found = alone.blocks(token);
            if self.is_personal(token) {
                found.extend(alone.of_person(token));
            } else {
                let own = alone.of_attached(token).into_iter();
                found.extend(own.filter(|opt_out| !names_person || opt_out.is_anonymous));
                if !names_person && self.users(token).len() == 1 {
                    found.extend(alone.of_users(token));
                }
            }
            found.iter().any(|denial| denial.at >= at)
        })
    }

    /// Rule 5: returns the address and the number for which an account's opt-in also counts.
    fn represented_by(&self, account: Token, purpose: Purpose) -> Vec<Token> {
        let person = self.person(account);
        if person.is_empty() || self.is_household(&person) {
            return Vec::new();
        }
        let latest = |kind| {
            let links = self.links(account);
            links
                .filter(|(other, link)| other.id.kind() == kind && link.imports.is_none())
                .max_by_key(|(_, link)| link.space() == self.space)
                .map(|(other, _)| other)
        };
        let is_skipped = |token: Token| {
            self.is_crowd(token)
                || self.is_marked_shared(token)
                || self.users(token).iter().any(|user| *user != person)
                || self.awaits_confirmation(token, purpose)
        };
        let tokens = [Type::Email, Type::Phone].into_iter().filter_map(latest);
        tokens.filter(|token| !is_skipped(*token)).collect()
    }

    fn awaits_confirmation(&self, token: Token, purpose: Purpose) -> bool {
        let own = || self.statements(token).filter(|one| one.space == self.space);
        own().any(|asked| {
            asked.kind.awaits_confirmation()
                && asked.purpose.overlaps(purpose)
                && !own().any(|one| {
                    one.kind == Kind::OptIn
                        && one.at > asked.at
                        && one.purpose.covers(asked.purpose)
                })
        })
    }
}
