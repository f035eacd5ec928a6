//! "Linked identifiers".

use std::collections::BTreeMap;

use super::super::steps::{Id, Outcome, Space};
use super::{Deviation, Fact, Key, Kind, Model, Request, Row, Source};

/// Identifiers that one source has linked. They stay linked to each other if one of them leaves.
#[derive(Clone)]
pub(super) struct Group {
    pub space: Space,
    pub source: Source,
    /// For a list, each member has the rows that linked it.
    pub members: BTreeMap<Id, Vec<Row>>,
}

impl Group {
    pub fn has(&self, space: Space, source: Source, id: Id) -> bool {
        self.space == space && self.source == source && self.members.contains_key(&id)
    }
}

impl Model {
    /// Returns `ids`, followed by all identifiers that are linked to them.
    pub(super) fn linked(&self, space: Space, ids: &[Id]) -> Vec<Id> {
        let groups = self.groups.iter().filter(|group| group.space == space);
        let known = groups.filter(|group| ids.iter().any(|id| group.members.contains_key(id)));
        match known
            .flat_map(|group| group.members.keys())
            .find(|id| !ids.contains(id))
        {
            Some(next) => self.linked(space, &[ids, &[*next]].concat()),
            None => ids.to_vec(),
        }
    }

    pub(super) fn link_explicitly(&mut self, request: &Request) -> Outcome {
        if !request.ids.iter().all(|id| id.is_linkable()) {
            return Err("LINK_INVALID");
        }
        self.link_in_family(request);
        Ok(())
    }

    /// Links identifiers other than devices, and copies their opt-outs to each other. A list does
    /// not repeat a link that a request has made.
    pub(super) fn link(&mut self, space: Space, source: Source, ids: &[Id]) {
        let linkable = || ids.iter().copied().filter(|id| id.is_linkable());
        let mut is_new = false;
        for pair in linkable().flat_map(|one| linkable().map(move |other| [one, other])) {
            let has_both =
                |group: &Group, source| pair.iter().all(|id| group.has(space, source, *id));
            let is_known = |group| has_both(group, source) || has_both(group, Source::Stated);
            if pair[0] == pair[1] || self.groups.iter().any(is_known) {
                continue;
            }
            let mut members = BTreeMap::from(pair.map(|id| (id, Vec::new())));
            let has_one = |group: &mut Group| pair.iter().any(|id| group.has(space, source, *id));
            members.extend(
                self.groups
                    .extract_if(.., has_one)
                    .flat_map(|group| group.members),
            );
            self.groups.push(Group {
                space,
                source,
                members,
            });
            is_new = true;
        }
        if is_new {
            self.spread(space, ids);
        }
    }

    /// An opt-out applies to all linked identifiers.
    pub(super) fn spread(&mut self, space: Space, ids: &[Id]) {
        for id in self.linked(space, ids) {
            for opt_out in self.newest_opt_outs(space, &self.linked(space, &[id])) {
                self.inherit(Key { id, ..opt_out.key }, opt_out.at);
            }
        }
    }

    /// Returns the newest opt-out that spreads from any of `ids`, for each source and purpose.
    pub(super) fn newest_opt_outs(&self, space: Space, ids: &[Id]) -> Vec<Fact> {
        let facts = ids.iter().flat_map(|id| self.facts(space, *id));
        let mut found: Vec<_> = facts.filter(Fact::spreads).collect();
        found.sort_by_key(|fact| (fact.key.source, fact.key.purpose, u64::MAX - fact.at));
        found.dedup_by_key(|fact| (fact.key.source, fact.key.purpose));
        found
    }

    /// A newer preference prevents the copy. An own opt-out only receives the later date.
    fn inherit(&mut self, key: Key, at: u64) {
        match self.current(key).map(|old| (old.kind, old.at)) {
            Some((kind, old_at)) if kind != Kind::Unconfirmed && old_at >= at => {}
            Some((Kind::OptOut, _)) => self.record(key, Kind::OptOut, at),
            Some((Kind::Erasure, _)) => {
                self.unpredictable = Some(Deviation::ErasureHidesLinkedOptOut);
                self.record(key, Kind::OptOut, at);
            }
            _ => self.record(key, Kind::Inherited, at),
        }
    }

    /// Separates each identifier from all others, in this namespace only.
    pub(super) fn unlink(&mut self, &Request { space, ids, .. }: &Request) -> Outcome {
        if ids.iter().all(|id| self.linked(space, &[*id]).len() == 1) {
            return Err("LINK_INVALID");
        }
        let affected = self.linked(space, ids);
        for id in ids {
            self.leave_groups(*id, |group| group.space == space);
        }
        self.release(space, &affected, None);
        Ok(())
    }

    pub(super) fn leave_groups(&mut self, id: Id, is_left: impl Fn(&Group) -> bool) {
        for group in self.groups.iter_mut().filter(|group| is_left(group)) {
            group.members.remove(&id);
        }
        self.groups.retain(|group| group.members.len() > 1);
    }

    /// An inherited opt-out ends once no linked identifier is its origin. If no link has ended,
    /// `only` is the list that has lost an entry.
    pub(super) fn release(&mut self, space: Space, ids: &[Id], only: Option<Source>) {
        for copy in self.copies(space, ids) {
            if only.is_none_or(|list| list == copy.key.source) && self.origins(copy.key).is_empty()
            {
                self.remove(|fact| fact.key == copy.key);
            }
        }
    }

    pub(super) fn copies(&self, space: Space, ids: &[Id]) -> Vec<Fact> {
        let facts = ids.iter().flat_map(|id| self.facts(space, *id));
        facts.filter(|fact| fact.kind == Kind::Inherited).collect()
    }

    /// Returns the linked identifiers from which an opt-out is inherited: those that have opted out
    /// themselves, even if they have opted in since.
    pub(super) fn origins(&self, copy: Key) -> Vec<Id> {
        let mut others = self.linked(copy.space, &[copy.id]).split_off(1);
        others.retain(|id| {
            let key = Key { id: *id, ..copy };
            if self.deviates(Deviation::OriginIsGuessed) {
                return self
                    .current(key)
                    .is_some_and(|fact| fact.kind != Kind::Inherited);
            }
            self.history(key).any(|fact| fact.kind == Kind::OptOut)
        });
        others
    }
}
