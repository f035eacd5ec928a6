//! An in-memory OpenTelemetry trace collector.

use std::collections::HashMap;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicUsize, Ordering},
};

use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD},
};
use futures::StreamExt as _;
use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    common::v1::{AnyValue, any_value},
    trace::v1::Span,
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, codec::CompressionEncoding, transport::Server};

/// An OTLP collector on a loopback port.
pub struct Collector {
    /// The URL to pass to `--traces`.
    pub url: String,
    requests: Requests,
    connections: Arc<AtomicUsize>,
}

type Requests = Arc<Mutex<Vec<ExportTraceServiceRequest>>>;

/// A span and the ID of the node that exported it.
#[derive(Debug, Clone)]
pub struct ReceivedSpan {
    pub node: String,
    pub span: Span,
}

struct Recorder(Requests);

#[tonic::async_trait]
impl TraceService for Recorder {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().unwrap().push(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (requests, connections) = (Requests::default(), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&connections);
        let incoming = TcpListenerStream::new(listener).inspect(move |_| {
            counted.fetch_add(1, Ordering::SeqCst);
        });
        let service = TraceServiceServer::new(Recorder(Arc::clone(&requests)))
            .accept_compressed(CompressionEncoding::Gzip);
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
        Self { url, requests, connections }
    }

    /// Returns the number of accepted connections.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }

    /// Returns the protobuf encoding of all received requests.
    pub fn bytes(&self) -> Vec<u8> {
        let requests = self.requests.lock().unwrap();
        requests.iter().flat_map(prost::Message::encode_to_vec).collect()
    }

    /// Asserts that spans were received and that they contain none of the `forbidden` values in
    /// raw, hex or Base64 form.
    pub fn assert_excludes(&self, forbidden: &[Vec<u8>]) {
        let bytes = self.bytes();
        let contains = |needle: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
        assert!(contains(b"authority.write"), "the collector received no spans");
        for needle in forbidden {
            let forms = [
                needle.clone(),
                hex::encode(needle).into_bytes(),
                BASE64_STANDARD_NO_PAD.encode(needle).into_bytes(),
                BASE64_URL_SAFE_NO_PAD.encode(needle).into_bytes(),
            ];
            for form in forms {
                let shown = String::from_utf8_lossy(&form).into_owned();
                assert!(!contains(&form), "a span contains {shown}");
            }
        }
    }

    /// Returns the attributes of each resource.
    pub fn resources(&self) -> Vec<HashMap<String, String>> {
        let requests = self.requests.lock().unwrap();
        let all = requests.iter().flat_map(|request| &request.resource_spans);
        all.map(|spans| attribute_map(&spans.resource.as_ref().unwrap().attributes)).collect()
    }

    pub fn spans(&self) -> Vec<ReceivedSpan> {
        let requests = self.requests.lock().unwrap();
        let mut collected = Vec::new();
        for one in requests.iter().flat_map(|request| &request.resource_spans) {
            let node =
                attribute_map(&one.resource.as_ref().unwrap().attributes)["service.instance.id"]
                    .clone();
            let spans = one.scope_spans.iter().flat_map(|scope| &scope.spans);
            collected
                .extend(spans.map(|span| ReceivedSpan { node: node.clone(), span: span.clone() }));
        }
        collected
    }

    pub fn of_trace(&self, trace: &str) -> Vec<ReceivedSpan> {
        let mut collected = self.spans();
        collected.retain(|received| hex::encode(&received.span.trace_id) == trace);
        collected
    }
}

impl ReceivedSpan {
    /// Returns an attribute as a string, or an empty string if it is not set.
    pub fn attribute(&self, key: &str) -> String {
        attribute_map(&self.span.attributes).remove(key).unwrap_or_default()
    }

    /// Returns the parent span ID in hex.
    pub fn parent(&self) -> String {
        hex::encode(&self.span.parent_span_id)
    }

    /// Returns the span ID in hex.
    pub fn id(&self) -> String {
        hex::encode(&self.span.span_id)
    }
}

fn attribute_map(
    attributes: &[opentelemetry_proto::tonic::common::v1::KeyValue],
) -> HashMap<String, String> {
    let to_text = |value: Option<&AnyValue>| match value.and_then(|any| any.value.as_ref()) {
        Some(any_value::Value::StringValue(text)) => text.clone(),
        Some(any_value::Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    let pairs = attributes.iter();
    pairs.map(|pair| (pair.key.clone(), to_text(pair.value.as_ref()))).collect()
}
