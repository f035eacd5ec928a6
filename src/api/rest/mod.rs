//! The REST transport, which exposes the same calls as gRPC with JSON bodies.

mod body;
mod body_fields;
mod builder;
mod docs;
mod event_stream;
mod openapi;
mod parse_error;
mod preference_map;
mod problem;
mod proposed_change;
mod request;
mod resources;
mod responses;
mod route;
mod route_spec;
mod swagger_ui;
#[cfg(test)]
mod tests;
mod transcode;

use axum::{Router, middleware::from_fn, response::IntoResponse as _};
use tower::util::MapRequestLayer;

use self::route::Routes;
pub(super) use self::{
    request::read_posted,
    responses::{batch_response, message_response},
};
use super::{
    Api,
    access::CallPolicy,
    status::{Failure, Transport},
    trace::name_route,
};

/// Builds routes from rows of the form `operationId: route, call => handler`.
///
/// `api(method)` returns the response of an `Api` method unchanged, and `own(function)` uses a
/// custom handler. See [`route_spec::RouteSpec`] for the route syntax.
macro_rules! routes {
    ($($id:ident: $spec:literal, $call:literal => $by:ident($($handler:tt)+);)+) => {
        Routes::default()$(.with(
            $spec,
            const { CallPolicy::of($call) },
            stringify!($id),
            handler!($by $($handler)+),
        ))+
    };
}

macro_rules! handler {
    (api $method:ident) => {
        |api: Api, call, request| async move {
            Ok(message_response(&api.$method(call, request).await?))
        }
    };
    (own $handler:path) => {
        $handler
    };
}

/// Returns all REST routes, together with the HTML pages and the `OpenAPI` document.
#[expect(clippy::too_many_lines, reason = "a flat table of routes")]
pub(super) fn routes(api: Api, pages: Router) -> Router {
    let routes = routes! {
        check: "POST /v1/{namespace}/check *", "DecisionService/Check" => api(check);
        batch_check: "POST /v1/{namespace}/batch-check *",
            "DecisionService/BatchCheck" => own(responses::batch_check);
        verify: "POST /v1/{namespace}/stamps/verify *", "StampService/Verify" => api(verify_stamp);

        change: "PATCH /v1/{namespace}/preferences *",
            "PreferenceService/SetPreferences" => own(responses::set_preferences);
        query: "POST /v1/{namespace}/preferences:query *",
            "PreferenceService/GetPreferences" => api(get_preferences);
        show: "GET \
             /v1/{namespace}/subjects/{token=identifiers.token}/preferences?type=identifiers.type\
             &schema_version&min_revision&service&linked&region",
            "PreferenceService/GetPreferences" => own(responses::get_preferences);
        revoke: "DELETE \
             /v1/{namespace}/subjects/{token=identifiers.token}/permissions/{purpose=purposes}\
             ?type=identifiers.type&schema_version&min_revision&service",
            "PreferenceService/SetOptOut" => api(set_opt_out);
        events: "GET \
             /v1/{namespace}/subjects/{token=identifiers.token}/events?type=identifiers.type\
             &page_size&before_revision&min_revision&schema_version&service&linked",
            "PreferenceService/ListEvents" => api(list_events);
        report: "POST /v1/{namespace}/signals *",
            "PreferenceService/ReportSignal" => own(responses::report_signal);
        link_identifiers: "POST /v1/{namespace}/identifiers:link *",
            "PreferenceService/LinkIdentifiers" => api(link_identifiers);
        erase: "POST /v1/{namespace}/evidence:erase *",
            "PreferenceService/EraseEvidence" => api(erase_evidence);
        erase_person: "POST /v1/{namespace}/people:erase *",
            "PreferenceService/ErasePerson" => api(erase_person);
        read: "POST /v1/{namespace}/evidence:read *",
            "PreferenceService/ReadEvidence" => api(read_evidence);
        tokens: "POST /v1/{namespace}/tokens *", "PreferenceService/GetTokens" => api(get_tokens);
        link: "POST /v1/{namespace}/links *", "PreferenceService/CreateLink" => api(create_link);
        page_link: "POST /v1/{namespace}/page-links *",
            "PreferenceService/CreatePageLink" => api(create_page_link);
        imports: "GET /v1/{namespace}/imports",
            "PreferenceService/ListImports" => api(list_imports);
        changes: "GET \
             /v1/{namespace=namespaces}/changes?from=from_revision&purpose=purposes&token=tokens\
             &heartbeat_ms=heartbeat_interval_ms&schema_version&service",
            "WatchService/Watch" => own(event_stream::watch);

        list: "GET /admin/v1/purposes", "RegistryService/ListPurposes" => api(list_purposes);
        put: "PUT /admin/v1/purposes/{name=purpose.name}?dry_run purpose",
            "RegistryService/PutPurpose" => api(put_purpose);
        rename: "POST /admin/v1/purposes/{name=purpose}/rename *",
            "RegistryService/RenamePurpose" => api(rename_purpose);
        remove: "DELETE /admin/v1/purposes/{name=purpose}",
            "RegistryService/RemovePurpose" => api(remove_purpose);
        list_namespaces: "GET /admin/v1/namespaces",
            "RegistryService/ListNamespaces" => own(responses::list_namespaces);
        put_namespace: "PUT /admin/v1/namespaces/{namespace} settings",
            "RegistryService/AddNamespace" => own(responses::put_namespace);
        remove_namespace: "DELETE /admin/v1/namespaces/{namespace}",
            "RegistryService/RemoveNamespace" => api(remove_namespace);
        list_schema_floors: "GET /admin/v1/schema-floors",
            "RegistryService/ListPurposes" => own(responses::list_floors);
        put_schema_floor: "PUT /admin/v1/schema-floors?dry_run floor",
            "RegistryService/SetSchemaFloor" => api(set_schema_floor);
        services: "GET /admin/v1/services", "RegistryService/ListServices" => api(list_services);
        list_changes: "GET /admin/v1/changes",
            "RegistryService/ListPendingChanges" => api(list_pending_changes);
        propose: "POST /admin/v1/changes?reason change",
            "RegistryService/ProposeChange" => api(propose_change);
        approve: "POST /admin/v1/changes/{id=change_id}/approve",
            "RegistryService/ApproveChange" => api(approve_change);
        withdraw: "POST /admin/v1/changes/{id=change_id}/withdraw",
            "RegistryService/WithdrawChange" => api(withdraw_change);

        list_overrides: "GET /admin/v1/overrides",
            "OverrideService/ListOverrides" => api(list_overrides);
        propose_override: "POST /admin/v1/overrides *",
            "OverrideService/ProposeOverride" => api(propose_override);
        approve_override: "POST /admin/v1/overrides/{id=override_id}/approve",
            "OverrideService/ApproveOverride" => api(approve_override);
        revoke_override: "POST /admin/v1/overrides/{id=override_id}/revoke",
            "OverrideService/RevokeOverride" => api(revoke_override);

        receipt: "GET /v1/{namespace}/receipts/{revision}",
            "JournalService/GetReceipt" => own(responses::get_receipt);
        cluster_receipt: "GET /admin/v1/receipts/{revision}",
            "JournalService/GetReceipt" => own(responses::get_receipt);

        report_processing: "POST /v1/{namespace}/processing *",
            "MonitorService/ReportProcessing" => own(responses::report_processing);
        processing: "POST /v1/{namespace}/processing:query *",
            "MonitorService/ListProcessing" => api(list_processing);
        violations: "GET \
             /admin/v1/violations?namespace&service&since&limit&before_revision",
            "MonitorService/ListViolations" => api(list_violations);
        scores: "GET /admin/v1/scores?service&hours", "MonitorService/GetScores" => api(get_scores);
        statistics: "GET \
             /admin/v1/statistics?namespace&since&until&purpose=purposes&signal&totals&checkpoint",
            "AuditService/GetStatistics" => api(get_statistics);
        list_anomalies: "GET /admin/v1/anomalies?namespace&kind&since&limit&before_revision",
            "MonitorService/ListAnomalies" => api(list_anomalies);
        settings: "GET /admin/v1/anomaly-settings",
            "MonitorService/GetAnomalySettings" => api(get_anomaly_settings);
        configure: "PUT /admin/v1/anomaly-settings *",
            "MonitorService/ConfigureAnomalies" => api(configure_anomalies);
    };
    routes
        .router
        .merge(resources::routes())
        .with_state(api)
        .merge(pages)
        .merge(docs::routes(routes.described))
        .route_layer(from_fn(event_stream::retry_as_event_stream))
        .route_layer(MapRequestLayer::new(name_route))
        .method_not_allowed_fallback(|| async {
            Failure::from(Transport::MethodNotAllowed).into_response()
        })
}
