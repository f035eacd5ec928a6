//! Asks other servers for small documents, such as the keys of an issuer: whoever answers at an address, and nobody whom it names.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, ensure};
use ureq::{
    Agent, Body,
    http::{Response, StatusCode, header},
    tls::{PemItem, RootCerts, TlsConfig, parse_pem},
};

use super::tls::provider;

/// Reaches one server. It blocks.
pub struct Web {
    agent: Agent,
    /// Bytes of an answer. With more, it is none.
    most: u64,
}

impl Web {
    /// `ca_file` names who may have signed the server's certificate; without it, the authorities that browsers trust. `here`: the server
    /// is on this machine, and what isn't encrypted stays on it, whatever proxy the environment names.
    pub fn new(
        ca_file: Option<&Path>,
        here: bool,
        patience: Duration,
        most: u64,
    ) -> anyhow::Result<Self> {
        let roots = match ca_file {
            Some(file) => authorities(file)?,
            None => RootCerts::WebPki,
        };
        let tls = TlsConfig::builder()
            .root_certs(roots)
            .unversioned_rustls_crypto_provider(provider());
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_global(Some(patience))
            .tls_config(tls.build());
        let config = if here { config.proxy(None) } else { config };
        let agent = config.build().new_agent();
        Ok(Self { agent, most })
    }

    /// A document, and what the server says of keeping it (`cache-control`).
    pub fn get(&self, url: &str) -> anyhow::Result<(Vec<u8>, String)> {
        let request = self
            .agent
            .get(url)
            .header(header::ACCEPT, "application/json");
        let answer = request
            .call()
            .with_context(|| format!("cannot get {url}"))?;
        let cached = answer.headers().get(header::CACHE_CONTROL);
        let cached = cached.and_then(|it| it.to_str().ok()).unwrap_or_default();
        let cached = cached.to_owned();
        Ok((self.read(url, answer)?, cached))
    }

    /// The answer to a form.
    pub fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: &[(&str, &str)],
    ) -> anyhow::Result<Vec<u8>> {
        let mut request = self
            .agent
            .post(url)
            .header(header::ACCEPT, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let answer = request.send_form(form.iter().copied());
        self.read(url, answer.with_context(|| format!("cannot ask {url}"))?)
    }

    /// Sends JSON to whoever only has to take it.
    pub fn tell(&self, url: &str, headers: &[(&str, String)], json: &str) -> anyhow::Result<()> {
        let mut request = self.agent.post(url).content_type("application/json");
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let status = request
            .send(json)
            .with_context(|| format!("cannot reach {url}"))?
            .status();
        ensure!(
            status.is_success(),
            "{url} answers with the status {status}"
        );
        Ok(())
    }

    fn read(&self, url: &str, mut answer: Response<Body>) -> anyhow::Result<Vec<u8>> {
        let status = answer.status();
        ensure!(
            status == StatusCode::OK,
            "{url} answers with the status {status}"
        );
        let body = answer.body_mut().with_config().limit(self.most);
        let text = body.read_to_vec();
        text.with_context(|| format!("cannot read the answer of {url}"))
    }
}

fn authorities(file: &Path) -> anyhow::Result<RootCerts> {
    let named = || format!("cannot read its `ca_file`, {}", file.display());
    let text = fs::read(file).with_context(named)?;
    let mut authorities = Vec::new();
    for item in parse_pem(&text) {
        if let PemItem::Certificate(certificate) = item.with_context(named)? {
            authorities.push(certificate);
        }
    }
    ensure!(
        !authorities.is_empty(),
        "there is no certificate in its `ca_file`, {}",
        file.display()
    );
    Ok(RootCerts::from(authorities))
}
