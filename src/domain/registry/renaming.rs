//! Purposes that go by other names than they did: the old ones stay theirs.

use std::iter;

use super::{PurposeId, Registered, Registry};
use crate::{limits, names::PurposeName, purpose::Purpose, refusal::Refusal};

impl Registry {
    /// Every name by which a purpose goes or went, because it or what lies above it was renamed: the current one first, at most 32.
    pub(crate) fn names(&self, id: PurposeId) -> Vec<PurposeName> {
        let Some(Registered { purpose, parent }) = self.registered(id) else {
            return vec![PurposeName::root()];
        };
        let own = iter::once(&purpose.name).chain(&purpose.former_names);
        let Some(above) = self.purpose(*parent) else {
            return own.cloned().collect();
        };
        let names = self.names(*parent).into_iter().flat_map(|it| {
            let moved = own.clone().filter_map(|name| name.moved(&above.name, &it));
            moved.collect::<Vec<_>>()
        });
        names.take(limits::NAMES_OF_A_PURPOSE).collect()
    }

    /// A name, and every other one of its purpose.
    pub fn called(&self, name: &PurposeName) -> Vec<PurposeName> {
        let mut names = self.id(name).map_or(Vec::new(), |id| self.names(id));
        if !names.contains(name) {
            names.push(name.clone());
        }
        names
    }

    /// Whether a purpose is another one or lies beneath it, by whatever names the two go.
    pub fn is_within(&self, name: &PurposeName, above: &PurposeName) -> bool {
        // One that isn't registered yet would lie beneath its parent.
        let id = self.id(name).or_else(|| self.parent_of(name).ok());
        let ids = id.zip(self.id(above));
        name.is_within(above) || ids.is_some_and(|(id, above)| self.path(id).any(|it| it == above))
    }

    /// Whether what a person says of one purpose decides another: it is that one or lies above it, or its opt-outs deny that one too.
    pub fn decides(&self, said: &PurposeName, purpose: &PurposeName) -> bool {
        let others = self
            .id(purpose)
            .map_or(&[][..], |id| self.also_denied_by(id));
        let denies = |said| others.iter().any(|it| self.path(*it).any(|it| it == said));
        self.is_within(purpose, said) || self.id(said).is_some_and(denies)
    }

    /// A purpose as it would stand under another name; none where that is its name.
    pub(crate) fn plan_renamed(
        &self,
        name: &PurposeName,
        to: &PurposeName,
    ) -> Result<Option<Purpose>, Refusal> {
        let id = self.id(name);
        let standing = id.and_then(|id| self.registered(id));
        let Some(Registered { purpose, parent }) = standing else {
            let purpose = name.to_string();
            return Err(Refusal::PurposeUnknown { purpose });
        };
        if self.parent_of(to)? != *parent {
            let purpose = purpose.name.to_string();
            return Err(Refusal::ParentDiffers { purpose });
        }
        let to = self.written(to)?;
        if to == purpose.name {
            return Ok(None);
        }
        let another = self.by_name.get(&to).is_some_and(|it| Some(*it) != id);
        if another || self.removed(&to).is_some() {
            let name = to.to_string();
            return Err(Refusal::NameTaken { name });
        }
        // What lies beneath gets longer with it.
        for it in self.in_order() {
            let names = iter::once(&it.name).chain(&it.former_names);
            for moved in names.filter_map(|it| it.moved(&purpose.name, &to)) {
                PurposeName::parse(moved.as_str())?;
            }
        }
        let mut former_names = purpose.former_names.clone();
        former_names.retain(|it| *it != to);
        former_names.push(purpose.name.clone());
        if former_names.len() > limits::FORMER_NAMES {
            return Err(Refusal::RegistryFull {
                what: "former names of a purpose",
                limit: limits::FORMER_NAMES,
            });
        }
        Ok(Some(Purpose {
            name: to,
            former_names,
            ..purpose.clone()
        }))
    }

    /// The purpose of a name that is neither its own nor one that it had, because something above it was renamed.
    pub(super) fn id_by_path(&self, name: &PurposeName) -> Option<PurposeId> {
        let renamed = self.renamed.then(|| self.written(name).ok()).flatten()?;
        self.by_name.get(&renamed).copied()
    }

    /// A name as it is written today, when what lies above it may have another name.
    pub(super) fn written(&self, name: &PurposeName) -> Result<PurposeName, Refusal> {
        let parent = self.parent_of(name)?;
        let above = name.parent().map(PurposeName::parse).transpose()?;
        let written = above.and_then(|above| name.moved(&above, &self.purpose(parent)?.name));
        match written {
            Some(written) => PurposeName::parse(written.as_str()),
            None => Ok(name.clone()),
        }
    }

    /// The last purpose that was removed under a name, or under another one that it had.
    pub(super) fn removed(&self, name: &PurposeName) -> Option<&Purpose> {
        let removed = self.in_order().filter(|it| it.removed);
        removed
            .filter(|it| it.name == *name || it.former_names.contains(name))
            .last()
    }

    /// Has all that lies beneath a renamed purpose, and all that names it, follow it.
    pub(super) fn follow(&mut self, from: &PurposeName, to: &PurposeName) {
        for Registered { purpose, .. } in &mut self.purposes {
            let old = purpose.former_names.iter_mut().filter(|it| *it != from);
            let names = iter::once(&mut purpose.name).chain(old);
            for name in names.chain(&mut purpose.also_denied_by) {
                name.follow(from, to);
            }
        }
    }

    /// Finds out anew who goes by which name.
    pub(super) fn index(&mut self) {
        self.by_name.clear();
        self.renamed = false;
        for (id, registered) in (1..).map(PurposeId).zip(&self.purposes) {
            let purpose = &registered.purpose;
            if !purpose.removed {
                self.renamed |= !purpose.former_names.is_empty();
                let names = iter::once(&purpose.name).chain(&purpose.former_names);
                self.by_name.extend(names.map(|name| (name.clone(), id)));
            }
        }
    }
}
