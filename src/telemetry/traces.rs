//! Trace spans for client calls, their internal steps and peer calls, with W3C trace context
//! propagation.
//!
//! All spans are `tracing` spans with the same target. The tracer collects spans with that target,
//! and the logger ignores them. Without a tracer, the only overhead is one check per span.
//!
//! Spans contain API method names, status codes, reasons, and event and decision IDs. They never
//! contain identifiers, tokens, evidence or other caller-controlled data. The only exception is the
//! trace context, which must be propagated. It consists of the caller's trace ID, span ID and
//! `tracestate`.

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::{
    Context,
    propagation::{Extractor, Injector, TextMapPropagator as _},
    trace::{Status, TraceContextExt as _},
};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// Maximum size of a propagated `tracestate` header. A longer value is dropped, and the trace
/// continues without it.
const TRACE_STATE_BYTES: usize = 512;

/// The `tracing` target of all spans. It is not the name of any module, so it cannot collide with
/// the target of a log event.
pub const TARGET: &str = "refrain::otlp";

/// W3C trace context header names.
const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";

/// Returns whether a tracer is installed.
pub fn enabled() -> bool {
    tracing::span_enabled!(target: TARGET, tracing::Level::INFO)
}

/// Creates the server span for a client call, as a child of the caller's span if `headers` contain
/// a trace context.
///
/// Returns a disabled span if there is no tracer or the trace is not sampled. In that case, no
/// child spans are created either.
pub fn call_span(headers: &HeaderMap, name: &str) -> Span {
    if !enabled() {
        return Span::none();
    }
    let parent = TraceContextPropagator::new().extract(&HeaderExtractor(headers));
    let span_context = parent.span().span_context().clone();
    if span_context.is_valid() && !span_context.is_sampled() {
        return Span::none();
    }
    server_span(parent, name)
}

/// Creates the server span for a call from a peer. Returns a disabled span if the peer did not
/// sample the trace. The sampling decision is made once, by the node that received the original
/// client call.
pub fn peer_server_span(headers: &HeaderMap, method: &'static str) -> Span {
    if !enabled() {
        return Span::none();
    }
    let parent = TraceContextPropagator::new().extract(&HeaderExtractor(headers));
    if !parent.span().span_context().is_sampled() {
        return Span::none();
    }
    let span = server_span(parent, &format!("refrain.peer.Peer/{method}"));
    record_rpc(&span, "refrain.peer.Peer", method);
    span
}

fn server_span(parent: Context, name: &str) -> Span {
    let span =
        info_span!(target: TARGET, parent: None, "call", otel.name = name, otel.kind = "server");
    // Ignore the result. The call fails only if there is no tracer or the span has already started.
    let _ = span.set_parent(parent);
    if span.context().span().span_context().is_sampled() { span } else { Span::none() }
}

/// Creates a child of the current span. Returns a disabled span if the current call is not traced.
pub fn step(name: &'static str) -> Span {
    child_step(&current(), name)
}

/// Creates a child of `parent`. Returns a disabled span if `parent` is disabled.
pub fn child_step(parent: &Span, name: &'static str) -> Span {
    if parent.is_none() {
        return Span::none();
    }
    info_span!(target: TARGET, parent: parent, "step", otel.name = name)
}

/// Creates the client span for a call to a peer and injects its context into `headers`. Returns a
/// disabled span if the current call is not traced.
pub fn peer_client_span(headers: &mut HeaderMap, method: &'static str) -> Span {
    let parent = current();
    if parent.is_none() {
        return Span::none();
    }
    let name = format!("refrain.peer.Peer/{method}");
    let span =
        info_span!(target: TARGET, parent: &parent, "peer", otel.name = name, otel.kind = "client");
    record_rpc(&span, "refrain.peer.Peer", method);
    TraceContextPropagator::new().inject_context(&span.context(), &mut HeaderInjector(headers));
    span
}

/// Returns the current span if this module created it, and a disabled span otherwise.
pub fn current() -> Span {
    if !enabled() {
        return Span::none();
    }
    let span = Span::current();
    let ours = span.metadata().is_some_and(|metadata| metadata.target() == TARGET);
    if ours { span } else { Span::none() }
}

/// Sets the gRPC service and method attributes on `span`.
pub fn record_rpc(span: &Span, service: &str, method: &str) {
    span.set_attribute("rpc.system", "grpc");
    span.set_attribute("rpc.service", service.to_owned());
    span.set_attribute("rpc.method", method.to_owned());
}

/// Sets a string attribute on `span`. The value must not be caller-controlled.
pub fn record(span: &Span, key: &'static str, value: &str) {
    if !span.is_none() {
        span.set_attribute(key, value.to_owned());
    }
}

pub fn record_number(span: &Span, key: &'static str, number: i64) {
    span.set_attribute(key, number);
}

/// Renames a span that has already started.
pub fn rename(span: &Span, name: String) {
    if !span.is_none() {
        span.context().span().update_name(name);
    }
}

/// Marks `span` as failed. Use this only for server-side errors.
pub fn fail(span: &Span) {
    span.set_status(Status::error(""));
}

/// Extracts the trace context from headers, ignoring values that are duplicated, malformed or too
/// long.
struct HeaderExtractor<'a>(&'a HeaderMap);

impl Extractor for HeaderExtractor<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let mut all = self.0.get_all(key).iter();
        let (first, None) = (all.next()?.to_str().ok()?, all.next()) else {
            return None;
        };
        let valid = match key {
            PARENT => well_formed(first),
            _ => first.len() <= TRACE_STATE_BYTES,
        };
        valid.then_some(first)
    }

    fn keys(&self) -> Vec<&str> {
        vec![PARENT, STATE]
    }
}

/// Returns whether `text` is a well-formed `traceparent`: four fields of lowercase hex digits.
/// Versions after `00` may append more fields.
fn well_formed(text: &str) -> bool {
    let fields: Vec<&str> = text.splitn(5, '-').collect();
    let is_hex = |(field, length): (&&str, usize)| {
        field.len() == length && field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    };
    let later_version = fields[0] != "00";
    (fields.len() == 4 || (fields.len() == 5 && later_version))
        && fields.iter().zip([2, 32, 16, 2]).all(is_hex)
}

/// Injects the trace context into headers.
struct HeaderInjector<'a>(&'a mut HeaderMap);

impl Injector for HeaderInjector<'_> {
    fn set(&mut self, key: &str, value: String) {
        let name = HeaderName::from_bytes(key.as_bytes());
        if let (Ok(name), Ok(value), false) =
            (name, HeaderValue::try_from(&value), value.is_empty())
        {
            self.0.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

    fn read(headers: &[(&'static str, &str)]) -> Option<(String, String, bool)> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_str(value).unwrap());
        }
        let context = TraceContextPropagator::new().extract(&HeaderExtractor(&map));
        let found = context.span().span_context().clone();
        found.is_valid().then(|| {
            let state = found.trace_state().header();
            (found.trace_id().to_string(), state, found.is_sampled())
        })
    }

    #[test]
    fn valid_traceparent_is_accepted() {
        for (flags, sampled) in [("01", true), ("00", false), ("03", true)] {
            let parent = format!("00-{TRACE}-b7ad6b7169203331-{flags}");
            let found = read(&[("traceparent", &parent), ("tracestate", "a=b")]);
            assert_eq!(found, Some((TRACE.to_owned(), "a=b".to_owned(), sampled)));
        }
        let later = format!("01-{TRACE}-b7ad6b7169203331-01-more");
        assert!(read(&[("traceparent", &later)]).is_some());
    }

    #[test]
    fn malformed_traceparent_is_ignored() {
        for bad in [
            "",
            "nonsense",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "00-af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-+af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-lovelace@example.com",
        ] {
            assert_eq!(read(&[("traceparent", bad)]), None, "{bad}");
        }
        let valid = format!("00-{TRACE}-b7ad6b7169203331-01");
        let twice = [("traceparent", valid.as_str()); 2];
        assert_eq!(read(&twice), None);
    }

    #[test]
    fn oversized_or_malformed_tracestate_is_dropped() {
        let valid = format!("00-{TRACE}-b7ad6b7169203331-01");
        let long = format!("a={}", "b".repeat(TRACE_STATE_BYTES));
        for state in [long.as_str(), "no state"] {
            let found = read(&[("traceparent", &valid), ("tracestate", state)]);
            assert_eq!(found, Some((TRACE.to_owned(), String::new(), true)));
        }
    }

    #[test]
    fn spans_are_disabled_without_tracer() {
        assert!(!enabled());
        let mut headers = HeaderMap::new();
        headers.insert(
            PARENT,
            HeaderValue::from_str(&format!("00-{TRACE}-b7ad6b7169203331-01")).unwrap(),
        );
        assert!(call_span(&headers, "x").is_none());
        assert!(peer_server_span(&headers, "Propose").is_none());
        let mut out = HeaderMap::new();
        assert!(step("x").is_none() && peer_client_span(&mut out, "Propose").is_none());
        assert!(out.is_empty());
    }
}
