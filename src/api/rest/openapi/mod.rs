//! The `OpenAPI` document, generated from the routes and protobuf descriptors and then patched with
//! the handwritten `openapi.json`.

mod comment;
mod schema;

use std::sync::Arc;

use refrain_proto::descriptors;
use serde_json::{Value, json};

use self::{
    comment::{comment, describe},
    schema::{Direction, message_ref, schema_ref},
};
use super::{
    request::{HEADERS, is_header_field},
    route::Route,
    route_spec::Parameter,
};

/// Builds the `OpenAPI` document for `routes`.
pub(super) fn document(routes: &[Arc<Route>]) -> serde_json::Result<Value> {
    let mut document: Value = serde_json::from_str(include_str!("openapi.json"))?;
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    let components = document["components"].as_object_mut();
    let overrides = components.and_then(|components| components.remove("parameters"));
    let overrides = overrides.unwrap_or_default();
    for route in routes {
        let operation = operation(route, &parameters(route, &overrides));
        let method = route.spec.method.to_lowercase();
        let slot = &mut document["paths"][&route.spec.path][method];
        let overrides = std::mem::replace(slot, operation);
        patch(slot, overrides);
    }
    add_problems(&mut document);
    schema::add(&mut document);
    Ok(document)
}

/// Applies a JSON merge patch (RFC 7396) to `value`.
fn patch(value: &mut Value, changes: Value) {
    match changes {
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
        changes => *value = changes,
    }
}

/// Describes a route's parameters. `overrides` contains the handwritten parameter descriptions
/// shared by all routes.
fn parameters(route: &Route, overrides: &Value) -> Vec<Value> {
    let spec = &route.spec;
    let field = |parameter: &Parameter| parameter.field_of(&route.message);
    let in_path =
        spec.path_params.iter().map(|parameter| ("path", parameter.name, field(parameter)));
    let in_query =
        spec.query_params.iter().map(|parameter| ("query", parameter.name, field(parameter)));
    let headers = HEADERS.iter().filter(|(field, _)| is_header_field(&route.message, field));
    let in_headers = headers.map(|(_, name)| ("header", *name, None));
    let all = in_path.chain(in_query).chain(in_headers);
    let described = all.map(|(location, name, field)| {
        let mut parameter = json!({
            "name": name,
            "in": location,
            "required": location == "path" || name == "Sec-GPC",
            "description": field.as_ref().map(describe),
            "schema": field.map(|field| schema::value(&field, Direction::Request)),
        });
        patch(&mut parameter, overrides[format!("{location}.{name}")].clone());
        parameter
    });
    described.collect()
}

/// Builds the operation object for a route.
fn operation(route: &Route, parameters: &[Value]) -> Value {
    let (service, method) = route.call.split_once('/').unwrap_or_default();
    let service = descriptors::pool().get_service_by_name(&format!("refrain.v1.{service}"));
    let method =
        service.and_then(|service| service.methods().find(|candidate| candidate.name() == method));
    let Some(method) = method else {
        return Value::Null;
    };
    let description = comment(&method.parent_file(), method.path());
    let end = description.find(". ").map_or(description.len(), |at| at + 1);
    let (summary, details) = description.split_at(end);
    let output = method.output();
    let mut operation = json!({
        "tags": [tag(route.call)],
        "operationId": route.id,
        "summary": summary,
        "description": details.trim_start(),
        "parameters": parameters,
        "responses": { "200": {
            "description": comment(&output.parent_file(), output.path()),
            "content": {
                "application/json": { "schema": message_ref(&output, Direction::Response) }
            },
        } },
    });
    let body = match route.spec.body {
        None => return operation,
        Some("*") => Some(route.message.clone()),
        Some(field) => {
            let field = route.message.get_field_by_name(field);
            field.and_then(|field| field.kind().as_message().cloned())
        }
    };
    let schema = body.map(|body| message_ref(&body, Direction::Request));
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

/// Adds the possible error responses to each operation.
fn add_problems(document: &mut Value) {
    let problems = document["components"]["responses"].as_object_mut();
    for problem in problems.into_iter().flat_map(|all| all.values_mut()) {
        problem["content"] =
            json!({ "application/problem+json": { "schema": schema_ref("Problem") } });
    }
    let problems = document["components"]["responses"].clone();
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    let operations = paths.filter_map(|(_, path)| path.as_object_mut()).flatten();
    for (_, operation) in operations {
        let is_link = operation["tags"][0] == "links";
        let accepts_json = !operation["requestBody"]["content"]["application/json"].is_null();
        let accepts_if_match = operation["parameters"].to_string().contains("\"If-Match\"");
        for (status, problem) in problems.as_object().into_iter().flatten() {
            let applies = match status.as_str() {
                "408" | "415" => accepts_json,
                "412" => accepts_if_match,
                "413" => accepts_json || is_link,
                _ => true,
            };
            if !applies {
                continue;
            }
            operation["responses"][status] = if is_link {
                // People open signed links in a browser, so these routes can also return errors as
                // HTML.
                let mut problem = problem.clone();
                problem["content"]["text/html"] = json!({ "schema": { "type": "string" } });
                problem
            } else {
                json!({ "$ref": format!("#/components/responses/{status}") })
            };
        }
    }
}
