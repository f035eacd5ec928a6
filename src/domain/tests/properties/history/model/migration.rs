//! "Migration": the conversion of a history from before feature level 20.

use super::super::steps::{Id, Space, Type};
use super::links::Link;
use super::{Kind, Model, Statement};
use crate::{Derivation, Mark};

impl Model {
    /// Links all members of each ring, which does not record its requests. `of_lists` also joins
    /// the rings of lists, so set it only after the last undo.
    pub fn join_rings(&mut self, of_lists: bool) {
        let is_in_ring = |link: &Link| {
            link.ends.iter().all(|end| end.id.kind() != Type::Device)
                && (of_lists || link.imports.is_none())
        };
        let list = |link: &Link| link.imports.map(|imports| imports.list);
        let mut next = 0;
        while let Some(link) = self.links.get(next).cloned() {
            next += 1;
            for index in 0..next {
                let other = &self.links[index];
                let mut ends = [link.ends, other.ends].concat();
                ends.retain(|end| !(link.ends.contains(end) && other.ends.contains(end)));
                ends.sort_unstable();
                if let Ok(ends) = <[_; 2]>::try_from(ends)
                    && is_in_ring(&link)
                    && is_in_ring(other)
                    && list(&link) == list(other)
                    && self.links.iter().all(|old| (old.ends, list(old)) != (ends, list(&link)))
                {
                    self.links.push(Link { ends, ..link });
                }
            }
        }
    }

    /// Returns the number of identifiers that are marked as shared, which level 19 also unlinks.
    pub fn shared_marks(&self) -> usize {
        self.marks.values().filter(|mark| **mark == Mark::Shared).count()
    }

    /// Returns the number of the children's links to devices.
    pub fn devices_in_children(&self) -> usize {
        let links = self.links.iter().filter(|link| self.children.contains(&link.space()));
        links.filter(|link| link.ends.iter().any(|end| end.id.kind() == Type::Device)).count()
    }

    /// Returns the namespace, identifier and kind of each opt-out that the last step has kept.
    pub fn newly_kept(&self, before: &Self) -> Vec<(Space, Id, Derivation)> {
        let key = |one: &Statement| (one.space, one.holder, one.kind, one.purpose, one.at);
        let is_new = |one: &&Statement| before.statements.iter().all(|old| key(old) != key(one));
        let kept = self.statements.iter().filter(|one| one.kind.is_kept()).filter(is_new);
        let derivation =
            |kind| if kind == Kind::Kept { Derivation::Kept } else { Derivation::KeptPart };
        kept.map(|one| (one.space, one.holder.id, derivation(one.kind))).collect()
    }

    /// An opt-out on a number is anonymous, unless another identifier has the same event. An opt-in
    /// that named a person belongs to the ring.
    pub fn guess_authors(&mut self) {
        let all: Vec<_> = self.all_statements().cloned().collect();
        let is_named = |one: &Statement| {
            let key = |one: &Statement| (one.space, one.holder, one.kind, one.purpose);
            all.iter().any(|own| key(own) == key(one) && !own.named.is_empty())
        };
        let entries = self.entries.iter_mut().map(|entry| &mut entry.statement);
        for one in self.statements.iter_mut().chain(entries).filter(|one| one.kind.opts_out()) {
            one.is_anonymous &= !is_named(one);
        }
        let is_named = |one: &&Statement| {
            (one.kind, one.holder.id.kind()) == (Kind::OptIn, Type::Phone) && !one.is_anonymous
        };
        for one in all.iter().filter(is_named) {
            let links = self.links.iter().filter(|link| link.ends.contains(&one.holder));
            let authored = |author| Statement { author: Some(author), ..one.clone() };
            self.statements.extend(links.flat_map(|link| link.ends).map(authored));
        }
    }
}
