//! "Erasure" in `docs/design/erasure.md`, and "Decisions" in `docs/guides/erase-a-person.md`.

use super::super::steps::{Id, Purpose, Space};
use super::{Deviation, Fact, Key, Kind, Model, Request, Row};

impl Model {
    /// "Choose the scope": each namespace follows its own links.
    pub(super) fn erase(&mut self, request: &Request, linked: bool, related: bool) {
        let covered = |model: &Self, space, linked| {
            if linked {
                model.linked(space, request.ids)
            } else {
                request.ids.to_vec()
            }
        };
        let covers_others = covered(self, request.space, linked) != request.ids;
        for space in self.family(request.space) {
            if related || space == request.space {
                for id in covered(self, space, linked) {
                    let spreads = self.opt_out_of_all(space, id).is_some();
                    self.forget(space, id);
                    self.record_erasure(space, id, spreads);
                }
            } else if request.children.contains(&space) {
                self.deny_in_child(space, &covered(self, space, covers_others));
            }
        }
    }

    /// Deletes an identifier's data. The opt-outs that others inherited from it, or through it,
    /// become their own.
    fn forget(&mut self, space: Space, id: Id) {
        let before = self.clone();
        self.leave_groups(id, |group| group.space == space);
        let mut adopted = self.copies(space, &before.linked(space, &[id]));
        adopted.retain(|copy| {
            let origins = self.origins(copy.key).len();
            origins == 0 || origins < before.origins(copy.key).len()
        });
        for copy in adopted {
            self.record_row(copy.key, Kind::OptOut, copy.at, Some(Row::Permanent));
        }
        self.remove(|fact| fact.key.space == space && fact.key.id == id);
        self.regions.remove(&(space, id));
    }

    /// A child that is not covered keeps its data. An earlier opt-out of `*` stops spreading there
    /// if its new date would cancel an opt-in of a linked identifier.
    fn deny_in_child(&mut self, space: Space, ids: &[Id]) {
        let before = self.clone();
        for id in ids {
            let earlier = before.opt_out_of_all(space, *id);
            let mut consenting = before.linked(space, &[*id]).split_off(1);
            consenting.retain(|other| {
                earlier.is_some_and(|earlier| before.consents_since(space, *other, earlier.at))
            });
            if !consenting.is_empty() && consenting.iter().all(|other| ids.contains(other)) {
                self.unpredictable = Some(Deviation::ErasureInChildDependsOnOrder);
            }
            self.record_erasure(space, *id, earlier.is_some() && consenting.is_empty());
        }
    }

    /// Returns whether an identifier has an opt-in after `since` and after its opt-out of `*`.
    fn consents_since(&self, space: Space, id: Id, since: u64) -> bool {
        let own = self
            .current(Key::stated(space, id, Purpose::All))
            .filter(Fact::opts_out);
        let since = own.map_or(since, |own| own.at.max(since));
        self.facts(space, id)
            .any(|fact| fact.opts_in() && fact.at > since)
    }

    fn opt_out_of_all(&self, space: Space, id: Id) -> Option<Fact> {
        self.current(Key::stated(space, id, Purpose::All))
            .filter(Fact::spreads)
    }

    /// An erasure leaves an opt-out of `*`, which spreads only if the person has also stated one.
    fn record_erasure(&mut self, space: Space, id: Id, spreads: bool) {
        let kind = if spreads { Kind::OptOut } else { Kind::Erasure };
        self.record(Key::stated(space, id, Purpose::All), kind, self.now);
        self.erased_at.insert((space, id), self.now);
    }

    /// Lists create no links for an erased identifier until it opts in again.
    pub(super) fn without_forgotten(&self, space: Space, ids: &[Id]) -> Vec<Id> {
        let has_returned = |id: Id, erased_at: u64| {
            if self.deviates(Deviation::ListLinksFollowCurrentOptIns) {
                return self.facts(space, id).any(|fact| fact.opts_in());
            }
            let mut later = self
                .facts
                .iter()
                .filter(|fact| fact.recorded_at > erased_at);
            later.any(|fact| fact.key.space == space && fact.key.id == id && fact.opts_in())
        };
        let is_known = |id: &Id| {
            self.erased_at
                .get(&(space, *id))
                .is_none_or(|at| has_returned(*id, *at))
        };
        ids.iter().copied().filter(is_known).collect()
    }
}
