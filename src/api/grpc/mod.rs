//! The gRPC transport, which passes each request to the [`Api`] method of the same name.

mod encoded;
mod typed;

use std::{
    convert::Infallible,
    task::{self, Poll},
};

use axum::http;
use futures::future::{BoxFuture, Either};
use refrain_net::Remote;
use refrain_proto::{RawCodec, Rpc as _, v1};
use tonic::{Request, body::Body, codec::Codec, server::Grpc, service::Routes};
use tower::Service;

use self::encoded::{streaming, unary};
use super::{Api, Call, calls::registry, status::Failure};
use crate::limits;

type HttpRequest = http::Request<Body>;
type HttpResult = Result<http::Response<Body>, Infallible>;
type Handler = fn(Api, HttpRequest) -> BoxFuture<'static, HttpResult>;

/// Dispatches the calls of the public API, and passes all other requests to the router.
#[derive(Clone)]
pub struct Dispatcher {
    api: Api,
    routes: Routes,
}

impl Dispatcher {
    pub fn new(api: Api, routes: Routes) -> Self {
        Self { api, routes }
    }
}

impl Service<HttpRequest> for Dispatcher {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<BoxFuture<'static, HttpResult>, <Routes as Service<HttpRequest>>::Future>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: HttpRequest) -> Self::Future {
        match handler(request.uri().path()) {
            Some(handler) => Either::Left(handler(self.api.clone(), request)),
            None => Either::Right(self.routes.call(request)),
        }
    }
}

fn grpc<C: Codec>(codec: C) -> Grpc<C> {
    Grpc::new(codec).max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
}

impl Api {
    fn call_of<T>(&self, request: &Request<T>) -> Result<Call, Failure> {
        Ok(self.call(request.metadata().as_ref(), request.extensions())?)
    }

    fn open<T>(&self, request: Request<T>) -> Result<(Call, T), Failure> {
        Ok((self.call_of(&request)?, request.into_inner()))
    }
}

/// Defines `handler` from rows of the form `request => kind(...)`.
///
/// `typed` names a function of that module, and `api` a unary method of [`Api`]. `unary` and
/// `streaming` compute the response from the API, the request's head and its message.
macro_rules! handlers {
    ($($message:ident => $kind:ident($($handler:tt)+),)+) => {
        fn handler(path: &str) -> Option<Handler> {
            Some(match path {
                $(v1::$message::PATH => handlers!($message $kind $($handler)+),)+
                _ => return None,
            })
        }
    };
    ($message:ident typed $function:ident) => {
        |api, request| Box::pin(typed::$function(api, request))
    };
    ($message:ident api $method:ident) => {
        handlers!($message unary |api, head, request| {
            api.$method(api.call_of(head)?, request).await?
        })
    };
    ($message:ident $kind:ident |$api:ident, $head:ident, $request:pat_param| $response:expr) => {
        |api, request| {
            $kind::serve(api, request, |$api, $head, encoded| {
                Box::pin(async move {
                    let $request: v1::$message = RawCodec::decode_request(&encoded)?;
                    drop(encoded);
                    Ok($kind::encode::<v1::$message>($response))
                })
            })
        }
    };
}

handlers! {
    CheckRequest => typed(check),
    BatchCheckRequest => typed(batch_check),
    SetOptOutRequest => typed(set_opt_out),
    CheckStreamRequest => typed(check_stream),
    ImportOptOutsRequest => typed(import_opt_outs),
    ReportProcessingRequest => typed(report_processing),

    SetOptInRequest => api(set_opt_in),
    SetPreferencesRequest => api(set_preferences),
    LinkIdentifiersRequest => api(link_identifiers),
    ReportSignalRequest => api(report_signal),
    EraseEvidenceRequest => api(erase_evidence),
    ErasePersonRequest => api(erase_person),
    ReadEvidenceRequest => api(read_evidence),
    GetPreferencesRequest => api(get_preferences),
    ListEventsRequest => api(list_events),
    GetTokensRequest => api(get_tokens),
    CreateLinkRequest => api(create_link),
    GetImportRequest => api(get_import),
    ListImportsRequest => api(list_imports),
    CreatePageLinkRequest => api(create_page_link),
    PutPurposeRequest => api(put_purpose),
    RenamePurposeRequest => api(rename_purpose),
    RemovePurposeRequest => api(remove_purpose),
    ListNamespacesRequest => api(list_namespaces),
    GetPhoneCountryRequest => api(get_phone_country),
    CountUnsharedLinksRequest => api(count_unshared_links),
    AddNamespaceRequest => api(add_namespace),
    RemoveNamespaceRequest => api(remove_namespace),
    ConfigureNamespaceRequest => api(configure_namespace),
    SetSchemaFloorRequest => api(set_schema_floor),
    ListServicesRequest => api(list_services),
    ProposeChangeRequest => api(propose_change),
    ApproveChangeRequest => api(approve_change),
    WithdrawChangeRequest => api(withdraw_change),
    ListPendingChangesRequest => api(list_pending_changes),
    ProposeOverrideRequest => api(propose_override),
    ApproveOverrideRequest => api(approve_override),
    RevokeOverrideRequest => api(revoke_override),
    ListOverridesRequest => api(list_overrides),
    ListViolationsRequest => api(list_violations),
    ListProcessingRequest => api(list_processing),
    GetScoresRequest => api(get_scores),
    ListAnomaliesRequest => api(list_anomalies),
    GetAnomalySettingsRequest => api(get_anomaly_settings),
    ConfigureAnomaliesRequest => api(configure_anomalies),
    InitRequest => api(init),
    RemoveRequest => api(remove),
    StatusRequest => api(status),
    TransferLeaderRequest => api(transfer_leader),
    UpgradeRequest => api(upgrade),
    ResetTimeRequest => api(reset_time),
    ProbePeerRequest => api(probe_peer),
    ReplacedRequest => api(replaced),
    GetStatisticsRequest => api(get_statistics),
    ExportEvidenceKeysRequest => api(export_evidence_keys),
    ReportBackupRequest => api(report_backup),
    RenewLeaseRequest => api(renew_lease),
    ListGatesRequest => api(list_gates),
    ConfigureGatesRequest => api(configure_gates),
    CheckAudienceRequest => api(check_audience),
    AppendOptOutsRequest => api(append_opt_outs),
    ReportConnectorRequest => api(report_connector),
    ListConnectorsRequest => api(list_connectors),
    RemoveConnectorRequest => api(remove_connector),
    GetReceiptRequest => api(get_receipt),
    VerifyStampRequest => api(verify_stamp),

    ListPurposesRequest => unary(|api, head, request| {
        registry::truncate_to_fit(api.list_purposes(api.call_of(head)?, request).await?)
    }),
    RegisterGateRequest => unary(|api, head, request| {
        let encrypted = head.extensions().get().is_some_and(|remote: &Remote| remote.encrypted);
        api.register_gate(api.call_of(head)?, request, encrypted).await?
    }),

    // These calls need no authentication.
    GetCheckpointRequest => unary(|api, head, _| {
        let checkpoint = api.checkpoint(&api.deadline(head.metadata().as_ref())).await?;
        v1::GetCheckpointResponse { checkpoint }
    }),
    ListJournalKeysRequest => unary(|api, head, _| {
        api.journal_keys(&api.deadline(head.metadata().as_ref())).await?
    }),
    ListStampKeysRequest => unary(|api, head, _| {
        api.stamp_keys(&api.deadline(head.metadata().as_ref())).await?
    }),

    AddRequest => streaming(|api, head, request| api.add(&api.call_of(head)?, request)?),
    WatchRequest => streaming(|api, head, request| api.watch(api.call_of(head)?, request).await?.1),
    ExportRequest => streaming(|api, head, request| api.export(api.call_of(head)?, request).await?),
    GetStateRequest => streaming(|api, head, _| api.get_state(&api.call_of(head)?).await?),
    GetEventsRequest => streaming(|api, head, request| {
        api.get_events(api.call_of(head)?, request).await?
    }),
    GetGateSnapshotRequest => streaming(|api, head, request| {
        api.get_gate_snapshot(api.call_of(head)?, request).await?
    }),
}

#[cfg(test)]
mod tests {
    use refrain_proto::{SERVICES, descriptors};

    use super::*;

    #[test]
    fn every_rpc_has_a_handler() {
        for name in SERVICES {
            let service = descriptors::pool().get_service_by_name(name).unwrap();
            for method in service.methods() {
                let path = format!("/{name}/{}", method.name());
                assert!(handler(&path).is_some(), "{path}");
            }
        }
        assert!(handler("/refrain.v1.DecisionService/Unknown").is_none());
    }
}
