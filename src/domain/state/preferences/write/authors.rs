//! Stores whose an opt-in is, and lets an account speak for its owner (rule 5).

use super::fold::Update;
use crate::decision::{Choice, Id, Kind, Role};
use crate::state::preferences::people::search::Depth;
use crate::state::preferences::people::web::{Edge, Web};
use crate::state::preferences::store::record::Companions;
use crate::state::preferences::store::records::{Consent, SubjectRecords};
use crate::state::preferences::{Key, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{Event, Namespace, Rejection, SubjectToken, Token, limits};

impl State {
    /// Runs after an event's opt-ins and links have been stored.
    pub(super) fn fold_authors(
        &mut self,
        id: NamespaceId,
        event: &Event,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let updates = Update::all(&self.registry, event)?;
        let mut opt_ins: Vec<_> = updates.iter().map(Update::as_stated).collect();
        opt_ins.retain(Statement::opts_in);
        let named = self.named_by_opt_in(id, event).unwrap_or_default();
        let ends = self.ends(id, tokens);
        let persons = ends.iter().filter(|end| end.is_personal);
        let mut authors: Vec<_> = persons.map(|end| end.tokens[0].token.bytes).collect();
        let is_anonymous = authors.is_empty();
        if is_anonymous {
            authors.push(Consent::NOBODY);
        }
        for end in ends.iter().filter(|end| !end.is_personal) {
            let holder = &end.tokens[0];
            for mut record in opt_ins.iter().copied() {
                // Most devices and custom IDs never have a second user, or receive no message.
                let deciding = self.registry.deciding_type(record.purpose());
                if end.kind == Kind::Phone
                    || !is_anonymous
                        && (end.kind != Kind::Device || deciding == Some(&holder.identifier_type))
                {
                    record.set_companions(Companions::beside(&named, holder));
                    for &author in &authors {
                        self.add_consent(
                            id,
                            holder,
                            Consent { author, is_from_account: false, record },
                        );
                    }
                }
            }
        }
        if let Some(account) = self.lone_account(id, tokens) {
            self.speak_for_owner(id, account, &opt_ins);
        }
        Ok(())
    }

    /// Returns the account of a request that names no address or number, if it may have links.
    fn lone_account<'t>(
        &self,
        id: NamespaceId,
        tokens: &'t [SubjectToken],
    ) -> Option<&'t [SubjectToken]> {
        let mut owners = self.ends(id, tokens).into_iter().filter(|end| end.kind <= Kind::Phone);
        let account = owners.next().filter(|end| end.kind == Kind::Account)?.tokens;
        (owners.next().is_none() && self.may_have_links(id, account)).then_some(account)
    }

    /// Returns whether repeating an account's opt-in would extend it to an address or number.
    pub(super) fn would_speak_anew(
        &self,
        web: &Web,
        tokens: &[SubjectToken],
        opt_in: &Statement,
    ) -> bool {
        let account =
            self.lone_account(web.namespace, tokens).and_then(|all| web.find(all[0].token));
        account.into_iter().flat_map(|account| web.spoken_for(account)).any(|id| {
            let mut spoken = web.people[id].choices.iter().filter(|one| one.is_from_account());
            !spoken.any(|one| one.record.revision() == opt_in.revision())
                && !self.awaits_confirmation(web.namespace, &web.tokens(self, id), opt_in)
        })
    }

    fn speak_for_owner(
        &mut self,
        id: NamespaceId,
        account: &[SubjectToken],
        opt_ins: &[Statement],
    ) {
        let web = self.web(id, account);
        for latest in web.spoken_for(web.named[0]) {
            let tokens = web.tokens(self, latest);
            let Some(holder) = tokens.first() else { continue };
            for &record in opt_ins {
                if !self.awaits_confirmation(id, &tokens, &record) {
                    let author = account[0].token.bytes;
                    self.add_consent(id, holder, Consent { author, is_from_account: true, record });
                }
            }
        }
    }

    /// Ends rule 5 between the first token and each of the others, unless they are still linked.
    pub fn end_opt_ins_of_unlinked_accounts(&mut self, id: NamespaceId, tokens: &[SubjectToken]) {
        let starts = tokens.iter().map(|one| (id, vec![one.clone()])).collect();
        let web = self.web_around(id, &starts, Depth::Stored);
        let Some((&first, others)) = web.named.split_first() else { return };
        let is_linked = |other| web.edges_of(first).any(|e| web.find(e.to.token) == Some(other));
        let separate = others.iter().filter(|other| !is_linked(**other));
        let family = self.family(id);
        for (holder, account) in separate.flat_map(|&other| [(first, other), (other, first)]) {
            for token in web.spellings_of(holder).map(|one| one.subject.token) {
                let is_ended = |one: &Consent| {
                    one.is_from_account
                        && web.find(Token { bytes: one.author, ..token }) == Some(account)
                };
                for key in family.iter().map(|id| Key::new(*id, token)) {
                    self.records.update_tied(key, |of| of.consents.retain(|one| !is_ended(one)));
                }
            }
        }
    }

    /// Returns the tokens around some identifiers for which an account has opted in.
    pub fn spoken_for_around(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Vec<(Namespace, SubjectToken)> {
        let mut all = Vec::new();
        let Ok(home) = self.namespaces.id(namespace) else { return all };
        for id in self.family(home) {
            self.for_each_affected(id, &vec![(home, tokens.to_vec())], |web, one| {
                if web.people[one].choices.iter().any(Choice::is_from_account) {
                    let token = web.tokens(self, one).into_iter().next();
                    all.extend(self.namespaces.name(id).cloned().zip(token));
                }
            });
        }
        all
    }

    fn awaits_confirmation(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
        opt_in: &Statement,
    ) -> bool {
        let stored = tokens.iter().map(|one| self.records.get(&Key::new(id, one.token)));
        let mut asked = stored.flat_map(SubjectRecords::awaited);
        asked.any(|one| self.narrower(one.purpose(), opt_in.purpose()).is_some())
    }

    /// Stores a consent, unless the same author has a newer one.
    fn add_consent(&mut self, id: NamespaceId, holder: &SubjectToken, new: Consent) {
        let key = Key::new(id, holder.token);
        let mut tied = self.records.owned_tied(&key, holder);
        let slot = |one: &Consent| (one.author, one.is_from_account, one.record.purpose());
        let all = &mut tied.consents;
        all.retain(|old| {
            slot(old) != slot(&new) || old.record.stated_at() > new.record.stated_at()
        });
        if all.iter().all(|old| slot(old) != slot(&new)) {
            all.push(new);
        }
        all.drain(..all.len().saturating_sub(limits::MAX_AUTHORED_CONSENTS));
        self.records.set_tied(key, tied.view());
    }
}

impl Web {
    /// Returns the address and the number for which an account speaks.
    fn spoken_for(&self, account: Id) -> impl Iterator<Item = Id> {
        let people = &self.people;
        let speaks = people[account].is_personal() && !people[account].is_household;
        let latest = [Kind::Email, Kind::Phone]
            .into_iter()
            .filter_map(move |kind| self.latest(account, kind));
        latest.filter(move |id| {
            speaks
                && (people[*id].is_personal()
                    || people[*id].role == Role::Attached && self.is_exclusive(*id))
        })
    }

    /// Returns the identifier of a kind that was last named with an account. Requests come before
    /// imports.
    fn latest(&self, account: Id, kind: Kind) -> Option<Id> {
        let linked = |edge: &Edge| {
            self.find(edge.to.token).filter(|id| self.people.linked(account).any(|one| one == *id))
        };
        let edges =
            self.edges_of(account).filter(|edge| edge.kind == kind && linked(edge).is_some());
        // Neither a ring nor a list records the order of its links.
        let order = |edge: &Edge| edge.revision.filter(|_| !edge.is_imported);
        let rank =
            |edge: &&Edge| (!edge.is_imported, edge.namespace == self.namespace, order(edge));
        let latest = edges.clone().max_by_key(rank)?;
        let mut rivals = edges.filter(|edge| rank(edge) == rank(&latest));
        let is_certain =
            order(latest).is_some() || rivals.all(|edge| linked(edge) == linked(latest));
        if is_certain { linked(latest) } else { None }
    }
}
