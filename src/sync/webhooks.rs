//! The HTTP listeners, which pass webhook requests to the provider connectors and answer probes.

use std::{convert::Infallible, net::SocketAddr, path::PathBuf, rc::Rc};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use http::Method;
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use refrain_net::{
    Door, Listener,
    tls::certificate::{Certificate, Files},
};
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use crate::{
    Log, limits,
    provider::webhook::{Request, Response, WebhookRejection},
    status::Status,
    two_way::Connector,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhooksConfig {
    listen: SocketAddr,
    pub public_url: Option<String>,
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    #[serde(default)]
    allow_plaintext: bool,
}

impl WebhooksConfig {
    pub fn validate(&self) -> Result<()> {
        ensure!(
            self.cert_file.is_some() == self.key_file.is_some(),
            "set both `cert_file` and `key_file`, or neither"
        );
        ensure!(
            self.listen.ip().is_loopback() || self.cert_file.is_some() || self.allow_plaintext,
            "`listen` is not a loopback address; set `cert_file` and `key_file`, or set \
             `allow_plaintext = true` behind a proxy that terminates TLS"
        );
        let is_url = |url: &String| reqwest::Url::parse(url).is_ok_and(|url| url.has_host());
        ensure!(
            self.public_url.as_ref().is_none_or(is_url),
            "`public_url` must be a URL such as https://hooks.example.org"
        );
        Ok(())
    }
}

/// The listener for health probes alone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthConfig {
    listen: SocketAddr,
}

/// Serves health probes. Fails only if the listener cannot start.
pub async fn serve_health(config: &HealthConfig, statuses: &[Rc<Status>], log: Log) -> Result<()> {
    let respond = async |request: http::Request<Incoming>| {
        let response = health(request.uri().path(), statuses);
        response.unwrap_or_else(|| Response::text(404, "not found"))
    };
    listen("health", config.listen, None, log, respond).await
}

fn health(path: &str, statuses: &[Rc<Status>]) -> Option<Response> {
    let is_ok = match path {
        "/livez" => true,
        "/readyz" => statuses.iter().all(|status| status.is_ready()),
        "/healthz" => statuses.iter().all(|status| status.is_healthy()),
        _ => return None,
    };
    Some(if is_ok { Response::text(200, "ok") } else { Response::text(503, "not ok") })
}

/// Serves webhooks and health probes. Fails only if the listener cannot start.
pub async fn serve(
    config: &WebhooksConfig,
    connectors: &[Connector<'_>],
    statuses: &[Rc<Status>],
    log: Log,
) -> Result<()> {
    let files = config.cert_file.clone().zip(config.key_file.clone());
    let certificate = files.map(|(certificate, key)| {
        Certificate::load(Files { certificate, key, client_authorities: None })
            .context("cannot load the TLS certificate")
    });
    let respond = async |request| handle(config, connectors, statuses, request).await;
    listen("webhooks", config.listen, certificate.transpose()?, log, respond).await
}

async fn listen(
    name: &str,
    address: SocketAddr,
    certificate: Option<Certificate>,
    log: Log,
    respond: impl AsyncFn(http::Request<Incoming>) -> Response,
) -> Result<()> {
    let listener = Listener::tcp(address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    log(&format!("{name}: listening on {}", listener.address));
    let incoming = Door::for_clients(certificate.clone(), false).let_in(listener.incoming());
    let accept = incoming.for_each_concurrent(limits::MAX_WEBHOOK_CONNECTIONS, async |accepted| {
        // A failed connection is the client's concern, and anyone can cause one.
        let Ok(connection) = accepted else { return };
        let service = service_fn(async |request| {
            let Response { status, headers, body } = respond(request).await;
            let mut response = http::Response::builder().status(status).body(Full::new(body))?;
            *response.headers_mut() = headers;
            Ok::<_, http::Error>(response)
        });
        let mut builder = http1::Builder::new();
        let served = builder
            .keep_alive(false)
            .max_buf_size(64 << 10)
            .serve_connection(TokioIo::new(connection), service);
        let _ = timeout(limits::WEBHOOK_CONNECTION_TIMEOUT, served).await;
    });
    tokio::select! {
        () = accept => Ok(()),
        never = keep_reloading(certificate, log) => match never {},
    }
}

async fn keep_reloading(certificate: Option<Certificate>, log: Log) -> Infallible {
    loop {
        sleep(limits::CERTIFICATE_RELOAD_INTERVAL).await;
        if let Some(Err(error)) = certificate.as_ref().map(Certificate::reload) {
            log(&format!("webhooks: cannot reload the certificate: {error}"));
        }
    }
}

async fn handle(
    config: &WebhooksConfig,
    connectors: &[Connector<'_>],
    statuses: &[Rc<Status>],
    request: http::Request<Incoming>,
) -> Response {
    let (head, body) = request.into_parts();
    let body = read_body(body).await;
    let name = head.uri.path().trim_matches('/');
    let Some(connector) = connectors.iter().find(|connector| connector.name == name) else {
        let response = health(head.uri.path(), statuses);
        return response.unwrap_or_else(|| Response::text(404, "no connector has this name"));
    };
    let is_probe = [Method::GET, Method::HEAD].contains(&head.method);
    if head.method != Method::POST && !(is_probe && connector.config.profile.accepts_probes) {
        return Response::text(405, "webhooks must use POST");
    }
    let reject = |status, reason: &str| {
        let message = format!("webhook requests were rejected, the last because {reason}");
        connector.status.skip("rejected_webhook", 1, &message);
        Response::text(status, reason)
    };
    let body = match body {
        Ok(Some(body)) => body,
        Ok(None) => return reject(413, "the body is larger than 2 MiB"),
        Err(_) => return reject(400, "the body is incomplete"),
    };
    let public_url = config.public_url.as_ref().zip(head.uri.path_and_query());
    let request = Request {
        method: head.method,
        public_url: public_url.map(|(base, path)| format!("{}{path}", base.trim_end_matches('/'))),
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body,
    };
    match connector.receive(&request).await {
        Ok(response) => response,
        Err(WebhookRejection::Malformed(reason)) => reject(400, reason),
        Err(WebhookRejection::Unauthenticated(reason)) => reject(401, reason),
        // Every provider that retries at all does so after a 503.
        Err(WebhookRejection::Unavailable(error)) => {
            connector.status.set("webhook", Err(error));
            Response::text(503, "the request could not be recorded; retry later")
        }
    }
}

/// Reads a body, or returns `None` if it is too large. The excess is discarded up to a limit,
/// because a client that is still sending would not receive the response.
async fn read_body(mut body: Incoming) -> hyper::Result<Option<Bytes>> {
    let (mut bytes, mut size) = (Vec::new(), 0);
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        size += data.len();
        if size <= limits::MAX_WEBHOOK_BYTES {
            bytes.extend(data);
        } else if size > 8 * limits::MAX_WEBHOOK_BYTES {
            break;
        }
    }
    Ok((size <= limits::MAX_WEBHOOK_BYTES).then(|| bytes.into()))
}
