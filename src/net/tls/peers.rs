//! Mutual TLS between nodes, based on a shared secret.
//!
//! Each node derives the same CA from the secret and uses that CA to sign its own certificate. A
//! valid certificate therefore proves knowledge of the secret.
//!
//! The CA's Ed25519 key is derived from the 256-bit secret with HMAC-SHA-256. The key is as hard to
//! guess as the secret and is never transmitted. Each certificate has a random key that lasts for
//! the lifetime of the process.
//!
//! TLS 1.3 provides forward secrecy, so a later leak of the secret does not expose recorded
//! traffic. Certificates never expire, so an incorrect clock cannot partition the cluster.

use std::{io, sync::Arc};

use futures::FutureExt as _;
use hmac::{Hmac, KeyInit as _, Mac as _};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519, date_time_ymd,
};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName},
    server::{ResolvesServerCertUsingSni, WebPkiClientVerifier},
    sign::CertifiedKey,
    version::TLS13,
};
use sha2::{Digest as _, Sha256};
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

use super::{Unusable, provider};
use crate::{Connection, Connector};

/// The prefix that precedes the 32-byte seed in the PKCS#8 encoding of an Ed25519 private key (RFC
/// 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// TLS configuration for mutual authentication between cluster nodes.
#[derive(Clone)]
pub struct PeerTls {
    server: Arc<ServerConfig>,
    /// One client configuration per secret, in the order in which they are tried.
    clients: Arc<[(ServerName<'static>, Arc<ClientConfig>)]>,
}

impl PeerTls {
    /// Creates a configuration that accepts any of `secrets`, which allows rotating the secret one
    /// node at a time.
    pub fn new(secrets: &[[u8; 32]]) -> Result<Self, Unusable> {
        let mut clients = Vec::new();
        let mut roots = RootCertStore::empty();
        let mut resolver = ResolvesServerCertUsingSni::new();
        for secret in secrets {
            let PeerIdentity { name, ca, certificate, key } =
                PeerIdentity::new(secret).map_err(|error| Unusable::Other(error.to_string()))?;
            let provider = provider();
            let signing = provider.key_provider.load_private_key(key.clone_key())?;
            resolver.add(&name, CertifiedKey::new(vec![certificate.clone()], signing))?;
            roots.add(ca.clone())?;
            let mut own_root = RootCertStore::empty();
            own_root.add(ca)?;
            let mut config = ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&[&TLS13])?
                .with_root_certificates(own_root)
                .with_client_auth_cert(vec![certificate], key)?;
            config.alpn_protocols = vec![b"h2".to_vec()];
            let name =
                ServerName::try_from(name).map_err(|error| Unusable::Other(error.to_string()))?;
            clients.push((name, Arc::new(config)));
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        let verifier = verifier.build().map_err(|error| Unusable::Other(error.to_string()))?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(resolver));
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { server: Arc::new(server), clients: clients.into() })
    }

    /// Performs the server side of the TLS handshake with a peer.
    pub async fn accept(&self, connection: Connection) -> io::Result<Connection> {
        let remote = connection.remote();
        let acceptor = TlsAcceptor::from(Arc::clone(&self.server));
        let encrypted = acceptor.accept(connection).await?;
        Ok(Connection::new(encrypted, remote))
    }

    /// Wraps `connector` with peer TLS, trying each secret in order.
    pub fn connector(self, connector: Connector) -> Connector {
        Connector::new(move |address| {
            let (this, connector) = (self.clone(), connector.clone());
            async move {
                let mut last_error = None;
                for (name, config) in this.clients.iter() {
                    let connection = connector.connect(address.clone()).await?;
                    let encrypted = connection.encrypted(Arc::clone(config), name.clone());
                    match encrypted.await {
                        Ok(encrypted) => return Ok(encrypted),
                        Err(error) if speaks_tls(&error) => last_error = Some(error),
                        Err(error) => return Err(error),
                    }
                }
                let detail = last_error.map_or_else(String::new, |error| format!(" ({error})"));
                let message = format!(
                    "the peer has a different peer key or token key than this node{detail}: \
                     configure the same keys on all nodes"
                );
                Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
            }
            .boxed()
        })
    }
}

/// Returns whether a handshake error proves that the peer supports TLS. This is the case for a TLS
/// alert or an invalid certificate.
fn speaks_tls(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|source| source.downcast_ref());
    matches!(inner, Some(rustls::Error::AlertReceived(_) | rustls::Error::InvalidCertificate(_)))
}

/// The CA, certificate and private key that a node generates from one secret.
struct PeerIdentity {
    /// The SNI name, which identifies the secret without revealing it.
    name: String,
    ca: CertificateDer<'static>,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
}

impl PeerIdentity {
    fn new(secret: &[u8; 32]) -> Result<Self, rcgen::Error> {
        let ca_key = ca_key(secret)?;
        let digest = Sha256::digest(ca_key.public_key_raw());
        let name = format!("{}.refrain.internal", hex::encode(&digest[..8]));
        let mut ca = params("refrain peers", Vec::new())?;
        ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let signed = ca.self_signed(&ca_key)?;
        let issuer = Issuer::new(ca, ca_key);
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let certificate = params("refrain peer", vec![name.clone()])?.signed_by(&key, &issuer)?;
        Ok(Self {
            name,
            ca: signed.der().clone(),
            certificate: certificate.der().clone(),
            key: PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        })
    }
}

fn ca_key(secret: &[u8; 32]) -> Result<KeyPair, rcgen::Error> {
    // Zero-pad the key to the HMAC block size, which allows using the infallible constructor.
    let mut block = Zeroizing::new([0_u8; 64]);
    block[..32].copy_from_slice(secret);
    let mac = Hmac::<Sha256>::new((&*block).into()).chain_update(b"refrain: authority of peers");
    let seed = Zeroizing::new(<[u8; 32]>::from(mac.finalize().into_bytes()));
    let pkcs8 = Zeroizing::new([&PKCS8_PREFIX[..], &seed[..]].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(&**pkcs8), &PKCS_ED25519)
}

fn params(name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Make the certificate valid from 1970, because a machine whose clock has not been set may
    // report the Unix epoch.
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    Ok(params)
}
