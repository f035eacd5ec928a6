//! Answers in JSON, and those that have another form than the call's message.

use axum::{
    http::{HeaderName, StatusCode, header},
    response::{IntoResponse, Response},
};
use prost::{Message, Name};
use refrain_formats::{
    json::{self, Form},
    receipt,
};
use refrain_proto::v1;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use super::super::{
    Api, Call,
    calls::KEPT,
    status::{Failure, http_status},
};

/// What REST answers: a message, or what serializes as JSON beside them.
pub struct Json<T>(pub(super) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(text) => {
                // What holds for a person now must not come out of a cache later.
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

/// A message as the answer.
pub fn shown<M: Message + Name>(message: &M) -> Json<json::Json> {
    Json(json::Json::new(message, Form::Rest))
}

pub(super) async fn batch_check(
    api: Api,
    call: Call,
    asked: v1::BatchCheckRequest,
) -> Result<Json<Value>, Failure> {
    Ok(batch(&api.batch_check(call, asked).await?))
}

pub fn batch(answer: &v1::BatchCheckResponse) -> Json<Value> {
    let Json(mut answer) = with_http_errors(json::value(answer, Form::Rest), "results");
    for item in answer["results"].as_array_mut().into_iter().flatten() {
        let decision = item["ok"]["decision"].as_str().unwrap_or("deny").to_owned();
        item["decision"] = decision.into();
    }
    Json(answer)
}

pub(super) async fn report_processing(
    api: Api,
    call: Call,
    asked: v1::ReportProcessingRequest,
) -> Result<Json<Value>, Failure> {
    let answer = api.report_processing(call, asked).await?;
    Ok(with_http_errors(
        json::value(&answer, Form::Rest),
        "refused",
    ))
}

/// Gives each error of these items the HTTP status that the item alone would have got.
fn with_http_errors(mut answer: Value, items: &str) -> Json<Value> {
    for item in answer[items].as_array_mut().into_iter().flatten() {
        if let Some(error) = item.get_mut("error") {
            let reason = error["reason"].as_str().unwrap_or_default();
            let code = i32::deserialize(&error["code"]).unwrap_or_default();
            let status = http_status(code.into(), reason);
            *error = json!({
                "status": status.as_u16(),
                "reason": error["reason"],
                "detail": error["message"],
                "decision": error["decision"],
            });
        }
    }
    Json(answer)
}

pub(super) async fn set_preferences(
    api: Api,
    call: Call,
    asked: v1::SetPreferencesRequest,
) -> Result<Json<Value>, Failure> {
    let mut done = api.set_preferences(call, asked).await?;
    let receipt = done.receipt.take();
    let mut answer = json::value(&done, Form::Rest);
    // The change was made: that its receipt cannot be written takes nothing from that.
    if let Some(receipt) = receipt.and_then(|receipt| document(&receipt).ok()) {
        answer["receipt"] = receipt;
    }
    Ok(Json(answer))
}

/// Records a signal, or keeps it: no browser sends it again.
pub(super) async fn report_signal(
    api: Api,
    call: Call,
    asked: v1::ReportSignalRequest,
) -> Result<Response, Failure> {
    let done = api.take_signal(call, asked).await?;
    Ok(done.map_or_else(
        || {
            let kept = Json(json!({ "in_force": false, "detail": KEPT }));
            (StatusCode::ACCEPTED, kept).into_response()
        },
        |done| shown(&done).into_response(),
    ))
}

/// A subject's preferences with their last revision as `ETag`, for `If-Match`.
pub(super) async fn get_preferences(
    api: Api,
    call: Call,
    asked: v1::GetPreferencesRequest,
) -> Result<([(HeaderName, String); 1], Json<json::Json>), Failure> {
    let found = api.get_preferences(call, asked).await?;
    let tag = format!("\"{}\"", found.last_revision);
    Ok(([(header::ETAG, tag)], shown(&found)))
}

pub(super) async fn get_receipt(
    api: Api,
    call: Call,
    asked: v1::GetReceiptRequest,
) -> Result<Json<Value>, Failure> {
    let receipt = api.get_receipt(call, asked).await?.receipt;
    document(&receipt.ok_or(Failure::Panicked)?).map(Json)
}

fn document(made: &v1::Receipt) -> Result<Value, Failure> {
    receipt::to_json(made).map_err(|error| {
        tracing::error!(%error, "a receipt cannot be written as JSON");
        Failure::Panicked
    })
}

pub(super) async fn list_namespaces(
    api: Api,
    call: Call,
    asked: v1::ListNamespacesRequest,
) -> Result<Json<Value>, Failure> {
    let found = api.list_namespaces(call, asked).await?;
    let named = found.namespaces.iter().zip(found.settings);
    let named = named.map(|(name, settings)| {
        let mut named = json::value(&settings, Form::Rest);
        named["name"] = name.as_str().into();
        named
    });
    let named: Vec<Value> = named.collect();
    Ok(Json(
        json!({ "namespaces": named, "revision": found.revision }),
    ))
}

/// Adds a namespace, and configures it where the body says how.
pub(super) async fn put_namespace(
    api: Api,
    call: Call,
    asked: v1::ConfigureNamespaceRequest,
) -> Result<Json<json::Json>, Failure> {
    let settings = asked
        .settings
        .filter(|it| *it != v1::NamespaceSettings::default());
    let done = api.put_namespace(call, asked.request_id, asked.namespace, settings);
    Ok(shown(&done.await?))
}

/// The floors that stand: that of the whole cluster first.
pub(super) async fn list_floors(
    api: Api,
    call: Call,
    asked: v1::ListPurposesRequest,
) -> Result<Json<Value>, Failure> {
    let found = api.list_purposes(call, asked).await?;
    let cluster = v1::SchemaFloor {
        purpose: String::new(),
        version: found.schema_floor,
    };
    let purposes = found.purposes.into_iter().map(|purpose| v1::SchemaFloor {
        purpose: purpose.name,
        version: purpose.schema_floor,
    });
    let floors = std::iter::once(cluster).chain(purposes);
    let floors = floors.filter(|floor| floor.version > 0);
    let floors: Vec<Value> = floors
        .map(|floor| json::value(&floor, Form::Rest))
        .collect();
    Ok(Json(json!({
        "floors": floors,
        "schema_version": found.schema_version,
        "revision": found.revision,
    })))
}
