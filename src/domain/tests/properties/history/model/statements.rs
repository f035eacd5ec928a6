//! Rules 1 and 5: opt-outs, signals and opt-ins.

use super::super::steps::{GPC_PURPOSE, Outcome, Purpose, Region, Terms, Type};
use super::links::Link;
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
        let view = self.view(request.space, request.ids);
        let statement = |holder| {
            let mut named = real.clone();
            named.retain(|other| *other != holder && other.id.kind().is_personal());
            // A crowd is not a person, but an opt-in that names it has an unknown author.
            if !kind.opts_in() {
                named.retain(|other| view.is_personal(view.resolve(*other)));
            }
            let is_anonymous = named.is_empty();
            Statement {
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
            let view = self.view(request.space, request.ids);
            let holder = view.resolve(opt_out.holder);
            let is_personal = view.is_personal(holder) && view.links(holder).next().is_some();
            self.delete(request.space, opt_out.holder, |old| {
                matches!(old.kind, Kind::OptIn | Kind::Pending)
                    && old.purpose == purpose
                    && (old.until.is_none() || old.is_authored)
                    && old.at <= at
            });
            self.add_opt_out(opt_out, is_personal);
        }
        self.set_region(request, region.filter(|region| *region != Region::Texas));
        self.share_and_link(request);
    }

    /// Only a holder's first signal counts. A holder with a later opt-in does not identify the
    /// author of another holder's signal.
    pub(super) fn signal(&mut self, request: Request) {
        let own = |token| self.held_by(request.space, token);
        let first = |token| own(token).find(|one| one.kind == Kind::Signal);
        let has_answered = |token: &Token| {
            let mut opt_ins = own(*token).filter(|one| one.kind == Kind::OptIn);
            first(*token).is_some_and(|signal| opt_ins.any(|one| one.revokes(signal)))
        };
        let mut signals = self.statements_of(request, Kind::Signal, GPC_PURPOSE, self.now);
        let repeats: Vec<_> = signals.extract_if(.., |one| first(one.holder).is_some()).collect();
        for signal in &mut signals {
            signal.is_anonymous = signal.named.iter().all(has_answered);
        }
        // Level 19 stores the event of a repeat, from which the migration guesses the author.
        for Statement { holder, named, .. } in repeats {
            let is_first = |one: &&mut Statement| (one.holder, one.kind) == (holder, Kind::Signal);
            self.statements.iter_mut().filter(is_first).for_each(|one| one.named.extend(&named));
        }
        self.statements.extend(signals);
        self.share_and_link(request);
    }

    /// A holder has its last opt-out of a purpose, which is anonymous if any of them was. A
    /// linked personal identifier keeps the author of its first.
    fn add_opt_out(&mut self, mut opt_out: Statement, is_personal: bool) {
        let key = |one: &Statement| (one.space, one.holder, one.kind, one.purpose);
        let own = key(&opt_out);
        for old in self.statements.extract_if(.., |one| key(one) == own) {
            opt_out.at = opt_out.at.max(old.at);
            opt_out.is_anonymous = old.is_anonymous || opt_out.is_anonymous && !is_personal;
            opt_out.named.extend(old.named);
        }
        self.statements.push(opt_out);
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
        // Of two opt-ins that never expire, the one that arrives later is recorded too.
        let supersedes = |old: &Statement| {
            (old.kind, old.purpose, old.is_authored) == (Kind::OptIn, purpose, false)
                && old.at > at
                && old.until.or(until).is_some()
        };
        let is_superseded = |token| self.held_by(request.space, token).any(supersedes);
        if request.tokens().into_iter().all(is_superseded) {
            self.share_and_link(request);
        } else {
            self.set_region(request, terms.region);
            self.share_and_link(Request { by_value: false, ..request });
            self.record_opt_in(request, purpose, at, until);
        }
        Ok(())
    }

    fn record_opt_in(&mut self, request: Request, purpose: Purpose, at: u64, until: Option<u64>) {
        let mut opt_ins = self.statements_of(request, Kind::OptIn, purpose, at);
        let real = self.without_placeholders(request);
        let holders = opt_ins.iter().filter(|one| real.contains(&one.holder));
        opt_ins.extend(holders.flat_map(authored).collect::<Vec<_>>());
        if let Some(account) = only_account(real) {
            let view = self.view(request.space, &[]);
            for holder in view.represented_by(view.resolve(account), purpose) {
                let own = Token { space: request.space, ..holder };
                let holder = if self.resolve(own) == holder { own } else { holder };
                let opt_in = Statement::new(request.space, holder, Kind::AccountOptIn, purpose, at);
                opt_ins.push(Statement { named: vec![account], author: Some(account), ..opt_in });
            }
        }
        for opt_in in opt_ins {
            self.add_opt_in(Statement { until, ..opt_in });
        }
        // The children share their tokens after rule 5 has been settled.
        self.share(request);
    }

    /// An opt-in replaces its holder's older opt-in to the same purpose, or else its author's.
    fn add_opt_in(&mut self, opt_in: Statement) {
        let Statement { space, holder, kind, purpose, at, .. } = opt_in;
        let slot = |one: &Statement| (one.kind, one.purpose, one.is_authored, one.author);
        let is_same = |old: &Statement| slot(old) == slot(&opt_in);
        if self.held_by(space, holder).any(|old| is_same(old) && old.at > at) {
            return;
        }
        self.delete(space, holder, |old| {
            let is_confirmed = kind == Kind::OptIn
                && (old.kind == Kind::Unconfirmed || old.kind == Kind::Pending && old.at <= at);
            is_same(old) || is_confirmed && old.purpose == purpose
        });
        self.statements.push(opt_in);
    }

    /// "Double opt-in": an earlier preference stays in effect, and nothing is linked.
    pub(super) fn ask_to_confirm(&mut self, request: Request, purpose: Purpose) {
        for statement in self.statements_of(request, Kind::Unconfirmed, purpose, self.now) {
            let has_preference = self.held_by(request.space, statement.holder).any(|old| {
                old.holder == statement.holder
                    && old.purpose.covers(purpose)
                    && !old.kind.is_kept()
                    && !matches!(old.kind, Kind::AccountOptIn | Kind::Pending)
            });
            let ids = [statement.holder.id];
            let view = self.view(request.space, &ids);
            let token = view.token(statement.holder.id);
            let alone = Evaluation::new(&view, &[token], purpose);
            let is_denied = !alone.opt_outs(token).is_empty()
                || !alone.blocks(token).is_empty()
                || alone.ended_consents(token).next().is_some();
            if !has_preference || is_denied {
                let kind = if has_preference { Kind::Pending } else { Kind::Unconfirmed };
                self.statements.push(Statement { kind, ..statement });
            }
        }
        self.share(Request { by_value: false, ..request });
    }

    fn set_region(&mut self, request: Request, region: Option<Region>) {
        if let Some(region) = region {
            self.regions.extend(request.tokens().into_iter().map(|token| (token, region)));
        }
    }
}

/// A number or custom ID also keeps the last opt-in of each user, and a number its last anonymous
/// one.
fn authored(opt_in: &Statement) -> Vec<Statement> {
    let authors = match opt_in.holder.id.kind() {
        Type::Phone if opt_in.is_anonymous => vec![None],
        Type::Phone | Type::Custom => opt_in.named.iter().copied().map(Some).collect(),
        Type::Email | Type::Account | Type::Device | Type::Group => Vec::new(),
    };
    authors
        .into_iter()
        .map(|author| Statement { author, is_authored: true, ..opt_in.clone() })
        .collect()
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
    /// Rule 1: returns whether the person's own opt-out or erasure outranks an opt-in.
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
                    found.extend([alone.of_users(token), alone.of_neighbors(token)].concat());
                }
            }
            found.iter().any(|denial| denial.at >= at && !denial.kind.is_bounce())
        })
    }

    /// Rule 5: returns the address and the number for which an account's opt-in also counts.
    fn represented_by(&self, account: Token, purpose: Purpose) -> Vec<Token> {
        let person = self.person(account);
        if person.is_empty() || self.is_household(&person) {
            return Vec::new();
        }
        let latest = |kind| {
            let links = || self.links(account).filter(move |(other, _)| other.id.kind() == kind);
            let rank = |link: &Link| (link.imports.is_none(), link.space() == self.space);
            let (latest, best) = links().max_by_key(|(_, link)| rank(link))?;
            let is_sole = links().all(|(other, link)| other == latest || rank(link) < rank(best));
            (best.imports.is_none() || is_sole).then_some(latest)
        };
        let is_skipped = |token: Token| {
            // A relative's token is unknown here until it is shared.
            !self.model.is_within(self.space, token.space)
                || self.is_crowd(token)
                || self.is_marked_shared(token)
                || self.users(token).iter().any(|user| *user != person)
                || self.awaits_confirmation(token, purpose)
        };
        let tokens = [Type::Email, Type::Phone].into_iter().filter_map(latest);
        tokens.filter(|token| !is_skipped(*token)).collect()
    }

    fn awaits_confirmation(&self, token: Token, purpose: Purpose) -> bool {
        let mut own = self.statements(token).filter(|one| one.space == self.space);
        own.any(|asked| asked.kind.awaits_confirmation() && asked.purpose.overlaps(purpose))
    }
}
