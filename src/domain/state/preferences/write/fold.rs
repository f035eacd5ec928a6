//! Updates records and links from a preference event. This runs for new events and also when a
//! state is rebuilt from the journal.

use smallvec::SmallVec;

use crate::Token;
use crate::state::State;
use crate::state::preferences::store::record::{
    Companions, Key, Selector, Statement, StatementKind,
};
use crate::state::preferences::store::record::{Layer, Record};
use crate::state::preferences::store::records::{Records, SubjectRecords};
use crate::state::registry::NamespaceId;
use crate::{
    change::Mark,
    command::{Change, Signal},
    event::{Derivation, Event, EventKind, ListRef},
    feature::Feature,
    ids::Millis,
    names::Namespace,
    registry::{PurposeId, Registry},
    rejection::Rejection,
    token::SubjectToken,
};

impl State {
    pub fn fold_preference(&mut self, event: &Event) -> Result<(), Rejection> {
        let tokens = event.tokens.iter().map(|token| &token.subject);
        let partition = self.namespaces.partition_of(event)?;
        let owner = self.namespaces.owner(partition);
        let naming = self.naming(owner, event);
        if naming.with_person.is_some() {
            let is_own = |partition| self.namespaces.owner(partition) == owner;
            self.records.end_notices(&self.registry, event, &is_own);
        }
        self.records.fold(&self.registry, (owner, partition), event, tokens, &naming)?;
        if let Some(named) = &naming.opt_in
            && naming.with_person.is_none()
            && SubjectToken::identifiers(named).count() == 1
            && self.looks_shared(owner, named)
        {
            self.note_reused_numbers(owner, named);
        }
        let opts_out = matches!(event.kind, EventKind::OptOut | EventKind::Preferences);
        let is_probe = event.namespace.as_ref().is_some_and(Namespace::is_probe);
        if opts_out && is_statement(event) && !is_probe {
            self.track_opt_out(event.received_at);
        }
        if let Some(at) = event.opted_in_at() {
            self.track_opt_in(at);
        }
        if event.signal == Signal::Unconfirmed && self.supports(Feature::PendingOptIns) {
            self.fold_pending(partition, event)?;
        }
        if event.kind == EventKind::Released && partition != owner {
            self.detach_unlisted(partition, event);
        }
        if is_statement(event) {
            // Identifiers that appear in the same request belong to the same person, so link them.
            let tokens = || event.tokens.iter().map(|one| one.subject.clone()).collect::<Vec<_>>();
            if event.tokens.len() > 1 {
                self.link_named(partition, &tokens(), event);
            }
            if event.opted_in_at().is_some() && self.supports(Feature::LatestWish) {
                self.fold_authors(owner, event, &tokens())?;
            }
            self.fold_region(event)?;
        }
        Ok(())
    }

    pub fn naming(&self, id: NamespaceId, event: &Event) -> Naming {
        let with_person = self.supports(Feature::LatestWish).then(|| {
            if event.derivation.is_some() || event.kind == EventKind::OptIn {
                return SmallVec::new();
            }
            let tokens: SmallVec<_, 4> = event.subjects().cloned().collect();
            let mut named = self.named_with_person(id, &tokens);
            if event.list.is_none() && event.signal != Signal::Gpc {
                for SubjectToken { token, .. } in &tokens {
                    if !named.contains(token) && self.keeps_author(id, event, &tokens, *token) {
                        named.push(*token);
                    }
                }
            }
            named
        });
        Naming { opt_in: self.named_by_opt_in(id, event), with_person }
    }

    /// Returns whether a person's own address or account has an opt-out that is not anonymous. A
    /// repeat has no event and cannot make it so, and therefore neither does a new opt-out.
    fn keeps_author(
        &self,
        id: NamespaceId,
        event: &Event,
        all: &[SubjectToken],
        token: Token,
    ) -> bool {
        let own = self.records.get(&Key::new(id, token));
        let purposes = event.purposes.iter().filter_map(|name| self.registry.id(name));
        let mut earlier = purposes.flat_map(|purpose| own.opt_outs(purpose, false));
        earlier
            .any(|one| one.layer() <= Layer::Separate && one.companions() == Some(Companions::ALL))
            && !self.web(id, all).may_be_shared(token)
    }

    /// Returns the tokens beside which a write names a personal identifier.
    pub fn named_with_person(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> SmallVec<Token, 4> {
        let all = SubjectToken::identifiers(tokens);
        if all.clone().count() < 2 {
            return SmallVec::new();
        }
        let is_personal = |one: &&[SubjectToken]| {
            self.main_type(id, one.iter()).is_some_and(|name| self.is_personal(id, name))
                && self.mark(id, one) == Mark::Personal
                && !self.is_crowd(id, one)
        };
        let persons: SmallVec<_, 2> =
            all.clone().filter(is_personal).map(|one| one[0].token).collect();
        let others = all.filter(|one| persons.iter().any(|person| *person != one[0].token));
        others.flatten().map(|one| one.token).collect()
    }

    /// Returns the tokens from which the companions of an event's opt-ins follow, if it has any.
    pub fn named_by_opt_in(&self, id: NamespaceId, event: &Event) -> Option<Vec<SubjectToken>> {
        if event.opted_in_at().is_none() || !self.supports(Feature::DecidingTypes) {
            return None;
        }
        let tokens: Vec<_> = event.tokens.iter().map(|token| token.subject.clone()).collect();
        let is_nobody = |one: &[SubjectToken]| {
            self.supports(Feature::LatestWish)
                && self.main_type(id, one.iter()).is_some_and(|name| !self.is_personal(id, name))
        };
        let real = SubjectToken::identifiers(&tokens)
            .filter(|one| self.mark(id, one) != Mark::Placeholder && !is_nobody(one));
        Some(real.flatten().cloned().collect())
    }

    /// Notes a double opt-in wherever an earlier preference kept it from being stored.
    fn fold_pending(&mut self, id: NamespaceId, event: &Event) -> Result<(), Rejection> {
        for update in Update::all(&self.registry, event)? {
            for named in &event.tokens {
                let key = Key::new(id, named.subject.token);
                let record = update.as_stated();
                if !self.records.get(&key).iter().any(|stored| *stored == record) {
                    self.records.put(key, record.with_kind(StatementKind::Pending));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a preference event comes from a request or a row, and needs no confirmation.
pub fn is_statement(event: &Event) -> bool {
    event.follows.is_none() && event.signal != Signal::Unconfirmed
}

/// The identifiers that determine the author of an event's statements.
pub struct Naming {
    /// The result of [`State::named_by_opt_in`].
    opt_in: Option<Vec<SubjectToken>>,
    /// The result of [`State::named_with_person`], or `None` below feature level 20.
    with_person: Option<SmallVec<Token, 4>>,
}

impl Records {
    /// Ends the notices that a new one replaces, including the copies that lists have from before
    /// feature level 20. `is_own` selects the namespace's partitions.
    pub fn end_notices(
        &mut self,
        registry: &Registry,
        event: &Event,
        is_own: &dyn Fn(NamespaceId) -> bool,
    ) {
        if !matches!(event.derivation, Some(Derivation::Inherited | Derivation::Lifted)) {
            return;
        }
        let is_replaced = |one: &Statement| {
            one.is_notice()
                && event.purposes.iter().any(|name| registry.id(name) == Some(one.purpose()))
        };
        let mut ended = Vec::new();
        for token in event.tokens.iter().map(|one| one.subject.token) {
            for (partition, records) in self.of_token(token).filter(|(id, _)| is_own(*id)) {
                let notices = records.all().filter_map(|record| match record {
                    Record::Statement(one) => Some(one),
                    Record::Tombstone(one) => one.lifted(),
                    Record::Pending(_) | Record::Pointer(_) | Record::Mark(_) => None,
                });
                ended.extend(
                    notices
                        .filter(|one| is_replaced(one))
                        .map(|one| (Key::new(partition, token), *one)),
                );
            }
        }
        for (key, notice) in ended {
            self.put(key, notice.with_kind(notice.kind().released()));
        }
    }

    /// Stores an opt-out by its date. It stays anonymous once any opt-out of its purpose may have
    /// been. Of browser signals, only the first counts.
    fn put_opt_out(
        &mut self,
        registry: &Registry,
        key: Key,
        mut new: Statement,
        is_anonymous: bool,
    ) {
        let own = self.get(&key);
        let earlier = own.opt_outs(new.purpose(), new.is_signal());
        let earlier = earlier.filter(|old| old.layer() <= Layer::Separate && !old.is_notice());
        let earlier = Statement::newest(earlier);
        let is_anonymous = match earlier {
            Some(first) if new.is_signal() && first.companions().is_some() => first.is_anonymous(),
            _ => {
                is_anonymous || earlier.is_some_and(|old| old.companions() != Some(Companions::ALL))
            }
        };
        let companions = if is_anonymous { Companions::NONE } else { Companions::ALL };
        new.set_companions(companions);
        if new.kind() != StatementKind::OptOut {
            return self.put(key, new);
        }
        let stated = own.selected(new.selector());
        let opt_in = stated.filter(|one| one.opts_in() && one.stated_at() > new.stated_at());
        match earlier {
            Some(mut newer) if newer.stated_at() > new.stated_at() => {
                if is_anonymous {
                    newer.set_companions(companions);
                    self.put(key, newer);
                }
                self.put(key, new.with_kind(StatementKind::Outranked).with_repeat(Millis(0)));
            }
            _ => {
                if let Some(old) = earlier.filter(|old| {
                    old.layer() == Layer::Separate && old.repeated_at() > new.stated_at()
                }) {
                    new = new.with_repeat(old.repeated_at());
                }
                match opt_in {
                    Some(_) => self.put(key, new.with_kind(StatementKind::Separate)),
                    None => self.put_statement(registry, key, new),
                }
            }
        }
    }

    /// Updates the records of `tokens` from a preference event. `partition` is the namespace
    /// `owner` or one of its lists.
    pub fn fold<'a>(
        &mut self,
        registry: &Registry,
        (owner, partition): (NamespaceId, NamespaceId),
        event: &Event,
        tokens: impl Iterator<Item = &'a SubjectToken>,
        naming: &Naming,
    ) -> Result<(), Rejection> {
        let updates = Update::all(registry, event)?;
        for subject in tokens {
            let key = Key::new(partition, subject.token);
            for update in &updates {
                let own = self.get(&key);
                if let Some(derivation) = event.derivation {
                    let mut record = update.derived_record(own, derivation);
                    let is_kept = matches!(derivation, Derivation::Kept | Derivation::KeptPart);
                    // A shared number must not pass on an opt-out kept from one of its users.
                    if is_kept && naming.with_person.is_some() && event.kind != EventKind::Released
                    {
                        let is_anonymous = event.from_parent;
                        record.set_companions(if is_anonymous {
                            Companions::NONE
                        } else {
                            Companions::KEPT
                        });
                    }
                    self.put(key, record);
                } else if update.applies(registry, own) {
                    let replaced = update.replaced(own);
                    let mut record = update.record(replaced, update.time(replaced));
                    // A newer opt-in keeps its expiry, and a revision that ties it to its
                    // request's opt-outs.
                    if naming.with_person.is_some()
                        && record.opts_in()
                        && record.stated_at() > update.stated_at
                        && replaced.is_some_and(|newer| {
                            newer.valid_until().or(record.valid_until()).is_some()
                                || own
                                    .iter()
                                    .any(|one| one.opts_out() && one.revision() == newer.revision())
                                    && !registry.outdates(newer.purpose(), newer.revision())
                        })
                    {
                        let trace = update.record(None, Millis(0));
                        self.put(key, trace.with_kind(StatementKind::Outranked));
                        continue;
                    }
                    let stated = || self.get(&Key::new(owner, subject.token));
                    update.attribute_to_imports(&mut record, own, stated);
                    if let Some(named) = &naming.opt_in
                        && record.opts_in()
                    {
                        // A backdated opt-in leaves the date of a newer one, and so its companions.
                        record.set_companions(match replaced {
                            Some(newer) if record.stated_at() > update.stated_at => {
                                newer.companions().unwrap_or(Companions::ALL)
                            }
                            _ => Companions::beside(named, subject),
                        });
                    }
                    match &naming.with_person {
                        Some(named)
                            if matches!(
                                record.kind(),
                                StatementKind::OptOut | StatementKind::SignalOptOut
                            ) =>
                        {
                            self.put_opt_out(
                                registry,
                                key,
                                record,
                                !named.contains(&subject.token),
                            );
                        }
                        Some(_) | None => self.put_statement(registry, key, record),
                    }
                }
            }
        }
        Ok(())
    }

    /// Stores a statement. An opt-in preserves the opt-out that it revokes, which others inherit.
    /// An opt-out preserves an opt-in that would still deny under an override.
    fn put_statement(&mut self, registry: &Registry, key: Key, mut record: Statement) {
        if let Some(&old) = self.get(&key).selected(record.selector()) {
            let can_deny = match old.kind() {
                StatementKind::OptIn => registry.outdates(old.purpose(), old.revision()),
                kind => matches!(kind, StatementKind::OptInUntil | StatementKind::Unconfirmed),
            };
            if record.opts_in() && old.kind() == StatementKind::OptOut {
                self.put(key, old.with_kind(StatementKind::Separate));
            } else if record.kind() == StatementKind::OptOut && can_deny {
                record = record.with_kind(StatementKind::Separate);
            }
        }
        self.put(key, record);
    }
}

/// The effect of an event on one purpose.
pub struct Update<'a> {
    event: &'a Event,
    purpose: PurposeId,
    kind: StatementKind,
    stated_at: Millis,
}

impl<'a> Update<'a> {
    /// Returns an update for each purpose of an event.
    pub fn all(registry: &Registry, event: &'a Event) -> Result<SmallVec<Self, 2>, Rejection> {
        let is_silent = event.kind == EventKind::Released
            || event.kind == EventKind::Repeated && event.derivation.is_some();
        let silent = if is_silent { &event.purposes[..] } else { &[] };
        let updates =
            silent.iter().map(|purpose| (purpose, Change::OptOut)).chain(event.iter_changes()).map(
                |(name, change)| {
                    let unknown = || Rejection::PurposeUnknown { purpose: name.to_string() };
                    Ok(Self {
                        event,
                        purpose: registry.id(name).ok_or_else(unknown)?,
                        kind: StatementKind::for_event(event, change),
                        stated_at: event.stated_at(change),
                    })
                },
            );
        updates.collect()
    }

    /// Returns the statement that the event makes, ignoring the stored records.
    pub fn as_stated(&self) -> Statement {
        self.record(None, self.stated_at)
    }

    /// Returns the list of an imported row. Returns `None` if the event removes an opt-out or
    /// copies one from a linked identifier.
    fn source_list(&self) -> Option<&ListRef> {
        let is_row = self.event.kind == EventKind::OptOut && self.event.follows.is_none();
        if is_row { self.event.list.as_ref() } else { None }
    }

    fn import_time(&self) -> Option<Millis> {
        if self.event.signal == Signal::Import { self.event.expressed_at } else { None }
    }

    /// Returns whether the update takes precedence over the subject's existing records.
    pub fn applies(&self, registry: &Registry, own: SubjectRecords<'_>) -> bool {
        let expressed_at = self.event.expressed_at;
        let expires = self.event.valid_until.is_some();
        if self.kind.opts_in() && own.has_newer_consent(self.purpose, expressed_at, expires) {
            return false;
        }
        match self.source_list() {
            Some(_) => own.is_new_to_list(self.selector(), self.import_time()),
            None => own.accepts(registry, self.purpose, self.kind, self.import_time()),
        }
    }

    /// Builds the record of an event that the cluster derived.
    fn derived_record(&self, own: SubjectRecords<'_>, derivation: Derivation) -> Statement {
        let event = self.event;
        let purpose = self.purpose;
        let is_signal = event.signal == Signal::Gpc;
        let rewritten = match derivation {
            _ if event.is_bounce() => own.selected(self.selector()),
            Derivation::Redated => own.at(purpose),
            Derivation::Restated => {
                own.opt_outs(purpose, is_signal).find(|old| own.is_visible(old) && !old.is_bounce())
            }
            _ => None,
        };
        if let Some(old) = rewritten {
            return old.rewritten(event, self.stated_at);
        }
        let kind = match (derivation, event.kind, is_signal) {
            _ if event.is_bounce() => self.kind,
            (Derivation::Lifted, ..) => StatementKind::Lifted,
            (Derivation::InheritedPart, EventKind::Released, _) => StatementKind::ReleasedPart,
            (Derivation::InheritedPart, ..) => StatementKind::InheritedPart,
            (Derivation::KeptPart, ..) => StatementKind::KeptPart,
            (Derivation::Inherited, EventKind::Released, false) => StatementKind::ReleasedInherited,
            (Derivation::Inherited, EventKind::Released, true) => {
                StatementKind::ReleasedInheritedSignal
            }
            (Derivation::Inherited, _, false) => StatementKind::Inherited,
            (Derivation::Inherited, _, true) => StatementKind::InheritedSignal,
            (_, EventKind::Released, _) => StatementKind::ReleasedKept,
            (_, _, false) => StatementKind::Kept,
            (_, _, true) => StatementKind::KeptSignal,
        };
        Statement::new(purpose, kind, event.id, event.revision, self.stated_at)
    }

    fn selector(&self) -> Selector {
        let is_signal =
            matches!(self.kind, StatementKind::SignalOptOut | StatementKind::LinkedSignal);
        Selector { is_signal, ..Selector::entry(self.purpose, self.event.is_bounce()) }
    }

    /// Returns the record that the update replaces.
    pub fn replaced<'r>(&self, own: SubjectRecords<'r>) -> Option<&'r Statement> {
        own.selected(self.selector())
    }

    /// Returns the kind of the new record. Unlinking removes propagated records, so one that
    /// replaces a direct opt-out must itself count as direct.
    fn kind_after(&self, replaced: Option<&Statement>) -> StatementKind {
        let was_direct = replaced.is_some_and(|old| old.opts_out() && !old.kind().is_linked());
        match self.kind {
            StatementKind::LinkedOptOut if was_direct => StatementKind::OptOut,
            StatementKind::LinkedSignal if was_direct => StatementKind::SignalOptOut,
            kind => kind,
        }
    }

    /// Returns the time of the new record. A repeated browser signal keeps the time of the first.
    fn time(&self, replaced: Option<&Statement>) -> Millis {
        match replaced {
            Some(first) if self.kind_after(replaced) == StatementKind::SignalOptOut => {
                first.stated_at()
            }
            _ => self.latest_time(replaced),
        }
    }

    /// Returns the update's time. If a dated row replaces an opt-out, or an opt-in replaces an
    /// opt-in, returns the later of the two times.
    pub fn latest_time(&self, replaced: Option<&Statement>) -> Millis {
        let keeps_time = |old: &&Statement| {
            old.opts_out() && self.import_time().is_some() || old.opts_in() && self.kind.opts_in()
        };
        replaced
            .filter(keeps_time)
            .map_or(self.stated_at, |old| old.stated_at().max(self.stated_at))
    }

    /// Builds the new record, which keeps a later repeat of the record that it replaces.
    pub fn record(&self, replaced: Option<&Statement>, stated_at: Millis) -> Statement {
        let kind = self.kind_after(replaced);
        let event = self.event;
        let record = Statement::new(self.purpose, kind, event.id, event.revision, stated_at);
        match replaced.map(Statement::repeated_at) {
            Some(repeat) if record.opts_out() && repeat > stated_at => record.with_repeat(repeat),
            _ => record.with_expiry(event.valid_until),
        }
    }

    /// Stores which imports contributed to a list's record, so that undoing them removes it.
    /// `stated` returns the subject's records in the namespace that owns the list.
    pub fn attribute_to_imports<'r>(
        &self,
        record: &mut Statement,
        own: SubjectRecords<'_>,
        stated: impl Fn() -> SubjectRecords<'r>,
    ) {
        if let Some(list) = self.source_list() {
            // Earlier imports no longer count once an opt-in has revoked their record. Otherwise,
            // undoing this import would not remove the new record.
            let before = self.replaced(own).filter(|before| {
                let consent = stated().at(self.purpose);
                !before.kind().is_linked() && !consent.is_some_and(|own| own.revokes(before))
            });
            *record = record.imported_by(list, before);
        } else if self.event.list.is_some()
            && record.kind() == StatementKind::OptOut
            && let Some(before) = own.at(self.purpose)
        {
            // A copy from a linked identifier only updates the time of an imported record.
            *record = record.with_imports_of(before);
        }
    }
}
