//! Callers with tokens of an `OpenID` Connect issuer: a server of the test's own, on loopback.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::{get, post},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use refrain::node::{
    admission::{Claim, Entry, Issuer, Permission, SignOn},
    domain::Principal,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tonic::Code;

use super::{
    http::ask,
    principals::{by, grant},
    support::{Node, assert_refused, question},
};

/// A key's id, and the key in PKCS#8.
type SigningKey = (String, Vec<u8>);

/// An issuer that signs with its latest key.
#[derive(Clone)]
struct Authority {
    url: String,
    keys: Arc<Mutex<Vec<SigningKey>>>,
    /// How often its keys were asked for.
    asked: Arc<AtomicUsize>,
    /// Where its configuration says that the keys are.
    keys_at: Arc<Mutex<String>>,
    secret: Arc<NamedTempFile>,
}

/// Where it sends people back to, and who they are.
const BACK: &str = "https://refrain.example/console/signed-on";
const PERSON: &str = "ida";

impl Authority {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("listener");
        let url = format!("http://{}", listener.local_addr().expect("address"));
        let authority = Self {
            keys: Arc::default(),
            asked: Arc::default(),
            keys_at: Arc::new(Mutex::new(format!("{url}/keys"))),
            secret: Arc::new(NamedTempFile::new().expect("a file")),
            url,
        };
        std::fs::write(authority.secret.path(), "a + secret\n").expect("a secret");
        authority.rotate("first");
        let routes = Router::new()
            .route("/.well-known/openid-configuration", get(configuration))
            .route("/keys", get(keys))
            .route("/token", post(redeem))
            .with_state(authority.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        authority
    }

    fn rotate(&self, id: &str) {
        let pair =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let pair = pair.expect("a key").as_ref().to_vec();
        self.keys.lock().expect("keys").push((id.to_owned(), pair));
    }

    fn token(&self, subject: &str) -> String {
        let (id, pair) = self
            .keys
            .lock()
            .expect("keys")
            .last()
            .cloned()
            .expect("a key");
        let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let in_a_minute = uuid::Timestamp::now(uuid::NoContext).to_unix().0 + 60;
        let message = format!(
            "{}.{}",
            part(json!({ "alg": "ES256", "kid": id })),
            part(json!({ "iss": self.url, "aud": "refrain", "sub": subject, "exp": in_a_minute })),
        );
        let signature = key_pair(&pair).sign(&SystemRandom::new(), message.as_bytes());
        let signature = signature.expect("a signature");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// A node on which the holder of this subject's tokens may ask.
    async fn node(&self, subject: &str) -> Node {
        let issuer = Arc::new(Issuer {
            url: self.url.clone(),
            audience: "refrain".to_owned(),
            ca_file: None,
            jwks_url: None,
            redirect_url: Some(BACK.to_owned()),
            client_secret_file: Some(self.secret.path().to_owned()),
        });
        let grants = vec![grant(&[Permission::Check], None, None)];
        let entry = Entry::new(
            Principal::parse("mailer").expect("name"),
            Vec::new(),
            grants,
        );
        let claims = BTreeMap::from([("sub".to_owned(), Claim::Text(subject.to_owned()))]);
        let sign_on = Some(SignOn { issuer, claims });
        let entry = Entry { sign_on, ..entry };
        Node::start_with(|config| config.principals.add(entry).expect("principal")).await
    }
}

fn key_pair(pkcs8: &[u8]) -> EcdsaKeyPair {
    EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8).expect("a key")
}

async fn configuration(State(authority): State<Authority>) -> String {
    let keys = authority.keys_at.lock().expect("address").clone();
    let at = |path: &str| format!("{}/{path}", authority.url);
    json!({
        "issuer": authority.url,
        "jwks_uri": keys,
        "authorization_endpoint": at("sign-in"),
        "token_endpoint": at("token"),
    })
    .to_string()
}

/// Gives a token for a code. The code of a browser is its challenge here, which only who has the verifier can answer.
async fn redeem(
    State(authority): State<Authority>,
    headers: HeaderMap,
    form: String,
) -> (StatusCode, String) {
    let form: HashMap<_, _> = url::form_urlencoded::parse(form.as_bytes())
        .into_owned()
        .collect();
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
    let secret = format!("Basic {}", STANDARD.encode("refrain:a+%2B+secret"));
    let known = headers
        .get("authorization")
        .is_some_and(|it| *it == *secret)
        && form["client_id"] == "refrain"
        && form["grant_type"] == "authorization_code"
        && form["redirect_uri"] == BACK;
    if !known || form["code"] != challenge {
        let refused = json!({ "error": "invalid_grant" }).to_string();
        return (StatusCode::BAD_REQUEST, refused);
    }
    let token = authority.token(PERSON);
    (StatusCode::OK, json!({ "id_token": token }).to_string())
}

async fn keys(State(authority): State<Authority>) -> String {
    authority.asked.fetch_add(1, Ordering::Relaxed);
    let keys = authority.keys.lock().expect("keys");
    let keys = keys.iter().map(|(id, pair)| {
        let pair = key_pair(pair);
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let encoded = |part| URL_SAFE_NO_PAD.encode(part);
        json!({ "kty": "EC", "crv": "P-256", "kid": id, "x": encoded(x), "y": encoded(y) })
    });
    json!({ "keys": keys.collect::<Vec<_>>() }).to_string()
}

const POD: &str = "system:serviceaccount:prod:mailer";

#[tokio::test]
async fn a_pod_calls_with_its_own_token_and_new_keys_are_fetched() {
    let authority = Authority::start().await;
    let node = authority.node(POD).await;
    let ask = async |token: String| {
        let question = question("ada@example.com", "sale");
        node.decisions().check(by(&token, question)).await
    };
    // The first call may come before the keys.
    ask(authority.token(POD)).await.expect("known");
    let other = ask(authority.token("system:serviceaccount:test:mailer")).await;
    assert_refused(other, Code::Unauthenticated, "UNAUTHENTICATED");
    assert_refused(
        ask("a.b.c".to_owned()).await,
        Code::Unauthenticated,
        "UNAUTHENTICATED",
    );

    authority.rotate("second");
    // An unknown key has the issuer asked again, but not at once.
    while ask(authority.token(POD)).await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // However many calls there were.
    assert_eq!(authority.asked.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn keys_from_elsewhere_are_not_believed() {
    let authority = Authority::start().await;
    // It isn't asked: the address is not encrypted, and not on this machine.
    *authority.keys_at.lock().expect("address") = "http://keys.example/keys".to_owned();
    let node = authority.node(POD).await;
    let asked = by(&authority.token(POD), question("ada@example.com", "sale"));
    let answer = node.decisions().check(asked).await;
    assert_refused(answer, Code::Unavailable, "ISSUER_AWAY");
    assert_eq!(authority.asked.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn somebody_signs_in_to_the_console_with_the_company_and_nobody_by_a_strangers_link() {
    let authority = Authority::start().await;
    let node = authority.node(PERSON).await;
    let get = async |path: &str, cookies: &str| {
        let headers = format!("Cookie: {cookies}\r\n");
        ask(&node, "GET", path, &headers, &[]).await
    };
    let after = |text: &str, before: &str| {
        let (_, rest) = text.split_once(before).expect(before);
        rest.split(['"', '&', ';', '\r', '\n'])
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let page = get("/console/person", "").await;
    assert!(
        page.body.contains("Sign in with 127.0.0.1"),
        "{}",
        page.body
    );
    let begins = format!(
        "/console/sign-on?issuer={}&next=/console/person",
        authority.url
    );
    let there = get(&begins, "").await;
    assert!(
        there
            .head
            .contains(&format!("location: {}/sign-in?", authority.url)),
        "{}",
        there.head
    );
    let state = after(&there.head, "state=");
    let code = after(&there.head, "code_challenge=");
    let own = format!(
        "refrain_signing_on={}",
        after(&there.head, "refrain_signing_on=")
    );
    let back = format!("/console/signed-on?code={code}&state={state}");

    // Somebody else's browser, one that was led astray, and a code that isn't its own.
    for (path, cookies) in [
        (&*back, ""),
        (&format!("/console/signed-on?code={code}&state=other"), &own),
        (
            &format!("/console/signed-on?code=other&state={state}"),
            &own,
        ),
        (
            &format!("/console/signed-on?error=access_denied&state={state}"),
            &own,
        ),
    ] {
        let refused = get(path, cookies).await;
        assert_eq!(refused.code, 401, "{path}");
        assert!(!refused.head.contains("refrain_session"), "{path}");
    }

    let welcome = loop {
        // The first try may come before the issuer's keys.
        let answer = get(&back, &own).await;
        if answer.code != 401 {
            break answer;
        }
    };
    assert!(welcome.has("location: /console/person"), "{}", welcome.head);
    let session = format!(
        "refrain_session={}",
        after(&welcome.head, "refrain_session=")
    );
    let page = get("/console/person", &session).await;
    assert_eq!(page.code, 200);
    assert!(page.body.contains("mailer") && page.body.contains("Sign out"));
    // The one cookie is no session.
    let forged = own.replace("refrain_signing_on", "refrain_session");
    assert_eq!(get("/console/person", &forged).await.code, 401);
}
