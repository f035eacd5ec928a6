//! Erases people, and tracks the removal of their events. See `docs/design/erasure.md`.

use sha2::{Digest as _, Sha256};

use super::super::people::links::Identifier;
use super::super::store::record::{Key, Record, RecordKind};
use super::erased::{Erased, RemovalProgress};
use crate::{
    CommandOutcome, Detail, ErasePerson, Event, EventKind, Feature, Millis, Namespace, PurposeName,
    Recorded, Rejection, Removal, Reply, Revision, Signal, SubjectToken, Token, TokenRole,
    TokensByNamespace,
    erasure::ErasedEvidence,
    event::EventToken,
    limits,
    person_erasure::Erasure,
    state::{State, apply::Apply, fold::inconsistent, registry::NamespaceId},
};

/// The tokens that an erasure covers, by namespace.
pub struct ErasureScope(pub TokensByNamespace);

impl ErasureScope {
    /// Returns a nonzero value that changes with the scope.
    pub fn digest(&self) -> u64 {
        let mut hash = Sha256::new();
        for (namespace, tokens) in &self.0 {
            hash.update(namespace.as_str());
            for subject in tokens {
                hash.update(subject.token.to_bytes());
            }
        }
        let bytes = hash.finalize();
        u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default()) | 1
    }
}

impl State {
    pub fn removal_progress(&self) -> RemovalProgress {
        self.erasures.progress
    }

    /// Returns whether an identifier was ever erased in a namespace or in its parent.
    pub(crate) fn was_erased(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let parent = self.namespaces.parent(namespace);
        let keys = tokens.iter().flat_map(|subject| {
            let above = parent.and_then(|id| Some(Key::new(id, subject.in_parent(id.0)?.token)));
            above
                .into_iter()
                .chain([Key::new(namespace, subject.token)])
        });
        { keys }.any(|key| self.erasures.get(&key).is_some())
    }

    /// Returns whether a token was erased and has not opted in since.
    pub(crate) fn is_forgotten(&self, partition: NamespaceId, token: Token) -> bool {
        let key = Key::new(self.namespaces.owner(partition), token);
        self.erasures.get(&key).is_some() && !self.records.get(&key).iter().any(Record::opts_in)
    }

    /// Fails if the cluster's feature level does not support erasures.
    pub fn check_erasure_support(&self) -> Result<(), Rejection> {
        if self.supports(Feature::Erasure) {
            return Ok(());
        }
        Err(Rejection::FeatureLevelNeeded {
            needed: Feature::Erasure.level(),
        })
    }

    pub fn erasure_scope(&self, erase: &ErasePerson) -> Result<ErasureScope, Rejection> {
        let related = erase.related.iter().map(|(name, tokens)| (name, tokens));
        let mut scope = Vec::new();
        for (namespace, named) in [(&erase.namespace, &erase.tokens)]
            .into_iter()
            .chain(related)
        {
            let id = self.namespaces.id(namespace)?;
            scope.push((
                namespace.clone(),
                self.covered_tokens(id, named, erase.linked),
            ));
        }
        Ok(ErasureScope(scope))
    }

    /// Returns the named tokens, followed by the linked ones if `with_linked` is set.
    fn covered_tokens(
        &self,
        id: NamespaceId,
        named: &[SubjectToken],
        with_linked: bool,
    ) -> Vec<SubjectToken> {
        // Other people can have the same last digits.
        let named = named
            .iter()
            .filter(|subject| subject.role != TokenRole::PhoneSuffix);
        let mut tokens: Vec<SubjectToken> =
            named.clone().map(SubjectToken::without_parent).collect();
        let mut linked: Vec<SubjectToken> = Vec::new();
        let found = named.flat_map(|subject| self.linked_to(id, subject.token));
        for other in found.filter_map(|one| self.namespaces.subject(one)) {
            if !tokens
                .iter()
                .chain(&linked)
                .any(|subject| subject.token == other.token)
            {
                linked.push(other);
            }
        }
        // A hash names only one of an identifier's tokens. An alternate token belongs to a named
        // identifier if the person has no other identifier of its type.
        let is_named = |alternate: &SubjectToken| {
            let has_type =
                |subject: &&SubjectToken| subject.identifier_type == alternate.identifier_type;
            tokens.iter().any(|subject| has_type(&subject))
                && linked
                    .iter()
                    .filter(has_type)
                    .all(|subject| subject.role != TokenRole::Primary)
        };
        let covered = linked
            .iter()
            .filter(|subject| with_linked || is_named(subject));
        let covered: Vec<SubjectToken> = covered.cloned().collect();
        tokens.extend(covered);
        tokens
    }

    /// Returns the other identifiers of a token's person, whichever types the namespace links now.
    fn linked_to(&self, id: NamespaceId, token: Token) -> Vec<Identifier> {
        let partition = self.link_partitions(id, token).first().copied();
        let one = partition.and_then(|partition| self.records.linked(Key::new(partition, token)));
        let mut person =
            one.map_or_else(Vec::new, |one| self.person(one.in_partition(id)).into_vec());
        person.retain(|other| other.key.token() != token);
        person
    }

    pub fn fold_erasure(&mut self, event: &Event, erasure: &Erasure) -> Result<(), Rejection> {
        let (Some(namespace), [token], None) = (&event.namespace, &event.tokens[..], &event.list)
        else {
            return inconsistent("an erasure must have a namespace and one token");
        };
        let (id, token) = (self.namespaces.id(namespace)?, token.subject.token);
        let root = self.purpose_id(&PurposeName::root())?;
        let (revision, at) = (event.revision, event.received_at);
        // If the person has opted out of `*` themselves, that still propagates to new links.
        let key = Key::new(id, token);
        let is_own = |record: &Record| record.opts_out() && !self.erasures.wrote(&key, record);
        // A child keeps its links, and the record's new date must not cancel their consents.
        let is_revoked_by_link = |own: &Record| {
            self.linked_to(id, token).iter().any(|other| {
                let records = self.records.get(&other.in_partition(id).key);
                records.iter().any(|record| record.revokes(own))
                    && !records.is_opted_out(&self.registry, root)
            })
        };
        let propagates =
            |own: &Record| is_own(own) && !(event.from_parent && is_revoked_by_link(own));
        let own = self.records.get(&key).at(root);
        let opt_out = if own.is_some_and(propagates) {
            0
        } else {
            revision
        };
        if !event.from_parent {
            self.forget(id, token);
        }
        let record = Record::new(root, RecordKind::OptOut, event.id, revision, at);
        self.records.put(key, record);
        let own = self.erasures.get(&key);
        let (erased, erased_at) = match (event.from_parent, own) {
            (false, _) => (revision, at),
            (true, own) => own.map_or((0, Millis(0)), |own| (own.revision, own.at)),
        };
        self.erasures.insert(
            id,
            token,
            Erased {
                revision: erased,
                at: erased_at,
                opt_out,
            },
        );
        let progress = &mut self.erasures.progress;
        if erasure.is_first {
            if progress.pending() == 0 {
                progress.pending_since = at;
            }
            progress.erasures += 1;
        }
        Ok(())
    }

    /// Deletes a token's records, links and region in a namespace and its lists. The opt-outs that
    /// linked identifiers inherited become their own.
    fn forget(&mut self, id: NamespaceId, token: Token) {
        let others = self.linked_to(id, token);
        for partition in self.link_partitions(id, token) {
            if let Some(one) = self.records.linked(Key::new(partition, token)) {
                self.records.unlink(one);
            }
        }
        let mut adopted = Vec::new();
        for other in &others {
            let person = self.linked_to(id, other.key.token());
            let person: Vec<Token> = person.iter().map(|one| one.key.token()).collect();
            // The source of a copy may also have been linked only through the erased token.
            let before = others.iter().map(|one| one.key.token()).chain([token]);
            let separated: Vec<Token> = before.filter(|one| !person.contains(one)).collect();
            for (partition, records) in self.records_by_partition(id, other.key.token()) {
                let is_source = |source: Token, copy: &Record| {
                    let records = self.records.get(&Key::new(partition, source));
                    let record = records.selected(copy.selector());
                    record.is_some_and(|record| !record.kind().is_linked())
                };
                let loses_source = |copy: &&Record| {
                    separated.iter().any(|source| is_source(*source, copy))
                        || !person.iter().any(|source| is_source(*source, copy))
                };
                let copies = records.iter().filter(|record| record.kind().is_linked());
                let key = other.in_partition(partition).key;
                adopted.extend(
                    copies
                        .filter(loses_source)
                        .map(|copy| (key, copy.into_direct())),
                );
            }
        }
        for (key, record) in adopted {
            self.records.put(key, record);
        }
        // A slot that another namespace has reused may still have this namespace's tombstones.
        let own = self.records.of_token(token).filter(|(slot, records)| {
            let mut owners = records
                .all()
                .map(|record| self.namespaces.owner_at(*slot, record.revision()));
            self.namespaces.owner(*slot) == id || owners.all(|owner| owner == id)
        });
        for partition in own.map(|(slot, _)| slot).chain([id]).collect::<Vec<_>>() {
            self.records.remove(Key::new(partition, token));
        }
        self.pending_repeats.forget(Key::new(id, token));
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
        let scope = self.state.erasure_scope(erase)?;
        if ![0, scope.digest()].contains(&erase.scope_digest) {
            return Err(Rejection::ErasureScopeChanged);
        }
        let parent = self.state.namespaces.id(&erase.namespace)?;
        let children = erase.children.iter();
        // The tokens of a linked identifier cannot be converted, so follow the child's own links.
        let has_linked = scope
            .0
            .iter()
            .take(1)
            .any(|(_, tokens)| erase.linked && tokens.len() > erase.tokens.len());
        let children = children.filter_map(|(name, tokens)| {
            let id = self.state.child(parent, name)?;
            Some((
                name.clone(),
                self.state.covered_tokens(id, tokens, has_linked),
            ))
        });
        let children: TokensByNamespace = children.collect();
        for (namespace, tokens) in &scope.0 {
            tokens
                .iter()
                .try_for_each(|subject| self.destroy_evidence(namespace, subject, tokens))?;
        }
        let mut first = None;
        for ((namespace, tokens), from_parent) in scope
            .0
            .iter()
            .map(|own| (own, false))
            .chain(children.iter().map(|child| (child, true)))
        {
            for subject in tokens {
                let is_first = first.is_none();
                let erasure = Erasure {
                    is_first,
                    counts: erase.counts.filter(|_| is_first),
                    other_identifiers: if is_first { erase.other_identifiers } else { 0 },
                };
                let previous =
                    from_parent.then(|| self.state.last_revision(namespace, &subject.token));
                let event = Event {
                    id: if is_first {
                        self.command.event_id
                    } else {
                        self.derived_id()
                    },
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
        first
            .map(CommandOutcome::Preference)
            .ok_or(Rejection::IdentifiersRequired)
    }

    /// Destroys the evidence keys of one of the `covered` tokens. The events tell backups to drop
    /// their copies.
    fn destroy_evidence(
        &mut self,
        namespace: &Namespace,
        subject: &SubjectToken,
        covered: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let (id, tokens) = (self.state.namespaces.id(namespace)?, vec![subject.clone()]);
        let mut revisions = self.state.evidence.revisions_of(id, &tokens);
        // People share devices, so evidence that names another identifier may be someone else's.
        if matches!(subject.identifier_type.as_str(), "device" | "ctv") {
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
            let erased = ErasedEvidence {
                tokens: tokens.clone(),
                revisions: revisions.to_vec(),
            };
            self.record(Event {
                id: self.derived_id(),
                namespace: Some(namespace.clone()),
                ..self.event(
                    EventKind::EvidenceErased,
                    Detail::ErasedEvidence(Box::new(erased)),
                )
            })?;
            for revision in revisions {
                self.state.evidence.remove(*revision);
            }
            self.state.evidence.erased_at = self.state.revision;
        }
        Ok(())
    }

    pub fn remove_events(&mut self, removal: &Removal) -> Reply {
        self.record(self.event(
            EventKind::EventsRemoved,
            Detail::Removal(Box::new(removal.clone())),
        ))?;
        self.state.forget_replies(&removal.revisions);
        Ok(self.done())
    }
}
