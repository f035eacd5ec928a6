//! The authenticated caller and its permission checks.

use std::sync::Arc;

use refrain_domain::{Credential, Millis, Namespace, Principal, Registry, Rejection, ServiceName};

use super::{
    entry::PrincipalEntry,
    permission::{Permission, Permissions},
    requirement::{AccessScope, Grant, Requirement, Requirements},
};

/// The caller of a request, as identified by
/// [`Principals::authenticate`](super::Principals::authenticate).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    entry: Arc<PrincipalEntry>,
    auth_level: AuthLevel,
    credential: Option<Credential>,
    /// Expiry time of the caller's certificate, JWT or session.
    expires: Option<Millis>,
}

/// The strength of a caller's authentication, which matters for two-person approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AuthLevel {
    /// Identified only by the source address of the request.
    AddressOnly,
    /// Authenticated, on a node where fewer than two principals have the `override` permission.
    Authenticated,
    /// Authenticated, on a node where at least two principals have the `override` permission.
    OverridesEnabled,
}

impl Caller {
    pub(super) fn new(entry: impl Into<Arc<PrincipalEntry>>, auth_level: AuthLevel) -> Self {
        Self { entry: entry.into(), auth_level, credential: None, expires: None }
    }

    pub(super) fn with_credential(self, credential: Credential) -> Self {
        let credential = Some(credential);
        Self { credential, ..self }
    }

    pub(super) fn with_expiry(self, expires: Millis) -> Self {
        let expires = Some(expires);
        Self { expires, ..self }
    }

    pub(super) fn expires(&self) -> Option<Millis> {
        self.expires
    }

    pub(super) fn entry(&self) -> &PrincipalEntry {
        &self.entry
    }

    /// Returns a caller with the given permissions, for a request made through a signed link such
    /// as an unsubscribe link. The link determines which subject the request can access. Verify the
    /// link's signature before calling this function.
    pub fn link(permissions: &[Permission]) -> Result<Self, Rejection> {
        let grant = Grant::unlimited(Permissions::of(permissions));
        let entry = PrincipalEntry::new(Principal::parse("link")?, Vec::new(), vec![grant]);
        Ok(Self::new(entry, AuthLevel::AddressOnly))
    }

    /// Returns `true` if the caller was identified by a token or certificate.
    pub fn is_authenticated(&self) -> bool {
        self.auth_level != AuthLevel::AddressOnly
    }

    /// Returns `true` if the caller may act as `service`. An override for a service applies only to
    /// checks from such callers.
    pub fn can_act_as(&self, service: &ServiceName) -> bool {
        let services = self.entry.services.as_ref();
        services.is_none_or(|services| services.contains(service))
    }

    /// Returns the credential that distinguishes this caller from others, or `None` if the caller
    /// was identified only by its address.
    pub fn credential(&self) -> Option<Credential> {
        self.credential
    }

    pub fn overrides_enabled(&self) -> bool {
        self.auth_level == AuthLevel::OverridesEnabled
    }

    pub fn principal(&self) -> &Principal {
        &self.entry.name
    }

    /// Returns `true` if the caller has `permission` in any scope.
    pub fn has_permission(&self, permission: Permission) -> bool {
        self.is_granted(&Requirement::anywhere(permission), None)
    }

    /// Returns `true` if any grant is limited to certain purposes. Renaming a purpose can then
    /// change what the caller may do.
    pub fn has_purpose_grants(&self) -> bool {
        let mut grants = self.entry.grants.iter();
        grants.any(|grant| grant.purposes.is_some())
    }

    /// Checks that the caller's grants cover all `requirements`.
    ///
    /// With a `registry`, the former names of a renamed purpose also match. Without one, only the
    /// given names are compared. Passing a registry never turns a successful check into a failure.
    pub fn authorize(
        &self,
        requirements: &Requirements<'_>,
        registry: Option<&Registry>,
    ) -> Result<(), PermissionDenied> {
        match requirements.iter().find(|requirement| !self.is_granted(requirement, registry)) {
            None => Ok(()),
            Some(missing) => Err(PermissionDenied::new(self.principal().clone(), missing)),
        }
    }

    /// Checks that the caller has one of `permissions` in `namespace`, for at least one purpose.
    ///
    /// Call this before interpreting a request with the namespace's settings. Otherwise, an error
    /// about the input could reveal those settings, or that the namespace exists.
    pub fn authorize_namespace(
        &self,
        permissions: &[Permission],
        namespace: &Namespace,
    ) -> Result<(), PermissionDenied> {
        let requirement = |permission| Requirement::within(permission, namespace, AccessScope::Any);
        let mut candidates = permissions.iter().copied();
        if candidates.clone().any(|permission| self.is_granted(&requirement(permission), None)) {
            return Ok(());
        }
        let missing = candidates.find(|permission| self.has_permission(*permission));
        let missing = missing.or(permissions.first().copied());
        let missing = requirement(missing.unwrap_or(Permission::Cluster));
        Err(PermissionDenied::new(self.principal().clone(), &missing))
    }

    fn is_granted(&self, requirement: &Requirement<'_>, registry: Option<&Registry>) -> bool {
        let mut grants = self.entry.grants.iter();
        grants.any(|grant| grant.covers(requirement, registry))
    }
}

/// The error returned when the caller lacks a required permission.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{principal}` lacks the permission `{permission}`{scope}: ask a cluster administrator to \
     grant it"
)]
pub struct PermissionDenied {
    pub principal: Principal,
    pub permission: Permission,
    /// The namespace and purpose for which the permission is missing, formatted for the error
    /// message. Empty if a grant for any scope would be sufficient.
    pub scope: String,
}

impl PermissionDenied {
    pub fn new(principal: Principal, missing: &Requirement<'_>) -> Self {
        let namespace = match missing.namespace {
            AccessScope::Any => String::new(),
            AccessScope::One(name) => format!(" in the namespace `{name}`"),
            AccessScope::All => " in all namespaces".to_owned(),
        };
        let purpose = match missing.purpose {
            AccessScope::Any => String::new(),
            AccessScope::One(name) if !name.is_root() => format!(" for `{name}`"),
            AccessScope::One(_) | AccessScope::All => " for all purposes".to_owned(),
        };
        Self { principal, permission: missing.permission, scope: purpose + &namespace }
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::PurposeName;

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
    fn each_requirement_needs_one_covering_grant() {
        let mailer = Principal::parse("mailer").unwrap();
        let grants = vec![
            grant(Permission::OptOut, "marketing"),
            grant(Permission::OptOut, "sale"),
            grant(Permission::OptIn, "analytics"),
        ];
        let caller =
            Caller::new(PrincipalEntry::new(mailer, Vec::new(), grants), AuthLevel::Authenticated);
        let namespace = Namespace::default_namespace();
        let names = |all: &[&str]| -> Vec<PurposeName> {
            all.iter().map(|name| PurposeName::parse(name).unwrap()).collect()
        };
        let authorize = |permission, purposes: &[&str]| {
            let purposes = names(purposes);
            caller.authorize(&Requirements::for_each(permission, &namespace, &purposes), None)
        };
        // Each purpose is covered by a different grant.
        assert_eq!(authorize(Permission::OptOut, &["marketing.email", "sale"]), Ok(()));
        // Grants cannot be combined: the same grant must cover both the permission and the purpose.
        let denied = authorize(Permission::OptOut, &["sale", "analytics"]).unwrap_err();
        assert_eq!(
            denied.to_string(),
            "`mailer` lacks the permission `opt_out` for `analytics` in the namespace `default`: \
             ask a cluster administrator to grant it"
        );
        let denied = authorize(Permission::OptOut, &["*"]).unwrap_err();
        assert_eq!(denied.scope, " for all purposes in the namespace `default`");
        let everywhere =
            caller.authorize(&Requirement::everywhere(Permission::Cluster).into(), None);
        assert_eq!(everywhere.unwrap_err().scope, " for all purposes in all namespaces");
        assert!(
            caller.has_permission(Permission::OptIn) && !caller.has_permission(Permission::Check)
        );
    }
}
