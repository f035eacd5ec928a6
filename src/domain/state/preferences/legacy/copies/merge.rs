//! Merges an identifier's records from all of its tokens and from imported lists.

use crate::state::State;
use crate::state::preferences::store::record::{
    Companions, Key, Selector, Statement, StatementKind,
};
use crate::state::preferences::store::records::{Records, StatementSet, SubjectRecords};
use crate::state::preferences::{CheckPlan, OptOutOrigin};
use crate::state::registry::NamespaceId;
use crate::{
    feature::Feature,
    ids::{Millis, Revision},
    token::SubjectToken,
};

/// A view of all records that apply to one identifier.
#[derive(Clone, Copy)]
pub struct RecordView<'a> {
    pub own: SubjectRecords<'a>,
    /// The person's records in the parent namespace, below feature level 17.
    pub inherited: SubjectRecords<'a>,
    /// Opt-outs from imported lists, from the parent and from the last digits of a phone number.
    pub listed: SubjectRecords<'a>,
    /// The time against which consent expiry is evaluated.
    pub at: Millis,
}

/// The merged records of all tokens of one identifier. For each purpose, only the newest stated
/// preference and the newest browser signal are kept.
///
/// If the identifier has a single token and there are no imported lists, there is nothing to merge.
/// This struct is then left empty, and the records are read directly from the table.
#[derive(Default)]
pub struct MergedRecords {
    pub is_populated: bool,
    own: StatementSet,
    inherited: StatementSet,
    /// Opt-outs from imported lists, and opt-outs that were matched by the last digits of the
    /// person's phone number instead of the full number.
    listed: StatementSet,
}

/// The merged records of each identifier of a subject.
pub struct MergedSubject<'a> {
    pub namespace: NamespaceId,
    /// Most subjects have a single identifier, which is stored without an allocation.
    pub first: Option<(&'a [SubjectToken], MergedRecords)>,
    pub others: Vec<(&'a [SubjectToken], MergedRecords)>,
    /// Whether the result is for the identifiers together, so that an address has the last word.
    pub is_one_check: bool,
}

impl<'a> MergedSubject<'a> {
    pub fn identifiers(&self) -> impl Iterator<Item = &(&'a [SubjectToken], MergedRecords)> {
        self.first.iter().chain(&self.others)
    }
}

impl Records {
    /// Merges the records that are stored under the subject tokens of one identifier.
    ///
    /// `owner` returns the namespace that a partition belongs to. Records in the parent namespace
    /// are read only if the identifier's token in that namespace is known.
    pub fn merge(
        &self,
        state: &State,
        namespace: NamespaceId,
        owner: impl Fn(NamespaceId) -> NamespaceId,
        tokens: &[SubjectToken],
    ) -> MergedRecords {
        let mut merged = MergedRecords { is_populated: true, ..MergedRecords::default() };
        let parent = state.namespaces.parent(namespace);
        for subject in tokens {
            let mut add = |namespace, token, mut stated: Option<&mut StatementSet>| {
                let partitions = self.of_token(token);
                for (id, records) in partitions.filter(|(id, _)| owner(*id) == namespace) {
                    if let Some(stated) = &mut stated
                        && id == namespace
                        && !subject.role.only_denies()
                    {
                        keep_newest(stated, records.iter());
                    } else {
                        let opt_outs = records.iter().filter(|record| record.opts_out());
                        keep_newest(&mut merged.listed, opt_outs);
                    }
                }
            };
            add(namespace, subject.token, Some(&mut merged.own));
            let Some((parent, shared)) =
                parent.and_then(|id| Some((id, subject.in_parent(id.0)?.token)))
            else {
                continue;
            };
            if !state.supports(Feature::Inheritance) {
                add(parent, shared, Some(&mut merged.inherited));
                continue;
            }
            add(parent, shared, None);
            let others = state.child_tokens(namespace, shared).chain([shared]);
            for other in others.filter(|other| *other != subject.token) {
                // Anyone who can opt out can add a token to the chain, so it must give no consent.
                add(namespace, other, (other == shared).then_some(&mut merged.own));
            }
        }
        // The order of partitions differs between nodes.
        merged.listed.sort();
        merged
    }

    /// Returns a token's records in the parent namespace.
    pub fn inherited(
        &self,
        parent: Option<NamespaceId>,
        subject: &SubjectToken,
    ) -> SubjectRecords<'_> {
        let inherited = parent.and_then(|id| Some(Key::new(id, subject.in_parent(id.0)?.token)));
        inherited.map_or_else(SubjectRecords::default, |key| self.get(&key))
    }
}

impl State {
    /// Merges the records of each of a subject's identifiers.
    pub(crate) fn merge_subject<'a>(
        &self,
        namespace: NamespaceId,
        tokens: &'a [SubjectToken],
    ) -> MergedSubject<'a> {
        let identifiers = SubjectToken::identifiers(tokens);
        let mut merged = identifiers.map(|tokens| (tokens, self.merge_records(namespace, tokens)));
        MergedSubject {
            namespace,
            first: merged.next(),
            others: merged.collect(),
            is_one_check: true,
        }
    }

    /// Returns a view of one token's records, evaluated at time `at`.
    pub fn token_view(
        &self,
        namespace: NamespaceId,
        subject: &SubjectToken,
        at: Millis,
    ) -> RecordView<'_> {
        let parent = self.namespaces.parent(namespace);
        RecordView {
            own: self.records.get(&Key::new(namespace, subject.token)),
            inherited: self.records.inherited(parent, subject),
            listed: SubjectRecords::default(),
            at,
        }
    }

    pub fn merge_records(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> MergedRecords {
        if tokens.len() < 2
            && !self.has_lists(namespace)
            && self.sharing_parent(namespace).is_none()
        {
            return MergedRecords::default();
        }
        let owner = |id| self.namespaces.owner(id);
        let mut merged = self.records.merge(self, namespace, owner, tokens);
        if tokens.len() > 1 && self.supports(Feature::IdentifierTypes) {
            merged.honor_repeats();
        }
        merged
    }

    /// Returns a view of an identifier's records across all of its tokens, evaluated at time `at`.
    pub fn identifier_view<'a>(
        &'a self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
        merged: &'a MergedRecords,
        at: Millis,
    ) -> RecordView<'a> {
        if merged.is_populated {
            merged.view(at)
        } else {
            self.token_view(namespace, &tokens[0], at)
        }
    }
}

impl MergedRecords {
    pub(crate) fn of(view: RecordView<'_>) -> Self {
        let copy = |records: SubjectRecords<'_>| records.iter().copied().collect();
        Self {
            is_populated: true,
            own: copy(view.own),
            inherited: copy(view.inherited),
            listed: copy(view.listed),
        }
    }

    pub(crate) fn without(mut self, is_omitted: impl Fn(&Statement) -> bool) -> Self {
        self.own.remove(&is_omitted);
        self.listed.remove(&is_omitted);
        self
    }

    /// Treats the opt-ins as those of an identifier that two people have used.
    pub(crate) fn contest_consents(&mut self) {
        for record in self.own.iter_mut().filter(|record| record.opts_in()) {
            record.set_companions(Companions::ALL);
        }
    }

    /// Returns the records as if the identifier had made these statements.
    pub(crate) fn extended<'a>(mut self, statements: impl Iterator<Item = &'a Statement>) -> Self {
        // An opt-out moves aside as it does in storage, so that precedence sees both records.
        for record in self.own.iter_mut() {
            if record.selector() == Selector::stated(record.purpose()) && record.opts_out() {
                *record = record.with_kind(StatementKind::Separate);
            }
        }
        let own = std::mem::take(&mut self.own);
        keep_newest(&mut self.own, own.records().iter());
        keep_newest(&mut self.own, statements);
        self
    }

    /// Keeps an opt-out in force that was repeated after an opt-in under another token. Such a
    /// repeat only updated a timestamp, which precedence considers for listed records alone.
    fn honor_repeats(&mut self) {
        let repeated = self.own.records().iter().filter(|opt_out| {
            let is_between = |opt_in: &Statement| {
                opt_in.revokes(opt_out) && opt_in.stated_at() < opt_out.repeated_at()
            };
            opt_out.opts_out() && self.own.records().iter().any(is_between)
        });
        keep_newest(&mut self.listed, repeated);
        self.listed.sort();
    }

    pub fn view(&self, at: Millis) -> RecordView<'_> {
        RecordView {
            own: self.own.records(),
            inherited: self.inherited.records(),
            listed: self.listed.records(),
            at,
        }
    }
}

fn keep_newest<'a>(newest: &mut StatementSet, records: impl Iterator<Item = &'a Statement>) {
    for record in records {
        let found = newest.iter_mut().find(|kept| kept.selector() == record.selector());
        match found {
            Some(found) if rank(found) < rank(record) => *found = *record,
            Some(_) => {}
            None => newest.push(*record),
        }
    }
}

/// Returns a sort key for choosing between records for the same purpose. The most recently stated
/// or repeated record ranks highest, and an unconfirmed opt-in always ranks lowest.
fn rank(record: &Statement) -> (bool, Millis, Revision) {
    let stated_at = record.stated_at().max(record.repeated_at());
    (record.kind() != StatementKind::Unconfirmed, stated_at, record.revision())
}

impl CheckPlan<'_> {
    pub fn legacy_origin(&self, tokens: &[SubjectToken]) -> Option<OptOutOrigin<'_>> {
        let state = self.state;
        let namespaces = &self.state.namespaces;
        let parent = namespaces.parent(self.namespace);
        // Returns the revision of the oldest opt-out, ignoring all lists but one.
        let denied_since = |list: Option<NamespaceId>| {
            let owner = |id| {
                if Some(id) == list { namespaces.owner(id) } else { id }
            };
            let merged = state.records.merge(state, self.namespace, owner, tokens);
            let view = merged.view(state.evaluation_time(self.query.at));
            let mut since = None;
            state.for_each_denial(view, self.id, &|_, record| record.opts_out(), |denial| {
                since = since.into_iter().chain([denial.record.revision()]).min();
            });
            since
        };
        let direct = denied_since(None);
        let in_parent = tokens.iter().filter_map(|own| own.in_parent(parent?.0));
        let all_tokens = tokens.iter().cloned().chain(in_parent);
        let partitions = all_tokens.flat_map(|subject| state.records.of_token(subject.token));
        let lists = partitions
            .filter_map(|(id, _)| Some((&namespaces.list_info(id)?.name, denied_since(Some(id))?)));
        let (mut lists, revisions): (Vec<_>, Vec<_>) = lists.unzip();
        lists.retain(|_| direct.is_none());
        lists.sort_unstable();
        lists.dedup();
        Some(OptOutOrigin {
            since: revisions.into_iter().chain(direct).min()?,
            is_direct: direct.is_some(),
            lists,
        })
    }
}
