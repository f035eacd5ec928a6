//! Schema floors: the minimum schema version that a caller must have been built for. A floor can be
//! set for the whole cluster or for one purpose.

use std::collections::BTreeMap;
use std::sync::Arc;

use refrain_proto::{persisted::RuleSection, v1};

use crate::{
    change::SchemaFloor,
    command::SetSchemaFloor,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    ids::Millis,
    names::PurposeName,
    outcome::Reply,
    registry::{PurposeId, Registry},
    rejection::Rejection,
    state::{
        State,
        apply::Apply,
        hash::{RowTag, Sum},
        snapshot::rule_sections,
    },
};

/// The schema floor (minimum accepted schema version) of each purpose that has a nonzero floor. The
/// cluster-wide floor is stored under the root purpose `*`, which is an ancestor of every other
/// purpose.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Floors(BTreeMap<PurposeId, u32>);

impl Floors {
    /// Returns the floor set directly on a purpose, ignoring its ancestors, or 0 if there is none.
    pub fn at(&self, id: PurposeId) -> u32 {
        self.0.get(&id).copied().unwrap_or(0)
    }

    /// Returns the minimum schema version required for a purpose. This is the highest schema floor
    /// set on the purpose or on any of its ancestors.
    fn needed(&self, registry: &Registry, id: PurposeId) -> u32 {
        if self.0.is_empty() {
            return 0;
        }
        registry.path(id).map(|step| self.at(step)).max().unwrap_or(0)
    }

    /// Rejects a schema version that is below the floor of the purpose or of any ancestor.
    pub fn check(
        &self,
        registry: &Registry,
        id: PurposeId,
        caller_version: u32,
    ) -> Result<(), Rejection> {
        let needed = self.needed(registry, id);
        if caller_version >= needed {
            Ok(())
        } else {
            Err(Rejection::SchemaTooOld { asked: caller_version, needed })
        }
    }

    /// Like `check`, but also enforces the floors of all descendants of the purpose.
    pub fn check_subtree(
        &self,
        registry: &Registry,
        id: PurposeId,
        caller_version: u32,
    ) -> Result<(), Rejection> {
        let descendants = self
            .0
            .iter()
            .filter(|(at, _)| registry.is_descendant(**at, id))
            .map(|(_, version)| *version)
            .max()
            .unwrap_or(0);
        let needed = self.needed(registry, id).max(descendants);
        if caller_version >= needed {
            Ok(())
        } else {
            Err(Rejection::SchemaTooOld { asked: caller_version, needed })
        }
    }

    pub fn hash(&self, sum: &mut Sum) {
        for (id, version) in &self.0 {
            sum.add_row(RowTag::Floor, &[&id.0.to_be_bytes(), &version.to_be_bytes()]);
        }
    }
}

impl State {
    /// Returns the floor set directly on `purpose`, or the cluster-wide floor for `None`. Returns 0
    /// if no floor is set.
    pub fn schema_floor(&self, purpose: Option<&PurposeName>) -> u32 {
        self.floor_key(purpose).map_or(0, |id| self.floors.at(id))
    }

    /// Returns the schema version required to check a purpose, or `None` if the purpose is not
    /// registered.
    pub fn schema_needed(&self, purpose: &PurposeName) -> Option<u32> {
        let id = self.registry.id(purpose)?;
        Some(self.floors.needed(&self.registry, id))
    }

    /// Checks a caller's schema version against the cluster-wide floor and the floors of
    /// `purposes`.
    ///
    /// # Errors
    /// Returns `SCHEMA_UNKNOWN` if the version is newer than the registry, or `SCHEMA_TOO_OLD` if
    /// it is below a floor.
    pub fn check_schema(&self, version: u32, purposes: &[PurposeName]) -> Result<(), Rejection> {
        self.registry.check_schema(version)?;
        let named = purposes.iter().filter_map(|name| self.registry.id(name));
        std::iter::once(PurposeId::ROOT)
            .chain(named)
            .try_for_each(|id| self.floors.check(&self.registry, id, version))
    }

    /// Returns the key under which a schema floor is stored: the purpose's ID, or the root ID for
    /// the cluster-wide floor.
    pub(crate) fn floor_key(&self, purpose: Option<&PurposeName>) -> Result<PurposeId, Rejection> {
        purpose.map_or(Ok(PurposeId::ROOT), |name| self.purpose_id(name))
    }

    /// Validates a new schema floor and returns the current floor that it would replace.
    pub fn plan_floor(&self, floor: &SchemaFloor) -> Result<u32, Rejection> {
        self.registry.check_schema(floor.version)?;
        let id = self.floor_key(floor.purpose.as_ref())?;
        Ok(self.floors.at(id))
    }

    pub fn fold_floor(&mut self, floor: &SchemaFloor, at: Millis) -> Result<(), Rejection> {
        let id = self.floor_key(floor.purpose.as_ref())?;
        let before = match floor.version {
            0 => self.floors.0.remove(&id),
            version => self.floors.0.insert(id, version),
        };
        let monitor = Arc::make_mut(&mut self.monitor);
        monitor.record_floor_change(id, at, before.unwrap_or(0));
        Ok(())
    }

    pub fn floor_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = self.floors.0.iter().map(|(id, version)| {
            SchemaFloor {
                // This is `None` for the cluster-wide floor, because its key `*` is not a
                // registered purpose.
                purpose: self.registry.purpose(*id).map(|purpose| purpose.name.clone()),
                version: *version,
            }
            .store()
        });
        rule_sections(rows, |section| &mut section.floors)
    }

    pub fn restore_floors(&mut self, rows: &[v1::SchemaFloor]) -> Result<(), DecodeError> {
        for row in rows {
            let floor = SchemaFloor::load(row)?;
            let id = self.floor_key(floor.purpose.as_ref()).map_err(|_| {
                DecodeError::Damaged(
                    "a minimum schema version refers to an \
                    unknown purpose",
                )
            })?;
            let before = self.floors.0.insert(id, floor.version);
            if before.is_some() || floor.version == 0 {
                return Err(DecodeError::Damaged("a schema floor is duplicated or has version 0"));
            }
        }
        Ok(())
    }
}

impl Apply<'_> {
    pub fn set_schema_floor(&mut self, set: &SetSchemaFloor) -> Reply {
        let current = self.state.plan_floor(&set.floor)?;
        if set.floor.version < current {
            let change = match &set.floor.purpose {
                Some(purpose) => format!("lowering the schema floor for `{purpose}`"),
                None => "lowering the cluster-wide schema floor".to_owned(),
            };
            return Err(Rejection::WidensAllow { what: change });
        }
        let raises = set.floor.version > current;
        self.record_and_reply(raises.then(|| self.floor_event(set.floor.clone())))
    }

    pub fn floor_event(&self, floor: SchemaFloor) -> Event {
        Event {
            purposes: floor.purpose.iter().cloned().collect(),
            ..self.event(EventKind::SchemaFloor, Detail::SchemaFloor(floor))
        }
    }
}
