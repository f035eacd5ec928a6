//! The `OpenAPI` document: what `openapi.json` has, written by hand, laid over what the routes and the contract's descriptors say.

mod comment;
mod schema;

use std::sync::Arc;

use refrain_proto::descriptors;
use serde_json::{Value, json};

use self::{
    comment::{comment, describe},
    schema::{Sent, refer, reference},
};
use super::{
    place::Parameter,
    request::{HEADERS, takes_header},
    route::Route,
};

/// The document of these routes.
pub(super) fn document(routes: &[Arc<Route>]) -> serde_json::Result<Value> {
    let mut document: Value = serde_json::from_str(include_str!("openapi.json"))?;
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    let components = document["components"].as_object_mut();
    let by_hand = components.and_then(|it| it.remove("parameters"));
    let by_hand = by_hand.unwrap_or_default();
    for route in routes {
        let operation = operation(route, &parameters(route, &by_hand));
        let method = route.place.method.to_lowercase();
        let place = &mut document["paths"][&route.place.path][method];
        let by_hand = std::mem::replace(place, operation);
        patch(place, by_hand);
    }
    add_problems(&mut document);
    schema::add(&mut document);
    Ok(document)
}

/// Changes a value as a JSON merge patch (RFC 7396) says.
fn patch(value: &mut Value, patched: Value) {
    match patched {
        Value::Null => {}
        Value::Object(members) => {
            for (name, member) in members {
                if member.is_null() {
                    value.as_object_mut().and_then(|value| value.remove(&name));
                } else {
                    patch(&mut value[name], member);
                }
            }
        }
        patched => *value = patched,
    }
}

/// The parameters of a route; `by_hand` has what is written by hand of all.
fn parameters(route: &Route, by_hand: &Value) -> Vec<Value> {
    let place = &route.place;
    let field = |it: &Parameter| it.field_of(&route.message);
    let in_path = place.in_path.iter().map(|it| ("path", it.name, field(it)));
    let in_query = place
        .in_query
        .iter()
        .map(|it| ("query", it.name, field(it)));
    let headers = HEADERS
        .iter()
        .filter(|(field, _)| takes_header(&route.message, field));
    let in_headers = headers.map(|(_, name)| ("header", *name, None));
    let all = in_path.chain(in_query).chain(in_headers);
    let described = all.map(|(within, name, field)| {
        let mut parameter = json!({
            "name": name,
            "in": within,
            "required": within == "path" || name == "Sec-GPC",
            "description": field.as_ref().map(describe),
            "schema": field.map(|field| schema::value(&field, Sent::Body)),
        });
        patch(&mut parameter, by_hand[format!("{within}.{name}")].clone());
        parameter
    });
    described.collect()
}

/// What a route takes and gives.
fn operation(route: &Route, parameters: &[Value]) -> Value {
    let (service, method) = route.call.split_once('/').unwrap_or_default();
    let service = descriptors::contract().get_service_by_name(&format!("refrain.v1.{service}"));
    let method = service.and_then(|it| it.methods().find(|it| it.name() == method));
    let Some(method) = method else {
        return Value::Null;
    };
    let description = comment(&method.parent_file(), method.path());
    let end = description
        .find(". ")
        .map_or(description.len(), |at| at + 1);
    let (summary, further) = description.split_at(end);
    let answer = method.output();
    let mut operation = json!({
        "tags": [tag(route.call)],
        "operationId": route.id,
        "summary": summary,
        "description": further.trim_start(),
        "parameters": parameters,
        "responses": { "200": {
            "description": comment(&answer.parent_file(), answer.path()),
            "content": { "application/json": { "schema": reference(&answer, Sent::Answer) } },
        } },
    });
    let body = match route.place.body {
        None => return operation,
        Some("*") => Some(route.message.clone()),
        Some(field) => {
            let field = route.message.get_field_by_name(field);
            field.and_then(|it| it.kind().as_message().cloned())
        }
    };
    let schema = body.map(|body| reference(&body, Sent::Body));
    operation["requestBody"] = json!({
        "required": true,
        "content": { "application/json": { "schema": schema } },
    });
    operation
}

fn tag(call: &str) -> &'static str {
    match call.split('/').next().unwrap_or_default() {
        "DecisionService" | "StampService" => "decisions",
        "PreferenceService" => "preferences",
        "WatchService" => "changes",
        "OverrideService" => "overrides",
        "JournalService" => "journal",
        "MonitorService" => "monitoring",
        _ => "registry",
    }
}

/// Adds to each operation why it may not be answered.
fn add_problems(document: &mut Value) {
    let problems = document["components"]["responses"].as_object_mut();
    for problem in problems.into_iter().flat_map(|all| all.values_mut()) {
        problem["content"] = json!({ "application/problem+json": { "schema": refer("Problem") } });
    }
    let problems = document["components"]["responses"].clone();
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    let operations = paths.filter_map(|(_, path)| path.as_object_mut()).flatten();
    for (_, operation) in operations {
        let is_link = operation["tags"][0] == "links";
        let takes_json = !operation["requestBody"]["content"]["application/json"].is_null();
        let takes_tag = operation["parameters"].to_string().contains("\"If-Match\"");
        for (status, problem) in problems.as_object().into_iter().flatten() {
            let may_be = match status.as_str() {
                "408" | "415" => takes_json,
                "412" => takes_tag,
                "413" => takes_json || is_link,
                _ => true,
            };
            if !may_be {
                continue;
            }
            operation["responses"][status] = if is_link {
                // People meet these in a browser, which gets a page.
                let mut problem = problem.clone();
                problem["content"]["text/html"] = json!({ "schema": { "type": "string" } });
                problem
            } else {
                json!({ "$ref": format!("#/components/responses/{status}") })
            };
        }
    }
}
