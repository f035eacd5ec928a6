//! The server certificate that a node presents to clients, with support for reloading it from disk.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, RwLock, RwLockReadGuard},
    time::Duration,
};

use refrain_base::{ignore_poison, redact};
use rustls::{ServerConfig, pki_types::UnixTime, server::WebPkiClientVerifier};
use tokio_rustls::TlsAcceptor;
use x509_parser::{extensions::GeneralName, prelude::FromDer as _, prelude::X509Certificate};

use super::{Unusable, certificates, key_in, provider, roots};
use crate::{Connection, Shown};

/// Paths to the PEM files for server-side TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The node's certificate chain.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The CA certificates used to verify client certificates. If `None`, the node does not request
    /// a client certificate.
    pub client_authorities: Option<PathBuf>,
}

/// The error returned when a certificate or key file is unreadable or invalid.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", redact::path(.file))]
pub struct BadFile {
    pub file: PathBuf,
    pub why: String,
}

impl BadFile {
    fn for_path(file: &Path) -> impl Fn(&dyn std::fmt::Display) -> Self {
        let file = file.to_owned();
        move |error| Self { file: file.clone(), why: error.to_string() }
    }
}

/// The most recent valid TLS configuration, and the file contents that it was built from.
struct Loaded {
    contents: [Vec<u8>; 3],
    config: Arc<ServerConfig>,
    /// The certificate's expiry, in milliseconds since the Unix epoch.
    expires_at: u64,
}

/// A node's reloadable server certificate, shared by its listeners.
#[derive(Clone)]
pub struct Certificate {
    files: Files,
    loaded: Arc<RwLock<Loaded>>,
}

impl Certificate {
    pub fn load(files: Files) -> Result<Self, BadFile> {
        let loaded = Loaded::parse(&files, files.read()?)?;
        Ok(Self { files, loaded: Arc::new(RwLock::new(loaded)) })
    }

    fn loaded(&self) -> RwLockReadGuard<'_, Loaded> {
        ignore_poison(self.loaded.read())
    }

    /// Returns the certificate's expiry, in milliseconds since the Unix epoch.
    pub fn expires_at(&self) -> u64 {
        self.loaded().expires_at
    }

    /// Reloads the files and returns whether they changed. Existing connections are not affected.
    ///
    /// # Errors
    ///
    /// Returns an error if a file is unreadable or invalid. The previous certificate then remains
    /// in use.
    pub fn reload(&self) -> Result<bool, BadFile> {
        let contents = self.files.read()?;
        if contents == self.loaded().contents {
            return Ok(false);
        }
        let loaded = Loaded::parse(&self.files, contents)?;
        *ignore_poison(self.loaded.write()) = loaded;
        Ok(true)
    }

    /// Performs the server side of the TLS handshake, and records the client's certificate if it
    /// presents one.
    pub async fn accept(&self, connection: Connection) -> io::Result<Connection> {
        let remote = connection.remote();
        let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded().config));
        let encrypted = acceptor.accept(connection).await?;
        let presented = encrypted.get_ref().1.peer_certificates();
        let presented = presented.and_then(|chain| chain.first()).map(|leaf| Shown {
            names: names(leaf),
            // Treat a certificate that cannot be parsed as expired.
            expires_at: expiry(leaf).unwrap_or(0),
        });
        Ok(Connection::new(encrypted, remote).decrypted().with_client_certificate(presented))
    }
}

impl Files {
    fn read(&self) -> Result<[Vec<u8>; 3], BadFile> {
        let read = |path: &Path| fs::read(path).map_err(|error| BadFile::for_path(path)(&error));
        let ca_path = self.client_authorities.as_deref();
        Ok([read(&self.certificate)?, read(&self.key)?, ca_path.map_or(Ok(Vec::new()), read)?])
    }
}

impl Loaded {
    fn parse(files: &Files, contents: [Vec<u8>; 3]) -> Result<Self, BadFile> {
        let [certificate, key, ca_pem] = &contents;
        let (chain_error, key_error) =
            (BadFile::for_path(&files.certificate), BadFile::for_path(&files.key));
        let chain = certificates(certificate).map_err(|error| chain_error(&error))?;
        let expires_at = expiry(&chain[0]).map_err(|error| chain_error(&error))?;
        let key = key_in(key).map_err(|error| key_error(&error))?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| chain_error(&error))?;
        let config = match &files.client_authorities {
            None => config.with_no_client_auth(),
            Some(path) => {
                let verifier =
                    client_verifier(ca_pem).map_err(|error| BadFile::for_path(path)(&error))?;
                config.with_client_cert_verifier(verifier)
            }
        };
        let config = config.with_single_cert(chain, key);
        let mut config = config.map_err(|error| key_error(&Unusable::from(error)))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { config: Arc::new(config), expires_at, contents })
    }
}

/// Builds the client certificate verifier. Certificates are optional, because callers can also
/// authenticate with an access token.
fn client_verifier(
    ca_pem: &[u8],
) -> Result<Arc<dyn rustls::server::danger::ClientCertVerifier>, Unusable> {
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots(ca_pem)?), provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| Unusable::Other(error.to_string()))
}

/// Checks that a peer that trusts `ca_pem` accepts the certificate in `pem` at `now_ms`, in
/// milliseconds since the Unix epoch.
pub fn check_issued(pem: &[u8], ca_pem: &[u8], now_ms: u64) -> Result<(), Unusable> {
    // Rustls ignores the validity and the constraints of a trusted CA, but OpenSSL and Go do not.
    let authorities = certificates(ca_pem)?;
    let is_ca = X509Certificate::from_der(&authorities[0]).is_ok_and(|(_, ca)| ca.is_ca());
    if !is_ca || expiry(&authorities[0])? <= now_ms {
        let problem = "the CA certificate has expired or is not valid for a CA";
        return Err(Unusable::Other(problem.to_owned()));
    }
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
    client_verifier(ca_pem)?.verify_client_cert(&certificates(pem)?[0], &[], now)?;
    Ok(())
}

fn expiry(certificate: &[u8]) -> Result<u64, Unusable> {
    let (_, certificate) = X509Certificate::from_der(certificate)
        .map_err(|error| Unusable::Other(error.to_string()))?;
    let seconds = certificate.validity().not_after.timestamp();
    Ok(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000))
}

/// Returns the DNS names, URIs and email addresses among a certificate's subject alternative names.
fn names(certificate: &[u8]) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return Vec::new();
    };
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return Vec::new();
    };
    let names = names.value.general_names.iter();
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(name) | GeneralName::URI(name) | GeneralName::RFC822Name(name) => {
                Some((*name).to_owned())
            }
            _ => None,
        })
        .collect()
}
