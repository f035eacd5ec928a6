//! Authorized access to the reports of connectors and backups.

use refrain_auth::{Caller, Permission, PermissionDenied, Requirement};
use refrain_base::SITE_AUDIT_KIND;
use refrain_consensus::ConnectorError;
use refrain_proto::v1::{Connector, ConnectorStatus};

use super::{AccessError, Authority};

impl Authority {
    pub async fn report_connector(
        &self,
        caller: &Caller,
        status: ConnectorStatus,
    ) -> Result<Result<(), ConnectorError>, AccessError> {
        self.authorize(caller, &Requirement::anywhere(Permission::Watch).into())?;
        self.consensus.ensure_joined()?;
        let (table, now) = self.consensus.connectors();
        let recorded = table.report(caller.principal().as_str(), status, now);
        self.consensus.save_connectors().await;
        Ok(recorded)
    }

    pub async fn report_backup(
        &self,
        caller: &Caller,
        destination: String,
    ) -> Result<Result<(), ConnectorError>, AccessError> {
        self.authorize(caller, &Requirement::everywhere(Permission::Backup).into())?;
        self.consensus.ensure_joined()?;
        Ok(self.consensus.report_backup(destination).await)
    }

    pub fn connectors(&self, caller: &Caller) -> Result<Vec<Connector>, AccessError> {
        let auditor = Requirement::everywhere(Permission::Audit);
        let is_auditor = self.authorize(caller, &auditor.into()).is_ok();
        let owner = match self.connector_owner(caller) {
            Err(_) if is_auditor => Some(caller.principal().as_str()),
            owner => owner?,
        };
        self.consensus.ensure_joined()?;
        let (table, now) = self.consensus.connectors();
        let mut connectors = table.list(now);
        connectors.retain(|connector| {
            let is_audit =
                connector.status.as_ref().is_some_and(|status| status.kind == SITE_AUDIT_KIND);
            owner.is_none_or(|owner| connector.principal == owner) || (is_auditor && is_audit)
        });
        Ok(connectors)
    }

    pub async fn remove_connector(&self, caller: &Caller, name: &str) -> Result<bool, AccessError> {
        let owner = self.connector_owner(caller)?;
        self.consensus.ensure_joined()?;
        let (table, now) = self.consensus.connectors();
        let is_removed = table.remove(name, owner, now);
        self.consensus.save_connectors().await;
        Ok(is_removed)
    }

    /// Returns the principal whose connectors the caller may access, or `None` for all connectors.
    fn connector_owner<'a>(&self, caller: &'a Caller) -> Result<Option<&'a str>, PermissionDenied> {
        let operator = Requirement::everywhere(Permission::Cluster);
        if self.authorize(caller, &operator.into()).is_ok() {
            return Ok(None);
        }
        self.authorize(caller, &Requirement::anywhere(Permission::Watch).into())?;
        Ok(Some(caller.principal().as_str()))
    }
}
