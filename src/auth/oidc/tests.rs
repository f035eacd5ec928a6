//! Tests for JWT validation and claim matching.

use std::{collections::BTreeMap, sync::Arc};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_base::clock::Clock;
use refrain_domain::{Millis, Principal};
use serde_json::{Value, json};

use super::{Claim, Issuer, IssuerKeys, JwtError, OidcIdentity};
use crate::{
    AuthenticationError, Bearer, Caller, Grant, Permission, Permissions, PresentedCredentials,
    PrincipalEntry, PrincipalStore, Principals, TokenHash,
};

const URL: &str = "https://issuer.example";
/// The fixed current time of these tests, in seconds since the Unix epoch.
const NOW: u64 = 1_900_000_000;

/// The modulus of an RSA public key that verifies the two tokens below.
const RSA_MODULUS: &str = "8ZWbTDtqJ_IFKkjzrxvc2zz8PaJq9a57dV21MHo4httpUljjX0TD58wG8H1EOyqw7BBgwVQr\
    3UGoM5wCf2nNELLhogAhqfnSx0UKKJ33nAgi31N7BfBRXgFKuKpg9fUid--Edjo-u6Fdh-B9SIa3vqHw41WoeOzCgcA-nV\
    8QHFhafkTYgRGeLwXxGUrvhz4M4CYLw4qs_3XgFiD6E1fwen0QSdhGsQ-hbEv8SS7TWR4VBlYYHRM0zsAMksSbXPtezIvw\
    GdglQfC5tgR6N0FsqTPqKcWlK1q4aUdVJccEZxGu7bIwu7HAhKH-_Rjh02TXgdAMHPslBotgY3_cw6iyuQ";
const BY_RS256: &str = "eyJhbGciOiAiUlMyNTYiLCAia2lkIjogInJzYSJ9.eyJpc3MiOiAiaHR0cHM6Ly9pc3N1ZXIuZX\
    hhbXBsZSIsICJhdWQiOiAicmVmcmFpbiIsICJzdWIiOiAiYWRhIiwgImV4cCI6IDIwMDAwMDAwMDB9.D-mFXebFyhiF_u9\
    GVoKBHDQaXctm7jPa1BL_vngkseSB1tPq4jfvty--IMaT0nNkkJPVC0MArZtb5fAbYnQW5LMVf_ide3dJxKhIh5Ik0Pp1S\
    i_Rhg62SzT-SvOAz8gGcJsbH3D-nDtK9njw28uAUG1UjYO-QnETeNd6J0Sbj5ElmEt7XY13DiBu9bwBZSMeSidHXEKedn-\
    k9Joilra6RdjMHZorRAeQ1OZd-WVXqwgQbsjqC-GGpbSwhFNmA3O_dXXvlDSicNZEJ8_orspzL0wLPv3DJuuI_KsBbMBTp\
    _D-X-xRxj91Tp332qVKflTnCXFeGFgDp1HJvEeteQiQxg";
const BY_PS256: &str = "eyJhbGciOiAiUFMyNTYiLCAia2lkIjogInJzYSJ9.eyJpc3MiOiAiaHR0cHM6Ly9pc3N1ZXIuZX\
    hhbXBsZSIsICJhdWQiOiAicmVmcmFpbiIsICJzdWIiOiAiYWRhIiwgImV4cCI6IDIwMDAwMDAwMDB9.FKPWLTjXqImHHr6\
    tr2daOnFPD0AvY-O9fypDtxGRXvKGxOrle6KB_21Wt5mEuO3oFuIEoidF5UI4RP8ZVssIkeBqy5MlPlxCKSbTOc-8Ffe2n\
    ePHjOJx4WzXpJed4N0nb2gMfYj0tVWZf31BESCN5a5MT18EakuZETnSiJhh7PJ1h1YSJeuUCwAmREArJ1GAZht3bQunbs9\
    O-UgRLa3BV9REK784ApSCvxyqeOs4MU5qrK6EuKcMXgndcoGmcLmRekIeDE_NXClB3cjuXpAjKucN6Jf2VlTQ_k1m-uo5u\
    cPCclbFFQs0RkiJ2UzoSOcl8Xu721hIX2-NGYqH8epGKQ";

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Millis {
        Millis(NOW * 1_000)
    }
}

fn pair() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

fn encoded(part: &Value) -> String {
    URL_SAFE_NO_PAD.encode(part.to_string())
}

/// Returns a JWT signed with the issuer's key.
fn signed(header: &Value, claims: &Value) -> String {
    let message = format!("{}.{}", encoded(header), encoded(claims));
    let signature = pair().sign(message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn header() -> Value {
    json!({ "alg": "EdDSA", "kid": "one", "typ": "JWT" })
}

fn claims(subject: &str) -> Value {
    json!({
        "iss": URL,
        "aud": "refrain",
        "sub": subject,
        "exp": NOW + 60,
        "groups": ["ops", "eng"],
        "email_verified": true
    })
}

/// Returns `value` with one member replaced, or removed if `member` is null.
fn with(mut value: Value, name: &str, member: Value) -> Value {
    let members = value.as_object_mut().unwrap();
    if member.is_null() {
        members.remove(name);
    } else {
        members.insert(name.to_owned(), member);
    }
    value
}

fn key_set() -> Vec<u8> {
    let public = URL_SAFE_NO_PAD.encode(pair().public_key());
    json!({ "keys": [
        { "kty": "of a later time", "kid": "new" },
        { "kty": "OKP", "crv": "Ed25519", "kid": "one", "alg": "EdDSA", "use": "sig", "x": public },
        { "kty": "OKP", "crv": "Ed25519", "kid": "sealing", "use": "enc", "x": public },
        { "kty": "OKP", "crv": "Ed25519", "x": public },
        { "kty": "oct", "kid": "secret", "k": public },
        { "kty": "RSA", "kid": "rsa", "n": RSA_MODULUS, "e": "AQAB" },
    ] })
    .to_string()
    .into_bytes()
}

/// Builds a store of principals that share one issuer, each with its required claims.
fn store(principals: &[(&str, &[(&str, Claim)])]) -> PrincipalStore {
    let issuer = Arc::new(Issuer {
        url: URL.to_owned(),
        audience: "refrain".into(),
        ca_file: None,
        jwks_url: None,
        redirect_url: None,
        client_secret_file: None,
        scopes: None,
    });
    let mut configured = Principals::default();
    for (name, claims) in principals {
        let claims = claims.iter().map(|(name, claim)| ((*name).to_owned(), claim.clone()));
        let everything = Grant::unlimited(Permissions::of(&Permission::ALL));
        let entry =
            PrincipalEntry::new(Principal::parse(name).unwrap(), Vec::new(), vec![everything]);
        let sign_on = Some(OidcIdentity {
            issuer: Arc::clone(&issuer),
            claims: claims.collect::<BTreeMap<_, _>>(),
        });
        configured.add(PrincipalEntry { oidc: sign_on, ..entry }).unwrap();
    }
    let store = PrincipalStore::new(configured, Arc::new(FixedClock));
    store.keys().record_fetch(&issuer, Some(IssuerKeys::parse(&key_set()).unwrap()));
    store
}

fn text(text: &str) -> Claim {
    Claim::Text(text.to_owned())
}

fn authenticate(store: &PrincipalStore, token: &str) -> Result<Caller, AuthenticationError> {
    let bearer = Bearer::Token(token.as_bytes());
    store.authenticate(&PresentedCredentials::from_bearer(bearer), false)
}

#[tokio::test]
async fn user_info_verifies_only_the_address_in_the_token() {
    let rule = [("email", text("ada@example.com")), ("email_verified", Claim::Truth(true))];
    let store = store(&[("ada", &rule)]);
    let mut claims = with(claims("ada"), "email", json!("ada@example.com"));
    claims.as_object_mut().unwrap().remove("email_verified");
    let token = signed(&header(), &claims);
    let now = FixedClock.now();
    for (email, is_accepted) in [("ada@example.com", true), ("eve@example.com", false)] {
        let info = json!({ "sub": "ada", "email": email, "email_verified": true });
        let caller = store.authenticate_session(token.as_bytes(), now, info.as_object().unwrap());
        assert_eq!(caller.is_ok(), is_accepted, "{email}");
    }
}

#[tokio::test]
async fn session_ends_with_its_token() {
    let store = store(&[("ada", &[("sub", text("ada"))])]);
    let until = refrain_domain::Millis((NOW + 43_200) * 1_000);
    for (expiry, is_accepted) in [(NOW + 600, true), (NOW - 600, false)] {
        let token = signed(&header(), &with(claims("ada"), "exp", json!(expiry)));
        let caller = store.authenticate_session(token.as_bytes(), until, &serde_json::Map::new());
        assert_eq!(caller.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn valid_jwt_authenticates_matching_principal() {
    let store = store(&[
        ("ada", &[("sub", text("ada"))]),
        ("operators", &[("groups", text("ops")), ("email_verified", Claim::Truth(true))]),
    ]);
    let identify = |claims: &Value| authenticate(&store, &signed(&header(), claims));
    let grace = identify(&claims("grace")).unwrap();
    assert_eq!(grace.principal().as_str(), "operators");
    // The credential identifies the individual user. Two users that map to the same principal have
    // different credentials, whereas two tokens issued to the same user yield the same credential.
    let alan = identify(&claims("alan")).unwrap();
    assert_ne!(grace.credential(), alan.credential());
    let later = with(claims("grace"), "exp", json!(NOW + 3_600));
    assert_eq!(grace.credential(), identify(&later).unwrap().credential());
    assert_ne!(grace.credential(), None);
    assert!(grace.is_authenticated() && grace.overrides_enabled());

    // Claims that match two principals are rejected as ambiguous.
    assert_eq!(identify(&claims("ada")).unwrap_err(), AuthenticationError::Ambiguous);
    let alone = with(claims("ada"), "groups", json!(["eng"]));
    assert_eq!(identify(&alone).unwrap().principal().as_str(), "ada");
    for (name, value) in [
        ("groups", json!("operations")),
        ("groups", json!({ "ops": true })),
        ("groups", json!(null)),
        ("email_verified", json!("true")),
        ("email_verified", json!(false)),
    ] {
        let problem = if value.is_null() { "is missing" } else { "differs" };
        let claims = with(claims("grace"), name, value);
        let error = identify(&claims).unwrap_err();
        let AuthenticationError::ClaimsUnknown { missed } = error else { panic!("{error}") };
        assert_eq!(missed, format!("`{name}` {problem}, `sub` differs"));
    }
}

#[tokio::test]
async fn invalid_header_or_claim_is_rejected() {
    let store = store(&[("ada", &[("sub", text("ada"))])]);
    let rejection =
        |header: &Value, claims: &Value| match authenticate(&store, &signed(header, claims)) {
            Err(AuthenticationError::InvalidJwt(reason)) => reason,
            other => panic!("{header} {claims}: {other:?}"),
        };
    authenticate(&store, &signed(&header(), &claims("ada"))).unwrap();
    for (name, value, reason) in [
        ("alg", json!("none"), JwtError::Algorithm),
        ("alg", json!("HS256"), JwtError::Algorithm),
        ("alg", json!(null), JwtError::Algorithm),
        ("alg", json!("RS256"), JwtError::Signature),
        ("kid", json!("another"), JwtError::Signature),
        ("kid", json!("sealing"), JwtError::Signature),
        ("kid", json!("secret"), JwtError::Signature),
        ("kid", json!(null), JwtError::Signature),
        ("typ", json!("logout+jwt"), JwtError::Kind),
        ("typ", json!("dpop+jwt"), JwtError::Kind),
        ("crit", json!(["exp"]), JwtError::Kind),
    ] {
        let header = with(header(), name, value);
        assert_eq!(rejection(&header, &claims("ada")), reason, "{header}");
    }
    for (name, value, reason) in [
        ("aud", json!("another"), JwtError::Audience),
        ("aud", json!(["another"]), JwtError::Audience),
        ("aud", json!([]), JwtError::Audience),
        ("aud", json!(null), JwtError::Audience),
        ("exp", json!(NOW - 31), JwtError::Expired),
        ("exp", json!((NOW + 60).to_string()), JwtError::Expired),
        ("exp", json!(-1), JwtError::Expired),
        ("exp", json!(null), JwtError::Expired),
        ("nbf", json!(NOW + 31), JwtError::NotYetValid),
        ("nbf", json!("now"), JwtError::NotYetValid),
        ("sub", json!(""), JwtError::Subject),
        ("sub", json!(null), JwtError::Subject),
        ("events", json!({}), JwtError::Kind),
        ("cnf", json!({ "jkt": "x" }), JwtError::SenderConstrained),
        ("iss", json!(null), JwtError::Kind),
    ] {
        let claims = with(claims("ada"), name, value);
        assert_eq!(rejection(&header(), &claims), reason, "{claims}");
    }
    // The following are all accepted: clock skew within the leeway, multiple audiences, and the
    // `at+jwt` token type.
    for (name, value) in
        [("exp", json!(NOW - 29)), ("nbf", json!(NOW + 29)), ("aud", json!(["another", "refrain"]))]
    {
        authenticate(&store, &signed(&header(), &with(claims("ada"), name, value))).unwrap();
    }
    let access = with(header(), "typ", json!("at+JWT"));
    authenticate(&store, &signed(&access, &claims("ada"))).unwrap();
}

#[tokio::test]
async fn tampered_or_foreign_jwt_is_rejected() {
    let store = store(&[("ada", &[("sub", text("ada"))])]);
    let good = signed(&header(), &claims("grace"));
    let (message, signature) = good.rsplit_once('.').unwrap();
    let (head, _) = message.split_once('.').unwrap();
    let forged = format!("{head}.{}.{signature}", encoded(&claims("ada")));
    let rejection = authenticate(&store, &forged).unwrap_err();
    assert_eq!(rejection, JwtError::Signature.into());
    for unsigned in [format!("{message}."), format!("{message}.AAAA")] {
        let rejection = authenticate(&store, &unsigned).unwrap_err();
        assert_eq!(rejection, JwtError::Signature.into());
    }
    let other = with(claims("ada"), "iss", json!("https://issuer.example/"));
    for unknown in [
        signed(&header(), &other),
        format!("{good}.{signature}"),
        message.to_owned(),
        "a.b.c".to_owned(),
        "..".to_owned(),
    ] {
        let rejection = authenticate(&store, &unknown).unwrap_err();
        assert_eq!(rejection, AuthenticationError::TokenUnknown, "{unknown}");
    }
    // A configured access token is matched by its hash, even if it looks like a JWT.
    let mut configured = Principals::default();
    let name = Principal::parse("robot").unwrap();
    let token = TokenHash::of(good.as_bytes());
    configured.add(PrincipalEntry::new(name, vec![token], Vec::new())).unwrap();
    store.replace(configured).unwrap();
    assert_eq!(authenticate(&store, &good).unwrap().principal().as_str(), "robot");
}

#[tokio::test]
async fn rsa_signatures_are_verified() {
    let store = store(&[("ada", &[("sub", text("ada"))])]);
    for token in [BY_RS256, BY_PS256] {
        authenticate(&store, token).unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        let changed = format!("{message}.{}", signature.replacen('a', "b", 1));
        let rejection = authenticate(&store, &changed).unwrap_err();
        assert_eq!(rejection, JwtError::Signature.into());
    }
}

#[tokio::test(start_paused = true)]
async fn key_fetches_are_throttled_and_cached_keys_expire() {
    let store = store(&[("ada", &[("sub", text("ada"))])]);
    let issuer = store.current().issuers().first().cloned().unwrap();
    let good = signed(&header(), &claims("ada"));
    let unknown = signed(&with(header(), "kid", json!("two")), &claims("ada"));
    let unavailable = AuthenticationError::IssuerUnavailable { issuer: URL.to_owned() };
    let advance = |time| tokio::time::advance(time);
    // The keys were just fetched, so an unknown key ID does not trigger another fetch.
    assert_eq!(authenticate(&store, &unknown).unwrap_err(), JwtError::Signature.into());
    advance(crate::limits::MIN_ISSUER_FETCH_INTERVAL).await;
    assert_eq!(authenticate(&store, &unknown).unwrap_err(), unavailable);
    store.keys().wait_for_fetch_request(&issuer).await;
    // The cached keys remain in use while the issuer is unreachable.
    store.keys().record_fetch(&issuer, None);
    store.keys().wait_for_fetch(URL).await;
    authenticate(&store, &good).unwrap();
    assert_eq!(store.keys().unavailable_issuers(), 0);
    advance(crate::limits::ISSUER_KEYS_MAX_AGE).await;
    assert_eq!(store.keys().unavailable_issuers(), 1);
    assert_eq!(authenticate(&store, &good).unwrap_err(), unavailable);
}

#[test]
fn jwk_set_without_usable_key_is_rejected() {
    for bad in
        ["", "[]", "{}", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","kid":"a","k":"AAAA"}]}"#]
    {
        assert!(IssuerKeys::parse(bad.as_bytes()).is_err(), "{bad}");
    }
}

#[test]
fn issuer_urls_require_https_or_loopback() {
    for good in [
        "https://a.example",
        "https://a.example/realms/x",
        "http://127.0.0.1:1/",
        "http://localhost",
    ] {
        assert!(super::is_issuer_url(good), "{good}");
    }
    for bad in [
        "",
        "a.example",
        "http://a.example",
        "https://",
        "https://a@b.example",
        "https://a.example?x=1",
        "ftp://a.example",
    ] {
        assert!(!super::is_issuer_url(bad), "{bad}");
    }
    let issuer = |url: &str| Issuer {
        url: url.to_owned(),
        audience: "refrain".into(),
        ca_file: None,
        jwks_url: None,
        redirect_url: None,
        client_secret_file: None,
        scopes: None,
    };
    assert!(issuer(URL).allows_endpoint("https://keys.example/jwks"));
    assert!(!issuer(URL).allows_endpoint("http://127.0.0.1/jwks"));
    assert!(issuer("http://localhost:1").allows_endpoint("http://127.0.0.1:2/jwks"));
    assert!(issuer(URL).allows_endpoint("https://keys.example/jwks?appid=a@b"));
    assert!(!issuer(URL).allows_endpoint("http://127.0.0.1/jwks?appid=1"));
    for bad in [
        "http://keys.example?@localhost",
        "http://localhost@keys.example/?a",
        "https://keys.example/?a#b",
        "https://keys.example/?a\r\nb",
    ] {
        assert!(!issuer("http://localhost:1").allows_endpoint(bad), "{bad}");
    }
}

#[tokio::test]
async fn nested_claims_and_single_scopes_match() {
    let roles = Claim::Nested([("roles".to_owned(), text("mailer"))].into());
    let store = store(&[
        ("nested", &[("realm", roles)]),
        ("dotted", &[("realm.roles", text("mailer"))]),
        ("reader", &[("scope", text("read"))]),
        ("auditor", &[("scope", text("audit"))]),
        ("writer", &[("scope", text("read write"))]),
        ("entra", &[("scp", text("read"))]),
    ]);
    assert_eq!(store.current().with_several_scopes(), ["writer"]);
    for (name, value, expected) in [
        ("realm", json!({ "roles": ["a", "mailer"] }), Some("nested")),
        ("realm", json!({ "roles": ["a"] }), None),
        ("realm", json!("mailer"), None),
        ("realm.roles", json!("mailer"), Some("dotted")),
        ("realm.roles", json!("a mailer"), None),
        ("scope", json!("email read profile"), Some("reader")),
        ("scope", json!("email read.all"), None),
        ("scope", json!("read write"), Some("writer")),
        ("scope", json!("read audit"), None),
        ("scope", json!("openid write read"), Some("reader")),
        ("scp", json!("email read"), Some("entra")),
    ] {
        let claims = with(claims("ada"), name, value);
        let caller = authenticate(&store, &signed(&header(), &claims)).ok();
        let principal = caller.as_ref().map(|caller| caller.principal().as_str());
        assert_eq!(principal, expected, "{claims}");
    }
}
