//! Calls for the registry: purposes, namespaces, schema floors, and changes that require two-person
//! approval.

use refrain_proto::v1::{self, pending_change::Change};

use super::{
    Client,
    error::{Error, SideEffect},
    settings::CallTimeouts,
};

impl Client {
    /// Lists all purposes, along with the registry's schema version and the schema floors.
    pub async fn purposes(&self) -> Result<v1::ListPurposesResponse, Error> {
        self.purposes_with_timeouts(self.0.settings.timeouts).await
    }

    pub(super) async fn purposes_with_timeouts(
        &self,
        timeouts: CallTimeouts,
    ) -> Result<v1::ListPurposesResponse, Error> {
        self.call_with_timeouts(timeouts, SideEffect::Read, v1::ListPurposesRequest {}).await
    }

    /// Creates or updates a purpose.
    ///
    /// With `dry_run`, changes nothing and reports the opt-out counts of the purpose's parent and
    /// siblings.
    ///
    /// # Errors
    ///
    /// Fails with `WIDENS_ALLOW` if the change could permit more processing. Submit such changes
    /// with [`Client::propose_change`].
    pub async fn put_purpose(
        &self,
        mut request: v1::PutPurposeRequest,
    ) -> Result<v1::PutPurposeResponse, Error> {
        let effect = self.effect(request.dry_run, &mut request.request_id);
        self.call(effect, request).await
    }

    /// Returns `SideEffect::Read` for a dry run. Otherwise, fills in `request_id` if it is empty
    /// and returns `SideEffect::Write`.
    fn effect(&self, dry_run: bool, request_id: &mut String) -> SideEffect {
        if dry_run {
            return SideEffect::Read;
        }
        self.set_request_id(request_id);
        SideEffect::Write
    }

    /// Renames a purpose without changing its parent. The old name remains valid as an alias.
    pub async fn rename_purpose(
        &self,
        mut request: v1::RenamePurposeRequest,
    ) -> Result<v1::RenamePurposeResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Removes a purpose that was registered by mistake.
    ///
    /// # Errors
    ///
    /// Fails with `STILL_IN_USE` if the purpose is still referenced.
    pub async fn remove_purpose(
        &self,
        mut request: v1::RemovePurposeRequest,
    ) -> Result<v1::RemovePurposeResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Lists all namespaces and their settings.
    pub async fn namespaces(&self) -> Result<v1::ListNamespacesResponse, Error> {
        self.call(SideEffect::Read, v1::ListNamespacesRequest {}).await
    }

    /// Returns the country that `namespace` assumes for phone numbers without a country code.
    pub async fn phone_country(&self, namespace: &str) -> Result<Option<String>, Error> {
        let namespace = namespace.to_owned();
        let request = v1::GetPhoneCountryRequest { namespace };
        let response = self.call(SideEffect::Read, request).await?;
        Ok(Some(response.phone_country).filter(|country| !country.is_empty()))
    }

    /// Creates a namespace. Does nothing if it already exists.
    pub async fn add_namespace(&self, namespace: &str) -> Result<v1::AddNamespaceResponse, Error> {
        let request = v1::AddNamespaceRequest {
            request_id: self.new_request_id(),
            namespace: namespace.to_owned(),
        };
        self.call(SideEffect::Write, request).await
    }

    /// Removes a namespace that was created by mistake.
    ///
    /// # Errors
    ///
    /// Fails with `STILL_IN_USE` if the namespace is still referenced.
    pub async fn remove_namespace(
        &self,
        mut request: v1::RemoveNamespaceRequest,
    ) -> Result<v1::RemoveNamespaceResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Replaces the settings of a namespace, such as the purposes that a browser signal opts out
    /// of.
    pub async fn configure_namespace(
        &self,
        mut request: v1::ConfigureNamespaceRequest,
    ) -> Result<v1::ConfigureNamespaceResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Write, request).await
    }

    /// Raises the schema floor (the minimum schema version) for the cluster or for one purpose.
    ///
    /// With `dry_run`, only lists the services that the new floor would reject.
    ///
    /// # Errors
    ///
    /// Fails with `WIDENS_ALLOW` if the new floor is lower. Submit such changes with
    /// [`Client::propose_change`].
    pub async fn set_schema_floor(
        &self,
        mut request: v1::SetSchemaFloorRequest,
    ) -> Result<v1::SetSchemaFloorResponse, Error> {
        let effect = self.effect(request.dry_run, &mut request.request_id);
        self.call(effect, request).await
    }

    /// Lists the services that call the cluster, with their schema versions, call counts and last
    /// call times.
    pub async fn services(&self) -> Result<v1::ListServicesResponse, Error> {
        self.call(SideEffect::Read, v1::ListServicesRequest {}).await
    }

    /// Counts the linked identifiers that each child namespace has not shared with its family.
    pub async fn unshared_links(&self) -> Result<v1::CountUnsharedLinksResponse, Error> {
        self.call(SideEffect::Read, v1::CountUnsharedLinksRequest {}).await
    }

    /// Proposes a change that could permit more processing. It has no effect until another
    /// principal approves it.
    pub async fn propose_change(
        &self,
        mut request: v1::ProposeChangeRequest,
    ) -> Result<v1::ProposeChangeResponse, Error> {
        let change = request.change.as_mut().and_then(|pending| pending.change.as_mut());
        match change {
            Some(Change::Settings(settings)) => self.set_namespace(&mut settings.namespace),
            Some(Change::Unlink(unlink)) => self.set_namespace(&mut unlink.namespace),
            Some(Change::UnlinkWithOptions(unlink)) => self.set_namespace(&mut unlink.namespace),
            Some(Change::Mark(marked)) => self.set_namespace(&mut marked.namespace),
            Some(Change::UndoImport(undo)) => self.set_namespace(&mut undo.namespace),
            _ => {}
        }
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Approves and applies a change that another principal proposed.
    ///
    /// # Errors
    ///
    /// Fails with `SECOND_PRINCIPAL_REQUIRED` if the caller is the proposer.
    pub async fn approve_change(
        &self,
        mut request: v1::ApproveChangeRequest,
    ) -> Result<v1::ApproveChangeResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Withdraws a proposed change.
    pub async fn withdraw_change(
        &self,
        mut request: v1::WithdrawChangeRequest,
    ) -> Result<v1::WithdrawChangeResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Lists the changes that are awaiting approval, excluding overrides.
    pub async fn pending_changes(&self) -> Result<v1::ListPendingChangesResponse, Error> {
        self.call(SideEffect::Read, v1::ListPendingChangesRequest {}).await
    }
}
