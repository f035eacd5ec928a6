//! TLS between clients and a node.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use rcgen::{CertificateParams, Issuer, KeyPair, date_time_ymd};
use refrain::net::tls::Trust;
use test_support::{Node, binary, eventually, expect, http::get, token_key};

use super::{certificate, cluster_status};

/// Starts a node with a certificate for `localhost`, waits until it is ready, and returns it with
/// its HTTPS endpoint.
async fn start(dir: &tempfile::TempDir, extra: &[&str]) -> (Node, String) {
    let certificate = certificate(dir.path(), &["localhost"]);
    let key = token_key(dir.path());
    let args = [&["--tls-cert", &certificate], extra].concat();
    let node = Node::start(&dir.path().join("node"), &key, &args).await;
    let port = node.client.rsplit_once(':').unwrap().1.to_owned();
    let ca = dir.path().join("ca.pem").display().to_string();
    let endpoint = format!("https://localhost:{port}");
    eventually("the node is ready", || async {
        cluster_status(&endpoint, &["--ca-file", &ca]).status.success().then_some(())
    })
    .await;
    (node, endpoint)
}

#[tokio::test]
async fn client_verifies_server_issuer_and_name() {
    let dir = tempfile::tempdir().unwrap();
    let (node, endpoint) = start(&dir, &[]).await;
    let ca = dir.path().join("ca.pem").display().to_string();
    let other = tempfile::tempdir().unwrap();
    certificate(other.path(), &["localhost"]);
    let other = other.path().join("ca.pem").display().to_string();
    let by_address = endpoint.replace("localhost", "127.0.0.1");
    for (endpoint, ca, expected) in
        [(&endpoint, &other, "UnknownIssuer"), (&by_address, &ca, "not valid for name")]
    {
        let output = expect(&cluster_status(endpoint, &["--ca-file", ca]), 69);
        assert!(output.contains(expected), "{output}");
        assert!(output.contains("--ca-file") && !output.contains("start a node"), "{output}");
    }
    let plain = format!("http://{}", node.client);
    let output = expect(&cluster_status(&plain, &[]), 69);
    assert!(output.contains("refrain: this port requires TLS: use https://"), "{output}");
    assert!(!output.contains("other than a node"), "{output}");
    let output =
        expect(&cluster_status(&format!("https://{}", node.peer), &["--ca-file", &ca]), 69);
    assert!(output.contains("use the client port"), "{output}");
}

#[tokio::test]
async fn client_certificate_authenticates_principal() {
    let dir = tempfile::tempdir().unwrap();
    let (mailer, stranger) =
        (certificate(dir.path(), &["mailer"]), certificate(dir.path(), &["stranger"]));
    let settings = dir.path().join("node.toml");
    let principal = "[[principal]]\nname = \"mailer\"\ncertificate = [\"mailer\"]\n\
                     [[principal.grant]]\npermissions = [\"cluster\"]\n";
    std::fs::write(&settings, principal).unwrap();
    let settings = settings.display().to_string();
    let ca = dir.path().join("ca.pem").display().to_string();
    let server_cert = certificate(dir.path(), &["localhost"]);
    let key = token_key(dir.path());
    let args = ["--config", &settings, "--tls-cert", &server_cert, "--tls-client-ca", &ca];
    let node = Node::start(&dir.path().join("node"), &key, &args).await;
    let port = node.client.rsplit_once(':').unwrap().1;
    let endpoint = format!("https://localhost:{port}");
    let by = |extra: &[&str]| cluster_status(&endpoint, &[&["--ca-file", &ca], extra].concat());
    eventually("the client is authenticated", || async {
        by(&["--cert-file", &mailer]).status.success().then_some(())
    })
    .await;
    for others in [&["--cert-file", &*stranger][..], &[]] {
        let output = expect(&by(others), 77);
        assert!(output.contains("UNAUTHENTICATED") || output.contains("token"), "{output}");
    }
    // A client certificate from an untrusted CA fails the handshake.
    let other = tempfile::tempdir().unwrap();
    let forged = certificate(other.path(), &["mailer"]);
    assert!(!by(&["--cert-file", &forged]).status.success());
}

#[tokio::test]
async fn plaintext_request_is_advised_to_use_https() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(&dir, &[]).await;
    let mut stream = TcpStream::connect(&node.client).unwrap();
    stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: a\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(response.contains("https://"), "{response}");
}

/// Issues an expired certificate for `localhost` from the CA in `dir`, and returns its path.
fn expired(dir: &std::path::Path) -> String {
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
    let key = KeyPair::from_pem(&read("ca.key")).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&read("ca.pem"), key).unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2020, 1, 1);
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap();
    let file = dir.join("expired.pem");
    std::fs::write(&file, certificate.pem() + &key.serialize_pem()).unwrap();
    file.display().to_string()
}

#[tokio::test]
async fn expired_certificate_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    certificate(dir.path(), &["localhost"]);
    let (server_cert, key) = (expired(dir.path()), token_key(dir.path()));
    let data = dir.path().join("node");
    let node = Node::start(&data, &key, &["--tls-cert", &server_cert]).await;
    let port = node.client.rsplit_once(':').unwrap().1;
    let ca = dir.path().join("ca.pem").display().to_string();
    let endpoint = format!("https://localhost:{port}");
    let output = expect(&cluster_status(&endpoint, &["--ca-file", &ca]), 69);
    assert!(output.contains("expired"), "{output}");
}

/// Builds a `ClientHello` record whose highest protocol version is `version`, such as 0x0302 for
/// TLS 1.1.
fn hello(version: u16) -> Vec<u8> {
    let [major, minor] = version.to_be_bytes();
    // Offer only `TLS_RSA_WITH_AES_128_CBC_SHA`, without compression.
    let rest = [&[0_u8; 33][..], &[0, 2, 0x00, 0x2f], &[1, 0]].concat();
    let length = u8::try_from(2 + rest.len()).unwrap();
    let message = [&[1, 0, 0, length, major, minor][..], &rest].concat();
    let length = u8::try_from(message.len()).unwrap();
    [&[22, 3, 1, 0, length][..], &message].concat()
}

#[tokio::test]
async fn old_tls_versions_and_weak_ciphers_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(&dir, &[]).await;
    for version in [0x0300, 0x0301, 0x0302, 0x0303] {
        let mut stream = TcpStream::connect(&node.client).unwrap();
        stream.write_all(&hello(version)).unwrap();
        let mut response = Vec::new();
        // Ignore errors, because the server may reset the connection.
        let _ = stream.read_to_end(&mut response);
        assert_eq!(response.first(), Some(&21), "expected a TLS alert for version {version:#06x}");
    }
}

#[tokio::test]
async fn certificate_reload_accepts_renewed_and_ignores_invalid() {
    let dir = tempfile::tempdir().unwrap();
    let (node, endpoint) = start(&dir, &[]).await;
    let ca = dir.path().join("ca.pem").display().to_string();
    let expiry = || {
        let all = cluster_status(&endpoint, &["--ca-file", &ca, "-o", "json"]).stdout;
        let all: serde_json::Value = serde_json::from_slice(&all).unwrap();
        all["members"][0]["certificate_expires_at"].as_str().unwrap().to_owned()
    };
    let first = expiry();
    let file = dir.path().join("localhost.pem");
    let original = std::fs::read(&file).unwrap();
    std::fs::write(&file, &original[..100]).unwrap();
    eventually("the node logs the failed reload", || async {
        node.log().contains("cannot reload the TLS certificate").then_some(())
    })
    .await;
    assert_eq!(expiry(), first);
    let renewed = Command::new(binary())
        .args(["cert", "localhost", "--days", "5", "--folder"])
        .arg(dir.path())
        .output()
        .unwrap();
    expect(&renewed, 0);
    eventually("the renewed certificate is served", || async { (expiry() != first).then_some(()) })
        .await;
    let output = expect(&cluster_status(&endpoint, &["--ca-file", &ca]), 2);
    assert!(output.contains("expires in 4 days"), "{output}");
}

#[tokio::test]
async fn public_listener_serves_only_public_pages() {
    let dir = tempfile::tempdir().unwrap();
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let public = port.to_string();
    let key = token_key(dir.path());
    let pages = dir.path().join("pages.toml");
    std::fs::write(&pages, "gpc_json = true").unwrap();
    let flags = ["--public-listen", &public, "--pages", pages.to_str().unwrap()];
    let node = Node::start(&dir.path().join("node"), &key, &flags).await;
    node.until_ready().await;
    for (path, expected) in [
        ("/.well-known/gpc.json", 200),
        ("/u/nonsense", 404),
        ("/readyz", 404),
        ("/metrics", 404),
        ("/v1/purposes", 404),
    ] {
        let response = get(&*public, path).await;
        assert_eq!(response.status, expected, "{path}: {response:?}");
    }
    let output = expect(&cluster_status(&format!("http://{public}"), &[]), 65);
    assert!(output.contains("ROUTE_UNKNOWN"), "{output}");
}

#[test]
fn invalid_tls_configuration_reports_cause() {
    let dir = tempfile::tempdir().unwrap();
    certificate(dir.path(), &["one"]);
    let read = |name: &str| std::fs::read(dir.path().join(name)).unwrap();
    let with = |authorities: &[u8], identity| Trust { authorities: authorities.to_vec(), identity };
    let (authority, key) = (read("ca.pem"), read("ca.key"));
    assert!(with(&authority, None).config("h2").is_ok());
    for (trust, expected) in [
        (with(b"nothing", None), "no certificate"),
        (with(&authority, Some((authority.clone(), Vec::new()))), "no private key"),
        (with(&authority, Some((read("one.pem"), key))), "does not match the certificate"),
    ] {
        let error = trust.config("h2").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
