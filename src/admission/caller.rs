//! A caller, and whether it may have what a call needs.

use std::sync::Arc;

use refrain_domain::{Credential, Millis, Principal, Refusal, Registry, ServiceName};

use super::{
    entry::Entry,
    need::{Grant, Need, Needs, Touches},
    permission::{Permission, Permissions},
};

/// Who calls: made by [`Principals::authenticate`](super::Principals::authenticate).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    entry: Arc<Entry>,
    known_by: KnownBy,
    credential: Option<Credential>,
    /// When what it has shown expires.
    expires: Option<Millis>,
}

/// How well a caller is known, which counts where a change takes two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KnownBy {
    /// Only by the address that the call comes from.
    Address,
    /// By what proves it, on a node on which fewer than two principals may override.
    Proof,
    /// By what proves it, on a node on which two may.
    ProofOfTwo,
}

impl Caller {
    pub(super) fn new(entry: impl Into<Arc<Entry>>, known_by: KnownBy) -> Self {
        Self {
            entry: entry.into(),
            known_by,
            credential: None,
            expires: None,
        }
    }

    pub(super) fn proven_by(self, credential: Credential) -> Self {
        let credential = Some(credential);
        Self { credential, ..self }
    }

    pub(super) fn until(self, expires: Millis) -> Self {
        let expires = Some(expires);
        Self { expires, ..self }
    }

    pub(super) fn expires(&self) -> Option<Millis> {
        self.expires
    }

    /// What is configured of it.
    pub(super) fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Whoever holds a signed link: may do this, and the link says about whom. Call it only once the link's signature
    /// is verified.
    pub fn link(to: &[Permission]) -> Result<Self, Refusal> {
        let grant = Grant::unlimited(Permissions::of(to));
        let entry = Entry::new(Principal::parse("link")?, Vec::new(), vec![grant]);
        Ok(Self::new(entry, KnownBy::Address))
    }

    /// Whether it has proven who it is.
    pub fn is_proven(&self) -> bool {
        self.known_by != KnownBy::Address
    }

    /// Whether what is allowed to this service alone, by an override, is allowed to this caller.
    pub fn speaks_for(&self, service: &ServiceName) -> bool {
        let services = self.entry.services.as_ref();
        services.is_none_or(|services| services.contains(service))
    }

    /// What tells it apart from other callers; none if it is known by an address alone.
    pub fn credential(&self) -> Option<Credential> {
        self.credential
    }

    pub fn overrides_possible(&self) -> bool {
        self.known_by == KnownBy::ProofOfTwo
    }

    pub fn principal(&self) -> &Principal {
        &self.entry.name
    }

    /// Whether it holds a permission at all.
    pub fn holds(&self, permission: Permission) -> bool {
        self.covered(&Need::anywhere(permission), None)
    }

    /// Refuses a call if the caller lacks any of what it needs. Without the registry, purposes are known by the name that is given alone:
    /// who is let in so is let in with it too.
    pub fn may(&self, needs: &Needs<'_>, registry: Option<&Registry>) -> Result<(), Denied> {
        match needs.iter().find(|need| !self.covered(need, registry)) {
            None => Ok(()),
            Some(missing) => Err(Denied::of(self.principal().clone(), missing)),
        }
    }

    fn covered(&self, need: &Need<'_>, registry: Option<&Registry>) -> bool {
        let mut grants = self.entry.grants.iter();
        grants.any(|grant| grant.covers(need, registry))
    }
}

/// The caller lacks a permission.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{principal}` lacks the permission `{permission}`{reach}: ask those who run the cluster for it"
)]
pub struct Denied {
    pub principal: Principal,
    pub permission: Permission,
    /// Where and for what it is missing, in words; empty for anywhere and anything.
    pub reach: String,
}

impl Denied {
    pub fn of(principal: Principal, missing: &Need<'_>) -> Self {
        let namespace = match missing.namespace {
            Touches::Any => String::new(),
            Touches::One(name) => format!(" in the namespace `{name}`"),
            Touches::All => " in all namespaces".to_owned(),
        };
        let purpose = match missing.purpose {
            Touches::Any => String::new(),
            Touches::One(name) if !name.is_root() => format!(" for `{name}`"),
            Touches::One(_) | Touches::All => " for all purposes".to_owned(),
        };
        Self {
            principal,
            permission: missing.permission,
            reach: purpose + &namespace,
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::{Namespace, PurposeName};

    use super::*;
    use crate::Permissions;

    fn grant(permission: Permission, purpose: &str) -> Grant {
        Grant {
            permissions: Permissions::of(&[permission]),
            namespaces: Some(vec![Namespace::default_namespace()]),
            purposes: Some(vec![PurposeName::parse(purpose).unwrap()]),
        }
    }

    #[test]
    fn each_need_takes_one_grant_and_the_missing_one_is_named() {
        let mailer = Principal::parse("mailer").unwrap();
        let grants = vec![
            grant(Permission::OptOut, "marketing"),
            grant(Permission::OptOut, "sale"),
            grant(Permission::OptIn, "analytics"),
        ];
        let caller = Caller::new(Entry::new(mailer, Vec::new(), grants), KnownBy::Proof);
        let namespace = Namespace::default_namespace();
        let names = |all: &[&str]| -> Vec<PurposeName> {
            all.iter()
                .map(|one| PurposeName::parse(one).unwrap())
                .collect()
        };
        let may = |permission, purposes: &[&str]| {
            let purposes = names(purposes);
            caller.may(&Needs::for_each(permission, &namespace, &purposes), None)
        };
        // Two grants give one each.
        assert_eq!(
            may(Permission::OptOut, &["marketing.email", "sale"]),
            Ok(())
        );
        // What one grant allows for one purpose is not allowed for another's.
        let denied = may(Permission::OptOut, &["sale", "analytics"]).unwrap_err();
        assert_eq!(
            denied.to_string(),
            "`mailer` lacks the permission `opt_out` for `analytics` in the namespace `default`: ask those who run the cluster for it"
        );
        let denied = may(Permission::OptOut, &["*"]).unwrap_err();
        assert_eq!(denied.reach, " for all purposes in the namespace `default`");
        let everywhere = caller.may(&Need::everywhere(Permission::Cluster).into(), None);
        assert_eq!(
            everywhere.unwrap_err().reach,
            " for all purposes in all namespaces"
        );
        assert!(caller.holds(Permission::OptIn) && !caller.holds(Permission::Check));
    }
}
