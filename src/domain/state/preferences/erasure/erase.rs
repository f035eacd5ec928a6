//! Erases people, and tracks the removal of their events. See `docs/design/erasure.md`.

use std::collections::BTreeSet;

use smallvec::SmallVec;

use super::erased::{Erased, RemovalProgress};
use super::scope::ErasureScope;
use crate::IdentifierType;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{
    Companions, Key, Layer, Pointer, Statement, StatementKind,
};
use crate::{
    CommandOutcome, Detail, ErasePerson, Event, EventKind, Feature, Millis, Namespace, PurposeName,
    Recorded, Rejection, Removal, Reply, Revision, Signal, SubjectToken, Token, TokensByNamespace,
    erasure::ErasedEvidence,
    event::EventToken,
    limits,
    person_erasure::Erasure,
    registry::PurposeId,
    state::{State, apply::Apply, fold::inconsistent, registry::NamespaceId},
};

impl State {
    pub fn removal_progress(&self) -> RemovalProgress {
        self.erasures.progress
    }

    /// Returns whether an identifier was ever erased in a namespace or in its parent.
    pub(crate) fn was_erased(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let parent = self.namespaces.parent(namespace);
        let own = self
            .stored_tokens(namespace, tokens)
            .into_iter()
            .map(|token| Key::new(namespace, token));
        let in_parent = tokens
            .iter()
            .filter_map(|subject| Some(Key::new(parent?, subject.in_parent(parent?.0)?.token)));
        own.chain(in_parent).any(|key| self.erasures.get(&key).is_some())
    }

    /// Returns whether a token was erased and has not opted in since.
    pub(crate) fn is_forgotten(&self, partition: NamespaceId, token: Token) -> bool {
        let key = Key::new(self.namespaces.owner(partition), token);
        self.erasures.get(&key).is_some() && !self.records.get(&key).iter().any(Statement::opts_in)
    }

    /// Like [`Self::is_forgotten`], for a child's and its parent's token of one identifier.
    pub(crate) fn is_forgotten_under(
        &self,
        id: NamespaceId,
        tokens: impl Iterator<Item = Token>,
    ) -> bool {
        let keys: SmallVec<_, 2> = tokens.map(|token| Key::new(id, token)).collect();
        keys.iter().any(|key| self.erasures.get(key).is_some())
            && !keys.iter().any(|key| self.records.get(key).iter().any(Statement::opts_in))
    }

    /// Returns whether a token is forgotten, and its erasure is not older than `at`.
    pub(crate) fn is_forgotten_since(&self, id: NamespaceId, token: Token, at: Millis) -> bool {
        let erased = self.erasures.get(&Key::new(id, token));
        erased.is_some_and(|erased| erased.revision > 0 && erased.at >= at)
            && self.is_forgotten(id, token)
    }

    /// Returns an erasure's scope. Fails if it differs from the scope that the caller confirmed.
    pub fn confirmed_scope(&self, erase: &ErasePerson) -> Result<ErasureScope, Rejection> {
        let scope = self.erasure_scope(erase)?;
        if ![0, scope.digest()].contains(&erase.scope_digest) {
            return Err(Rejection::ErasureScopeChanged);
        }
        Ok(scope)
    }

    pub fn fold_erasure(&mut self, event: &Event, erasure: &Erasure) -> Result<(), Rejection> {
        let key = self.erased_key(event)?;
        let opt_out = if event.from_parent {
            self.erasures.get(&key).map_or(0, |before| before.opt_out)
        } else {
            self.forget_choices(key, event);
            if self.supports(Feature::ErasedReasons)
                && let Some(namespace) = &event.namespace
            {
                self.forget_reasons(namespace, key.token());
            }
            0
        };
        let kind = StatementKind::Erasure;
        let mut record =
            Statement::new(PurposeId::ROOT, kind, event.id, event.revision, event.received_at);
        if erasure.is_shared {
            record.set_companions(Companions::ALL);
        }
        self.records.put(key, record);
        if self.supports(Feature::IdSpellings) {
            // An ID with other leading zeros must be able to repeat its opt-in after this opt-out.
            self.track_opt_out(event.received_at);
        }
        self.mark_erased(key, event, erasure, opt_out);
        Ok(())
    }

    pub fn erased_key(&self, event: &Event) -> Result<Key, Rejection> {
        let (Some(namespace), [token], None) = (&event.namespace, &event.tokens[..], &event.list)
        else {
            return inconsistent("an erasure must have a namespace and one token");
        };
        Ok(Key::new(self.namespaces.id(namespace)?, token.subject.token))
    }

    /// Adds a token to the table of erasures. See [`Erased`] for `opt_out`.
    pub fn mark_erased(&mut self, key: Key, event: &Event, erasure: &Erasure, opt_out: Revision) {
        let (revision, at) = if event.from_parent {
            self.erasures.get(&key).map_or((0, Millis(0)), |own| (own.revision, own.at))
        } else {
            (event.revision, event.received_at)
        };
        self.erasures.insert(key.namespace(), key.token(), Erased { revision, at, opt_out });
        let progress = &mut self.erasures.progress;
        if erasure.is_first {
            if progress.pending() == 0 {
                progress.pending_since = event.received_at;
            }
            progress.erasures += 1;
        }
    }

    /// Like [`Self::forget`], but keeps the token's pointers, its mark and its own opt-out of `*`,
    /// which new links still inherit.
    fn forget_choices(&mut self, key: Key, event: &Event) {
        let records = self.records.get(&key);
        let own = records.opt_outs(PurposeId::ROOT, false).filter(|record| {
            record.layer() != Layer::Inherited && self.is_inheritable(&key, record)
        });
        let is_revoked = |newest: &Statement| {
            records
                .at(PurposeId::ROOT)
                .is_some_and(|own| own.opts_in() && own.stated_at() >= newest.last_stated())
        };
        let own = Statement::newest(own)
            .filter(|newest| !is_revoked(newest))
            .map(|own| own.with_kind(StatementKind::Kept).rewritten(event, own.stated_at()));
        let pointers: Vec<Pointer> =
            records.pointers().filter(|pointer| !pointer.is_connector()).copied().collect();
        let mark = records.mark();
        self.forget(key.namespace(), key.token());
        for pointer in pointers {
            self.records.put_pointer(key, pointer);
        }
        if let Some(mark) = mark {
            self.records.put_mark(key, mark);
        }
        if let Some(own) = own {
            self.records.put(key, own);
        }
    }

    /// Deletes a token's records, links, attachments and region in a namespace and its lists.
    pub fn forget(&mut self, id: NamespaceId, token: Token) {
        let is_current = self.supports(Feature::LatestWish);
        if is_current {
            self.forget_ties(id, token);
        }
        let others = self.linked_to(id, token);
        for other in &others {
            if self.connected_by(&other.key).any(|end| end == token) {
                self.clear_connector(other.key);
                if self.supports(Feature::OneCustomer) {
                    self.note_reused_numbers(id, self.namespaces.subject(*other).as_slice());
                }
            }
        }
        self.detach(id, token);
        for partition in self.link_partitions(id, token) {
            if let Some(one) = self.records.linked(Key::new(partition, token)) {
                self.records.unlink(one);
            }
        }
        if !is_current {
            self.adopt_legacy_copies(id, token, &others);
        }
        // A slot that another namespace has reused may still have this namespace's tombstones.
        let own = self.records.of_token(token).filter(|(slot, records)| {
            let mut owners =
                records.all().map(|record| self.namespaces.owner_at(*slot, record.revision()));
            self.namespaces.owner(*slot) == id || owners.all(|owner| owner == id)
        });
        for partition in own.map(|(slot, _)| slot).chain([id]).collect::<Vec<_>>() {
            self.records.remove(Key::new(partition, token));
        }
        self.pending_repeats.forget(Key::new(id, token));
    }

    fn forget_ties(&mut self, id: NamespaceId, token: Token) {
        let own = [SubjectToken::new(IdentifierType::NONE, token)];
        let web = self.web(id, &own);
        // A request that names only such a number could still be the erased person's.
        let (people, erased) = (&web.people, web.named[0]);
        let shared = people
            .linked(erased)
            .filter(|other| people[erased].is_personal() && people.users(*other).len() > 1);
        let shared: Vec<_> = shared.flat_map(|other| web.tokens(self, other)).collect();
        self.note_reused_numbers(id, &shared);
        self.untie(id, &own, false);
        let keys: Vec<_> = self.records.ties_of(token).into_iter().map(|(key, _)| key).collect();
        for key in keys.into_iter().filter(|key| self.namespaces.owner(key.namespace()) == id) {
            self.records.untie(key, |_| true);
            self.records.update_tied(key, |tied| tied.consents.clear());
        }
    }

    pub fn fold_removal(&mut self, event: &Event, removal: &Removal) -> Result<(), Rejection> {
        let progress = &mut self.erasures.progress;
        let is_earlier = |revision: &Revision| (1..event.revision).contains(revision);
        if !removal.revisions.iter().all(is_earlier) || removal.completes > progress.erasures {
            return inconsistent("a removal refers to later events");
        }
        if removal.completes > 0 {
            progress.completed_at = event.revision;
        }
        if removal.completes > progress.completed {
            (progress.completed, progress.pending_since) = (removal.completes, removal.scanned_at);
        }
        Ok(())
    }
}

impl Apply<'_> {
    pub fn erase_person(&mut self, erase: &ErasePerson) -> Reply {
        let scope = self.state.confirmed_scope(erase)?;
        let kept = self.state.evidence_of_others(erase, &scope)?;
        let id = self.state.namespaces.id(&erase.namespace)?;
        let children = self.state.denied_in_children(id, erase);
        let first = if self.state.supports(Feature::LatestWish) {
            let namespaces = &self.state.namespaces;
            let starts =
                scope.0.iter().map(|(name, tokens)| Ok((namespaces.id(name)?, tokens.clone())));
            let starts = starts.collect::<Result<_, Rejection>>()?;
            self.remove_around(starts, None, |apply| {
                apply.record_erasure(erase, &scope, &children, &kept)
            })?
        } else {
            let before = self.begin_removal(Graph::unshared(self.state, id, &[], &scope.0))?;
            let first = self.record_erasure(erase, &scope, &children, &kept)?;
            self.finish_removal(before, None)?;
            first
        };
        first.map(CommandOutcome::Preference).ok_or(Rejection::IdentifiersRequired)
    }

    /// Erases the tokens in `scope` and their evidence, except the `kept` revisions. The tokens in
    /// `children` are only opted out. Returns the first event.
    pub fn record_erasure(
        &mut self,
        erase: &ErasePerson,
        scope: &ErasureScope,
        children: &TokensByNamespace,
        kept: &BTreeSet<Revision>,
    ) -> Result<Option<Recorded>, Rejection> {
        for (namespace, tokens) in &scope.0 {
            for subject in tokens {
                self.destroy_evidence(namespace, subject, tokens, kept)?;
            }
        }
        let shared = self.state.shared_among(scope.0.iter().chain(children))?;
        let mut first = None;
        for ((namespace, tokens), from_parent) in
            scope.0.iter().map(|own| (own, false)).chain(children.iter().map(|child| (child, true)))
        {
            for subject in tokens {
                let is_first = first.is_none();
                let erasure = Erasure {
                    is_first,
                    counts: if is_first { erase.counts } else { None },
                    other_identifiers: if is_first { erase.other_identifiers } else { 0 },
                    is_shared: shared.contains(&(namespace, subject.token)),
                };
                let previous =
                    from_parent.then(|| self.state.last_revision(namespace, &subject.token));
                let event = Event {
                    id: if is_first { self.command.event_id } else { self.derived_id() },
                    namespace: Some(namespace.clone()),
                    tokens: vec![EventToken {
                        subject: subject.without_parent(),
                        previous: previous.unwrap_or(0),
                    }],
                    purposes: vec![PurposeName::root()],
                    signal: Signal::Operator,
                    from_parent,
                    ..self.event(EventKind::OptOut, Detail::Erasure(erasure))
                };
                let recorded = Recorded::changed_by(&event);
                self.record(event)?;
                first = first.or(Some(recorded));
            }
        }
        Ok(first)
    }

    /// Destroys the evidence keys of one of the `covered` tokens. The events tell backups to drop
    /// their copies.
    fn destroy_evidence(
        &mut self,
        namespace: &Namespace,
        subject: &SubjectToken,
        covered: &[SubjectToken],
        kept: &BTreeSet<Revision>,
    ) -> Result<(), Rejection> {
        let id = self.state.namespaces.id(namespace)?;
        let tokens = vec![subject.clone()];
        let mut revisions = self.state.evidence.revisions_of(id, &tokens);
        revisions.retain(|revision| !kept.contains(revision));
        // People share devices, so evidence that names another identifier may be someone else's.
        if subject.identifier_type.is_device() {
            revisions.retain(|revision| {
                let is_covered = |token: &Token| {
                    let erased = self.state.erasures.get(&Key::new(id, *token));
                    covered.iter().any(|one| one.token == *token)
                        || erased.is_some_and(|erased| erased.revision > *revision)
                };
                let entry = self.state.evidence.get(*revision);
                entry.is_some_and(|entry| entry.tokens.iter().all(is_covered))
            });
        }
        if std::mem::take(&mut self.state.evidence.stray) || !revisions.is_empty() {
            self.state.evidence.stale += 1;
        }
        for revisions in revisions.chunks(limits::MAX_ERASURES_PER_REQUEST) {
            let erased = ErasedEvidence { tokens: tokens.clone(), revisions: revisions.to_vec() };
            self.record(Event {
                id: self.derived_id(),
                namespace: Some(namespace.clone()),
                ..self.event(EventKind::EvidenceErased, Detail::ErasedEvidence(Box::new(erased)))
            })?;
            for revision in revisions {
                self.state.evidence.remove(*revision);
            }
            self.state.evidence.erased_at = self.state.revision;
        }
        Ok(())
    }

    pub fn remove_events(&mut self, removal: &Removal) -> Reply {
        self.record(
            self.event(EventKind::EventsRemoved, Detail::Removal(Box::new(removal.clone()))),
        )?;
        self.state.forget_replies(&removal.revisions);
        Ok(self.done())
    }
}
