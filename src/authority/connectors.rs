//! Authorized access to the connectors' reports.

use refrain_auth::{Caller, Permission, PermissionDenied, Requirement};
use refrain_consensus::ConnectorError;
use refrain_proto::v1::{Connector, ConnectorStatus};

use super::Authority;

impl Authority {
    pub fn report_connector(
        &self,
        caller: &Caller,
        status: ConnectorStatus,
    ) -> Result<Result<(), ConnectorError>, PermissionDenied> {
        self.authorize(caller, &Requirement::anywhere(Permission::Watch).into())?;
        let (table, now) = self.consensus.connectors();
        Ok(table.report(caller.principal().as_str(), status, now))
    }

    pub fn connectors(&self, caller: &Caller) -> Result<Vec<Connector>, PermissionDenied> {
        let owner = self.connector_owner(caller)?;
        let (table, now) = self.consensus.connectors();
        let mut connectors = table.list(now);
        connectors.retain(|connector| owner.is_none_or(|owner| connector.principal == owner));
        Ok(connectors)
    }

    pub fn remove_connector(&self, caller: &Caller, name: &str) -> Result<bool, PermissionDenied> {
        let owner = self.connector_owner(caller)?;
        let (table, now) = self.consensus.connectors();
        Ok(table.remove(name, owner, now))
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
