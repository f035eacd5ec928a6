//! Fake `RegistryService`: canned lists of purposes, namespaces and services.

use refrain::proto::v1::{registry_service_server::*, *};
use tonic::Request;

use super::services::{Api, Reply};

#[tonic::async_trait]
impl RegistryService for Api {
    async fn list_purposes(&self, _: Request<ListPurposesRequest>) -> Reply<ListPurposesResponse> {
        self.response(|model| {
            Ok(ListPurposesResponse {
                purposes: model.purposes.values().cloned().collect(),
                schema_version: 1,
                revision: model.revision(),
                schema_floor: 0,
            })
        })
        .await
    }

    async fn list_namespaces(
        &self,
        _: Request<ListNamespacesRequest>,
    ) -> Reply<ListNamespacesResponse> {
        self.response_without_fault(|model| {
            Ok(ListNamespacesResponse {
                shares_links: true,
                spreading: false,
                namespaces: model.namespaces.clone(),
                revision: model.revision(),
                settings: vec![NamespaceSettings::default(); model.namespaces.len()],
            })
        })
    }

    async fn set_schema_floor(
        &self,
        request: Request<SetSchemaFloorRequest>,
    ) -> Reply<SetSchemaFloorResponse> {
        let request = request.into_inner();
        self.response(|model| {
            Ok(SetSchemaFloorResponse {
                changed: !request.dry_run,
                request_id: request.request_id,
                refused: model.services.clone(),
                ..Default::default()
            })
        })
        .await
    }

    async fn list_services(&self, _: Request<ListServicesRequest>) -> Reply<ListServicesResponse> {
        self.response(|model| {
            Ok(ListServicesResponse {
                mistakes: Vec::new(),
                written_types: Vec::new(),
                services: model.services.clone(),
                revision: model.revision(),
            })
        })
        .await
    }

    async fn propose_change(
        &self,
        request: Request<ProposeChangeRequest>,
    ) -> Reply<ProposeChangeResponse> {
        let request_id = request.into_inner().request_id;
        self.response(|model| {
            model.request_ids.push(request_id.clone());
            Ok(ProposeChangeResponse { request_id, ..Default::default() })
        })
        .await
    }

    async fn get_phone_country(
        &self,
        _: Request<GetPhoneCountryRequest>,
    ) -> Reply<GetPhoneCountryResponse> {
        self.response_without_fault(|_| Ok(GetPhoneCountryResponse::default()))
    }

    not_implemented! {
        count_unshared_links(CountUnsharedLinksRequest) -> CountUnsharedLinksResponse;
        put_purpose(PutPurposeRequest) -> PutPurposeResponse;
        rename_purpose(RenamePurposeRequest) -> RenamePurposeResponse;
        remove_purpose(RemovePurposeRequest) -> RemovePurposeResponse;
        add_namespace(AddNamespaceRequest) -> AddNamespaceResponse;
        remove_namespace(RemoveNamespaceRequest) -> RemoveNamespaceResponse;
        configure_namespace(ConfigureNamespaceRequest) -> ConfigureNamespaceResponse;
        approve_change(ApproveChangeRequest) -> ApproveChangeResponse;
        withdraw_change(WithdrawChangeRequest) -> WithdrawChangeResponse;
        list_pending_changes(ListPendingChangesRequest) -> ListPendingChangesResponse;
    }
}
