//! Permissions and permission sets.

use std::fmt;

/// An action that a principal can be granted. Each kind of call has its own permission, so a
/// principal can be allowed to record opt-outs but not opt-ins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Read decisions, preferences, subject tokens and the registry.
    Check,
    /// Record opt-outs, including by reporting browser signals or linking identifiers.
    OptOut,
    /// Record opt-ins.
    OptIn,
    /// Import opt-outs.
    Import,
    /// Watch the event feed.
    Watch,
    /// Read event histories and list the services that make checks.
    Audit,
    /// Propose, approve, revoke and list overrides.
    Override,
    /// Change purposes, namespaces and schema floors.
    Registry,
    /// Form, change and inspect the cluster.
    Cluster,
    /// Read a node's metrics.
    Metrics,
    /// Submit processing reports.
    Report,
    /// Erase evidence.
    Erase,
    /// Read evidence.
    Evidence,
    /// Read all data for a backup.
    Backup,
    /// Run a gate, which answers checks from a local replica. A gate receives the secret token key,
    /// and every write waits until the gate has applied it.
    Gate,
    /// Erase people.
    ErasePerson,
}

impl Permission {
    pub const ALL: [Self; 16] = [
        Self::Check,
        Self::OptOut,
        Self::OptIn,
        Self::Import,
        Self::Watch,
        Self::Audit,
        Self::Override,
        Self::Registry,
        Self::Cluster,
        Self::Metrics,
        Self::Report,
        Self::Erase,
        Self::Evidence,
        Self::Backup,
        Self::Gate,
        Self::ErasePerson,
    ];

    /// Returns the name used in the configuration file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::OptOut => "opt_out",
            Self::OptIn => "opt_in",
            Self::Import => "import",
            Self::Watch => "watch",
            Self::Audit => "audit",
            Self::Override => "override",
            Self::Registry => "registry",
            Self::Cluster => "cluster",
            Self::Metrics => "metrics",
            Self::Report => "report",
            Self::Erase => "erase",
            Self::Evidence => "evidence",
            Self::Backup => "backup",
            Self::Gate => "gate",
            Self::ErasePerson => "erase_person",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|permission| permission.name() == name)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A set of permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Permissions(u16);

impl Permissions {
    pub fn of(permissions: &[Permission]) -> Self {
        Self(permissions.iter().fold(0, |set, permission| set | bit(*permission)))
    }

    #[must_use]
    pub fn without(self, permission: Permission) -> Self {
        Self(self.0 & !bit(permission))
    }

    pub fn contains(self, permission: Permission) -> bool {
        self.0 & bit(permission) != 0
    }
}

fn bit(permission: Permission) -> u16 {
    1 << permission as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_contains_only_given_permissions() {
        let set = Permissions::of(&[Permission::Check, Permission::OptOut]);
        assert!(set.contains(Permission::Check) && set.contains(Permission::OptOut));
        assert!(!set.contains(Permission::OptIn) && !set.contains(Permission::Cluster));
        let without_override = Permissions::of(&Permission::ALL).without(Permission::Override);
        for permission in Permission::ALL {
            assert_eq!(
                without_override.contains(permission),
                permission != Permission::Override,
                "{permission}"
            );
        }
    }

    #[test]
    fn permission_names_round_trip() {
        for permission in Permission::ALL {
            assert_eq!(Permission::parse(permission.name()), Some(permission));
        }
        for unknown in ["", "Check", "read", "opt-out", "*"] {
            assert_eq!(Permission::parse(unknown), None, "{unknown}");
        }
    }
}
