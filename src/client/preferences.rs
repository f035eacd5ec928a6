//! Calls for preferences, signals, links, subject tokens and evidence.

use refrain_proto::v1;

use super::{
    Client,
    error::{Error, SideEffect},
};

impl Client {
    /// Records an opt-out.
    ///
    /// Retries are idempotent because every attempt carries the same `request_id`. If the field is
    /// empty, the client generates an ID.
    ///
    /// If the opt-out has waited in a queue, set `expressed_at`, so that it does not cancel a newer
    /// consent.
    pub async fn opt_out(
        &self,
        mut request: v1::SetOptOutRequest,
    ) -> Result<v1::SetOptOutResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        self.observe_write_time(response.received_at.as_ref());
        Ok(response)
    }

    /// Records an opt-in, with evidence of consent. Retries are idempotent, as for
    /// [`Client::opt_out`].
    pub async fn opt_in(
        &self,
        mut request: v1::SetOptInRequest,
    ) -> Result<v1::SetOptInResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        self.observe_write_time(response.received_at.as_ref());
        Ok(response)
    }

    /// Records opt-outs for some purposes and opt-ins for others in one request.
    ///
    /// If the request cannot be applied in full, its opt-outs are still recorded, and
    /// [`Error::opted_out`] lists them. Retries are idempotent, as for [`Client::opt_out`].
    pub async fn set_preferences(
        &self,
        mut request: v1::SetPreferencesRequest,
    ) -> Result<v1::SetPreferencesResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        self.observe_write_time(response.received_at.as_ref());
        Ok(response)
    }

    /// Links identifiers of one person, whose past and future opt-outs then apply to them. A phone
    /// number, device or custom ID is only attached: it does not make its users one person.
    ///
    /// A `region` is stored for each identifier. With a region, one identifier is enough.
    pub async fn link_identifiers(
        &self,
        mut request: v1::LinkIdentifiersRequest,
    ) -> Result<v1::LinkIdentifiersResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }

    /// Returns a subject's preferences and the resulting decision for each purpose.
    pub async fn preferences(
        &self,
        mut request: v1::GetPreferencesRequest,
    ) -> Result<v1::GetPreferencesResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(&response.warnings);
        for preference in &response.preferences {
            self.observe_write_time(preference.received_at.as_ref());
        }
        Ok(response)
    }

    /// Evaluates a check and explains its decision, without a stamp. To decide whether to process
    /// data, use [`Self::check`], which fails closed.
    pub async fn explain(&self, check: v1::CheckRequest) -> Result<v1::ExplainResponse, Error> {
        let mut request = v1::ExplainRequest {
            namespace: check.namespace,
            identifiers: check.identifiers,
            purpose: check.purpose,
            schema_version: check.schema_version,
            min_revision: check.min_revision,
            service: check.service,
            region: check.region,
        };
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(response.check.as_ref().map_or(&[], |check| &check.warnings));
        Ok(response)
    }

    /// Returns one page of a subject's history, newest first.
    pub async fn list_events(
        &self,
        mut request: v1::ListEventsRequest,
    ) -> Result<v1::ListEventsResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }

    /// Returns the index of the row at which an import resumes, or 0 if the import ID is unknown.
    pub async fn import_position(&self, import_id: &str, namespace: &str) -> Result<u64, Error> {
        let mut request = v1::GetImportRequest {
            import_id: import_id.to_owned(),
            namespace: namespace.to_owned(),
        };
        self.set_namespace(&mut request.namespace);
        let response = self.call(SideEffect::Read, request).await?;
        Ok(response.next_row)
    }

    /// Reports an opt-out signal from a browser or device, such as Global Privacy Control.
    pub async fn report_signal(
        &self,
        mut request: v1::ReportSignalRequest,
    ) -> Result<v1::ReportSignalResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }

    /// Erases a subject's consent evidence by destroying the keys that encrypt it.
    ///
    /// One call erases a limited amount of evidence. If the response reports that some remains,
    /// repeat the call with a new request ID.
    pub async fn erase_evidence(
        &self,
        mut request: v1::EraseEvidenceRequest,
    ) -> Result<v1::EraseEvidenceResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Write, request).await
    }

    /// Erases a person, or previews the erasure. Only an opt-out of all purposes remains for each
    /// identifier. This cannot be undone.
    pub async fn erase_person(
        &self,
        mut request: v1::ErasePersonRequest,
    ) -> Result<v1::ErasePersonResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        let effect = if request.preview { SideEffect::Read } else { SideEffect::Write };
        self.call(effect, request).await
    }

    /// Returns the consent evidence for an opt-in. Before responding, the cluster records the
    /// caller's identity and stated reason in the journal.
    pub async fn read_evidence(
        &self,
        mut request: v1::ReadEvidenceRequest,
    ) -> Result<v1::ReadEvidenceResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Write, request).await
    }

    /// Creates a short-lived link to the preference center, where the person can view and change
    /// their preferences.
    pub async fn create_page_link(
        &self,
        mut request: v1::CreatePageLinkRequest,
    ) -> Result<v1::CreatePageLinkResponse, Error> {
        self.set_namespace(&mut request.namespace);
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }

    /// Lists the most recent imports, grouped by the name of the imported list.
    pub async fn imports(
        &self,
        mut request: v1::ListImportsRequest,
    ) -> Result<v1::ListImportsResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Read, request).await
    }

    /// Returns the subject tokens that Refrain stores in place of the given identifiers, in the
    /// same order.
    pub async fn get_tokens(
        &self,
        mut request: v1::GetTokensRequest,
    ) -> Result<v1::GetTokensResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Read, request).await
    }

    /// Creates a signed one-click unsubscribe link (RFC 8058), as a path relative to a node's
    /// public address.
    pub async fn create_link(
        &self,
        mut request: v1::CreateLinkRequest,
    ) -> Result<v1::CreateLinkResponse, Error> {
        self.set_namespace(&mut request.namespace);
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }
}
