//! The gRPC transport, which passes each request to the [`Api`] method of the same name.

use std::{
    convert::Infallible,
    task::{self, Poll},
};

use axum::http;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::Either, stream::BoxStream};
use refrain_net::Remote;
use refrain_proto::v1::{
    self,
    audit_service_server::{AuditService, AuditServiceServer},
    backup_service_server::{BackupService, BackupServiceServer},
    cluster_service_server::{ClusterService, ClusterServiceServer},
    decision_service_server::{DecisionService, DecisionServiceServer},
    gate_service_server::{GateService, GateServiceServer},
    journal_service_server::{JournalService, JournalServiceServer},
    monitor_service_server::{MonitorService, MonitorServiceServer},
    override_service_server::{OverrideService, OverrideServiceServer},
    preference_service_server::{PreferenceService, PreferenceServiceServer},
    registry_service_server::{RegistryService, RegistryServiceServer},
    stamp_service_server::{StampService, StampServiceServer},
    sync_service_server::{SyncService, SyncServiceServer},
    watch_service_server::{WatchService, WatchServiceServer},
};
use refrain_proto::{Codec, RawCodec};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    server::{Grpc, NamedService},
    service::{Routes, RoutesBuilder},
};
use tower::Service;

use super::{
    Api, Call,
    calls::{check_stream, registry, reports},
    status::Failure,
};
use crate::limits;

type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// Implements a gRPC service for `Api`. Unary calls are listed by signature. Calls that need a
/// custom implementation, such as streaming or unauthenticated ones, follow the `..`.
macro_rules! service {
    ($service:ident {
        $($call:ident($request:ident) -> $response:ident;)*
        $(.. $($other:tt)+)?
    }) => {
        #[tonic::async_trait]
        impl $service for Api {
            $(async fn $call(
                &self,
                request: Request<v1::$request>,
            ) -> Result<Response<v1::$response>, Status> {
                let (call, request) = self.open(request)?;
                Ok(Response::new(Self::$call(self, call, request).await?))
            })*
            $($($other)+)?
        }
    };
}

/// Generates `add_services`, which registers the services, and `SERVICES`, which lists their names
/// for health checks.
macro_rules! serve {
    ($($server:ident),+ $(,)?) => {
        pub const SERVICES: [&str; 13] = [$(<$server<Api> as NamedService>::NAME),+];

        pub fn add_services(api: &Api, routes: &mut RoutesBuilder) {
            $(routes.add_service(
                $server::new(api.clone()).max_decoding_message_size(limits::MAX_MESSAGE_BYTES),
            );)+
        }
    };
}

/// Dispatches requests to services. Checks and opt-outs bypass the router, because they make up
/// most of the traffic.
#[derive(Clone)]
pub struct Dispatcher {
    api: Api,
    decisions: DecisionServiceServer<Api>,
    routes: Routes,
}

impl Dispatcher {
    pub fn new(api: Api, routes: Routes) -> Self {
        let decisions = DecisionServiceServer::new(api.clone());
        Self {
            api,
            decisions: decisions.max_decoding_message_size(limits::MAX_MESSAGE_BYTES),
            routes,
        }
    }
}

impl Service<http::Request<Body>> for Dispatcher {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<
        <DecisionServiceServer<Api> as Service<http::Request<Body>>>::Future,
        <Routes as Service<http::Request<Body>>>::Future,
    >;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = request.uri().path().strip_prefix("/refrain.v1.");
        Either::Left(match call.and_then(|call| call.split_once('/')) {
            Some(("DecisionService", "BatchCheck")) => {
                Box::pin(batch_check(self.api.clone(), request))
            }
            Some(("DecisionService", _)) => self.decisions.call(request),
            Some(("PreferenceService", "SetOptOut")) => {
                Box::pin(set_opt_out(self.api.clone(), request))
            }
            _ => return Either::Right(self.routes.call(request)),
        })
    }
}

/// Serves `BatchCheck` without the generated messages, which allocate for every field.
async fn batch_check(
    api: Api,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let api = &api;
    let handler = tower::service_fn(move |request: Request<Bytes>| async move {
        let (call, request) = api.open(request)?;
        // Switching threads adds latency, which pays off only if other batches can run meanwhile.
        let offload = api.0.batches.of(call.caller.principal().as_str());
        let max_inline_bytes = if offload.is_shared() {
            limits::INLINE_CONCURRENT_BATCH_BYTES
        } else {
            limits::INLINE_BATCH_BYTES
        };
        let encoded = if request.len() <= max_inline_bytes {
            api.batch_check_encoded(call, request).await
        } else {
            let api = api.clone();
            let check = Box::pin(async move { api.batch_check_encoded(call, request).await });
            offload.run(check).await.map_err(|_| Failure::Panicked)?
        };
        encoded.map(|encoded| Response::new(encoded.into()))
    });
    let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
    Ok(grpc.unary(handler, request).await)
}

/// Serves `SetOptOut` with a boxed response. The message has room for a whole receipt, and each
/// layer of the generated service would copy it.
async fn set_opt_out(
    api: Api,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let api = &api;
    let handler = tower::service_fn(move |request| {
        let opened = api.open(request).map_err(Status::from);
        let written = opened.map(|(call, request)| api.set_opt_out(call, request));
        async { Ok::<_, Status>(Response::new(Box::new(written?.await?))) }
    });
    let mut grpc = Grpc::new(Codec::default()).max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
    Ok(grpc.unary(handler, request).await)
}

serve! {
    DecisionServiceServer,
    OverrideServiceServer,
    PreferenceServiceServer,
    RegistryServiceServer,
    WatchServiceServer,
    StampServiceServer,
    JournalServiceServer,
    MonitorServiceServer,
    AuditServiceServer,
    ClusterServiceServer,
    BackupServiceServer,
    GateServiceServer,
    SyncServiceServer,
}

impl Api {
    fn open<T>(&self, request: Request<T>) -> Result<(Call, T), Failure> {
        let call = self.call(request.metadata().as_ref(), request.extensions())?;
        Ok((call, request.into_inner()))
    }
}

service! { DecisionService {
    check(CheckRequest) -> CheckResponse;
    batch_check(BatchCheckRequest) -> BatchCheckResponse;
    ..
    type CheckStreamStream = ResponseStream<v1::CheckStreamResponse>;

    async fn check_stream(
        &self,
        request: Request<Streaming<v1::CheckStreamRequest>>,
    ) -> Result<Response<Self::CheckStreamStream>, Status> {
        let arrival_time = request.extensions().get().cloned();
        let (call, checks) = self.open(request)?;
        let responses = check_stream::responses(self.clone(), call, checks, arrival_time);
        Ok(Response::new(responses.boxed()))
    }
} }

service! { PreferenceService {
    set_opt_out(SetOptOutRequest) -> SetOptOutResponse;
    set_opt_in(SetOptInRequest) -> SetOptInResponse;
    set_preferences(SetPreferencesRequest) -> SetPreferencesResponse;
    link_identifiers(LinkIdentifiersRequest) -> LinkIdentifiersResponse;
    report_signal(ReportSignalRequest) -> ReportSignalResponse;
    erase_evidence(EraseEvidenceRequest) -> EraseEvidenceResponse;
    erase_person(ErasePersonRequest) -> ErasePersonResponse;
    read_evidence(ReadEvidenceRequest) -> ReadEvidenceResponse;
    get_preferences(GetPreferencesRequest) -> GetPreferencesResponse;
    list_events(ListEventsRequest) -> ListEventsResponse;
    get_tokens(GetTokensRequest) -> GetTokensResponse;
    create_link(CreateLinkRequest) -> CreateLinkResponse;
    get_import(GetImportRequest) -> GetImportResponse;
    list_imports(ListImportsRequest) -> ListImportsResponse;
    create_page_link(CreatePageLinkRequest) -> CreatePageLinkResponse;
    ..
    async fn import_opt_outs(
        &self,
        request: Request<Streaming<v1::ImportOptOutsRequest>>,
    ) -> Result<Response<v1::ImportOptOutsResponse>, Status> {
        let at_commit = request.metadata().get(refrain_proto::RETURN_AT_COMMIT);
        let until =
            refrain_authority::AckLevel::requested(at_commit.is_some_and(|value| value == "true"));
        let (call, messages) = self.open(request)?;
        Ok(Response::new(Self::import_opt_outs(self, &call, until, messages).await?))
    }
} }

service! { RegistryService {
    put_purpose(PutPurposeRequest) -> PutPurposeResponse;
    rename_purpose(RenamePurposeRequest) -> RenamePurposeResponse;
    remove_purpose(RemovePurposeRequest) -> RemovePurposeResponse;
    list_namespaces(ListNamespacesRequest) -> ListNamespacesResponse;
    get_phone_country(GetPhoneCountryRequest) -> GetPhoneCountryResponse;
    add_namespace(AddNamespaceRequest) -> AddNamespaceResponse;
    remove_namespace(RemoveNamespaceRequest) -> RemoveNamespaceResponse;
    configure_namespace(ConfigureNamespaceRequest) -> ConfigureNamespaceResponse;
    set_schema_floor(SetSchemaFloorRequest) -> SetSchemaFloorResponse;
    list_services(ListServicesRequest) -> ListServicesResponse;
    propose_change(ProposeChangeRequest) -> ProposeChangeResponse;
    approve_change(ApproveChangeRequest) -> ApproveChangeResponse;
    withdraw_change(WithdrawChangeRequest) -> WithdrawChangeResponse;
    list_pending_changes(ListPendingChangesRequest) -> ListPendingChangesResponse;
    ..
    async fn list_purposes(
        &self,
        request: Request<v1::ListPurposesRequest>,
    ) -> Result<Response<v1::ListPurposesResponse>, Status> {
        let (call, request) = self.open(request)?;
        let response = Self::list_purposes(self, call, request).await?;
        Ok(Response::new(registry::truncate_to_fit(response)))
    }
} }

service! { OverrideService {
    propose_override(ProposeOverrideRequest) -> ProposeOverrideResponse;
    approve_override(ApproveOverrideRequest) -> ApproveOverrideResponse;
    revoke_override(RevokeOverrideRequest) -> RevokeOverrideResponse;
    list_overrides(ListOverridesRequest) -> ListOverridesResponse;
} }

service! { MonitorService {
    list_violations(ListViolationsRequest) -> ListViolationsResponse;
    list_processing(ListProcessingRequest) -> ListProcessingResponse;
    get_scores(GetScoresRequest) -> GetScoresResponse;
    list_anomalies(ListAnomaliesRequest) -> ListAnomaliesResponse;
    get_anomaly_settings(GetAnomalySettingsRequest) -> GetAnomalySettingsResponse;
    configure_anomalies(ConfigureAnomaliesRequest) -> ConfigureAnomaliesResponse;
    ..
    type ReportProcessingStream = ResponseStream<v1::ReportProcessingResponse>;

    async fn report_processing(
        &self,
        request: Request<Streaming<v1::ReportProcessingRequest>>,
    ) -> Result<Response<Self::ReportProcessingStream>, Status> {
        let (call, batches) = self.open(request)?;
        Ok(Response::new(reports::responses(self.clone(), call, batches).boxed()))
    }
} }

service! { ClusterService {
    init(InitRequest) -> InitResponse;
    remove(RemoveRequest) -> RemoveResponse;
    status(StatusRequest) -> StatusResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    upgrade(UpgradeRequest) -> UpgradeResponse;
    replaced(ReplacedRequest) -> ReplacedResponse;
    ..
    type AddStream = ResponseStream<v1::AddProgress>;

    async fn add(
        &self,
        request: Request<v1::AddRequest>,
    ) -> Result<Response<Self::AddStream>, Status> {
        let (call, request) = self.open(request)?;
        let progress = Self::add(self, &call, request)?;
        Ok(Response::new(progress.err_into().boxed()))
    }
} }

service! { WatchService {
    ..
    type WatchStream = ResponseStream<v1::WatchResponse>;

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (call, request) = self.open(request)?;
        let (_, items) = Self::watch(self, call, request).await?;
        Ok(Response::new(items.err_into().boxed()))
    }
} }

service! { AuditService {
    get_statistics(GetStatisticsRequest) -> GetStatisticsResponse;
    ..
    type ExportStream = ResponseStream<v1::ExportResponse>;

    async fn export(
        &self,
        request: Request<v1::ExportRequest>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        let (call, request) = self.open(request)?;
        let chunks = Self::export(self, call, request).await?;
        Ok(Response::new(chunks.err_into().boxed()))
    }
} }

service! { BackupService {
    export_evidence_keys(ExportEvidenceKeysRequest) -> ExportEvidenceKeysResponse;
    report_backup(ReportBackupRequest) -> ReportBackupResponse;
    ..
    type GetStateStream = ResponseStream<v1::GetStateResponse>;

    async fn get_state(
        &self,
        request: Request<v1::GetStateRequest>,
    ) -> Result<Response<Self::GetStateStream>, Status> {
        let (call, _) = self.open(request)?;
        let chunks = Self::get_state(self, &call).await?;
        Ok(Response::new(chunks.err_into().boxed()))
    }

    type GetEventsStream = ResponseStream<v1::GetEventsResponse>;

    async fn get_events(
        &self,
        request: Request<v1::GetEventsRequest>,
    ) -> Result<Response<Self::GetEventsStream>, Status> {
        let (call, request) = self.open(request)?;
        let chunks = Self::get_events(self, call, request).await?;
        Ok(Response::new(chunks.err_into().boxed()))
    }
} }

service! { GateService {
    renew_lease(RenewLeaseRequest) -> RenewLeaseResponse;
    list_gates(ListGatesRequest) -> ListGatesResponse;
    configure_gates(ConfigureGatesRequest) -> ConfigureGatesResponse;
    ..
    async fn register_gate(
        &self,
        request: Request<v1::RegisterGateRequest>,
    ) -> Result<Response<v1::RegisterGateResponse>, Status> {
        let encrypted = request.extensions().get().is_some_and(|remote: &Remote| remote.encrypted);
        let (call, request) = self.open(request)?;
        Ok(Response::new(Self::register_gate(self, call, request, encrypted).await?))
    }

    type GetGateSnapshotStream = ResponseStream<v1::GetGateSnapshotResponse>;

    async fn get_gate_snapshot(
        &self,
        request: Request<v1::GetGateSnapshotRequest>,
    ) -> Result<Response<Self::GetGateSnapshotStream>, Status> {
        let (call, request) = self.open(request)?;
        let chunks = Self::get_gate_snapshot(self, call, request).await?;
        Ok(Response::new(chunks.err_into().boxed()))
    }
} }

service! { SyncService {
    check_audience(CheckAudienceRequest) -> CheckAudienceResponse;
    append_opt_outs(AppendOptOutsRequest) -> AppendOptOutsResponse;
    report_connector(ReportConnectorRequest) -> ReportConnectorResponse;
    list_connectors(ListConnectorsRequest) -> ListConnectorsResponse;
    remove_connector(RemoveConnectorRequest) -> RemoveConnectorResponse;
} }

service! { JournalService {
    get_receipt(GetReceiptRequest) -> GetReceiptResponse;
    ..
    async fn get_checkpoint(
        &self,
        request: Request<v1::GetCheckpointRequest>,
    ) -> Result<Response<v1::GetCheckpointResponse>, Status> {
        let deadline = self.deadline(request.metadata().as_ref());
        let checkpoint = self.checkpoint(&deadline).await?;
        Ok(Response::new(v1::GetCheckpointResponse { checkpoint }))
    }

    async fn list_journal_keys(
        &self,
        request: Request<v1::ListJournalKeysRequest>,
    ) -> Result<Response<v1::ListJournalKeysResponse>, Status> {
        let deadline = self.deadline(request.metadata().as_ref());
        Ok(Response::new(self.journal_keys(&deadline).await?))
    }
} }

service! { StampService {
    ..
    async fn verify(
        &self,
        request: Request<v1::VerifyStampRequest>,
    ) -> Result<Response<v1::VerifyStampResponse>, Status> {
        let (call, request) = self.open(request)?;
        Ok(Response::new(self.verify_stamp(call, request).await?))
    }

    async fn list_keys(
        &self,
        request: Request<v1::ListStampKeysRequest>,
    ) -> Result<Response<v1::ListStampKeysResponse>, Status> {
        let deadline = self.deadline(request.metadata().as_ref());
        Ok(Response::new(self.stamp_keys(&deadline).await?))
    }
} }
