//! SSO login using the OIDC authorization code flow with PKCE (OIDC Core 1.0, section 3.1).

use std::{fs, sync::Arc};

use anyhow::{Context as _, ensure};
use axum::{extract::State, response::Response};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use form_urlencoded::byte_serialize;
use refrain_auth::{AuthenticationError, unverified_claim};
use refrain_base::{
    limits::{SESSION_TTL_MS, SSO_LOGIN_TTL_MS},
    redact,
};
use refrain_domain::Millis;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{
    components::{self, with_query},
    session::{self, CookieContents, SSO_LOGIN},
    sign_in::{sign_in_failed, sign_in_page, start_session, with_cookie},
    sso_issuer::{call_issuer, configuration, find_issuer},
    sso_session,
};
use crate::{WebState, fields::Fields};

/// Login state that is stored in a cookie until the provider redirects back.
#[derive(Serialize, Deserialize)]
struct PendingLogin {
    issuer: String,
    /// PKCE code verifier (RFC 7636). Ensures that only the browser that started the login can
    /// redeem the code.
    verifier: String,
    next: String,
}

impl PendingLogin {
    /// Returns the value that ties an ID token to this login.
    fn nonce(&self) -> String {
        digest(&format!("nonce {}", self.verifier))
    }
}

/// Starts a login by redirecting to the issuer's authorization endpoint.
pub async fn begin(State(web): State<WebState>, fields: Fields) -> Response {
    let next = fields.get("next");
    match redirect_to_issuer(&web, fields.get("issuer"), next).await {
        Ok(redirect) => redirect,
        Err(error) => sso_unavailable(&web, &error, next),
    }
}

async fn redirect_to_issuer(web: &WebState, issuer: &str, next: &str) -> anyhow::Result<Response> {
    let (issuer, redirect_url) = find_issuer(web, issuer)?;
    let url = {
        let issuer = Arc::clone(&issuer);
        let discovered = call_issuer(web, move || configuration(&issuer)).await?;
        discovered.1.authorization_endpoint
    };
    let url = url.context("the issuer's discovery document has no `authorization_endpoint`")?;
    ensure!(issuer.allows_endpoint(&url), "the issuer's `authorization_endpoint` must use HTTPS");
    let mut random = [0; 32 + 24];
    web.parts().entropy.fill(&mut random);
    let (verifier, nonce) = random.split_at(32);
    let login = PendingLogin {
        issuer: issuer.url.clone(),
        verifier: URL_SAFE_NO_PAD.encode(verifier),
        next: next.to_owned(),
    };
    let Millis(now) = web.parts().clock.now();
    let contents = CookieContents {
        expires_at: Millis(now + SSO_LOGIN_TTL_MS),
        sso_login_at: None,
        token: Zeroizing::new(serde_json::to_vec(&login)?),
    };
    let nonce = nonce.try_into()?;
    let cookie = web.shared.session.seal(SSO_LOGIN, &contents, nonce);
    let cookie = cookie.context("the return URL is too long")?;
    let fields = [
        ("response_type", "code"),
        ("client_id", &*issuer.audience.client_id),
        ("redirect_uri", &*redirect_url),
        ("scope", &*issuer.scope()),
        ("state", &*digest(&cookie)),
        ("nonce", &*login.nonce()),
        ("code_challenge", &*digest(&login.verifier)),
        ("code_challenge_method", "S256"),
    ];
    let redirect = components::see_other(&with_query(&url, &fields));
    Ok(with_cookie(redirect, SSO_LOGIN, &cookie, is_encrypted(&redirect_url)))
}

/// Handles the redirect back from the issuer.
pub async fn callback(
    State(web): State<WebState>,
    headers: axum::http::HeaderMap,
    fields: Fields,
) -> Response {
    let parts = web.parts();
    let now = parts.clock.now();
    let cookie = session::cookie_value(&headers, SSO_LOGIN);
    // `state` must match this browser's cookie, to prevent login CSRF.
    let matching = cookie.filter(|value| digest(value) == fields.get("state"));
    let contents = matching.and_then(|value| web.shared.session.open(SSO_LOGIN, value, now));
    let login =
        contents.and_then(|contents| serde_json::from_slice::<PendingLogin>(&contents.token).ok());
    let Some(login) = login else {
        let message =
            "This sign-in attempt has expired or was started in another browser. Try again.";
        return sign_in_page(&web, Some(message), "/console");
    };
    if fields.has("error") {
        let message = [fields.get("error"), fields.get("error_description")].join(" ");
        let message = format!("Your identity provider rejected the sign-in: {}", message.trim());
        return sign_in_page(&web, Some(&message), &login.next);
    }
    let (tokens, encrypted) = match exchange_code(&web, &login, fields.get("code").to_owned()).await
    {
        Ok(exchanged) => exchanged,
        Err(error) => return sso_unavailable(&web, &error, &login.next),
    };
    let until = Millis(now.0 + SESSION_TTL_MS);
    let response =
        match sso_session::start(&web, &tokens.id_token, &tokens.access_token, until).await {
            Ok(token) => start_session(&web, &token, Some(now), &login.next, encrypted),
            Err(error) => {
                let why = match &error {
                    AuthenticationError::ClaimsUnknown { missed } => {
                        format!("the claims match no principal: {missed}")
                    }
                    error => error.to_string(),
                };
                tracing::warn!(why, "SSO login failed");
                sign_in_failed(&web, error, &login.next)
            }
        };
    with_cookie(response, SSO_LOGIN, "", encrypted)
}

/// The response of the token endpoint.
#[derive(Deserialize)]
struct TokenResponse {
    id_token: String,
    #[serde(default)]
    access_token: String,
}

/// Exchanges an authorization code for tokens. Also returns whether the console's redirect URL uses
/// HTTPS.
async fn exchange_code(
    web: &WebState,
    login: &PendingLogin,
    code: String,
) -> anyhow::Result<(TokenResponse, bool)> {
    let (issuer, redirect_url) = find_issuer(web, &login.issuer)?;
    let encrypted = is_encrypted(&redirect_url);
    let verifier = login.verifier.clone();
    let tokens = call_issuer(web, move || {
        let (http, configuration) = configuration(&issuer)?;
        let url = configuration.token_endpoint.as_deref();
        let url = url.context("the issuer's discovery document has no `token_endpoint`")?;
        ensure!(issuer.allows_endpoint(url), "the issuer's `token_endpoint` must use HTTPS");
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", &*code),
            ("redirect_uri", &*redirect_url),
            ("code_verifier", &*verifier),
        ];
        let secret = match &issuer.client_secret_file {
            None => None,
            Some(file) => {
                let secret = fs::read_to_string(file).map(Zeroizing::new);
                Some(secret.with_context(|| {
                    format!("cannot read `client_secret_file` {}", redact::path(file))
                })?)
            }
        };
        let secret = secret.as_ref().map(|secret| secret.trim());
        let mut basic = None;
        match secret {
            // See RFC 6749, sections 2.3.1 and 4.1.3. Okta treats a `client_id` in the form as a
            // second credential and rejects the request.
            Some(secret) if !configuration.requires_secret_in_form() => {
                let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
                let pair = format!("{}:{}", encoded(&issuer.audience.client_id), encoded(secret));
                basic = Some(Zeroizing::new(format!("Basic {}", STANDARD.encode(pair))));
            }
            _ => {
                form.push(("client_id", &*issuer.audience.client_id));
                form.extend(secret.map(|secret| ("client_secret", secret)));
            }
        }
        let basic = basic.as_deref().map(String::as_str);
        let secrets = [Some(&*code), Some(&*verifier), secret, basic];
        let secrets: Vec<&str> = secrets.into_iter().flatten().collect();
        let response = http.post_redacting(url, basic, &form, &secrets)?;
        // The parser's error could quote the body, which contains tokens.
        let response = serde_json::from_slice::<TokenResponse>(&response).ok();
        response.context(
            "the token response has no `id_token`; enable the `openid` scope for this client in \
             the identity provider",
        )
    });
    let tokens = tokens.await?;
    ensure!(
        unverified_claim(tokens.id_token.as_bytes(), "nonce") == Some(login.nonce()),
        "the ID token does not have the `nonce` of this login"
    );
    Ok((tokens, encrypted))
}

/// Logs an SSO error and shows a generic message. The details are not displayed because the user is
/// unauthenticated.
fn sso_unavailable(web: &WebState, error: &anyhow::Error, next: &str) -> Response {
    tracing::warn!(why = format!("{error:#}"), "SSO login failed");
    let message = "SSO is currently unavailable. Try again, or sign in with an access token. \
         Administrators can find details in the node's log.";
    sign_in_page(web, Some(message), next)
}

fn digest(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

fn is_encrypted(url: &str) -> bool {
    url.starts_with("https:")
}
