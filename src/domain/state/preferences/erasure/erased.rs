//! The table of erased tokens.

use std::sync::Arc;

use refrain_proto::persisted::{ErasedToken, StateHeader, UsageSection};

use crate::state::preferences::store::record::{Key, Statement};
use crate::{
    Body, Command, Event, Feature, IdentifierType, ImportRow, Millis, Namespace, Revision,
    SubjectToken, Token, TokenRole, TokensByNamespace,
    encoding::{DecodeError, Stored},
    state::{
        State,
        hash::{RowTag, Sum},
        registry::{NamespaceId, Namespaces},
        shared_map::SharedMap,
        snapshot::unhashed_sections,
    },
};

/// The latest erasure of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Erased {
    pub revision: Revision,
    pub at: Millis,
    /// The revision of the latest opt-out that only an erasure wrote, or 0. It is later than
    /// `revision` if the token was also erased in the parent, and `revision` is 0 if it was erased
    /// only there.
    pub(super) opt_out: Revision,
}

/// The progress of removing the events of erased people.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RemovalProgress {
    /// The number of erasures so far.
    pub erasures: u64,
    /// The number of erasures whose events have been authorized for removal.
    pub completed: u64,
    /// No pending erasure is older than this.
    pub pending_since: Millis,
    /// The revision of the last event that completed erasures, or 0.
    pub completed_at: Revision,
}

impl RemovalProgress {
    pub fn pending(self) -> u64 {
        self.erasures - self.completed
    }
}

#[derive(Clone, Default)]
pub struct Erasures {
    table: SharedMap<(NamespaceId, Token), Erased>,
    pub sum: Sum,
    pub(super) progress: RemovalProgress,
}

impl Erasures {
    pub(crate) fn get(&self, key: &Key) -> Option<Erased> {
        self.table.get((key.namespace(), key.token())).copied()
    }

    pub(super) fn insert(&mut self, namespace: NamespaceId, token: Token, erased: Erased) {
        let hash = |erased: Erased| {
            let numbers = [erased.revision, erased.at.0, erased.opt_out].map(u64::to_be_bytes);
            RowTag::Erasure.hash(&[
                &namespace.0.to_be_bytes(),
                &token.to_bytes(),
                numbers.as_flattened(),
            ])
        };
        if let Some(before) = self.table.remove((namespace, token)) {
            self.sum.sub(hash(before));
        }
        self.sum.add(hash(erased));
        self.table.insert((namespace, token), erased);
    }

    pub fn reset_time(&mut self, now: Millis) {
        self.progress.pending_since = self.progress.pending_since.min(now);
        for ((namespace, token), erased) in self.table.clone().iter() {
            if erased.at > now {
                self.insert(namespace, token, Erased { at: now, ..*erased });
            }
        }
    }

    /// Returns whether a record is the opt-out that an erasure wrote.
    pub fn wrote(&self, key: &Key, record: &Statement) -> bool {
        self.get(key).is_some_and(|erased| erased.opt_out == record.revision())
    }

    pub fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.table.iter().map(|((namespace, token), erased)| ErasedToken {
            namespace: namespace.0.into(),
            token: token.store(),
            revision: erased.revision,
            at_ms: erased.at.0,
            opt_out: erased.opt_out,
        });
        unhashed_sections(rows, |section| &mut section.erasures)
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.erasures {
            let revision = row.revision;
            let at = Millis(row.at_ms);
            let namespace = NamespaceId::stored(row.namespace)?;
            let token = Stored::load(&row.token)?;
            self.insert(namespace, token, Erased { revision, at, opt_out: row.opt_out });
        }
        Ok(())
    }

    pub fn restore_progress(&mut self, header: &StateHeader) {
        self.progress = RemovalProgress {
            erasures: header.erasures,
            completed: header.completed_erasures.min(header.erasures),
            pending_since: Millis(header.erasures_pending_since_ms),
            completed_at: header.erasures_completed_at,
        };
    }
}

/// A copy of the erasure table, which is cheap to create and to keep.
#[derive(Clone, Default)]
pub struct ErasedSubjects {
    erasures: Erasures,
    namespaces: Arc<Namespaces>,
    /// Whether an event can be removed although it names a device that is not erased.
    ignores_devices: bool,
    /// Whether proposals about an erased person can be removed.
    pub(super) erases_reasons: bool,
}

impl ErasedSubjects {
    /// Returns a token's latest erasure.
    pub fn get(&self, namespace: &Namespace, token: Token) -> Option<Erased> {
        let key = Key::new(self.namespaces.id(namespace).ok()?, token);
        self.erasures.get(&key).filter(|erased| erased.revision > 0)
    }

    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.erasures.table.iter().map(|((_, token), _)| token)
    }

    /// Returns the revision of each token's latest erasure, in arbitrary order.
    pub fn revisions(&self) -> impl Iterator<Item = Revision> {
        self.erasures.table.iter().map(|(_, erased)| erased.revision)
    }

    /// Returns whether a token was erased after an event in the token's namespace.
    pub fn hides(&self, event: &Event, token: Token) -> bool {
        let erased = event.namespace.as_ref().and_then(|namespace| self.get(namespace, token));
        erased.is_some_and(|erased| erased.revision > event.revision)
    }

    /// Returns whether every subject of a personal event was erased after it, except for the
    /// devices that accompany another identifier.
    pub fn is_removable(&self, event: &Event) -> bool {
        self.remaining_devices(event, &[]).is_some()
    }

    /// Returns the devices that would lose an event if `also` were erased too, or `None` if the
    /// event would stay.
    pub fn remaining_devices<'a>(
        &self,
        event: &'a Event,
        also: &[Token],
    ) -> Option<Vec<&'a SubjectToken>> {
        if self.hides_proposal(event, also) {
            return Some(Vec::new());
        }
        // No link leads to the token of all zero-padded spellings either.
        let is_device = |SubjectToken { identifier_type: name, .. }: &SubjectToken| {
            name.is_device() || *name == IdentifierType::PADDED
        };
        let remains = |subject: &&SubjectToken| {
            !also.contains(&subject.token) && !self.hides(event, subject.token)
        };
        let remaining: Vec<_> = event.subjects().filter(remains).collect();
        let ignores_devices = self.ignores_devices && !event.subjects().all(is_device);
        let is_removable = remaining.iter().all(|one| ignores_devices && is_device(one));
        (event.is_personal() && is_removable).then_some(remaining)
    }
}

impl State {
    pub fn erased_subjects(&self) -> ErasedSubjects {
        ErasedSubjects {
            erasures: self.erasures.clone(),
            namespaces: Arc::clone(&self.namespaces),
            ignores_devices: self.supports(Feature::Inheritance),
            erases_reasons: self.supports(Feature::ErasedReasons),
        }
    }
}

impl Command {
    /// Removes the tokens that were erased after the command was received. Returns `None` if
    /// nothing remains that could be resubmitted.
    pub fn without_erased(mut self, erased: &ErasedSubjects) -> Option<Self> {
        // Returns whether a token remains. A check in a child also finds the parent's opt-outs.
        let keep = |namespace: &Namespace,
                    tokens: &mut Vec<SubjectToken>,
                    children: &mut TokensByNamespace| {
            let is_erased = |subject: &SubjectToken| {
                let found = erased.get(namespace, subject.token);
                found.is_some_and(|found| found.at >= self.received_at)
            };
            if tokens.iter().any(is_erased) {
                tokens
                    .retain(|subject| !is_erased(subject) && subject.role != TokenRole::Ambiguous);
                tokens.iter_mut().take(1).for_each(|first| first.role = TokenRole::Primary);
                children.clear();
            }
            !tokens.is_empty()
        };
        let keep_rows = |namespace: &Namespace, rows: &mut Vec<ImportRow>| {
            rows.retain_mut(|row| match row {
                ImportRow::OptOut { tokens, children, .. } => keep(namespace, tokens, children),
                ImportRow::Refused => true,
            });
            !rows.is_empty()
        };
        let remains = match &mut self.body {
            Body::SetPreference(set) => keep(&set.namespace, &mut set.tokens, &mut set.children),
            Body::ReportSignal(report) => {
                keep(&report.namespace, &mut report.tokens, &mut report.children)
            }
            Body::LinkIdentifiers(link) => {
                keep(&link.namespace, &mut link.tokens, &mut link.children)
            }
            Body::ReadEvidence(read) => keep(&read.namespace, &mut read.tokens, &mut Vec::new()),
            Body::ImportChunk(chunk) => keep_rows(&chunk.namespace, &mut chunk.rows),
            Body::AppendRows(append) => keep_rows(&append.namespace, &mut append.rows),
            Body::BackfillLinks(_) | Body::CleanUpUndone(_) => false,
            Body::Create(_)
            | Body::PutPurpose(_)
            | Body::AddNamespace(_)
            | Body::ConfigureNamespace(_)
            | Body::SetSchemaFloor(_)
            | Body::ConfigureAnomalies(_)
            | Body::Propose(_)
            | Body::Approve(_)
            | Body::Withdraw(_)
            | Body::StampKey(_)
            | Body::JournalKey(_)
            | Body::EraseEvidence(_)
            | Body::ErasePerson(_)
            | Body::RestateOptOuts(_)
            | Body::ResetTime(_)
            | Body::RemoveEvents(_)
            | Body::ExportEvidenceKeys(_)
            | Body::RewrapEvidence(_)
            | Body::RotateWrappingKey(_)
            | Body::RecordMembership(_)
            | Body::ReportUsage(_)
            | Body::ReportViolations(_)
            | Body::RaiseFeatureLevel(_)
            | Body::BackfillTypes(_)
            | Body::DatePurposes(_)
            | Body::RemovePurpose(_)
            | Body::RemoveNamespace(_)
            | Body::RenamePurpose(_)
            | Body::ChangeGates(_) => true,
        };
        remains.then_some(self)
    }
}
