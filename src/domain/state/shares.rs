//! Each principal's share of the replicated tables that have one limit for the whole cluster.
//!
//! Shares are checked before a command is proposed, so they are not a rule of `State::apply`.

use std::collections::BTreeSet;

use refrain_base::share::has_share;

use super::State;
use crate::{
    command::Body,
    ids::Millis,
    limits,
    names::{IdentifierType, Namespace, Principal},
    rejection::Rejection,
};

/// A bounded table that one principal could fill without a second approver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SharedTable {
    Proposals,
    Gates,
    Imports,
    LinkedTypes,
    NamespaceSlots,
}

impl SharedTable {
    /// Returns the table to which a command may add entries.
    pub fn of(body: &Body) -> Option<Self> {
        match body {
            Body::Propose(_) => Some(Self::Proposals),
            Body::ChangeGates(change) => change.register.map(|_| Self::Gates),
            Body::ImportChunk(_) => Some(Self::Imports),
            Body::ConfigureNamespace(configure) if !configure.settings.linked_types.is_empty() => {
                Some(Self::LinkedTypes)
            }
            Body::AddNamespace(_) => Some(Self::NamespaceSlots),
            _ => None,
        }
    }

    pub fn capacity(self) -> usize {
        match self {
            Self::Proposals => limits::MAX_PENDING_CHANGES,
            Self::Gates => limits::MAX_GATES,
            Self::Imports => limits::MAX_RETAINED_IMPORTS,
            Self::LinkedTypes => limits::MAX_LINKED_TYPES,
            Self::NamespaceSlots => limits::MAX_SLOTS,
        }
    }

    /// Checks that a principal that has `held` of the `used` entries may add another.
    fn check(self, held: usize, used: usize) -> Result<(), Rejection> {
        if has_share(held, used, self.capacity()) {
            return Ok(());
        }
        let full = |what| Rejection::RegistryFull { what, limit: held };
        Err(match self {
            Self::Proposals => Rejection::TooManyChanges {
                what: "proposed changes for this principal",
                limit: held,
            },
            Self::Gates => full("gates of this principal"),
            Self::Imports => Rejection::TooManyRequests,
            Self::LinkedTypes => full("custom linked identifier types of this principal"),
            Self::NamespaceSlots => {
                full("namespaces, including removed ones, without a grant for all namespaces")
            }
        })
    }

    /// Like [`Self::check`], but takes the owner of each entry.
    fn check_owners<'a>(
        self,
        principal: &Principal,
        owners: impl Iterator<Item = &'a Principal>,
    ) -> Result<(), Rejection> {
        let (held, used) = owners
            .fold((0, 0), |(held, used), owner| (held + usize::from(owner == principal), used + 1));
        self.check(held, used)
    }
}

impl State {
    /// Returns whether the entry that a command would add exists, as it does for a retry.
    pub fn has_entry_for(&self, body: &Body) -> bool {
        match body {
            Body::Propose(propose) => self.has_accepted(propose.request_id),
            Body::ChangeGates(change) => change.register.is_some_and(|id| self.gate(id).is_some()),
            Body::ImportChunk(chunk) => self.imports.get(chunk.import_id).is_some(),
            _ => false,
        }
    }

    /// Rejects a command that would exceed the principal's share of a [`SharedTable`].
    /// `may_configure` returns whether the principal administers a namespace.
    pub fn check_share(
        &self,
        body: &Body,
        principal: &Principal,
        may_configure: impl Fn(&Namespace) -> bool,
        at: Millis,
    ) -> Result<(), Rejection> {
        let Some(table) = SharedTable::of(body) else {
            return Ok(());
        };
        if self.has_entry_for(body) {
            return Ok(());
        }
        match body {
            Body::Propose(_) => {
                let pending = self.pending_changes(at);
                table.check_owners(principal, pending.map(|pending| &pending.proposed_by))
            }
            Body::ChangeGates(_) => {
                table.check_owners(principal, self.gates().map(|gate| &gate.principal))
            }
            // Older imports are evicted to make room, so they do not count.
            Body::ImportChunk(_) => {
                let now = self.evaluation_time(at);
                let since = Millis(now.0.saturating_sub(limits::IMPORT_WINDOW_MS));
                let recent = self.imports.iter().filter(|(id, _)| id.timestamp() > since);
                table.check_owners(principal, recent.map(|(_, import)| &import.principal))
            }
            Body::ConfigureNamespace(configure) => {
                self.check_type_share(&configure.settings.linked_types, may_configure)
            }
            // A removed namespace keeps its slot but has no owner, so the slots of all namespaces
            // count as held.
            Body::AddNamespace(add) if self.namespaces.id(&add.namespace).is_err() => {
                let slots = self.namespaces.slot_count();
                let held = slots - self.namespaces.all_lists().count();
                table.check(held, slots - self.vacant_slots().count())
            }
            _ => Ok(()),
        }
    }

    /// Checks the share of custom identifier types. A principal holds the types that are linked in
    /// its namespaces.
    fn check_type_share(
        &self,
        requested: &[IdentifierType],
        may_configure: impl Fn(&Namespace) -> bool,
    ) -> Result<(), Rejection> {
        let namespaces = &self.namespaces;
        let is_new = |name: &&IdentifierType| namespaces.type_index(name).is_none();
        let own: BTreeSet<_> = self
            .namespaces()
            .filter(|name| may_configure(name))
            .filter_map(|name| namespaces.id(name).ok())
            .flat_map(|id| namespaces.linked_types(id))
            .collect();
        let custom = namespaces.extra_types();
        let held = custom.iter().filter(|name| own.contains(name.as_str())).count();
        let used = custom.len();
        (0..requested.iter().filter(is_new).count())
            .try_for_each(|added| SharedTable::LinkedTypes.check(held + added, used + added))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AddNamespace, AppendRows, ChangeGates, ImportChunk, ImportRow, fixtures::*};

    fn check(harness: &StateHarness, body: &Body, name: &Principal) -> Result<(), Rejection> {
        harness.state.check_share(body, name, |_| false, Millis(harness.now))
    }

    /// Sends commands until the share is used up. Returns how many were accepted.
    fn fill(harness: &mut StateHarness, body: impl Fn(u64) -> Body) -> u64 {
        let mut count = 0;
        while check(harness, &body(count), &principal()).is_ok() {
            harness.send(body(count)).unwrap();
            count += 1;
        }
        let other = Principal::parse("other-brand").unwrap();
        assert_eq!(check(harness, &body(count), &other), Ok(()));
        assert_eq!(check(harness, &body(0), &principal()), Ok(()), "a retry");
        count
    }

    #[test]
    fn gates_of_one_principal_leave_room_for_others() {
        let register =
            |id| Body::ChangeGates(ChangeGates { register: Some(id), ..ChangeGates::default() });
        assert_eq!(fill(&mut StateHarness::new(), register), 768);
    }

    #[test]
    fn recent_imports_of_one_principal_leave_room_for_others() {
        let mut harness = StateHarness::new();
        let now = harness.now;
        let import = |number| {
            Body::ImportChunk(ImportChunk {
                import_id: request_id(now, number),
                namespace: Namespace::default_namespace(),
                schema_version: 0,
                first_row: 0,
                rows: vec![ImportRow::Refused],
                list: None,
                complete: None,
            })
        };
        for number in 0..7_499 {
            harness.send(import(number)).unwrap();
        }
        assert_eq!(fill(&mut harness, |number| import(7_499 + number)), 1);
        harness.now += limits::IMPORT_WINDOW_MS;
        assert_eq!(check(&harness, &import(7_500), &principal()), Ok(()));
    }

    #[test]
    fn adding_and_removing_a_namespace_cannot_use_up_the_slots() {
        let mut harness = StateHarness::new();
        let lists = 4;
        for number in 0..lists {
            let append = Body::AppendRows(AppendRows {
                namespace: Namespace::default_namespace(),
                list: format!("list{number}").parse().unwrap(),
                rows: vec![ImportRow::OptOut {
                    tokens: subjects(&[1]),
                    purposes: names(&["sale"]),
                    expressed_at: None,
                    children: Vec::new(),
                    is_bounce: false,
                }],
                keep_times: false,
            });
            harness.send(append).unwrap();
        }
        let namespace = Namespace::parse("shop").unwrap();
        let add = Body::AddNamespace(AddNamespace {
            request_id: request_id(harness.now, 1),
            namespace: namespace.clone(),
        });
        // The check scans the table, so skip it until the share is nearly used up.
        while harness.state.namespaces.slot_count() < limits::MAX_SLOTS / 4 * 3 - lists
            || check(&harness, &add, &principal()).is_ok()
        {
            harness.state.fold_namespace(Some(&namespace)).unwrap();
            harness.state.fold_removed(Some(&namespace)).unwrap();
        }
        assert_eq!(
            harness.state.namespaces.slot_count(),
            lists + (limits::MAX_SLOTS - lists) / 4 * 3
        );
    }
}
