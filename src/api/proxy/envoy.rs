//! Envoy's external authorization service (`ext_authz`) over gRPC.

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use refrain_proto::envoy::{
    Allowed, Attributes, CheckRequest, CheckResponse, Denied, Header, HeaderOption, Status,
    authorization_server::{Authorization, AuthorizationServer},
};
use tonic::{Code, Request, Response};

use super::{Decider, ProxiedRequest, ProxyApproval, ProxyDenial, UNCLEAR, authorize};
use crate::Api;

pub fn service(api: Api) -> AuthorizationServer<Api> {
    AuthorizationServer::new(api)
}

#[tonic::async_trait]
impl Authorization for Api {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, tonic::Status> {
        let (metadata, extensions, request) = request.into_parts();
        let call = self.call(&metadata.into_headers(), &extensions)?;
        Ok(Response::new(handle(&(self, call), request).await))
    }
}

pub async fn handle(decider: &impl Decider, request: CheckRequest) -> CheckResponse {
    let header = |(key, value): (&str, &str)| HeaderOption {
        header: Some(Header { key: key.to_owned(), value: value.to_owned(), ..Header::default() }),
    };

    match evaluate(decider, request.attributes.unwrap_or_default()).await {
        Ok(approval) => CheckResponse {
            status: Some(Status { code: Code::Ok.into() }),
            ok_response: Some(Allowed { headers: approval.headers().map(header).collect() }),
            denied_response: None,
        },
        Err(denial) => CheckResponse {
            status: Some(Status { code: Code::PermissionDenied.into() }),
            ok_response: None,
            denied_response: Some(Denied {
                status: Some(Status { code: 403 }),
                headers: denial.headers().map(header).into(),
                body: denial.body(StatusCode::FORBIDDEN),
            }),
        },
    }
}

async fn evaluate(
    decider: &impl Decider,
    attributes: Attributes,
) -> Result<ProxyApproval, ProxyDenial> {
    let request = attributes.request.and_then(|request| request.http).unwrap_or_default();
    // Require Envoy to send the headers as raw bytes. In string mode, Envoy replaces invalid UTF-8,
    // which could turn one person's identifier into another person's.
    let raw_headers = request.header_map.ok_or(ProxyDenial::new(
        "HEADERS_MISSING",
        "the request from Envoy has no raw headers; set `encode_raw_headers: true`",
    ))?;
    let mut headers = HeaderMap::new();
    for header in raw_headers.headers.iter().filter(|header| !header.key.starts_with(':')) {
        let name = HeaderName::try_from(&header.key).map_err(|_| UNCLEAR)?;
        let value = HeaderValue::from_bytes(&header.raw_value).map_err(|_| UNCLEAR)?;
        headers.try_append(name, value).map_err(|_| UNCLEAR)?;
    }
    let rule = attributes.context_extensions.get("refrain").map_or("", String::as_str);
    authorize(decider, rule, &ProxiedRequest { headers: &headers, target: &request.path }).await
}
