//! Requests to the OIDC issuers that are configured for console SSO.

use std::sync::Arc;

use anyhow::Context as _;
use refrain_auth::{DiscoveryDocument, Issuer};
use refrain_base::limits::{ISSUER_TIMEOUT, MAX_ISSUER_RESPONSE_BYTES};
use refrain_net::web::Web;
use tokio::task::spawn_blocking;

use super::sign_in::issuers;
use crate::WebState;

/// Returns the SSO issuer with the given URL, and its redirect URL.
pub fn find_issuer(web: &WebState, url: &str) -> anyhow::Result<(Arc<Issuer>, String)> {
    let mut issuers = issuers(web).into_iter();
    let issuer = issuers.find(|issuer| issuer.url == url);
    let issuer = issuer.context("the issuer is not configured for console SSO")?;
    let redirect_url = issuer.redirect_url.clone().unwrap_or_default();
    Ok((issuer, redirect_url))
}

pub fn configuration(issuer: &Issuer) -> anyhow::Result<(Web, DiscoveryDocument)> {
    let http = Web::new(
        issuer.ca_file.as_deref(),
        issuer.is_local(),
        ISSUER_TIMEOUT,
        MAX_ISSUER_RESPONSE_BYTES,
    )?;
    let (text, _) = http.get(&issuer.discovery_url())?;
    let configuration = DiscoveryDocument::read(issuer, &text)?;
    Ok((http, configuration))
}

/// Runs a blocking request to an issuer on the blocking thread pool. Concurrency is limited because
/// starting a login requires no authentication.
pub async fn call_issuer<T: Send + 'static>(
    web: &WebState,
    request: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let permit = Arc::clone(&web.shared.sso_logins).try_acquire_owned();
    let permit = permit.context("too many concurrent SSO logins")?;
    let response = spawn_blocking(move || {
        let _permit = permit;
        request()
    });
    response.await?
}
