//! "Migration": the conversion of a history from before feature level 20.

use std::collections::BTreeSet;

use super::super::steps::{Id, Purpose, Space, Type};
use super::links::Link;
use super::{Kind, Model, Statement, Token};
use crate::{Derivation, Mark};

impl Model {
    /// Replaces the links with those that level 19 has stored. It lacks rule 5.
    pub fn adopt_links(&mut self, links: impl Iterator<Item = [(Space, Id); 2]>) {
        let ends = links.map(|ends| ends.map(|(space, id)| Token { space, id }));
        self.links = ends.map(|ends| Link { ends, imports: None }).collect();
        self.statements.retain(|one| one.kind != Kind::AccountOptIn);
    }

    /// Returns the namespace and identifier of each erasure in the last step.
    pub fn newly_erased(&self) -> BTreeSet<(Space, Id)> {
        let erased = self.statements.iter().filter(|one| one.kind.erases() && one.at == self.now);
        erased.map(|one| (one.space, one.holder.id)).collect()
    }

    /// Returns the number of identifiers that are marked as shared, which level 19 also unlinks.
    pub fn shared_marks(&self) -> usize {
        self.marks.values().filter(|mark| **mark == Mark::Shared).count()
    }

    /// Returns each opt-out that the last step has kept.
    pub fn newly_kept(&self, before: &Self) -> Vec<(Space, Id, Derivation, Purpose)> {
        let key = |one: &Statement| (one.space, one.holder, one.kind, one.purpose, one.at);
        let is_new = |one: &&Statement| before.statements.iter().all(|old| key(old) != key(one));
        let kept = self.statements.iter().filter(|one| one.kind.is_kept()).filter(is_new);
        let derivation =
            |kind| if kind == Kind::Kept { Derivation::Kept } else { Derivation::KeptPart };
        kept.map(|one| (one.space, one.holder.id, derivation(one.kind), one.purpose)).collect()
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
