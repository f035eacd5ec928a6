//! The types whose identifiers stand for groups of people, such as workspaces.

use std::collections::BTreeSet;

use refrain_proto::v1::Identifier;
use smallvec::SmallVec;

use super::{BUILT_IN, TypeRules};
use crate::{IdentifierType, SubjectToken};

impl TypeRules {
    /// Returns the entries of `group_types`, here and in the parent.
    pub fn groups(&self) -> impl Iterator<Item = &IdentifierType> + Clone {
        self.tables().flat_map(|table| &table.groups)
    }

    /// Returns whether a type is a group or another name for one. No alias makes a built-in type a
    /// group.
    #[inline]
    pub fn is_group(&self, name: &str) -> bool {
        self.groups().next().is_some()
            && self.any_name(name, |name| self.groups().any(|group| group.as_str() == name))
            && !self.any_name(name, |name| BUILT_IN.contains(&name))
    }

    /// Returns every name of every group type.
    pub(crate) fn group_names(&self) -> BTreeSet<&str> {
        self.configured().filter(|name| self.is_group(name)).collect()
    }

    /// Returns the types of the groups that a write names beside a person.
    pub fn unchanged_groups<'i>(&self, all: &'i [Identifier]) -> impl Iterator<Item = &'i str> {
        let types = all.iter().map(|one| one.r#type.as_str());
        let names_person = types.clone().any(|name| !self.is_group(name));
        types.filter(move |name| names_person && self.is_group(name))
    }

    /// Removes the groups from the tokens of a write that also names a person.
    pub fn drop_groups(&self, tokens: &mut Vec<SubjectToken>) {
        if self.groups().next().is_none() {
            return;
        }
        // A padded token belongs to the identifier before it, whatever its role.
        let in_group =
            tokens.iter().scan(false, |is_group, SubjectToken { identifier_type, .. }| {
                if *identifier_type != IdentifierType::PADDED {
                    *is_group = self.is_group(identifier_type.as_str());
                }
                Some(*is_group)
            });
        let in_group: SmallVec<_, 16> = in_group.collect();
        if in_group.contains(&false) {
            let mut in_group = in_group.into_iter();
            tokens.retain(|_| in_group.next() == Some(false));
        }
    }
}
