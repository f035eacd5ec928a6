//! Grants and permission requirements, both scoped by namespace and purpose.

use std::collections::BTreeSet;

use refrain_domain::{Namespace, PurposeName, Registry};

use super::permission::{Permission, Permissions};

/// The namespaces or purposes that a call accesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessScope<T> {
    /// No specific namespace or purpose. A grant for any of them is sufficient.
    Any,
    One(T),
    /// All namespaces or purposes, or a set that is not known in advance. Requires an unrestricted
    /// grant.
    All,
}

/// A permission that a call requires, together with the namespace and purpose for which it is
/// required. A single grant must cover all three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requirement<'a> {
    pub permission: Permission,
    pub namespace: AccessScope<&'a Namespace>,
    /// The purposes accessed. A grant for a purpose also covers its descendants.
    pub purpose: AccessScope<&'a PurposeName>,
}

impl<'a> Requirement<'a> {
    /// Requires `permission` for at least one namespace and purpose.
    pub fn anywhere(permission: Permission) -> Self {
        Self { permission, namespace: AccessScope::Any, purpose: AccessScope::Any }
    }

    /// Requires `permission` for all namespaces and purposes.
    pub fn everywhere(permission: Permission) -> Self {
        Self { permission, namespace: AccessScope::All, purpose: AccessScope::All }
    }

    /// Requires `permission` for all purposes in `namespace`, or in all namespaces if `namespace`
    /// is `None`.
    pub fn over(permission: Permission, namespace: Option<&'a Namespace>) -> Self {
        match namespace {
            Some(namespace) => Self::within(permission, namespace, AccessScope::All),
            None => Self::everywhere(permission),
        }
    }

    pub fn within(
        permission: Permission,
        namespace: &'a Namespace,
        purpose: AccessScope<&'a PurposeName>,
    ) -> Self {
        Self { permission, namespace: AccessScope::One(namespace), purpose }
    }
}

/// All requirements of a call. The list is never empty, so every call requires some permission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirements<'a> {
    first: Requirement<'a>,
    rest: Vec<Requirement<'a>>,
}

impl<'a> Requirements<'a> {
    #[must_use]
    pub fn and(mut self, more: impl IntoIterator<Item = Requirement<'a>>) -> Self {
        self.rest.extend(more);
        self
    }

    /// Requires `permission` in `namespace` for each of `purposes`. If `purposes` is empty, a grant
    /// for any purpose is sufficient.
    pub fn for_each(
        permission: Permission,
        namespace: &'a Namespace,
        purposes: impl IntoIterator<Item = &'a PurposeName>,
    ) -> Self {
        let requirement = |purpose| Requirement::within(permission, namespace, purpose);
        let mut requirements =
            purposes.into_iter().map(|purpose| requirement(AccessScope::One(purpose)));
        let first = requirements.next().unwrap_or_else(|| requirement(AccessScope::Any));
        Self::from(first).and(requirements)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Requirement<'a>> {
        std::iter::once(&self.first).chain(&self.rest)
    }
}

impl<'a> From<Requirement<'a>> for Requirements<'a> {
    fn from(first: Requirement<'a>) -> Self {
        let rest = Vec::new();
        Self { first, rest }
    }
}

/// A set of permissions granted to a principal, optionally restricted by namespace and purpose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    pub permissions: Permissions,
    /// The namespaces that the grant covers. `None` covers all namespaces.
    pub namespaces: Option<Vec<Namespace>>,
    /// The purposes that the grant covers, including their descendants. `None` covers all purposes.
    pub purposes: Option<Vec<PurposeName>>,
}

impl Grant {
    /// Returns a canonical string that is identical for equivalent grants.
    pub(super) fn canonical(&self) -> String {
        fn all<T: ToString>(values: Option<&[T]>) -> String {
            values.map_or("*".to_owned(), |values| {
                let names: BTreeSet<String> = values.iter().map(ToString::to_string).collect();
                names.into_iter().collect::<Vec<_>>().join(",")
            })
        }
        let permissions: Vec<&str> = Permission::ALL
            .into_iter()
            .filter(|permission| self.permissions.contains(*permission))
            .map(Permission::name)
            .collect();
        let (namespaces, purposes) = (self.namespaces.as_deref(), self.purposes.as_deref());
        format!("{} {} {}", permissions.join(","), all(namespaces), all(purposes))
    }

    /// Grants `permissions` for all namespaces and purposes.
    pub fn unlimited(permissions: Permissions) -> Self {
        Self { permissions, namespaces: None, purposes: None }
    }

    /// Returns `true` if this grant satisfies `requirement`. With a `registry`, a renamed purpose
    /// matches under any of its names, in both the grant and the request.
    pub fn covers(&self, requirement: &Requirement<'_>, registry: Option<&Registry>) -> bool {
        let (namespaces, purposes) = (self.namespaces.as_ref(), self.purposes.as_ref());
        let namespace = match requirement.namespace {
            AccessScope::Any => true,
            AccessScope::One(requested) => {
                namespaces.is_none_or(|granted| granted.contains(requested))
            }
            AccessScope::All => namespaces.is_none(),
        };
        let purpose = match requirement.purpose {
            AccessScope::Any => true,
            AccessScope::One(requested) => {
                let within = |granted_purpose: &PurposeName| match registry {
                    Some(registry) => registry.is_within(requested, granted_purpose),
                    None => requested.is_within(granted_purpose),
                };
                purposes.is_none_or(|granted| granted.iter().any(within))
            }
            AccessScope::All => {
                purposes.is_none_or(|granted| granted.iter().any(PurposeName::is_root))
            }
        };
        self.permissions.contains(requirement.permission) && namespace && purpose
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn namespace(name: &str) -> Namespace {
        Namespace::parse(name).unwrap()
    }

    fn purpose(name: &str) -> PurposeName {
        PurposeName::parse(name).unwrap()
    }

    fn grant(namespaces: Option<&[&str]>, purposes: Option<&[&str]>) -> Grant {
        Grant {
            permissions: Permissions::of(&[Permission::OptOut]),
            namespaces: namespaces.map(|names| names.iter().map(|name| namespace(name)).collect()),
            purposes: purposes.map(|names| names.iter().map(|name| purpose(name)).collect()),
        }
    }

    #[test]
    fn grant_covers_only_its_namespaces_and_purposes() {
        let (ours, theirs) = (namespace("ours"), namespace("theirs"));
        let requested = |namespace, name: Option<&str>| {
            let purpose = name.map(purpose);
            move |grant: &Grant| {
                let purpose = purpose.as_ref().map_or(AccessScope::All, AccessScope::One);
                grant.covers(&Requirement::within(Permission::OptOut, namespace, purpose), None)
            }
        };
        let everything = grant(None, None);
        let marketing = grant(Some(&["ours"]), Some(&["marketing"]));
        let root = grant(None, Some(&["*"]));
        let nothing = grant(Some(&[]), Some(&[]));
        for (requirement, [all, some, rooted]) in [
            (requested(&ours, Some("marketing")), [true, true, true]),
            (requested(&ours, Some("marketing.email")), [true, true, true]),
            (requested(&theirs, Some("marketing")), [true, false, true]),
            (requested(&ours, Some("sale")), [true, false, true]),
            (requested(&ours, Some("marketing2")), [true, false, true]),
            // The root purpose `*` requires a grant for all purposes.
            (requested(&ours, Some("*")), [true, false, true]),
            (requested(&ours, None), [true, false, true]),
        ] {
            assert_eq!(requirement(&everything), all);
            assert_eq!(requirement(&marketing), some);
            assert_eq!(requirement(&root), rooted);
            assert!(!requirement(&nothing));
        }
    }

    #[test]
    fn restricted_grant_covers_anywhere_but_not_everywhere() {
        let limited = grant(Some(&["ours"]), None);
        assert!(!limited.covers(&Requirement::everywhere(Permission::OptOut), None));
        assert!(limited.covers(&Requirement::anywhere(Permission::OptOut), None));
        assert!(!limited.covers(&Requirement::anywhere(Permission::OptIn), None));
        assert!(grant(None, None).covers(&Requirement::everywhere(Permission::OptOut), None));
    }

    #[test]
    fn requirements_are_never_empty() {
        let ours = namespace("ours");
        let none = Requirements::for_each(Permission::Import, &ours, []);
        assert_eq!(none.iter().count(), 1);
        let (a, b) = (purpose("a"), purpose("b"));
        let two = Requirements::for_each(Permission::Import, &ours, [&a, &b]);
        assert_eq!(two.iter().count(), 2);
    }
}
