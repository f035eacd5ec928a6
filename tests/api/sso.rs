//! Authentication with OIDC tokens, using a mock issuer on loopback.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use refrain::node::{
    auth::{Claim, Issuer, OidcIdentity, Permission, PrincipalEntry},
    domain::Principal,
};
use test_support::{
    builders::{check_request, with_token},
    http::send_raw,
    issuer::{MockIssuer, Options, REDIRECT_URI, SUBJECT},
};
use tonic::Code;

use super::{
    principals::grant,
    support::{Node, assert_rejected},
};

/// Starts a node that grants `check` to tokens from `provider` with the given subject.
async fn node_for(provider: &MockIssuer, subject: &str) -> Node {
    let issuer = Arc::new(Issuer {
        url: provider.url.clone(),
        audience: "refrain".into(),
        ca_file: None,
        jwks_url: None,
        redirect_url: Some(REDIRECT_URI.to_owned()),
        client_secret_file: Some(provider.secret.path().to_owned()),
        scopes: None,
    });
    let grants = vec![grant(&[Permission::Check], None, None)];
    let entry = PrincipalEntry::new(Principal::parse("mailer").expect("name"), Vec::new(), grants);
    let claims = BTreeMap::from([("sub".to_owned(), Claim::Text(subject.to_owned()))]);
    let sign_on = Some(OidcIdentity { issuer, claims });
    let entry = PrincipalEntry { oidc: sign_on, ..entry };
    Node::start_with(|config| config.principals.add(entry).expect("principal")).await
}

const POD: &str = "system:serviceaccount:prod:mailer";

#[tokio::test]
async fn service_account_token_works_across_key_rotation() {
    let provider = MockIssuer::start(Options::default()).await;
    let node = node_for(&provider, POD).await;
    let check = async |token: String| {
        let request = check_request("ada@example.com", "sale");
        node.decisions().check(with_token(&token, request)).await
    };
    // The first call may arrive before the node has fetched the issuer's keys.
    check(provider.token(POD)).await.expect("known");
    let other = check(provider.token("system:serviceaccount:test:mailer")).await;
    assert_rejected(other, Code::Unauthenticated, "UNAUTHENTICATED");
    assert_rejected(check("a.b.c".to_owned()).await, Code::Unauthenticated, "UNAUTHENTICATED");

    provider.rotate("second");
    // A token signed with an unknown key makes the node refetch the issuer's keys after a delay.
    while check(provider.token(POD)).await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The keys were fetched only twice, regardless of the number of calls.
    assert_eq!(provider.jwks_requests.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn insecure_jwks_url_is_not_fetched() {
    let provider = MockIssuer::start(Options::default()).await;
    // The node must not fetch keys from a URL that is neither HTTPS nor loopback.
    *provider.jwks_uri.lock().expect("address") = "http://keys.example/keys".to_owned();
    let node = node_for(&provider, POD).await;
    let request = with_token(&provider.token(POD), check_request("ada@example.com", "sale"));
    let response = node.decisions().check(request).await;
    assert_rejected(response, Code::Unavailable, "ISSUER_AWAY");
    assert_eq!(provider.jwks_requests.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn console_sso_login_succeeds_and_rejects_forged_callbacks() {
    let provider = MockIssuer::start(Options::default()).await;
    let node = node_for(&provider, SUBJECT).await;
    let get = async |path: &str, cookies: &str| {
        let headers = format!("Cookie: {cookies}\r\n");
        send_raw(&node, "GET", path, &headers, &[]).await
    };
    let after = |text: &str, before: &str| {
        let (_, rest) = text.split_once(before).expect(before);
        rest.split(['"', '&', ';', '\r', '\n']).next().unwrap_or_default().to_owned()
    };
    let page = get("/console/person", "").await;
    page.assert_contains("Sign in with 127.0.0.1");
    let login_path = format!("/console/sign-on?issuer={}&next=/console/person", provider.url);
    let redirect = get(&login_path, "").await;
    assert!(
        redirect.head.contains(&format!("location: {}/sign-in?", provider.url)),
        "{}",
        redirect.head
    );
    let state = after(&redirect.head, "state=");
    let challenge = after(&redirect.head, "code_challenge=");
    let code = format!("{challenge}~{}", after(&redirect.head, "nonce="));
    let login_cookie =
        format!("refrain_signing_on={}", after(&redirect.head, "refrain_signing_on="));
    let callback = format!("/console/signed-on?code={code}&state={state}");

    // The callback is rejected if the login cookie is missing, the state, code or nonce is wrong,
    // or the issuer reports an error.
    for (path, cookies) in [
        (&*callback, ""),
        (&format!("/console/signed-on?code={code}&state=other"), &login_cookie),
        (&format!("/console/signed-on?code=other&state={state}"), &login_cookie),
        (&format!("/console/signed-on?code={challenge}~other&state={state}"), &login_cookie),
        (&format!("/console/signed-on?error=access_denied&state={state}"), &login_cookie),
    ] {
        let rejected = get(path, cookies).await;
        assert_eq!(rejected.status, 401, "{path}");
        assert!(!rejected.head.contains("refrain_session"), "{path}");
    }

    let welcome = get(&callback, &login_cookie).await;
    welcome.assert_header("location", "/console/person");
    let session = format!("refrain_session={}", after(&welcome.head, "refrain_session="));
    let page = get("/console/person", &session).await;
    assert_eq!(page.status, 200);
    assert!(page.body.contains("mailer") && page.body.contains("Sign out"));
    // The login cookie is not accepted as a session cookie.
    let forged = login_cookie.replace("refrain_signing_on", "refrain_session");
    assert_eq!(get("/console/person", &forged).await.status, 401);
}
