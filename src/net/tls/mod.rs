//! TLS configuration for clients, and helpers shared with the server side.
//!
//! Connections use TLS 1.3, or TLS 1.2 for clients that do not support 1.3.

#[cfg(feature = "server")]
pub mod certificate;
#[cfg(feature = "server")]
pub mod peers;

use std::{
    io,
    sync::{Arc, OnceLock},
};

use futures::FutureExt as _;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tokio_rustls::TlsConnector;

use super::{Connection, Connector};

pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Client-side TLS settings: the trusted CAs and an optional client certificate.
#[derive(Debug, Clone, Default)]
pub struct Trust {
    /// PEM-encoded CA certificates. If empty, the system's root certificates are used.
    pub authorities: Vec<u8>,
    /// The PEM-encoded client certificate chain and private key for mutual TLS.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
}

/// The error returned when a certificate or private key is missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("no certificate found in the PEM data")]
    NoCertificate,
    #[error("no private key found in the PEM data")]
    NoKey,
    #[error(
        "no system root certificates found: specify the CA that signed the server's certificate"
    )]
    NoRoots,
    #[error("{0}")]
    Other(String),
}

impl From<rustls::Error> for Unusable {
    fn from(error: rustls::Error) -> Self {
        Self::Other(match error {
            rustls::Error::InconsistentKeys(_) => {
                "the private key does not match the certificate".to_owned()
            }
            other => other.to_string(),
        })
    }
}

impl Trust {
    /// Builds a rustls client configuration that offers `protocol` (`h2` or `http/1.1`) through
    /// ALPN.
    pub fn config(&self, protocol: &str) -> Result<Arc<ClientConfig>, Unusable> {
        let roots =
            if self.authorities.is_empty() { system_roots()? } else { roots(&self.authorities)? };
        self.config_with(roots, protocol).map(Arc::new)
    }

    /// Builds the client configuration, trusting `roots` instead of `self.authorities`.
    pub(crate) fn config_with(
        &self,
        roots: RootCertStore,
        protocol: &str,
    ) -> Result<ClientConfig, Unusable> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = match &self.identity {
            Some((chain, key)) => {
                config.with_client_auth_cert(certificates(chain)?, key_in(key)?)?
            }
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        Ok(config)
    }
}

/// Returns the system's root certificates. They are cached per process, because loading them reads
/// hundreds of files.
pub(crate) fn system_roots() -> Result<RootCertStore, Unusable> {
    static SYSTEM: OnceLock<RootCertStore> = OnceLock::new();
    if let Some(roots) = SYSTEM.get() {
        return Ok(roots.clone());
    }
    let mut roots = RootCertStore::empty();
    // Some systems ship root certificates that cannot be parsed, so skip those.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(Unusable::NoRoots);
    }
    Ok(SYSTEM.get_or_init(|| roots).clone())
}

/// Parses PEM-encoded CA certificates into a root store.
pub fn roots(pem: &[u8]) -> Result<RootCertStore, Unusable> {
    let mut roots = RootCertStore::empty();
    for ca in certificates(pem)? {
        roots.add(ca)?;
    }
    Ok(roots)
}

pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    // The parser's error quotes the line, which may contain a private key.
    let invalid = "invalid PEM data: check the BEGIN and END lines and the line breaks";
    let found = found.map_err(|_| Unusable::Other(invalid.to_owned()))?;
    if found.is_empty() {
        return Err(Unusable::NoCertificate);
    }
    Ok(found)
}

pub fn key_in(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| Unusable::NoKey)
}

impl Connector {
    /// Wraps this connector with TLS. The server's certificate must be valid for the host in the
    /// address.
    #[must_use]
    pub fn encrypted(self, config: Arc<ClientConfig>) -> Self {
        Self::new(move |address| {
            let (connector, config) = (self.clone(), Arc::clone(&config));
            async move {
                let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
                let host = host.trim_matches(['[', ']']).to_owned();
                let name = ServerName::try_from(host)
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
                let connection = connector.connect(address).await?;
                connection.encrypted(config, name).await.map_err(with_handshake_hint)
            }
            .boxed()
        })
    }
}

fn with_handshake_hint(error: io::Error) -> io::Error {
    match handshake_hint(&error) {
        Some(message) => io::Error::new(error.kind(), message),
        None => error,
    }
}

/// Returns a hint if a handshake error suggests that the server does not use TLS.
///
/// A plaintext server either sends a non-TLS reply or closes the connection, with a reset if it has
/// not read the whole greeting. A closed connection is ambiguous, because the server could also be
/// shutting down.
pub(crate) fn handshake_hint(error: &io::Error) -> Option<&'static str> {
    let is_closed =
        matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => {
            Some("the server does not use TLS: use http://, or configure a certificate on the node")
        }
        _ if is_closed => Some(
            "the server closed the connection during the TLS handshake; it may be shutting down, \
             or it may not use TLS (use http://)",
        ),
        _ => None,
    }
}

impl Connection {
    /// Performs the client side of a TLS handshake on this connection.
    pub async fn encrypted(
        self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let remote = self.remote();
        let encrypted = TlsConnector::from(config).connect(name, self).await?;
        Ok(Self::new(encrypted, remote))
    }
}
