//! A mock OIDC provider on loopback that validates requests as strictly as Okta, Entra ID and Dex.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, StatusCode, Uri},
    middleware::{Next, from_fn},
    response::Redirect,
    routing::{get, post},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

/// A key ID and the private key in PKCS#8 format.
type SigningKey = (String, Vec<u8>);

#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Whether the client has no secret.
    pub public_client: bool,
    /// A query string, including the `?`, that is appended to every advertised endpoint URL and
    /// required in every request.
    pub query: &'static str,
    /// The number of groups in an ID token.
    pub groups: usize,
    /// Whether groups are only included if the `groups` scope is requested, as in Dex.
    pub groups_need_scope: bool,
    /// The `sub` of the `UserInfo` response, which then has the groups instead of the ID token.
    pub user_info: Option<&'static str>,
}

/// A mock OIDC provider that signs tokens with its newest key.
#[derive(Clone)]
pub struct MockIssuer {
    pub url: String,
    keys: Arc<Mutex<Vec<SigningKey>>>,
    /// The number of JWKS requests received.
    pub jwks_requests: Arc<AtomicUsize>,
    /// The `jwks_uri` advertised in the discovery document.
    pub jwks_uri: Arc<Mutex<String>>,
    pub secret: Arc<NamedTempFile>,
    options: Options,
}

/// The console's redirect URI.
pub const REDIRECT_URI: &str = "https://refrain.example/console/signed-on";
pub const SUBJECT: &str = "ida";

impl MockIssuer {
    pub async fn start(options: Options) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("listener");
        let url = format!("http://{}", listener.local_addr().expect("address"));
        let issuer = Self {
            keys: Arc::default(),
            jwks_requests: Arc::default(),
            jwks_uri: Arc::new(Mutex::new(format!("{url}/keys{}", options.query))),
            secret: Arc::new(NamedTempFile::new().expect("a file")),
            url,
            options,
        };
        std::fs::write(issuer.secret.path(), "a + secret\n").expect("a secret");
        issuer.rotate("first");
        let require_query = move |request: Request, next: Next| async move {
            if request.uri().to_string().contains(options.query) {
                Ok(next.run(request).await)
            } else {
                Err(StatusCode::NOT_FOUND)
            }
        };
        let routes = Router::new()
            .route("/keys", get(keys))
            .route("/sign-in", get(sign_in))
            .route("/token", post(redeem))
            .route("/user", get(user_info))
            .layer(from_fn(require_query))
            .route("/.well-known/openid-configuration", get(configuration))
            .with_state(issuer.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        issuer
    }

    pub fn rotate(&self, id: &str) {
        let pair =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let pair = pair.expect("a key").as_ref().to_vec();
        self.keys.lock().expect("keys").push((id.to_owned(), pair));
    }

    pub fn token(&self, subject: &str) -> String {
        self.token_with(subject, &json!({}))
    }

    /// Returns a token with additional or different claims.
    pub fn token_with(&self, subject: &str, others: &Value) -> String {
        let (id, pair) = self.keys.lock().expect("keys").last().cloned().expect("a key");
        let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let in_a_minute = uuid::Timestamp::now(uuid::NoContext).to_unix().0 + 60;
        let mut claims =
            json!({ "iss": self.url, "aud": "refrain", "sub": subject, "exp": in_a_minute });
        claims.as_object_mut().expect("claims").extend(others.as_object().expect("claims").clone());
        let message = format!("{}.{}", part(json!({ "alg": "ES256", "kid": id })), part(claims));
        let signature = key_pair(&pair).sign(&SystemRandom::new(), message.as_bytes());
        let signature = signature.expect("a signature");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

/// Returns a random-looking UUID, like a group ID in Entra ID.
pub fn group(number: usize) -> String {
    let hash = Sha256::digest(number.to_string());
    let id = uuid::Uuid::from_slice(&hash[..16]).expect("16 bytes");
    id.to_string()
}

fn key_pair(pkcs8: &[u8]) -> EcdsaKeyPair {
    EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8).expect("a key")
}

fn fields(form: &str) -> HashMap<String, String> {
    form_urlencoded::parse(form.as_bytes()).into_owned().collect()
}

async fn configuration(State(issuer): State<MockIssuer>) -> String {
    let keys = issuer.jwks_uri.lock().expect("address").clone();
    let at = |path: &str| format!("{}/{path}{}", issuer.url, issuer.options.query);
    json!({
        "issuer": issuer.url,
        "jwks_uri": keys,
        "authorization_endpoint": at("sign-in"),
        "token_endpoint": at("token"),
        "userinfo_endpoint": at("user"),
    })
    .to_string()
}

/// Redirects back with an authorization code that consists of the PKCE challenge, `.groups` if that
/// scope was requested, `~` and the nonce.
async fn sign_in(uri: Uri) -> Redirect {
    let query = fields(uri.query().expect("a query"));
    let requested = |scope| query["scope"].split(' ').any(|name| name == scope);
    assert!(requested("openid") && query["response_type"] == "code");
    let groups = if requested("groups") { ".groups" } else { "" };
    let (challenge, state, nonce) = (&query["code_challenge"], &query["state"], &query["nonce"]);
    Redirect::to(&format!("{REDIRECT_URI}?code={challenge}{groups}~{nonce}&state={state}"))
}

/// Exchanges a code for an ID token. Errors echo the request's credentials.
async fn redeem(
    State(issuer): State<MockIssuer>,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let form = fields(&body);
    let basic = headers.get("authorization");
    let basic = basic.map(|value| value.to_str().expect("ASCII"));
    let reject = |error: &str, reason: &str| {
        let basic = basic.unwrap_or_default();
        let pair = STANDARD.decode(basic.trim_start_matches("Basic "));
        let pair = String::from_utf8(pair.expect("base64")).expect("UTF-8");
        let description = format!("{reason}\n{basic} {pair} {body}");
        let error = json!({ "error": error, "error_description": description });
        (StatusCode::BAD_REQUEST, error.to_string())
    };
    let secret = format!("Basic {}", STANDARD.encode("refrain:a+%2B+secret"));
    match (basic, form.get("client_id")) {
        (Some(_), Some(_)) => return reject("invalid_request", "multiple client credentials"),
        (Some(basic), None) if basic == secret => {}
        (None, Some(id)) if id == "refrain" && issuer.options.public_client => {}
        _ => return reject("invalid_client", "client authentication failed"),
    }
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
    let valid = form["grant_type"] == "authorization_code" && form["redirect_uri"] == REDIRECT_URI;
    let (code, nonce) = form["code"].split_once('~').unwrap_or_default();
    let groups = match code.strip_prefix(&challenge) {
        Some("") if valid && issuer.options.groups_need_scope => 0,
        Some("" | ".groups") if valid => issuer.options.groups,
        _ => return reject("invalid_grant", "unknown code"),
    };
    let mut claims = json!({ "nonce": nonce });
    if issuer.options.user_info.is_none() {
        claims["groups"] = (0..groups).map(group).collect();
    }
    let token = issuer.token_with(SUBJECT, &claims);
    (StatusCode::OK, json!({ "id_token": token, "access_token": "an.access.token" }).to_string())
}

async fn user_info(State(issuer): State<MockIssuer>, headers: HeaderMap) -> String {
    assert_eq!(headers["authorization"], "Bearer an.access.token");
    let groups: Value = (0..issuer.options.groups).map(group).collect();
    json!({ "sub": issuer.options.user_info, "groups": groups }).to_string()
}

async fn keys(State(issuer): State<MockIssuer>, headers: HeaderMap) -> Result<String, StatusCode> {
    // Kubernetes rejects a request that accepts only `application/json`.
    if headers.get("accept").is_some_and(|accepted| accepted == "application/json") {
        return Err(StatusCode::NOT_ACCEPTABLE);
    }
    issuer.jwks_requests.fetch_add(1, Ordering::Relaxed);
    let keys = issuer.keys.lock().expect("keys");
    let keys = keys.iter().map(|(id, pair)| {
        let pair = key_pair(pair);
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let encoded = |part| URL_SAFE_NO_PAD.encode(part);
        json!({ "kty": "EC", "crv": "P-256", "kid": id, "x": encoded(x), "y": encoded(y) })
    });
    Ok(json!({ "keys": keys.collect::<Vec<_>>() }).to_string())
}
