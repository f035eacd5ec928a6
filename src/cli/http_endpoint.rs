//! A minimal HTTP client for requests that Refrain's client library does not support.

use std::time::Duration;

use ::http::{Method, StatusCode, Uri, header};
use refrain_net::{http, tls::Trust};
use tokio::time::timeout;

pub struct HttpEndpoint {
    pub encrypted: bool,
    /// TLS trust settings, used only if `encrypted` is set.
    pub trust: Trust,
    /// `host:port`.
    pub host: String,
    /// Path prefix for all requests, without a trailing slash.
    pub prefix: String,
}

impl HttpEndpoint {
    /// Parses a URL of the form `[http://|https://]HOST:PORT[/PATH]`. The error describes the
    /// problem with the URL.
    pub fn parse(url: &str) -> Result<Self, &'static str> {
        let text = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
        let uri: Uri = text.parse().map_err(|_| "invalid URL")?;
        let encrypted = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err("the scheme must be http or https"),
        };
        if uri.query().is_some() {
            return Err("the URL must not have a query string");
        }
        let host = uri.host().ok_or("the URL has no host")?;
        let port = uri.port_u16().unwrap_or(if encrypted { 443 } else { 80 });
        Ok(Self {
            encrypted,
            trust: Trust::default(),
            host: format!("{}:{port}", host.to_ascii_lowercase()),
            prefix: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl HttpEndpoint {
    /// Sends a GET request, or a POST if `json` is given, on a new connection. Reads at most
    /// `max_bytes` of the response, and fails if `time_limit` elapses first.
    pub async fn send(
        &self,
        path: &str,
        bearer: Option<&str>,
        json: Option<&'static str>,
        max_bytes: usize,
        time_limit: Duration,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let (scheme, builder) = if self.encrypted {
            ("https", http::builder(&self.trust))
        } else {
            ("http", http::plaintext())
        };
        let builder = builder.map_err(|error| error.to_string())?;
        let client = builder.build().map_err(http::cause)?;
        let url = format!("{scheme}://{}{}/{path}", self.host, self.prefix);
        let method = json.map_or(Method::GET, |_| Method::POST);
        let mut request = client.request(method, url).header(header::HOST, &self.host);
        if let Some(token) = bearer {
            request = request.bearer_auth(token);
        }
        if let Some(json) = json {
            request = request.header(header::CONTENT_TYPE, "application/json").body(json);
        }
        let exchange = async {
            let response = request.send().await.map_err(http::node_cause)?;
            Ok((response.status(), http::read(response, max_bytes as u64).await?))
        };
        let timed_out = |_| format!("no response within {} ms", time_limit.as_millis());
        timeout(time_limit, exchange).await.map_err(timed_out)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_parses_into_host_and_path_prefix() {
        let parse = |url| HttpEndpoint::parse(url).map(|endpoint| (endpoint.host, endpoint.prefix));
        let expected = |host: &str, prefix: &str| Ok((host.to_owned(), prefix.to_owned()));
        assert_eq!(parse("127.0.0.1:7400"), expected("127.0.0.1:7400", ""));
        assert_eq!(parse("http://logs.example/refrain/"), expected("logs.example:80", "/refrain"));
        assert_eq!(parse("https://logs.example"), expected("logs.example:443", ""));
        assert_eq!(parse("HTTP://Node.Example"), expected("node.example:80", ""));
        for bad in ["ftp://a:1", "http://", "http://a:1/?x=1", "http://a b"] {
            assert!(HttpEndpoint::parse(bad).is_err(), "{bad}");
        }
    }
}
