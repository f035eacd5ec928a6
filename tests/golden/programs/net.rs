//! Typed uses of the public items of `refrain::net`.

use std::{
    fmt::Debug,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, future::BoxFuture, stream::BoxStream};
use refrain::net::{
    Connection, Connector, Door, Duplex, Listener, Remote, Shown,
    tls::{
        self, Trust, Unusable,
        certificate::{BadFile, Certificate, Files},
        peers::PeerTls,
    },
    web::Web,
};
use rustls::{
    ClientConfig, RootCertStore,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
};

/// Requires a future that can be spawned on a multi-threaded runtime.
fn spawnable<F: Future + Send>(future: F) -> F {
    future
}

fn door_traits(value: Door) -> impl Clone + Send + Sync {
    value
}

fn door_for_clients(certificate: Option<Certificate>, plain: bool) -> Door {
    Door::for_clients(certificate, plain)
}

fn door_for_peers(tls: PeerTls, plain: impl Fn() -> bool + Send + Sync + 'static) -> Door {
    Door::for_peers(tls, plain)
}

fn door_let_in(
    door: Door,
    incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
) -> BoxStream<'static, io::Result<Connection>> {
    door.let_in(incoming)
}

fn remote_traits(value: Remote) -> impl Debug + Clone + Default + Send + Sync {
    value
}

fn remote_fields(value: Remote) {
    let Remote {
        address,
        encrypted,
        certificate,
    } = value;
    let _: Option<SocketAddr> = address;
    let _: bool = encrypted;
    let _: Option<Arc<Shown>> = certificate;
}

fn shown_traits(value: Shown) -> impl Debug + Send + Sync {
    value
}

fn shown_fields(value: Shown) {
    let Shown { names, expires_at } = value;
    let _: Vec<String> = names;
    let _: u64 = expires_at;
}

fn listener_traits(value: Listener) -> impl Send {
    value
}

fn listener_fields(value: Listener) {
    let Listener { address, .. } = value;
    let _: SocketAddr = address;
}

fn listener_new(
    address: SocketAddr,
    incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
) -> Listener {
    Listener::new(address, incoming)
}

async fn listener_tcp(address: SocketAddr) -> io::Result<Listener> {
    spawnable(Listener::tcp(address)).await
}

fn listener_incoming(listener: Listener) -> BoxStream<'static, io::Result<Connection>> {
    listener.incoming()
}

fn connection_traits(value: Connection) -> impl Send {
    value
}

fn connection_new(io: impl Duplex + 'static, remote: Option<SocketAddr>) -> Connection {
    Connection::new(io, remote)
}

fn connection_remote(connection: &Connection) -> Option<SocketAddr> {
    connection.remote()
}

fn connection_holding(connection: Connection, guard: impl Send + 'static) -> Connection {
    connection.holding(guard)
}

fn connection_decrypted(connection: Connection) -> Connection {
    connection.decrypted()
}

fn connector_traits(value: Connector) -> impl Clone + Send + Sync {
    value
}

fn connector_new(
    connect: impl Fn(String) -> BoxFuture<'static, io::Result<Connection>> + Send + Sync + 'static,
) -> Connector {
    Connector::new(connect)
}

fn connector_tcp() -> Connector {
    Connector::tcp()
}

fn connector_unix(path: std::path::PathBuf) -> Connector {
    Connector::unix(path)
}

async fn connector_connect(connector: &Connector, address: String) -> io::Result<Connection> {
    spawnable(connector.connect(address)).await
}

fn files_traits(value: Files) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn files_fields(value: Files) {
    let Files {
        certificate,
        key,
        client_authorities,
    } = value;
    let _: PathBuf = certificate;
    let _: PathBuf = key;
    let _: Option<PathBuf> = client_authorities;
}

fn bad_file_traits(value: BadFile) -> impl Debug + std::error::Error + Send + Sync {
    value
}

fn bad_file_fields(value: BadFile) {
    let BadFile { file, why } = value;
    let _: PathBuf = file;
    let _: String = why;
}

fn certificate_traits(value: Certificate) -> impl Clone + Send + Sync {
    value
}

fn certificate_load(files: Files) -> Result<Certificate, BadFile> {
    Certificate::load(files)
}

fn certificate_expires_at(certificate: &Certificate) -> u64 {
    certificate.expires_at()
}

fn certificate_reload(certificate: &Certificate) -> Result<bool, BadFile> {
    certificate.reload()
}

async fn certificate_accept(
    certificate: &Certificate,
    connection: Connection,
) -> io::Result<Connection> {
    spawnable(certificate.accept(connection)).await
}

fn tls_provider() -> Arc<CryptoProvider> {
    tls::provider()
}

fn trust_traits(value: Trust) -> impl Debug + Clone + Default + Send + Sync {
    value
}

fn trust_fields(value: Trust) {
    let Trust {
        authorities,
        identity,
    } = value;
    let _: Vec<u8> = authorities;
    let _: Option<(Vec<u8>, Vec<u8>)> = identity;
}

fn unusable_traits(
    value: Unusable,
) -> impl Debug + Clone + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn unusable_variants(value: Unusable) {
    match value {
        Unusable::NoCertificate => {}
        Unusable::NoKey => {}
        Unusable::NoRoots => {}
        Unusable::Other(inner) => drop::<String>(inner),
    }
}

fn trust_config(trust: &Trust, protocol: &str) -> Result<Arc<ClientConfig>, Unusable> {
    trust.config(protocol)
}

fn tls_roots(pem: &[u8]) -> Result<RootCertStore, Unusable> {
    tls::roots(pem)
}

fn tls_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    tls::certificates(pem)
}

fn tls_key_in(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    tls::key_in(pem)
}

fn connector_encrypted(connector: Connector, config: Arc<ClientConfig>) -> Connector {
    connector.encrypted(config)
}

async fn connection_encrypted(
    connection: Connection,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> io::Result<Connection> {
    spawnable(connection.encrypted(config, name)).await
}

fn peer_tls_traits(value: PeerTls) -> impl Clone + Send + Sync {
    value
}

fn peer_tls_new(secrets: &[[u8; 32]]) -> Result<PeerTls, Unusable> {
    PeerTls::new(secrets)
}

async fn peer_tls_accept(peer_tls: &PeerTls, connection: Connection) -> io::Result<Connection> {
    spawnable(peer_tls.accept(connection)).await
}

fn peer_tls_connector(
    peer_tls: PeerTls,
    connector: Connector,
    plain: impl Fn() -> bool + Clone + Send + Sync + 'static,
) -> Connector {
    peer_tls.connector(connector, plain)
}

fn web_traits(value: Web) -> impl Send + Sync {
    value
}

fn web_new(
    ca_file: Option<&Path>,
    here: bool,
    patience: Duration,
    most: u64,
) -> anyhow::Result<Web> {
    Web::new(ca_file, here, patience, most)
}

fn web_get(web: &Web, url: &str) -> anyhow::Result<(Vec<u8>, String)> {
    web.get(url)
}

fn web_post(
    web: &Web,
    url: &str,
    authorization: Option<&str>,
    form: &[(&str, &str)],
) -> anyhow::Result<Vec<u8>> {
    web.post(url, authorization, form)
}

fn web_tell(web: &Web, url: &str, headers: &[(&str, String)], json: &str) -> anyhow::Result<()> {
    web.tell(url, headers, json)
}

fn connection_io(
    connection: Connection,
) -> impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin {
    connection
}
