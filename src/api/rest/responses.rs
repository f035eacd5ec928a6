//! JSON responses, and handlers for routes whose response differs from the protobuf message.

use axum::{
    http::{HeaderName, StatusCode, header},
    response::{IntoResponse, Response},
};
use prost::{Message, Name};
use refrain_formats::{
    json::{self, JsonStyle},
    receipt,
};
use refrain_proto::v1;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use super::super::{
    Api, Call,
    calls::SPOOLED_MESSAGE,
    status::{Failure, http_status},
};

/// A JSON response body.
pub struct Json<T>(pub(super) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(text) => {
                // Preferences can change at any time, so responses must not be cached.
                let headers = [
                    (header::CONTENT_TYPE, "application/json"),
                    (header::CACHE_CONTROL, "no-store"),
                ];
                (headers, text).into_response()
            }
            Err(_) => Failure::Panicked.into_response(),
        }
    }
}

/// Converts a protobuf message to a JSON response.
pub fn message_response<M: Message + Name>(message: &M) -> Json<json::Json> {
    Json(json::Json::new(message, JsonStyle::Rest))
}

pub async fn batch_check(
    api: Api,
    call: Call,
    request: v1::BatchCheckRequest,
) -> Result<Json<Value>, Failure> {
    Ok(batch_response(&api.batch_check(call, request).await?))
}

pub fn batch_response(body: &v1::BatchCheckResponse) -> Json<Value> {
    let Json(mut body) = with_http_errors(json::value(body, JsonStyle::Rest), "results");
    for item in body["results"].as_array_mut().into_iter().flatten() {
        let decision = item["ok"]["decision"].as_str().unwrap_or("deny").to_owned();
        item["decision"] = decision.into();
    }
    Json(body)
}

pub async fn report_processing(
    api: Api,
    call: Call,
    request: v1::ReportProcessingRequest,
) -> Result<Json<Value>, Failure> {
    let response = api.report_processing(call, request).await?;
    Ok(with_http_errors(json::value(&response, JsonStyle::Rest), "refused"))
}

/// Rewrites the per-item errors in the array `items` to use HTTP statuses instead of gRPC codes.
fn with_http_errors(mut body: Value, items: &str) -> Json<Value> {
    for item in body[items].as_array_mut().into_iter().flatten() {
        if let Some(error) = item.get_mut("error") {
            let reason = error["reason"].as_str().unwrap_or_default();
            let code = i32::deserialize(&error["code"]).unwrap_or_default();
            let status = http_status(code.into(), reason);
            if let Some(fields) = error.as_object_mut() {
                fields.remove("code");
                fields.insert("status".to_owned(), status.as_u16().into());
                let detail = fields.remove("message").unwrap_or_default();
                fields.insert("detail".to_owned(), detail);
            }
        }
    }
    Json(body)
}

pub async fn set_preferences(
    api: Api,
    call: Call,
    request: v1::SetPreferencesRequest,
) -> Result<Json<Value>, Failure> {
    Ok(Json(change_response(api.set_preferences(call, request).await?)))
}

fn change_response(mut response: v1::SetPreferencesResponse) -> Value {
    let receipt = response.receipt.take();
    let mut body = json::value(&response, JsonStyle::Rest);
    // The write has been committed, so report success even if the receipt cannot be serialized.
    if let Some(receipt) = receipt.and_then(|receipt| receipt_json(&receipt).ok()) {
        body["receipt"] = receipt;
    }
    body
}

pub async fn batch_write(
    api: Api,
    call: Call,
    request: v1::BatchWriteRequest,
) -> Result<Json<Value>, Failure> {
    let results = api.batch_write(call, request).await?.results.into_iter();
    let results = results.map(|one| match one.result {
        Some(v1::batch_write_result::Result::Change(change)) => {
            json!({ "change": change_response(change) })
        }
        _ => json::value(&one, JsonStyle::Rest),
    });
    Ok(with_http_errors(json!({ "results": results.collect::<Vec<_>>() }), "results"))
}

/// Records a browser privacy signal. Browsers do not retry, so if the signal cannot be committed,
/// the node queues it on disk and returns 202.
pub async fn report_signal(
    api: Api,
    call: Call,
    request: v1::ReportSignalRequest,
) -> Result<Response, Failure> {
    let response = api.report_or_spool_signal(call, request).await?;
    Ok(response.map_or_else(
        || {
            let body = Json(json!({ "in_force": false, "detail": SPOOLED_MESSAGE }));
            (StatusCode::ACCEPTED, body).into_response()
        },
        |response| message_response(&response).into_response(),
    ))
}

/// Returns a subject's preferences. The `ETag` is the revision of the subject's last change, which
/// a client can send back in `If-Match`.
pub async fn get_preferences(
    api: Api,
    call: Call,
    request: v1::GetPreferencesRequest,
) -> Result<([(HeaderName, String); 1], Json<json::Json>), Failure> {
    let response = api.get_preferences(call, request).await?;
    let tag = format!("\"{}\"", response.last_revision);
    Ok(([(header::ETAG, tag)], message_response(&response)))
}

pub async fn get_receipt(
    api: Api,
    call: Call,
    request: v1::GetReceiptRequest,
) -> Result<Json<Value>, Failure> {
    let receipt = api.get_receipt(call, request).await?.receipt;
    receipt_json(&receipt.ok_or(Failure::Panicked)?).map(Json)
}

fn receipt_json(message: &v1::Receipt) -> Result<Value, Failure> {
    receipt::to_json(message).map_err(|error| {
        tracing::error!(%error, "failed to serialize receipt as JSON");
        Failure::Panicked
    })
}

pub async fn list_namespaces(
    api: Api,
    call: Call,
    request: v1::ListNamespacesRequest,
) -> Result<Json<Value>, Failure> {
    let response = api.list_namespaces(call, request).await?;
    let entries = response.namespaces.iter().zip(response.settings);
    let entries = entries.map(|(name, settings)| {
        let mut entries = json::value(&settings, JsonStyle::Rest);
        entries["name"] = name.as_str().into();
        entries
    });
    let entries: Vec<Value> = entries.collect();
    Ok(Json(json!({ "namespaces": entries, "revision": response.revision })))
}

/// Adds a namespace and applies the settings in the request body, if any.
pub async fn put_namespace(
    api: Api,
    call: Call,
    request: v1::ConfigureNamespaceRequest,
) -> Result<Json<json::Json>, Failure> {
    let settings =
        request.settings.filter(|settings| *settings != v1::NamespaceSettings::default());
    let response = api.put_namespace(call, request.request_id, request.namespace, settings);
    Ok(message_response(&response.await?))
}

/// Lists the schema floors that are set, starting with the cluster-wide floor.
pub async fn list_floors(
    api: Api,
    call: Call,
    request: v1::ListPurposesRequest,
) -> Result<Json<Value>, Failure> {
    let response = api.list_purposes(call, request).await?;
    let cluster = v1::SchemaFloor { purpose: String::new(), version: response.schema_floor };
    let purposes = response
        .purposes
        .into_iter()
        .map(|purpose| v1::SchemaFloor { purpose: purpose.name, version: purpose.schema_floor });
    let floors = std::iter::once(cluster).chain(purposes).filter(|floor| floor.version > 0);
    let floors: Vec<Value> = floors.map(|floor| json::value(&floor, JsonStyle::Rest)).collect();
    Ok(Json(json!({
        "floors": floors,
        "schema_version": response.schema_version,
        "revision": response.revision,
    })))
}
