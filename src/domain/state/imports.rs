//! Resumable imports. Each row is applied once, even if its chunk is sent several times.

use refrain_proto::persisted::RememberedImport;

use super::State;
use super::apply::Apply;
use super::idempotency::{Entry, IdempotencyTable};
use super::preferences::{ListRow, SubjectChange};
use super::registry::{ListInfo, NamespaceId};
use crate::{
    command::{ImportChunk, ImportRow, Signal, TokensByNamespace},
    encoding::{DecodeError, Stored},
    event::ListRef,
    feature::Feature,
    ids::{EventId, Millis, RequestId},
    limits,
    names::{ListName, Namespace, Principal, PurposeName, ServiceName},
    outcome::{CommandOutcome, Recorded, Reply},
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// The sequence number of an import that was undone and whose list has lost its slot.
const UNDONE: u32 = u32::MAX;

/// Import progress, keyed by import ID.
pub type Imports = IdempotencyTable<Import>;

/// The progress of one import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    namespace: Namespace,
    pub principal: Principal,
    /// The row at which the import resumes.
    pub next_row: u64,
    /// The target list and this import's sequence number within it. `None` if the import began
    /// before feature level 4.
    pub list: Option<(ListName, u32)>,
    /// Whether the import is a complete export of its list.
    is_complete: bool,
    /// Whether a row was rejected. Tracked only for complete imports.
    has_rejections: bool,
}

impl Entry for Import {
    const CAPACITY: usize = limits::MAX_RETAINED_IMPORTS;
    const WINDOW_MS: u64 = limits::IMPORT_WINDOW_MS;
}

/// The baselines of a list that a complete import would replace.
pub struct ReplacedBaselines {
    /// Whether one of the import's purposes has no baseline.
    pub is_first: bool,
    /// The number of rows in the largest of them whose import is still retained.
    pub rows: u64,
    /// The purposes that they cover in addition to the import's.
    pub other_purposes: Vec<PurposeName>,
}

impl State {
    /// Describes the baselines of a list for `purposes`.
    pub fn replaced_baselines(
        &self,
        namespace: &Namespace,
        list: &ListName,
        purposes: &[PurposeName],
    ) -> Result<ReplacedBaselines, Rejection> {
        let purposes = self.preferable(purposes)?;
        let baselines = self.baselines(self.namespaces.id(namespace)?, list);
        let (replaced, others): (Vec<_>, Vec<_>) =
            baselines.into_iter().partition(|(purpose, _)| purposes.contains(purpose));
        let is_replaced = |number: u32| replaced.iter().any(|(_, other)| *other == number);
        let imports = self.imports.iter().map(|(_, import)| import).filter(|import| {
            let target = import.list.as_ref().filter(|(name, _)| name == list);
            import.namespace == *namespace && target.is_some_and(|(_, number)| is_replaced(*number))
        });
        let others = others.into_iter().filter(|(_, number)| is_replaced(*number));
        let mut other_purposes = self.names(&others.map(|(id, _)| id).collect::<Vec<_>>());
        other_purposes.retain(|name| self.registry.resolve_for_preference(name).is_ok());
        Ok(ReplacedBaselines {
            is_first: replaced.len() < purposes.len(),
            rows: imports.map(|import| import.next_row).max().unwrap_or(0),
            other_purposes,
        })
    }

    /// Returns the row at which an import resumes, or 0 if the ID is unknown in this namespace.
    pub fn import_next_row(&self, namespace: &Namespace, import_id: &RequestId) -> u64 {
        self.imports
            .get(*import_id)
            .filter(|import| import.namespace == *namespace)
            .map_or(0, |import| import.next_row)
    }

    /// Returns the imports into a namespace, each with a flag that indicates whether the import was
    /// undone.
    pub fn imports_into(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<(RequestId, Import, bool)>, Rejection> {
        let namespace_id = self.namespaces.id(namespace)?;
        let imports = self
            .imports
            .iter()
            .filter(|(_, import)| import.namespace == *namespace)
            .map(|(id, import)| (id, import.clone(), self.is_undone(namespace_id, import)));
        Ok(imports.collect())
    }

    /// Rejects an import that was undone, because resuming it would skip the reverted rows.
    pub fn check_resumable(&self, namespace: &Namespace, id: RequestId) -> Result<(), Rejection> {
        let namespace_id = self.namespaces.id(namespace)?;
        match self.imports.get(id) {
            Some(import)
                if import.namespace == *namespace && self.is_undone(namespace_id, import) =>
            {
                Err(Rejection::ImportUnknown)
            }
            _ => Ok(()),
        }
    }

    fn is_undone(&self, namespace: NamespaceId, import: &Import) -> bool {
        import.list.as_ref().is_some_and(|(name, number)| {
            let partition = self.namespaces.list(namespace, name);
            let list = partition.and_then(|partition| self.namespaces.list_info(partition));
            *number == UNDONE || list.is_some_and(|list| list.undone.contains(number))
        })
    }

    /// Returns an import's target list and its sequence number within that list, unless the import
    /// was undone and the list has lost its slot.
    pub fn import_of_list(&self, namespace: &Namespace, id: RequestId) -> Option<(ListName, u32)> {
        let import = self.imports.get(id).filter(|import| import.namespace == *namespace)?;
        import.list.clone().filter(|(_, number)| *number != UNDONE)
    }
}

/// Number of rows whose table entries are loaded together.
const PREFETCHED_ROWS: usize = 8;

impl Apply<'_> {
    fn prefetch(&self, rows: &[ImportRow]) {
        self.state.prefetch_subjects(rows.iter().take(PREFETCHED_ROWS).flat_map(|row| match row {
            ImportRow::OptOut { tokens, .. } => &tokens[..],
            ImportRow::Refused => &[],
        }));
    }

    /// Applies the rows of a chunk that no earlier attempt has applied.
    pub fn import(&mut self, chunk: &ImportChunk) -> Reply {
        let mut import = self.resume_import(chunk)?;
        let namespace_id = self.check_chunk(chunk, &import)?;
        if !chunk.baseline_purposes().is_empty() {
            self.finish_complete_import(chunk, namespace_id, &mut import)?;
        }
        let baselines = chunk.list.as_ref().map(|name| self.state.baselines(namespace_id, name));
        // The list gets its partition with the first valid row.
        let mut target: Option<(NamespaceId, ListRef)> = None;
        let mut plans = Vec::new();
        let mut changed = 0;
        let mut unchanged = 0;
        let mut skipped = 0;
        let mut rejections = Vec::new();
        let mut results = Vec::new();
        let has_results = self.state.supports(Feature::SideEffects);
        // Most rows produce one event.
        self.events.reserve(chunk.rows.len());
        for (index, (number, row)) in (chunk.first_row..).zip(&chunk.rows).enumerate() {
            if index % PREFETCHED_ROWS == 0 {
                self.prefetch(&chunk.rows[index..]);
            }
            let row = match self.resolve_row(number, row) {
                Some(Ok(row)) if number >= import.next_row => row,
                Some(Ok(_)) => {
                    skipped += 1;
                    continue;
                }
                // Also report a row that an earlier attempt rejected, because its reply was lost.
                Some(Err(rejection)) => {
                    rejections.push((number, rejection));
                    continue;
                }
                None => continue,
            };
            if let (None, Some((name, import_number))) = (&target, &import.list) {
                target = Some(self.resolve_list(chunk, name, *import_number)?);
            }
            let mut consents = Vec::new();
            let result = match &target {
                Some((partition, list)) => {
                    let list_row = ListRow {
                        is_complete: import.is_complete,
                        baselines: baselines.as_deref().unwrap_or_default(),
                        ..row.in_list(&chunk.namespace, *partition, list)
                    };
                    if has_results {
                        consents = self.state.consents_at_stake(&list_row);
                    }
                    self.import_list_row(&list_row, &mut plans)
                }
                None => self.import_stated_row(row, &chunk.namespace, namespace_id),
            };
            if let (true, Some(_), Ok(recorded)) = (has_results, &target, &result) {
                results.push(self.state.row_result(number, recorded, &consents));
            }
            match result {
                Ok(recorded) if recorded.changed => changed += 1,
                Ok(_) => unchanged += 1,
                Err(rejection) => rejections.push((number, rejection)),
            }
        }
        if let Some((_, list)) = target {
            import.list = Some((list.name, list.number));
        }
        import.has_rejections |= import.is_complete
            && (!rejections.is_empty() || chunk.rows.contains(&ImportRow::Refused));
        let next_row = self.save_progress(chunk, namespace_id, import);
        Ok(CommandOutcome::Import {
            changed,
            unchanged,
            skipped,
            refusals: rejections,
            results,
            next_row,
            revision: self.state.revision,
        })
    }

    /// Makes a complete import the baseline of its list.
    fn finish_complete_import(
        &mut self,
        chunk: &ImportChunk,
        namespace: NamespaceId,
        import: &mut Import,
    ) -> Result<(), Rejection> {
        let incomplete = |why| Err(Rejection::ImportIncomplete { why });
        let purposes = self.state.preferable(chunk.baseline_purposes())?;
        if import.has_rejections {
            return incomplete("a row was rejected; correct the list and start a new import");
        }
        if chunk.first_row != import.next_row {
            return incomplete("an earlier attempt had more rows; start a new import");
        }
        // A list without a partition has no entries that could return.
        if let Some((name, number)) = &mut import.list
            && let Some(partition) = self.state.namespaces.list(namespace, name)
        {
            // An empty import has no sequence number yet.
            *number = self.state.assign_import_number(partition, (*number > 0).then_some(*number));
            if *number == 0 {
                return incomplete("the list has too many imports; import into a new list");
            }
            self.state.set_baselines(partition, &purposes, *number);
        }
        Ok(())
    }

    /// Returns the progress of the chunk's import, which starts at row 0 if the import is new.
    fn resume_import(&mut self, chunk: &ImportChunk) -> Result<Import, Rejection> {
        let principal = &self.command.principal;
        if let Some(import) = self.state.imports.get(chunk.import_id) {
            let is_same = import.namespace == chunk.namespace
                && import.principal == *principal
                && import.is_complete == chunk.complete.is_some()
                && import.matches_list(chunk.list.as_ref());
            return is_same.then(|| import.clone()).ok_or(Rejection::RequestIdReused);
        }
        let now = self.state.log_time;
        self.state.imports.check_new(chunk.import_id, now, false)?;
        Ok(Import {
            namespace: chunk.namespace.clone(),
            principal: principal.clone(),
            next_row: 0,
            list: chunk.list.clone().map(|name| (name, 0)),
            is_complete: chunk.complete.is_some(),
            has_rejections: false,
        })
    }

    /// Rejects a chunk that cannot continue its import. Returns the ID of its namespace.
    fn check_chunk(&self, chunk: &ImportChunk, import: &Import) -> Result<NamespaceId, Rejection> {
        let state = &*self.state;
        let namespace_id = state.namespaces.id(&chunk.namespace)?;
        state.registry.check_schema(chunk.schema_version)?;
        if chunk.first_row > import.next_row {
            return Err(Rejection::ImportGap {
                first_row: chunk.first_row,
                next_row: import.next_row,
            });
        }
        if state.supports(Feature::SlotReuse) {
            state.check_resumable(&chunk.namespace, chunk.import_id)?;
        }
        if let Some((name, _)) = &import.list {
            state.check_list_capacity(&chunk.namespace, name, &chunk.rows)?;
        }
        Ok(namespace_id)
    }

    /// Validates a row and resolves its purposes. Returns `None` for the placeholder of a row that
    /// the receiving node rejected, because that node reports the error.
    pub(super) fn resolve_row<'r>(
        &self,
        number: u64,
        row: &'r ImportRow,
    ) -> Option<Result<ValidRow<'r>, Rejection>> {
        let ImportRow::OptOut { tokens, purposes, expressed_at, children, is_bounce } = row else {
            return None;
        };
        let purposes = row.validate().and_then(|()| self.state.preferable(purposes));
        Some(purposes.map(|purposes| ValidRow {
            event_id: self.command.event_id.derive(number),
            tokens,
            purposes,
            expressed_at: *expressed_at,
            is_bounce: *is_bounce,
            children,
        }))
    }

    /// Applies a row of an import without a list to the namespace's own partition.
    fn import_stated_row(
        &mut self,
        row: ValidRow<'_>,
        namespace: &Namespace,
        namespace_id: NamespaceId,
    ) -> Result<Recorded, Rejection> {
        self.apply_change(SubjectChange {
            event_id: row.event_id,
            namespace,
            namespace_id,
            tokens: row.tokens,
            ambiguous: &[],
            denied: row.purposes,
            opt_in: Vec::new(),
            signal: Signal::Import,
            channel: None,
            expressed_at: row.expressed_at,
            is_backdated: false,
            evidence: None,
            service: &ServiceName::none(),
            region: None,
            valid_for_days: 0,
            consent_text: "",
            children: row.children,
        })
    }

    /// Stores the import's progress after a chunk, and returns the row at which it resumes.
    fn save_progress(
        &mut self,
        chunk: &ImportChunk,
        namespace: NamespaceId,
        import: Import,
    ) -> u64 {
        let before = import.next_row;
        let next_row = before.max(chunk.first_row + chunk.rows.len() as u64);
        self.state.imports.insert(chunk.import_id, Import { next_row, ..import });
        if next_row > before && !chunk.namespace.is_probe() {
            self.measure_import(chunk.import_id, namespace, next_row);
        }
        next_row
    }
}

/// A valid row, with its purposes resolved to IDs.
pub(super) struct ValidRow<'a> {
    event_id: EventId,
    tokens: &'a [SubjectToken],
    purposes: Vec<PurposeId>,
    expressed_at: Option<Millis>,
    children: &'a TokensByNamespace,
    is_bounce: bool,
}

impl ValidRow<'_> {
    pub fn in_list<'a>(
        &'a self,
        namespace: &'a Namespace,
        partition: NamespaceId,
        list: &'a ListRef,
    ) -> ListRow<'a> {
        ListRow {
            event_id: self.event_id,
            namespace,
            partition,
            tokens: self.tokens,
            purposes: &self.purposes,
            stated_at: self.expressed_at,
            keeps_time: false,
            is_complete: false,
            baselines: &[],
            is_bounce: self.is_bounce,
            children: self.children,
            list,
        }
    }
}

impl Import {
    /// Returns whether a resumed import targets the same list as before. An import that began
    /// before feature level 4 has no list, so any list is accepted.
    fn matches_list(&self, list: Option<&ListName>) -> bool {
        let current = self.list.as_ref().map(|(name, _)| name);
        current.is_none() || current == list
    }
}

impl Apply<'_> {
    /// Returns the list's partition, and the list reference to include in the import's events.
    fn resolve_list(
        &mut self,
        chunk: &ImportChunk,
        name: &ListName,
        number: u32,
    ) -> Result<(NamespaceId, ListRef), Rejection> {
        let mut list =
            ListRef { import_id: Some(chunk.import_id), number, ..ListRef::new(name.clone()) };
        let partition = self.ensure_list_partition(&chunk.namespace, &list)?;
        let number = (number > 0).then_some(number);
        list.number = self.state.assign_import_number(partition, number);
        let listed = self.state.namespaces.list_info(partition);
        if listed.is_some_and(|listed| listed.undone.contains(&list.number)) {
            return Err(Rejection::ImportUnknown);
        }
        Ok((partition, list))
    }
}

impl Imports {
    /// Clears the sequence numbers of all imports. If an import is resumed afterward, it gets a new
    /// number. Undoing that import then reverts only the rows sent after it was resumed. A
    /// complete import cannot be resumed, because its earlier rows would count as absent.
    pub fn reset_numbers(&mut self) {
        let all: Vec<(RequestId, Import)> =
            self.iter().map(|(id, import)| (id, import.clone())).collect();
        for (id, mut import) in all {
            if let Some((_, number)) = &mut import.list {
                *number = 0;
            }
            import.is_complete = false;
            self.insert(id, import);
        }
    }

    /// Records which imports into `list` were undone, before the list loses its slot.
    pub fn keep_undone(&mut self, namespace: &Namespace, list: &ListInfo) {
        let undone: Vec<_> = self
            .iter()
            .filter(|(_, import)| {
                let target = import.list.as_ref().filter(|(name, _)| *name == list.name);
                import.namespace == *namespace
                    && target.is_some_and(|(_, number)| list.undone.contains(number))
            })
            .map(|(id, import)| (id, import.clone()))
            .collect();
        for (id, import) in undone {
            let list = Some((list.name.clone(), UNDONE));
            self.insert(id, Import { list, ..import });
        }
    }

    pub fn rows(&self) -> impl Iterator<Item = RememberedImport> {
        self.iter().map(|(id, import)| RememberedImport {
            id: id.store(),
            namespace: import.namespace.store(),
            principal: import.principal.store(),
            next_row: import.next_row,
            list: import.list.as_ref().map(|(name, _)| name.clone()).store(),
            number: import.list.as_ref().map_or(0, |(_, number)| *number),
            is_complete: import.is_complete,
            has_rejections: import.has_rejections,
        })
    }

    pub fn restore_rows(&mut self, rows: &[RememberedImport]) -> Result<(), DecodeError> {
        for row in rows {
            let import = Import {
                namespace: Stored::load(&row.namespace)?,
                principal: Stored::load(&row.principal)?,
                next_row: row.next_row,
                list: Option::load(&row.list)?.map(|name| (name, row.number)),
                is_complete: row.is_complete,
                has_rejections: row.has_rejections,
            };
            if !self.restore(Stored::load(&row.id)?, import) {
                return Err(DecodeError::Damaged("the import records are out of order"));
            }
        }
        Ok(())
    }
}
