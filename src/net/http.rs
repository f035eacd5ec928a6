//! Builds HTTP clients that share one trust store.
//!
//! A client trusts the given CAs. If none are given, it falls back to the system's root
//! certificates, and then to the bundled Mozilla roots.
//!
//! Clients use HTTP/1.1 with a new connection for each request. Redirects, retries, proxies and
//! timeouts are disabled unless the caller enables them.

use std::{env, error::Error, io, panic, thread};

use reqwest::{Client, ClientBuilder, Response, redirect, retry};
use rustls::{RootCertStore, pki_types::CertificateDer};
use webpki_root_certs::TLS_SERVER_ROOT_CERTS;

use super::tls::{self, Trust, Unusable};

/// Returns a builder for a client that uses the CAs and the client certificate in `trust`.
pub fn builder(trust: &Trust) -> Result<ClientBuilder, Unusable> {
    proxied(trust).map(ClientBuilder::no_proxy)
}

/// Like [`builder`], but the client follows `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and
/// `NO_PROXY`.
pub fn proxied(trust: &Trust) -> Result<ClientBuilder, Unusable> {
    with_roots(trust, roots(&trust.authorities, tls::system_roots)?)
}

/// Returns a builder for `http://` URLs only, which avoids loading root certificates.
pub fn plaintext() -> Result<ClientBuilder, Unusable> {
    with_roots(&Trust::default(), RootCertStore::empty()).map(ClientBuilder::no_proxy)
}

/// Like [`proxied`], but with the given root certificates.
pub(crate) fn with_roots(trust: &Trust, roots: RootCertStore) -> Result<ClientBuilder, Unusable> {
    let builder = Client::builder()
        .tls_backend_preconfigured(trust.config_with(roots, "http/1.1")?)
        .user_agent(concat!("refrain/", env!("CARGO_PKG_VERSION")))
        .http1_only()
        .pool_max_idle_per_host(0)
        .redirect(redirect::Policy::none())
        .retry(retry::never());
    // Disable the TCP user timeout. reqwest sets it to 30 seconds by default, which would cut short
    // any longer timeout that the caller sets.
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(None);
    Ok(builder)
}

fn roots(
    pem: &[u8],
    system: impl FnOnce() -> Result<RootCertStore, Unusable>,
) -> Result<RootCertStore, Unusable> {
    if !pem.is_empty() {
        return tls::roots(pem);
    }
    Ok(system().unwrap_or_else(|_| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(TLS_SERVER_ROOT_CERTS.iter().cloned());
        roots
    }))
}

/// Returns the bundled root certificates if the system has none. Intended for libraries that build
/// their own HTTP client.
pub fn fallback_roots() -> &'static [CertificateDer<'static>] {
    tls::system_roots().map_or(TLS_SERVER_ROOT_CERTS, |_| &[])
}

/// Reads a response body of at most `max` bytes.
pub async fn read(mut response: Response, max: u64) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        if (body.len() + chunk.len()) as u64 > max {
            return Err(format!("the response body is larger than {max} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Describes the root cause of an error. Omits the URL, which may contain a secret.
pub fn cause(error: reqwest::Error) -> String {
    root(&error.without_url()).to_string()
}

/// Like [`cause`], for a [`proxied`] client. Names the proxy variable if the connection failed, but
/// not its value, which may contain a password.
pub fn proxied_cause(error: reqwest::Error) -> String {
    let is_https = error.url().is_some_and(|url| url.scheme() == "https");
    let is_set = |name: &&str| env::var_os(name).is_some_and(|value| !value.is_empty());
    match ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"].into_iter().find(is_set) {
        Some(name) if is_https && error.is_connect() => {
            format!("{}; the proxy in {name} applies unless NO_PROXY lists the host", cause(error))
        }
        _ => cause(error),
    }
}

/// Like [`cause`], but adds a hint if a failed handshake suggests that the node does not use TLS.
pub fn node_cause(error: reqwest::Error) -> String {
    let io = root(&error).downcast_ref().filter(|_| error.is_connect());
    io.and_then(tls::handshake_hint).map_or_else(|| cause(error), str::to_owned)
}

fn root<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    // `io::Error::source` skips the wrapped error and returns that error's source, so unwrap it
    // with `get_ref` instead.
    let wrapped = error.downcast_ref().and_then(io::Error::get_ref);
    match wrapped {
        Some(inner) if inner.is::<io::Error>() => root(inner),
        _ => error.source().map_or(error, root),
    }
}

/// Runs a request to completion on its own thread. Unlike `reqwest::blocking`, this does not panic
/// inside an async runtime.
pub fn block_on<T: Send>(request: impl Future<Output = T> + Send) -> io::Result<T> {
    let run = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        let output = runtime.block_on(request);
        // Do not wait for a DNS lookup that is still running after the timeout.
        runtime.shutdown_background();
        Ok(output)
    };
    thread::scope(|scope| {
        let joined = thread::Builder::new().spawn_scoped(scope, run)?.join();
        joined.unwrap_or_else(|payload| panic::resume_unwind(payload))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(name: &str) -> Vec<u8> {
        let key = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        key.cert.pem().into_bytes()
    }

    #[test]
    fn roots_prefer_ca_file_then_system_then_bundle() {
        let (given, system) = (certificate("given"), certificate("system"));
        let anchors = |pem| tls::roots(pem).unwrap().roots;
        let select = |pem| roots(pem, || tls::roots(&system)).map(|store| store.roots);
        assert_eq!(select(&given).unwrap(), anchors(&given));
        assert_eq!(select(b"").unwrap(), anchors(&system));
        assert_eq!(select(b"not PEM"), Err(Unusable::NoCertificate));
        let bundled = roots(b"", || Err(Unusable::NoRoots)).unwrap();
        assert_eq!(bundled.len(), TLS_SERVER_ROOT_CERTS.len());
    }

    #[tokio::test]
    async fn connect_error_reports_cause_without_url() {
        // The socket is bound but not listening, so connecting to it fails.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let url = format!("http://{}/secret", socket.local_addr().unwrap());
        let request = plaintext().unwrap().build().unwrap().get(url);
        let error = block_on(async { request.send().await }).unwrap().unwrap_err();
        assert!(error.is_connect());
        let text = cause(error);
        assert!(text.contains("refused") && !text.contains("secret"), "{text}");
    }
}
