//! The rows behind a list's ring, which determine how it falls apart when some are undone.
//!
//! Most rings come from one row, which the import ranges of their links describe.

use std::collections::{BTreeMap, BTreeSet};

use crate::state::preferences::people::{graph::components, links::Identifier};
use crate::state::preferences::store::record::{ImportRange, Key};
use crate::state::preferences::store::records::{Contribution, ContributionKind};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Derivation, EventId, Millis, Rejection, limits};

/// The tokens of a row, and the imports that contain it.
pub type LinkRow = (BTreeSet<Key>, ImportRange);

pub struct LinkRows {
    ring: Vec<Key>,
    pub rows: Vec<LinkRow>,
}

impl LinkRows {
    pub fn drop_undone(&mut self, state: &State, partition: NamespaceId, undone: &BTreeSet<u32>) {
        if self.ring[0].namespace() != partition {
            return;
        }
        self.rows.retain_mut(|(keys, imports)| {
            // A combined row has tokens that only some of its imports contain.
            keys.retain(|key| {
                state.records.link_imports(key).is_none_or(|own| !own.are_all_undone(undone))
            });
            !imports.are_all_undone(undone)
        });
    }
}

impl LinkRows {
    /// Drops the rows whose imports have been undone.
    pub fn drop_undone_of_own_list(&mut self, state: &State) {
        let partition = self.ring[0].namespace();
        if let Some(list) = state.namespaces.list_info(partition) {
            self.drop_undone(state, partition, &list.undone);
        }
    }
}

impl State {
    fn whole_ring(&self, ring: &[Identifier]) -> LinkRow {
        let imports =
            ring.iter().map(|one| self.records.link_imports(&one.key).unwrap_or(ImportRange(0)));
        (
            ring.iter().map(|one| one.key).collect(),
            imports.reduce(ImportRange::union).unwrap_or(ImportRange(0)),
        )
    }

    /// Returns the rows behind a ring, or `None` if it is not in a list.
    pub fn link_rows(&self, ring: &[Identifier]) -> Option<LinkRows> {
        self.namespaces.list_info(ring.first()?.key.namespace())?;
        let mut rows: BTreeMap<u16, LinkRow> = BTreeMap::new();
        for one in ring {
            for row in self.records.contributions(&one.key).iter().filter(|row| row.is_link()) {
                rows.entry(row.tag).or_insert((BTreeSet::new(), row.imports)).0.insert(one.key);
            }
        }
        let rows = if rows.is_empty() {
            vec![self.whole_ring(ring)]
        } else {
            rows.into_values().collect()
        };
        Some(LinkRows { ring: ring.iter().map(|one| one.key).collect(), rows })
    }

    /// Stores the parts of `rows` that lie within a ring.
    pub fn set_link_rows(&mut self, ring: &[Identifier], rows: &[LinkRow]) {
        let whole = self.whole_ring(ring);
        let mut own = Vec::<LinkRow>::new();
        for (keys, imports) in rows {
            let keys = keys & &whole.0;
            match own.iter_mut().find(|(other, _)| *other == keys) {
                Some((_, other)) => *other = other.union(*imports),
                None if keys.len() > 1 => own.push((keys, *imports)),
                None => {}
            }
        }
        while own.len() > limits::MAX_CONTRIBUTIONS {
            let (keys, imports) = own.remove(1);
            own[0] = (&own[0].0 | &keys, own[0].1.union(imports));
        }
        if own == [whole] {
            own.clear();
        }
        for one in ring {
            let rows = (0..).zip(&own).filter(|(_, (keys, _))| keys.contains(&one.key)).map(
                |(tag, (_, imports))| Contribution {
                    is_bounce: false,
                    kind: ContributionKind::Link,
                    tag,
                    at: Millis(0),
                    imports: *imports,
                },
            );
            self.records.replace_contributions(one.key, Contribution::is_link, rows);
        }
    }
}

impl Apply<'_> {
    /// Splits what is left of a ring into the parts that its rows still connect.
    pub fn regroup(
        &mut self,
        before: &LinkRows,
        follows: Option<EventId>,
    ) -> Result<(), Rejection> {
        for ring in self.state.records.rings(before.ring.iter().copied()) {
            let position = |key: &Key| ring.iter().position(|one| one.key == *key);
            let parts = components(
                ring.len(),
                before.rows.iter().map(|(keys, _)| keys.iter().filter_map(position)),
            );
            for part in (1..ring.len()).filter(|at| parts[*at] == *at) {
                let members = ring.iter().zip(&parts).filter(|(_, of)| **of == part);
                let tokens: Vec<_> =
                    members.filter_map(|(one, _)| self.state.namespaces.subject(*one)).collect();
                let derivation = (tokens.len() > 1).then_some(Derivation::Split);
                self.record_unlinked(ring[0].key.namespace(), tokens, derivation, follows)?;
            }
        }
        for ring in self.state.records.rings(before.ring.iter().copied()) {
            self.state.set_link_rows(&ring, &before.rows);
        }
        Ok(())
    }
}
