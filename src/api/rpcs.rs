//! The table of RPCs: the policy, the gRPC handler and the REST routes of each.

use futures::future::BoxFuture;
use refrain_auth::Permission;
use refrain_net::Remote;
use refrain_proto::{RawCodec, Rpc, v1};

pub use crate::middleware::policy::ApiRequest;
use crate::{
    Api, Call,
    calls::registry,
    grpc::{
        Handler,
        encoded::{streaming, unary},
        typed,
    },
    middleware::policy::{CallPolicy, GRPC_PREFIX, Placement, PoolKind, Streaming},
    rest::{Routes, event_stream, message_response, path_affixes, responses},
    status::Failure,
};

/// The request of an RPC that a unary method of [`Api`] implements.
pub trait UnaryRequest: ApiRequest {
    /// Calls the method. The caller must have enforced the policy.
    ///
    /// The future is boxed, so that other crates do not compile the method again. The transports
    /// call the method directly, which saves the allocation.
    fn serve(self, api: &Api, call: Call) -> BoxFuture<'_, Result<Self::Response, Failure>>;
}

/// Defines the RPCs from rows of the form
/// `Request: pool streaming placement permissions => handler, rest(...), rest(...);`.
///
/// `permissions` is a list, of which the caller needs one, or `PUBLIC` for a call that requires no
/// authentication. `handler` is one of:
///
/// - `api(method)`: a unary method of [`Api`], which serves gRPC, REST and [`UnaryRequest`].
/// - `typed(function)`: a function in `grpc::typed`.
/// - `unary(closure)` or `streaming(closure)`: computes the gRPC response from the API, the
///   request's head and its message.
/// - `api(method, handler)`: like `api(method)`, but with another handler for gRPC.
///
/// `rest(operation_id: "route")` adds a route that returns the method's response unchanged, and
/// `rest(operation_id: "route" => function)` adds one with its own handler. `rest::route_spec`
/// describes the syntax of a route.
macro_rules! rpcs {
    ($(
        $message:ident: $pool:ident $streaming:ident $placement:ident $permissions:tt
            => $kind:ident $handler:tt
            $(, rest($id:ident: $spec:literal $(=> $function:path)?))*;
    )+) => {
        $(
            impl ApiRequest for v1::$message {
                const POLICY: CallPolicy = CallPolicy {
                    call: Self::PATH.split_at(GRPC_PREFIX.len()).1,
                    permissions: permissions!($permissions),
                    pool: PoolKind::$pool,
                    streaming: Streaming::$streaming,
                    placement: Placement::$placement,
                };
            }
            unary_request!($message $kind $handler);
        )+

        /// Returns the policy for a gRPC path. Envoy's authorization call is authorized and counted
        /// as `DecisionService/Check`.
        pub(crate) fn policy(path: &str) -> Option<&'static CallPolicy> {
            if !path.starts_with(GRPC_PREFIX) {
                let is_envoy = path == "/envoy.service.auth.v3.Authorization/Check";
                return is_envoy.then_some(&v1::CheckRequest::POLICY);
            }
            Some(match path {
                $(v1::$message::PATH => &v1::$message::POLICY,)+
                _ => return None,
            })
        }

        pub(crate) fn grpc_handler(path: &str) -> Option<Handler> {
            Some(match path {
                $(v1::$message::PATH => grpc_handler!($message $kind $handler),)+
                _ => return None,
            })
        }

        pub(crate) fn rest_routes() -> Routes {
            Routes::default()$($(.with(
                $spec,
                const {
                    assert!(!v1::$message::POLICY.is_public(), "a REST route needs a permission");
                    v1::$message::POLICY
                },
                stringify!($id),
                rest_handler!($kind $handler $($function)?),
            ))*)+
        }

        /// Returns the policy of the long-lived REST route that `path` appears to belong to.
        /// Requests are admitted before they are routed, so only the ends of the path are compared.
        pub(crate) fn streaming_route(path: &str) -> Option<&'static CallPolicy> {
            $($(
                if const { v1::$message::POLICY.is_long_lived_over_rest() } {
                    let (prefix, suffix) = const { path_affixes($spec) };
                    if path.starts_with(prefix) && path.ends_with(suffix) {
                        return Some(&v1::$message::POLICY);
                    }
                }
            )*)+
            None
        }
    };
}

macro_rules! permissions {
    (PUBLIC) => { &[] };
    ([$($permission:ident),+]) => { &[$(Permission::$permission),+] };
}

macro_rules! unary_request {
    ($message:ident api($method:ident $(, $($grpc:tt)+)?)) => {
        impl UnaryRequest for v1::$message {
            fn serve(
                self,
                api: &Api,
                call: Call,
            ) -> BoxFuture<'_, Result<Self::Response, Failure>> {
                Box::pin(api.$method(call, self))
            }
        }
    };
    ($message:ident $kind:ident $handler:tt) => {};
}

macro_rules! grpc_handler {
    ($message:ident api($method:ident)) => {
        grpc_handler!($message unary(|api, head, request| {
            api.$method(api.call_of(head)?, request).await?
        }))
    };
    ($message:ident api($method:ident, $kind:ident $handler:tt)) => {
        grpc_handler!($message $kind $handler)
    };
    ($message:ident typed($function:ident)) => {
        |api, request| Box::pin(typed::$function(api, request))
    };
    ($message:ident $kind:ident(|$api:ident, $head:ident, $request:pat_param| $response:expr)) => {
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

macro_rules! rest_handler {
    (api($method:ident $(, $($grpc:tt)+)?)) => {
        |api: Api, call, request| async move {
            Ok(message_response(&api.$method(call, request).await?))
        }
    };
    ($kind:ident $handler:tt $function:path) => {
        $function
    };
}

// A call without a row is rejected as unknown. The permissions reference lists calls in this order.
rpcs! {
    // Checks and opt-outs are near the top, because paths are compared in the order of the rows.
    GetPhoneCountryRequest: Calls Unary Inline [Check, Import, Audit] => api(get_phone_country);
    CheckRequest: Calls Unary Inline [Check] => api(check, typed(check)),
        rest(check: "POST /v1/{namespace}/check *");
    BatchCheckRequest: Calls Unary Inline [Check] => typed(batch_check),
        rest(batch_check: "POST /v1/{namespace}/batch-check *" => responses::batch_check);
    SetPreferencesRequest: Calls Unary Inline [OptOut, OptIn] => api(set_preferences),
        rest(change: "PATCH /v1/{namespace}/preferences *" => responses::set_preferences);
    SetOptInRequest: Calls Unary Inline [OptIn] => api(set_opt_in);
    SetOptOutRequest: Calls Unary Inline [OptOut] => api(set_opt_out, typed(set_opt_out)),
        rest(revoke: "DELETE \
            /v1/{namespace}/subjects/{token=identifiers.token}/permissions/{purpose=purposes}\
            ?type=identifiers.type&schema_version&min_revision&service");
    LinkIdentifiersRequest: Calls Unary Inline [OptOut] => api(link_identifiers),
        rest(link_identifiers: "POST /v1/{namespace}/identifiers:link *");
    BatchWriteRequest: Calls Unary Inline [OptOut, OptIn] => api(batch_write),
        rest(batch_write: "POST /v1/{namespace}/batch-write *" => responses::batch_write);
    ReportSignalRequest: Calls Unary Inline [OptOut] => api(report_signal),
        rest(report: "POST /v1/{namespace}/signals *" => responses::report_signal);
    CreateLinkRequest: Calls Unary Inline [OptOut] => api(create_link),
        rest(link: "POST /v1/{namespace}/links *");
    CreatePageLinkRequest: Calls Unary Inline [OptOut] => api(create_page_link),
        rest(page_link: "POST /v1/{namespace}/page-links *");
    CheckStreamRequest: Streams Duplex Inline [Check] => typed(check_stream);
    GetPreferencesRequest: Calls Unary Offloaded [Check] => api(get_preferences),
        rest(query: "POST /v1/{namespace}/preferences:query *"),
        rest(show: "GET /v1/{namespace}/subjects/{token=identifiers.token}/preferences\
            ?type=identifiers.type&schema_version&min_revision&service&linked&region"
            => responses::get_preferences);
    ExplainRequest: Calls Unary Offloaded [Check] => api(explain),
        rest(explain: "POST /v1/{namespace}/explain *");
    GetTokensRequest: Calls Unary Inline [Check] => api(get_tokens),
        rest(tokens: "POST /v1/{namespace}/tokens *");
    ListPurposesRequest: Calls Unary Offloaded [Check]
        => api(list_purposes, unary(|api, head, request| {
            registry::truncate_to_fit(api.list_purposes(api.call_of(head)?, request).await?)
        })),
        rest(list: "GET /admin/v1/purposes"),
        rest(list_schema_floors: "GET /admin/v1/schema-floors" => responses::list_floors);
    ListNamespacesRequest: Calls Unary Offloaded [Check] => api(list_namespaces),
        rest(list_namespaces: "GET /admin/v1/namespaces" => responses::list_namespaces);
    CheckAudienceRequest: Calls Unary Offloaded [Check] => api(check_audience);
    VerifyStampRequest: Calls Unary Inline [Check] => api(verify_stamp),
        rest(verify: "POST /v1/{namespace}/stamps/verify *");

    // Imports.
    ImportOptOutsRequest: Calls Upload Offloaded [Import] => typed(import_opt_outs);
    ImportEntriesRequest: Calls Unary Offloaded [Import] => api(import_entries);
    GetImportRequest: Calls Unary Inline [Import] => api(get_import);
    ListImportsRequest: Calls Unary Offloaded [Import] => api(list_imports),
        rest(imports: "GET /v1/{namespace}/imports");
    AppendOptOutsRequest: Calls Unary Offloaded [Import] => api(append_opt_outs);

    // Cluster administration.
    ListGatesRequest: Calls Unary Inline [Cluster] => api(list_gates);
    ConfigureGatesRequest: Calls Unary Inline [Cluster] => api(configure_gates);
    InitRequest: Calls Unary Inline [Cluster] => api(init);
    AddRequest: Calls Progress Inline [Cluster] => streaming(|api, head, request| {
        api.add(&api.call_of(head)?, request)?
    });
    RemoveRequest: Calls Unary Inline [Cluster] => api(remove);
    StatusRequest: Calls Unary Inline [Cluster] => api(status);
    TransferLeaderRequest: Calls Unary Inline [Cluster] => api(transfer_leader);
    UpgradeRequest: Calls Unary Inline [Cluster] => api(upgrade);
    ResetTimeRequest: Calls Unary Inline [Cluster] => api(reset_time);
    ProbePeerRequest: Calls Unary Inline [Cluster] => api(probe_peer);
    ReplacedRequest: Calls Unary Inline [Cluster] => api(replaced);

    // Gates.
    RegisterGateRequest: Calls Unary Inline [Gate] => unary(|api, head, request| {
        let encrypted = head.extensions().get().is_some_and(|remote: &Remote| remote.encrypted);
        api.register_gate(api.call_of(head)?, request, encrypted).await?
    });
    GetGateSnapshotRequest: Transfers Transfer Inline [Gate] => streaming(|api, head, request| {
        api.get_gate_snapshot(api.call_of(head)?, request).await?
    });
    RenewLeaseRequest: Renewals Unary Inline [Gate] => api(renew_lease);

    // Overrides.
    ProposeOverrideRequest: Calls Unary Inline [Override] => api(propose_override),
        rest(propose_override: "POST /admin/v1/overrides *");
    ApproveOverrideRequest: Calls Unary Inline [Override] => api(approve_override),
        rest(approve_override: "POST /admin/v1/overrides/{id=override_id}/approve");
    RevokeOverrideRequest: Calls Unary Inline [Override] => api(revoke_override),
        rest(revoke_override: "POST /admin/v1/overrides/{id=override_id}/revoke");
    ListOverridesRequest: Calls Unary Inline [Override] => api(list_overrides),
        rest(list_overrides: "GET /admin/v1/overrides");

    // The registry.
    PutPurposeRequest: Calls Unary Inline [Registry] => api(put_purpose),
        rest(put: "PUT /admin/v1/purposes/{name=purpose.name}?dry_run purpose");
    RenamePurposeRequest: Calls Unary Inline [Registry] => api(rename_purpose),
        rest(rename: "POST /admin/v1/purposes/{name=purpose}/rename *");
    RemovePurposeRequest: Calls Unary Inline [Registry] => api(remove_purpose),
        rest(remove: "DELETE /admin/v1/purposes/{name=purpose}");
    AddNamespaceRequest: Calls Unary Inline [Registry] => api(add_namespace),
        rest(put_namespace: "PUT /admin/v1/namespaces/{namespace} settings"
            => responses::put_namespace);
    RemoveNamespaceRequest: Calls Unary Inline [Registry] => api(remove_namespace),
        rest(remove_namespace: "DELETE /admin/v1/namespaces/{namespace}");
    ConfigureNamespaceRequest: Calls Unary Inline [Registry] => api(configure_namespace);
    SetSchemaFloorRequest: Calls Unary Inline [Registry] => api(set_schema_floor),
        rest(put_schema_floor: "PUT /admin/v1/schema-floors?dry_run floor");
    ProposeChangeRequest: Calls Unary Inline [Registry] => api(propose_change),
        rest(propose: "POST /admin/v1/changes?reason change");
    ApproveChangeRequest: Calls Unary Inline [Registry] => api(approve_change),
        rest(approve: "POST /admin/v1/changes/{id=change_id}/approve");
    WithdrawChangeRequest: Calls Unary Inline [Registry] => api(withdraw_change),
        rest(withdraw: "POST /admin/v1/changes/{id=change_id}/withdraw");
    ListPendingChangesRequest: Calls Unary Inline [Registry] => api(list_pending_changes),
        rest(list_changes: "GET /admin/v1/changes");
    ConfigureAnomaliesRequest: Calls Unary Inline [Registry] => api(configure_anomalies),
        rest(configure: "PUT /admin/v1/anomaly-settings *");

    // Audits.
    ListEventsRequest: Calls Unary Offloaded [Audit] => api(list_events),
        rest(events: "GET /v1/{namespace}/subjects/{token=identifiers.token}/events\
            ?type=identifiers.type&page_size&before_revision&min_revision&schema_version\
            &service&linked");
    ListViolationsRequest: Calls Unary Offloaded [Audit] => api(list_violations),
        rest(violations: "GET /admin/v1/violations?namespace&service&since&limit&before_revision");
    ListProcessingRequest: Calls Unary Offloaded [Audit] => api(list_processing),
        rest(processing: "POST /v1/{namespace}/processing:query *");
    GetScoresRequest: Calls Unary Offloaded [Audit] => api(get_scores),
        rest(scores: "GET /admin/v1/scores?service&hours");
    ListAnomaliesRequest: Calls Unary Offloaded [Audit] => api(list_anomalies),
        rest(list_anomalies: "GET /admin/v1/anomalies?namespace&kind&since&limit&before_revision");
    GetAnomalySettingsRequest: Calls Unary Inline [Audit] => api(get_anomaly_settings),
        rest(settings: "GET /admin/v1/anomaly-settings");
    ExportRequest: Streams Feed Inline [Audit] => streaming(|api, head, request| {
        api.export(api.call_of(head)?, request).await?
    });
    GetStatisticsRequest: Calls Unary Offloaded [Audit] => api(get_statistics),
        rest(statistics: "GET /admin/v1/statistics?namespace&since&until&purpose=purposes&signal\
            &totals&checkpoint");
    ListOptOutPeriodsRequest: Calls Unary Offloaded [Audit] => api(list_opt_out_periods);
    ListServicesRequest: Calls Unary Offloaded [Audit] => api(list_services),
        rest(services: "GET /admin/v1/services");
    GetReceiptRequest: Calls Unary Inline [Audit] => api(get_receipt),
        rest(receipt: "GET /v1/{namespace}/receipts/{revision}" => responses::get_receipt),
        rest(cluster_receipt: "GET /admin/v1/receipts/{revision}" => responses::get_receipt);

    // Backups.
    GetStateRequest: Transfers Transfer Inline [Backup] => streaming(|api, head, _| {
        api.get_state(&api.call_of(head)?).await?
    });
    GetEventsRequest: Transfers Transfer Inline [Backup] => streaming(|api, head, request| {
        api.get_events(api.call_of(head)?, request).await?
    });
    ReportBackupRequest: Calls Unary Inline [Backup] => api(report_backup);
    ExportEvidenceKeysRequest: Calls Unary Offloaded [Backup] => api(export_evidence_keys);

    // Processing reports, watches and connectors.
    ReportProcessingRequest: Streams Duplex Inline [Report] => typed(report_processing),
        rest(report_processing: "POST /v1/{namespace}/processing *"
            => responses::report_processing);
    RemoveConnectorRequest: Calls Unary Inline [Watch, Cluster] => api(remove_connector);
    ListConnectorsRequest: Calls Unary Inline [Watch, Cluster, Audit] => api(list_connectors);
    WatchRequest: Watches Feed Offloaded [Watch]
        => streaming(|api, head, request| api.resumable_watch(api.call_of(head)?, request).await?),
        rest(changes: "GET /v1/{namespace=namespaces}/changes?from=from_revision\
            &purpose=purposes&token=tokens&heartbeat_ms=heartbeat_interval_ms&schema_version\
            &service" => event_stream::watch);
    ReportConnectorRequest: Calls Unary Inline [Watch] => api(report_connector);

    // Identifier links, evidence and erasure.
    CountUnsharedLinksRequest: Calls Unary Offloaded [Registry, Audit] => api(count_unshared_links);
    ReadEvidenceRequest: Calls Unary Inline [Evidence] => api(read_evidence),
        rest(read: "POST /v1/{namespace}/evidence:read *");
    ErasePersonRequest: Calls Unary Offloaded [ErasePerson] => api(erase_person),
        rest(erase_person: "POST /v1/{namespace}/people:erase *");
    EraseEvidenceRequest: Calls Unary Inline [Erase] => api(erase_evidence),
        rest(erase: "POST /v1/{namespace}/evidence:erase *");

    // Public keys and checkpoints.
    GetCheckpointRequest: Calls Unary Inline PUBLIC => unary(|api, head, _| {
        let checkpoint = api.checkpoint(&api.deadline(head.metadata().as_ref())).await?;
        v1::GetCheckpointResponse { checkpoint }
    });
    ListJournalKeysRequest: Calls Unary Inline PUBLIC => unary(|api, head, _| {
        api.journal_keys(&api.deadline(head.metadata().as_ref())).await?
    });
    ListStampKeysRequest: Calls Unary Inline PUBLIC => unary(|api, head, _| {
        api.stamp_keys(&api.deadline(head.metadata().as_ref())).await?
    });
}

#[cfg(test)]
mod tests {
    use prost_reflect::MethodDescriptor;
    use refrain_proto::descriptors;

    use super::*;

    /// Returns the gRPC path and descriptor of each RPC.
    fn methods() -> Vec<(String, MethodDescriptor)> {
        let mut methods = Vec::new();
        for service in descriptors::pool().services() {
            for method in service.methods() {
                methods.push((format!("/{}/{}", service.full_name(), method.name()), method));
            }
        }
        methods
    }

    #[test]
    fn every_rpc_has_a_policy_and_a_handler() {
        for (path, _) in methods() {
            assert_eq!(format!("{GRPC_PREFIX}{}", policy(&path).expect(&path).call), path);
            assert!(grpc_handler(&path).is_some(), "{path}");
        }
        assert!(policy("/refrain.v1.DecisionService/Unknown").is_none());
        assert!(grpc_handler("/refrain.v1.DecisionService/Unknown").is_none());
    }

    #[test]
    fn streaming_mode_and_pool_agree_with_descriptors() {
        for (path, method) in methods() {
            let policy = policy(&path).expect(&path);
            let requests = policy.streaming.has_request_stream();
            let responses = !matches!(policy.streaming, Streaming::Unary | Streaming::Upload);
            assert_eq!(requests, method.is_client_streaming(), "{path}");
            assert_eq!(responses, method.is_server_streaming(), "{path}");
            let has_queue = responses && policy.streaming != Streaming::Progress;
            assert_eq!(policy.pool.is_long_lived(), has_queue, "{path}");
            // The response of an offloaded call is buffered unless the call is long-lived.
            if policy.streaming == Streaming::Progress {
                assert_eq!(policy.placement, Placement::Inline, "{path}");
            }
        }
    }

    #[test]
    fn only_checkpoints_and_public_keys_are_public() {
        let policies = methods().into_iter().filter_map(|(path, _)| policy(&path));
        let mut public: Vec<_> =
            policies.filter(|policy| policy.is_public()).map(|policy| policy.call).collect();
        public.sort_unstable();
        let expected = [
            "JournalService/GetCheckpoint",
            "JournalService/ListJournalKeys",
            "StampService/ListKeys",
        ];
        assert_eq!(public, expected);
    }

    #[test]
    fn only_change_feed_streams_over_rest() {
        let call = |path| streaming_route(path).map(|policy| policy.call);
        assert_eq!(call("/v1/default/changes"), Some("WatchService/Watch"));
        for path in ["/admin/v1/changes", "/v1/default/check", "/v1/default/processing"] {
            assert_eq!(call(path), None, "{path}");
        }
    }
}
