//! A blocking HTTP client for small documents, such as an OIDC issuer's keys. Redirects are never
//! followed.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Error, bail, ensure};
use reqwest::{Client, RequestBuilder, Response, StatusCode, header};
use rustls::RootCertStore;

use super::{
    error_body, http,
    tls::{self, Trust, Unusable},
};

/// A blocking HTTP client for one external server.
pub struct Web {
    client: Client,
    /// Maximum response body size in bytes.
    max_body_bytes: u64,
}

impl Web {
    /// Creates a client with a request timeout and a maximum response size.
    ///
    /// The client trusts the CAs in `ca_file`. Without that file, it trusts the system's root
    /// certificates, or the bundled Mozilla roots if the system has none.
    ///
    /// Set `is_local` if the server runs on this machine. Proxy variables are then ignored, so that
    /// plaintext requests never leave the machine.
    pub fn new(
        ca_file: Option<&Path>,
        is_local: bool,
        timeout: Duration,
        max_body_bytes: u64,
    ) -> anyhow::Result<Self> {
        let builder = match ca_file {
            Some(file) => http::with_roots(&Trust::default(), load_ca_file(file)?)?,
            None => http::proxied(&Trust::default())?,
        };
        let builder = if is_local { builder.no_proxy() } else { builder };
        let client = builder.timeout(timeout).build()?;
        Ok(Self { client, max_body_bytes })
    }

    /// Fetches a document, and returns its body and its `Cache-Control` header.
    pub fn get(&self, url: &str) -> anyhow::Result<(Vec<u8>, String)> {
        // Kubernetes serves its key set only under the second media type.
        let accepted = "application/json, application/jwk-set+json";
        let request = self.client.get(url).header(header::ACCEPT, accepted);
        http::block_on(async {
            let response =
                send(request).await.with_context(|| format!("cannot fetch {}", loggable(url)))?;
            let cache_control = response.headers().get(header::CACHE_CONTROL);
            let cache_control = cache_control.and_then(|value| value.to_str().ok());
            let cache_control = cache_control.unwrap_or_default().to_owned();
            Ok((self.read(url, response, &[]).await?, cache_control))
        })?
    }

    /// Fetches a JSON document with an access token. The inner error is a rejection by the server,
    /// which a retry cannot fix.
    pub fn get_with_token(
        &self,
        url: &str,
        token: &str,
    ) -> anyhow::Result<anyhow::Result<Vec<u8>>> {
        let request = self.client.get(url).header(header::ACCEPT, "application/json");
        http::block_on(async {
            let response = send(request.bearer_auth(token)).await;
            let response = response.with_context(|| format!("cannot fetch {}", loggable(url)))?;
            let status = response.status();
            let is_rejected = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
            let body = self.read(url, response, &[token]).await;
            if is_rejected { Ok(body) } else { body.map(Ok) }
        })?
    }

    /// Posts a form and returns the response body. The form's values are redacted from error
    /// messages.
    pub fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: &[(&str, &str)],
    ) -> anyhow::Result<Vec<u8>> {
        let values = form.iter().map(|(_, value)| *value);
        let secrets: Vec<&str> = values.chain(authorization).collect();
        self.post_redacting(url, authorization, form, &secrets)
    }

    /// Like [`Self::post`], but redacts `secrets` from error messages.
    pub fn post_redacting(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: &[(&str, &str)],
        secrets: &[&str],
    ) -> anyhow::Result<Vec<u8>> {
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let mut request = self
            .client
            .post(url)
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form);
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        http::block_on(async {
            let response =
                send(request).await.with_context(|| format!("cannot post to {}", loggable(url)))?;
            self.read(url, response, secrets).await
        })?
    }

    /// Posts a JSON body and checks that the status indicates success. The response body is
    /// ignored.
    pub fn tell(&self, url: &str, headers: &[(&str, String)], json: &str) -> anyhow::Result<()> {
        let mut request = self.client.post(url).header(header::CONTENT_TYPE, "application/json");
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let url = loggable(url);
        let status = http::block_on(send(request.body(json.to_owned())))?
            .with_context(|| format!("cannot reach {url}"))?
            .status();
        ensure!(status.is_success(), "{url} returned {status}");
        Ok(())
    }

    async fn read(
        &self,
        url: &str,
        response: Response,
        secrets: &[&str],
    ) -> anyhow::Result<Vec<u8>> {
        let (url, status) = (loggable(url), response.status());
        let body = http::read(response, self.max_body_bytes).await;
        if status != StatusCode::OK {
            let detail = match body {
                Ok(body) => error_body::summary(&body, secrets),
                Err(error) => error,
            };
            bail!("{url} returned {status}: {detail}");
        }
        body.map_err(Error::msg).with_context(|| format!("cannot read the response from {url}"))
    }
}

/// Removes the query string from a URL for logging, because the query may contain a credential.
pub fn loggable(url: &str) -> &str {
    url.split_once('?').map_or(url, |(before, _)| before)
}

async fn send(request: RequestBuilder) -> anyhow::Result<Response> {
    request.send().await.map_err(http::proxied_cause).map_err(Error::msg)
}

fn load_ca_file(file: &Path) -> anyhow::Result<RootCertStore> {
    let context = || format!("cannot read `ca_file` {}", file.display());
    let certificates = match tls::certificates(&fs::read(file).with_context(context)?) {
        Err(Unusable::NoCertificate) => {
            bail!("no certificate found in `ca_file` {}", file.display())
        }
        parsed => parsed.with_context(context)?,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Ok(roots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_notification_omits_the_url_query() {
        // The listener never responds, so the request times out.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/send?key=hunter2", listener.local_addr().unwrap());
        let web = Web::new(None, true, Duration::from_millis(50), 100).unwrap();
        let error = format!("{:#}", web.tell(&url, &[], "{}").unwrap_err());
        assert!(error.contains("/send") && !error.contains("hunter2"), "{error}");
    }
}
