//! Fake `RegistryService`: purposes, namespaces, schema floors and two-person approval.

use refrain::proto::v1::{pending_change::Change as Wanted, registry_service_server::*, *};
use tonic::{Code, Request};

use super::{
    error_status,
    model::{noon, principal},
    services::{Api, Reply},
};

#[tonic::async_trait]
impl RegistryService for Api {
    async fn list_purposes(&self, _: Request<ListPurposesRequest>) -> Reply<ListPurposesResponse> {
        self.response(|model| {
            Ok(ListPurposesResponse {
                purposes: model.purposes.values().cloned().collect(),
                schema_version: 1,
                revision: model.revision(),
                schema_floor: model.floor(""),
            })
        })
        .await
    }

    async fn put_purpose(&self, request: Request<PutPurposeRequest>) -> Reply<PutPurposeResponse> {
        let request = request.into_inner();
        self.response(|model| {
            if request.dry_run {
                return Ok(PutPurposeResponse {
                    siblings: model.siblings.clone(),
                    ..PutPurposeResponse::default()
                });
            }
            let purpose = request.purpose.unwrap_or_default();
            model.purposes.insert(purpose.name.clone(), purpose.clone());
            Ok(PutPurposeResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                changed: true,
                purpose: Some(purpose),
                request_id: request.request_id,
                siblings: Vec::new(),
            })
        })
        .await
    }

    async fn rename_purpose(
        &self,
        request: Request<RenamePurposeRequest>,
    ) -> Reply<RenamePurposeResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let purpose = model.purposes.remove(&request.purpose);
            let mut purpose = purpose
                .ok_or_else(|| error_status(Code::NotFound, "PURPOSE_UNKNOWN", "not_applied"))?;
            purpose.former_names.push(request.purpose);
            purpose.name.clone_from(&request.new_name);
            model.purposes.insert(request.new_name, purpose);
            Ok(RenamePurposeResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                changed: true,
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn remove_purpose(
        &self,
        request: Request<RemovePurposeRequest>,
    ) -> Reply<RemovePurposeResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model
                .purposes
                .remove(&request.purpose)
                .ok_or_else(|| error_status(Code::NotFound, "PURPOSE_UNKNOWN", "not_applied"))?;
            Ok(RemovePurposeResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn remove_namespace(
        &self,
        request: Request<RemoveNamespaceRequest>,
    ) -> Reply<RemoveNamespaceResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model
                .namespaces
                .retain(|namespace| *namespace != request.namespace);
            Ok(RemoveNamespaceResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                request_id: request.request_id,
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
                namespaces: model.namespaces.clone(),
                revision: model.revision(),
                settings: model
                    .namespaces
                    .iter()
                    .map(|namespace| model.settings(namespace))
                    .collect(),
            })
        })
    }

    /// Behaves like a version without this call, so that the CLI's fallback is tested.
    async fn get_phone_country(
        &self,
        _: Request<GetPhoneCountryRequest>,
    ) -> Reply<GetPhoneCountryResponse> {
        Err(tonic::Status::unimplemented(""))
    }

    async fn add_namespace(
        &self,
        request: Request<AddNamespaceRequest>,
    ) -> Reply<AddNamespaceResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let changed = !model.namespaces.contains(&request.namespace);
            if changed {
                model.namespaces.push(request.namespace);
            }
            Ok(AddNamespaceResponse {
                event_id: String::new(),
                revision: model.revision(),
                changed,
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn configure_namespace(
        &self,
        request: Request<ConfigureNamespaceRequest>,
    ) -> Reply<ConfigureNamespaceResponse> {
        let request = request.into_inner();
        self.response(|model| {
            if !model.namespaces.contains(&request.namespace) {
                return Err(error_status(
                    Code::NotFound,
                    "NAMESPACE_UNKNOWN",
                    "not_applied",
                ));
            }
            let settings = request.settings.unwrap_or_default();
            model.settings.insert(request.namespace, settings);
            Ok(ConfigureNamespaceResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                changed: true,
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn set_schema_floor(
        &self,
        request: Request<SetSchemaFloorRequest>,
    ) -> Reply<SetSchemaFloorResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let floor = request.floor.unwrap_or_default();
            if floor.version < model.floor(&floor.purpose) {
                return Err(error_status(
                    Code::FailedPrecondition,
                    "WIDENS_ALLOW",
                    "not_applied",
                ));
            }
            let below = |service: &&ServiceSeen| service.schema_version < floor.version;
            let refused = model.services.iter().filter(below).cloned().collect();
            let changed = !request.dry_run && floor.version != model.floor(&floor.purpose);
            if changed {
                model.floors.insert(floor.purpose, floor.version);
            }
            Ok(SetSchemaFloorResponse {
                event_id: if changed {
                    "made-up".to_owned()
                } else {
                    String::new()
                },
                revision: model.revision(),
                changed,
                request_id: request.request_id,
                refused,
            })
        })
        .await
    }

    async fn list_services(&self, _: Request<ListServicesRequest>) -> Reply<ListServicesResponse> {
        self.response(|model| {
            Ok(ListServicesResponse {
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
        let proposed_by = principal(&request);
        let request = request.into_inner();
        self.response(|model| {
            let change_id = model.change_id(&request.request_id);
            if !model
                .pending
                .iter()
                .any(|pending| pending.change_id == change_id)
            {
                model.pending.push(Pending {
                    reason: String::new(),
                    change_id: change_id.clone(),
                    change: request.change,
                    proposed_by,
                    proposed_at: Some(noon()),
                    lapses_at: Some(noon()),
                });
            }
            Ok(ProposeChangeResponse {
                change_id,
                revision: model.revision(),
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn approve_change(
        &self,
        request: Request<ApproveChangeRequest>,
    ) -> Reply<ApproveChangeResponse> {
        let approved_by = principal(&request);
        let request = request.into_inner();
        self.response(|model| {
            let pending = model.take_pending(&request.change_id)?;
            if pending.proposed_by == approved_by {
                model.pending.push(pending);
                let reason = "SECOND_PRINCIPAL_REQUIRED";
                return Err(error_status(
                    Code::FailedPrecondition,
                    reason,
                    "not_applied",
                ));
            }
            match pending.change.and_then(|proposal| proposal.change) {
                Some(Wanted::Purpose(purpose)) => {
                    model.purposes.insert(purpose.name.clone(), purpose);
                }
                Some(Wanted::Floor(floor)) => {
                    model.floors.insert(floor.purpose, floor.version);
                }
                Some(Wanted::Settings(change)) => {
                    let settings = change.settings.unwrap_or_default();
                    model.settings.insert(change.namespace, settings);
                }
                // The fake does not model unlinking identifiers or undoing imports.
                Some(Wanted::Unlink(_) | Wanted::UndoImport(_)) | None => {}
            }
            Ok(ApproveChangeResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn withdraw_change(
        &self,
        request: Request<WithdrawChangeRequest>,
    ) -> Reply<WithdrawChangeResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.take_pending(&request.change_id)?;
            Ok(WithdrawChangeResponse {
                event_id: "made-up".to_owned(),
                revision: model.revision(),
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn list_pending_changes(
        &self,
        _: Request<ListPendingChangesRequest>,
    ) -> Reply<ListPendingChangesResponse> {
        self.response(|model| {
            Ok(ListPendingChangesResponse {
                changes: model.pending.clone(),
                revision: model.revision(),
            })
        })
        .await
    }
}
