//! Lookups in the types of a namespace and its parent.

use std::{collections::BTreeSet, iter, sync::Arc};

use super::similarity::{is_other_word, is_related, is_similar, is_synonym, stem};
use super::{BUILT_IN, TypeAlias, TypeLabel, TypeSettings, hashed_type};
use crate::{limits, names::IdentifierType};

/// The types of one namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamespaceTypes {
    pub declared: Vec<IdentifierType>,
    pub aliases: Vec<TypeAlias>,
    pub groups: Vec<IdentifierType>,
    /// The custom types in the setting `linked_types`.
    pub linked: Vec<IdentifierType>,
    /// Whether the namespace may have issued tokens under a parent that it no longer has.
    pub has_left_parent: bool,
    /// Sorted, so checksums come first.
    written: Vec<TypeLabel>,
    /// The built-in types that are similar to a written type.
    resembled: Vec<&'static str>,
}

impl NamespaceTypes {
    pub fn settings(&self) -> TypeSettings {
        TypeSettings {
            declared: Some(self.declared.clone()).filter(|list| !list.is_empty()),
            aliases: Some(self.aliases.clone()).filter(|list| !list.is_empty()),
            groups: Some(self.groups.clone()).filter(|list| !list.is_empty()),
        }
    }

    pub fn written(&self) -> &[TypeLabel] {
        &self.written
    }

    pub fn is_written(&self, name: &str) -> bool {
        self.written.iter().any(|label| label.as_str() == name)
            || self.written.first().is_some_and(TypeLabel::is_checksum)
                && !BUILT_IN.contains(&name)
                && self.written.contains(&TypeLabel::checksum(name))
    }

    /// Returns whether a label is new and fits. Names and checksums have separate limits, so that
    /// misplaced identifiers cannot fill the table.
    pub fn accepts(&self, label: &TypeLabel) -> bool {
        let is_alike = |other: &&TypeLabel| other.is_checksum() == label.is_checksum();
        let has_room = self.written.iter().filter(is_alike).count() < limits::MAX_WRITTEN_TYPES;
        !self.written.contains(label) && (has_room || BUILT_IN.contains(&label.as_str()))
    }

    pub fn insert(&mut self, label: TypeLabel) {
        let similar = BUILT_IN.iter().filter(|name| is_similar(name, label.as_str()));
        self.resembled.extend(similar);
        self.written.push(label);
        self.written.sort_unstable();
    }
}

/// The types of a namespace and its parent at one revision. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TypeRules {
    own: Option<Arc<NamespaceTypes>>,
    parent: Option<Arc<NamespaceTypes>>,
    /// Whether the tables reflect every event, including those before feature level 16.
    is_complete: bool,
    // These two let a check by email address skip all lookups.
    pub(crate) has_aliases: bool,
    /// Whether the type `email` could be a mistake.
    pub(crate) questions_email: bool,
}

impl TypeRules {
    pub(crate) fn new(
        own: Option<Arc<NamespaceTypes>>,
        parent: Option<Arc<NamespaceTypes>>,
        is_complete: bool,
    ) -> Self {
        let is_plain = |table: &Option<Arc<NamespaceTypes>>| match table {
            Some(table) => {
                table.declared.is_empty() && table.aliases.is_empty() && table.resembled.is_empty()
            }
            None => true,
        };
        let mut rules = Self { own, parent, is_complete, ..Self::default() };
        if !(is_plain(&rules.own) && is_plain(&rules.parent)) {
            let has_aliases = rules.aliases().next().is_some();
            rules.has_aliases = has_aliases;
            rules.questions_email = !rules.accepts("email") || rules.has_similar("email");
        }
        rules
    }

    /// Returns the custom type under which an earlier version stored hashes of `name`, if any.
    pub(crate) fn earlier_hash_type(&self, name: &str) -> Option<IdentifierType> {
        let mut labels = self.tables().flat_map(|table| &table.written);
        labels.find(|label| hashed_type(label.as_str()) == Some(name))?.as_str().parse().ok()
    }

    /// Returns whether the namespace has certainly never had a parent other than its current one.
    pub(crate) fn has_kept_parent(&self) -> bool {
        self.is_complete && !self.own.as_ref().is_some_and(|own| own.has_left_parent)
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &NamespaceTypes> + Clone {
        self.own.as_deref().into_iter().chain(self.parent.as_deref())
    }

    pub(crate) fn declared(&self) -> &[IdentifierType] {
        self.own.as_ref().map_or(&[], |own| &own.declared)
    }

    pub fn aliases(&self) -> impl Iterator<Item = &TypeAlias> + Clone {
        self.tables().flat_map(|table| &table.aliases)
    }

    /// Returns whether both have the same declared types, aliases and groups.
    pub fn has_same_settings(&self, other: &Self) -> bool {
        self.declared() == other.declared()
            && self.aliases().eq(other.aliases())
            && self.groups().eq(other.groups())
    }

    /// Returns the names that aliases connect with `name`, directly or through each other.
    pub(crate) fn other_names(&self, name: &str) -> Vec<&IdentifierType> {
        let mut names: Vec<&IdentifierType> = Vec::new();
        loop {
            let is_found = |one: &IdentifierType| one.as_str() == name || names.contains(&one);
            let next = self.aliases().find_map(|TypeAlias { alias, target }| {
                match (is_found(alias), is_found(target)) {
                    (true, false) => Some(target),
                    (false, true) => Some(alias),
                    _ => None,
                }
            });
            match next {
                Some(next) => names.push(next),
                None => return names,
            }
        }
    }

    /// Returns whether `test` holds for a type, the type that it is a hash of, or their aliases.
    pub(super) fn any_name(&self, name: &str, test: impl Fn(&str) -> bool) -> bool {
        iter::once(name).chain(hashed_type(name)).any(|name| {
            test(name) || self.other_names(name).iter().any(|other| test(other.as_str()))
        })
    }

    /// Returns whether `name` stands for `other`, directly or through an alias.
    pub(crate) fn is_joined(&self, name: &str, other: &str) -> bool {
        self.any_name(name, |name| name == other)
    }

    fn is_declared(&self, name: &str) -> bool {
        self.any_name(name, |name| self.declared().iter().any(|one| one.as_str() == name))
    }

    /// Returns whether checks and opt-ins may use a type.
    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.declared().is_empty() || self.is_declared(name) || self.is_group(name)
    }

    pub(crate) fn is_written(&self, name: &str) -> bool {
        self.any_name(name, |name| self.tables().any(|table| table.is_written(name)))
    }

    /// Returns the types that have an alias or are one, and were written under their own name.
    pub(crate) fn written_aliases(&self) -> BTreeSet<&IdentifierType> {
        let names = self.aliases().flat_map(|one| [&one.alias, &one.target]);
        names.filter(|name| self.tables().any(|table| table.is_written(name.as_str()))).collect()
    }

    /// Returns the types that a setting names.
    pub(super) fn configured(&self) -> impl Iterator<Item = &str> + Clone {
        let listed = self.tables().flat_map(|table| table.declared.iter().chain(&table.linked));
        let joined = self.aliases().flat_map(|one| [&one.target, &one.alias]);
        listed.chain(joined).chain(self.groups()).map(IdentifierType::as_str)
    }

    fn written_names(&self) -> impl Iterator<Item = &str> + Clone {
        let labels = self.tables().flat_map(|table| &table.written);
        labels.filter(|label| !label.is_checksum()).map(TypeLabel::as_str)
    }

    /// Returns whether a type has certainly never been written, and no setting names it.
    pub(crate) fn is_new(&self, name: &str) -> bool {
        self.is_complete
            && !self.is_written(name)
            && !self.any_name(name, |name| self.configured().any(|one| one == name))
    }

    /// Returns whether a type that is similar to `name` has been written.
    pub(crate) fn has_similar(&self, name: &str) -> bool {
        if BUILT_IN.contains(&name) {
            return self.tables().any(|table| table.resembled.contains(&name));
        }
        self.similar(name).is_some()
    }

    /// Returns a written type that may be another word for `name`, if one of them is built in.
    pub(crate) fn written_synonym(&self, name: &str) -> Option<&str> {
        let is_built_in = BUILT_IN.contains(&name);
        self.written_names()
            .find(|known| BUILT_IN.contains(known) != is_built_in && is_synonym(name, known))
    }

    /// Returns a written type that may mean the same as the known custom type `name`, unless the
    /// two are joined or both declared.
    pub(crate) fn open_synonym(&self, name: &str) -> Option<&str> {
        if self.any_name(name, |name| BUILT_IN.contains(&name)) {
            return None;
        }
        let declares = |table: &NamespaceTypes, name: &str| {
            table.declared.iter().any(|one| self.is_joined(name, one.as_str()))
        };
        let is_open = |other: &&str| {
            is_other_word(name, other)
                && !self.is_joined(name, other)
                && !self.tables().any(|table| declares(table, name) && declares(table, other))
        };
        let synonym =
            self.written_names().filter(is_open).min_by_key(|other| target_rank(other))?;
        (!self.is_new(name)).then_some(synonym)
    }

    /// Like [`Self::missing_aliases`], for types that are only likely synonyms.
    pub(crate) fn open_synonyms(&self) -> Vec<String> {
        let in_parent = |name: &str| self.parent.iter().any(|parent| parent.is_written(name));
        let names: BTreeSet<&str> = self.written_names().collect();
        let pairs = names.into_iter().filter_map(|alias| {
            let target = self.open_synonym(alias)?;
            let is_inherited = in_parent(alias) && in_parent(target);
            (target_rank(target) < target_rank(alias) && !is_inherited)
                .then(|| format!("{alias}={target}"))
        });
        pairs.collect()
    }

    fn similar<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let named = self.written_names().find(|other| is_similar(name, other));
        // The stem may be stored as a checksum.
        named.or_else(|| Some(stem(name)).filter(|stem| *stem != name && self.is_written(stem)))
    }

    /// Returns the accepted type that a caller probably meant by `name`.
    pub(super) fn nearest<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let known = self.similar(name).into_iter().chain(self.written_names());
        let known = known.chain(self.configured()).chain(BUILT_IN);
        let mut known = known.filter(|other| *other != name && self.accepts(other));
        let similar = known.clone().find(|other| is_similar(name, other));
        similar.or_else(|| known.find(|other| is_related(name, other)))
    }

    /// Returns the aliases that would join similar written types, unless they are joined or both
    /// declared. A pair within the parent is left to the parent.
    pub(crate) fn missing_aliases(&self) -> Vec<String> {
        let stems = self.written_names().map(stem).filter(|stem| self.is_written(stem));
        let mut names: Vec<&str> = self.written_names().chain(stems).collect();
        names.sort_unstable_by_key(|name| target_rank(name));
        names.dedup();
        let is_listed = |name: &str| self.declared().iter().any(|one| one.as_str() == name);
        let in_parent = |name: &str| self.parent.iter().any(|parent| parent.is_written(name));
        let pairs = names.iter().enumerate().filter_map(|(at, alias)| {
            let target = names[..at].iter().find(|target| is_similar(alias, target))?;
            let is_settled = self.other_names(alias).iter().any(|one| one.as_str() == *target)
                || is_listed(alias) && is_listed(target)
                || in_parent(alias) && in_parent(target);
            (!is_settled).then(|| format!("{alias}={target}"))
        });
        pairs.collect()
    }
}

/// Returns a sort key under which the better target for an alias comes first.
fn target_rank(name: &str) -> (bool, usize, &str) {
    (!BUILT_IN.contains(&name), name.len(), name)
}
