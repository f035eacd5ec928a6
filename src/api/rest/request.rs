//! Mapping of an HTTP request's path, query, headers and body to a protobuf message.

use std::sync::LazyLock;

use axum::{
    extract::{FromRequestParts as _, RawPathParams, Request},
    http::{HeaderMap, request::Parts},
};
use prost::Name;
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use refrain_proto::{Rpc, descriptors};
use tokio::time::Instant;

use super::{
    super::{
        input::Input,
        status::{Failure, Transport},
    },
    body,
    body_fields::json_name,
    builder::MessageBuilder,
    parse_error::{one_of, redact},
    route_spec::{Parameter, RouteSpec},
};

/// Message fields that are set from headers, unless the request body provides them.
pub(super) const HEADERS: [(&str, &str); 4] = [
    ("request_id", "Idempotency-Key"),
    ("if_last_revision", "If-Match"),
    ("signal", "Sec-GPC"),
    ("from_revision", "Last-Event-ID"),
];

/// Query parameters that no route ignores, even if its request message has no such field.
const RESERVED_PARAMETERS: [&str; 3] = ["dry_run", "min_revision", "namespace"];

/// Reads the fields of a request message from the path, query, headers and body.
pub(super) async fn read(
    spec: &RouteSpec,
    message: MessageDescriptor,
    request: Request,
    deadline: Instant,
) -> Result<MessageBuilder, Failure> {
    let (mut parts, body) = request.into_parts();
    let mut builder = MessageBuilder::new(message);
    read_path(spec, &mut parts, &mut builder).await?;
    read_query(spec, &parts, &mut builder)?;
    read_headers(&parts.headers, &mut builder)?;
    if let Some(part) = spec.body {
        let text = body::read(&parts.headers, body, deadline).await?;
        builder.read_body(part, &text)?;
    }
    Ok(builder)
}

/// Builds a request message with the namespace from the path and all other fields from the body.
pub async fn read_posted<Q: Rpc + Name>(request: Request, deadline: Instant) -> Result<Q, Failure> {
    static SPEC: LazyLock<RouteSpec> = LazyLock::new(|| RouteSpec::parse("POST /v1/{namespace} *"));
    let builder = read(&SPEC, descriptors::descriptor::<Q>(), request, deadline).await?;
    builder.into_message()
}

async fn read_path(
    spec: &RouteSpec,
    parts: &mut Parts,
    builder: &mut MessageBuilder,
) -> Result<(), Transport> {
    let params =
        RawPathParams::from_request_parts(parts, &()).await.map_err(|_| Transport::PathInvalid)?;
    // Reject empty path segments. The router accepts them, and an empty namespace would otherwise
    // be treated as `default`.
    if params.iter().any(|(_, value)| value.is_empty()) {
        return Err(Transport::RouteUnknown);
    }
    for (Parameter { field, .. }, (_, value)) in spec.path_params.iter().zip(&params) {
        if *field == "namespace" && spec.body == Some("*") {
            builder.buffer.namespace = Some(value.to_owned());
            continue;
        }
        if *field == "identifiers.token" {
            // Set a default identifier type, which the `type` query parameter can override.
            builder.set_field("identifiers.type", "token").map_err(|_| Transport::PathInvalid)?;
        }
        builder.set_field(field, value).map_err(|_| Transport::PathInvalid)?;
    }
    Ok(())
}

fn read_query(
    spec: &RouteSpec,
    parts: &Parts,
    builder: &mut MessageBuilder,
) -> Result<(), Transport> {
    let invalid = |why| Transport::QueryInvalid { why };
    let query = parts.uri.query().unwrap_or_default();
    let mut seen = Vec::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        // Routes that declare no query parameters tolerate unrelated ones, such as a cache buster.
        if spec.query_params.is_empty() {
            if let Some(field) = request_field(spec, &builder.message, &name) {
                return Err(invalid(format!(
                    "this route does not read `{field}` from the query string; remove the parameter"
                )));
            }
            continue;
        }
        let Some(known) = spec.query_params.iter().find(|parameter| parameter.name == name) else {
            let names = one_of(spec.query_params.iter().map(|parameter| parameter.name));
            return Err(invalid(format!("unknown parameter, expected {names}")));
        };
        let field = known.field_of(&builder.message);
        let is_list = field.is_some_and(|field| field.is_list());
        if seen.contains(&known.name) && !is_list {
            return Err(invalid(format!("duplicate parameter `{name}`")));
        }
        seen.push(known.name);
        builder
            .set_field(known.field, &value)
            .map_err(|error| invalid(redact(&error.to_string())))?;
    }
    Ok(())
}

/// Returns the request field that a query parameter appears to refer to, or `None` if the parameter
/// is unrelated to the request. Ignores case, underscores and hyphens.
fn request_field(spec: &RouteSpec, message: &MessageDescriptor, parameter: &str) -> Option<String> {
    let fold = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
    // `identifiers.type` and `purposes[]` refer to the fields `identifiers` and `purposes`.
    let wanted = fold(parameter.split(['.', '[']).next().unwrap_or_default());
    let body = spec.body.and_then(|part| message.get_field_by_name(part));
    let body = body.and_then(|field| field.kind().as_message().cloned());
    let body_fields = body.iter().flat_map(MessageDescriptor::fields);
    let fields: Vec<FieldDescriptor> = message.fields().chain(body_fields).collect();
    fields
        .iter()
        .flat_map(|field| [Some(field.name()), json_name(field)])
        .flatten()
        .chain(spec.path_params.iter().map(|parameter| parameter.name))
        .chain(RESERVED_PARAMETERS)
        .find(|name| fold(name) == wanted)
        .map(str::to_owned)
}

fn read_headers(headers: &HeaderMap, builder: &mut MessageBuilder) -> Result<(), Failure> {
    let has_header = |name: &str| headers.contains_key(name);
    if builder.message.name() == "BatchWriteRequest"
        && (has_header("idempotency-key") || has_header("if-match"))
    {
        return Err(Input::BatchHeaderInvalid.into());
    }
    for (field, name) in HEADERS {
        if is_header_field(&builder.message, field)
            && let Some(text) = parse_header(field, single_header(headers, name)?)?
        {
            builder.set_field(field, &text).map_err(|_| Failure::Panicked)?;
        }
    }
    Ok(())
}

/// Returns whether `field` of `message` is set from a header.
pub(super) fn is_header_field(message: &MessageDescriptor, field: &str) -> bool {
    let field = message.get_field_by_name(field);
    field.is_some_and(|field| json_name(&field).is_none())
}

/// Returns the value of a single-valued header. Identical duplicates are accepted, because proxies
/// may repeat a header.
fn single_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Transport> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    match (value.to_str(), values.all(|other| other == value)) {
        (Ok(value), true) => Ok(Some(value.trim())),
        _ => Err(Transport::HeaderInvalid { name: name.to_lowercase() }),
    }
}

/// Converts a header value to the text of the corresponding message field.
fn parse_header(field: &str, value: Option<&str>) -> Result<Option<String>, Input> {
    let quoted = value.and_then(|value| value.strip_prefix('"')?.strip_suffix('"'));
    Ok(Some(match (field, value) {
        // Some proxies join repeated headers, as in `1, 1`.
        ("signal", Some(text)) if text.split(',').all(|part| part.trim() == "1") => {
            "gpc".to_owned()
        }
        ("signal", _) => return Err(Input::GpcRequired),
        // An `EventSource` may send an empty ID before it has received any event.
        (_, None) | ("from_revision", Some("")) => return Ok(None),
        // RFC 9651 requires quotes around a structured field string. Accept an unquoted value too,
        // because many clients omit the quotes.
        ("request_id", Some(bare)) => match quoted.unwrap_or(bare) {
            "" => return Err(Input::IdempotencyKeyInvalid),
            key => key.to_owned(),
        },
        ("if_last_revision", _) => {
            let revision = quoted.and_then(number).ok_or(Input::IfMatchInvalid)?;
            revision.to_string()
        }
        (_, Some(id)) => {
            let next = number(id).and_then(|seen| seen.checked_add(1));
            next.ok_or(Input::LastEventIdInvalid)?.to_string()
        }
    }))
}

fn number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if digits { text.parse().ok() } else { None }
}
