//! Authenticates an SSO session by its ID token or, if that matches no principal, also by the
//! claims from the issuer's `UserInfo` endpoint.
//!
//! Those claims are not signed, and anyone with the cookie's key could forge them. The cookie
//! therefore has the access token, with which each node fetches and caches the claims itself.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use anyhow::{Context as _, anyhow, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_auth::{AuthenticationError, Caller, unverified_claim};
use refrain_base::ignore_poison;
use refrain_domain::Millis;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::sso_issuer::{call_issuer, configuration, find_issuer};
use crate::WebState;

/// Maximum number of sessions whose claims a node caches.
const MAX_CACHED: usize = 1_000;

/// Maximum size of a user's claims.
const MAX_CLAIMS_BYTES: usize = 64 << 10;

type Claims = Arc<Map<String, Value>>;

/// The claims and the end of each session, by the hash of its tokens.
#[derive(Default)]
pub struct UserInfoCache(Mutex<HashMap<[u8; 32], (Claims, Millis)>>);

/// Authenticates a login, and returns the tokens for its cookie: the ID token, preceded by the
/// encoded access token and a space if that is needed.
pub async fn start(
    web: &WebState,
    id_token: &str,
    access_token: &str,
    until: Millis,
) -> Result<Zeroizing<Vec<u8>>, AuthenticationError> {
    let mut tokens = Zeroizing::new(id_token.as_bytes().to_vec());
    let mut result = resume(web, &tokens, until).await;
    if matches!(result, Err(AuthenticationError::ClaimsUnknown { .. })) {
        tokens = format!("{} {id_token}", URL_SAFE_NO_PAD.encode(access_token)).into_bytes().into();
        result = resume(web, &tokens, until).await;
    }
    result.map(|_| tokens)
}

/// Authenticates the tokens of a cookie.
pub async fn resume(
    web: &WebState,
    tokens: &[u8],
    until: Millis,
) -> Result<Caller, AuthenticationError> {
    let principals = &web.parts().principals;
    let mut parts = tokens.rsplit(|byte| *byte == b' ');
    let id_token = parts.next().unwrap_or_default();
    principals.wait_for_key(id_token).await;
    let result = principals.authenticate_session(id_token, until, &Map::new());
    let (Err(AuthenticationError::ClaimsUnknown { .. }), Some(access_token)) =
        (&result, parts.next())
    else {
        return result;
    };
    let (cache, key) = (&web.shared.user_info, Sha256::digest(tokens).into());
    let issuer = unverified_claim(id_token, "iss").unwrap_or_default();
    let claims = if let Some(claims) = cache.get(&key) {
        claims
    } else {
        let warn = |error: &anyhow::Error| {
            tracing::warn!(why = format!("{error:#}"), "cannot read the user's claims");
        };
        let response = fetch(web, &issuer, access_token).await.inspect_err(warn);
        let response = response.map_err(|_| AuthenticationError::IssuerUnavailable { issuer })?;
        match response.and_then(|body| parse(&body, id_token)).inspect_err(warn) {
            Ok(claims) => claims,
            Err(_) => return result,
        }
    };
    let caller = principals.authenticate_session(id_token, until, &claims)?;
    cache.insert(key, claims, until);
    Ok(caller)
}

/// Requests a user's claims. The outer error is an outage, and the inner one is permanent.
async fn fetch(
    web: &WebState,
    issuer: &str,
    access_token: &[u8],
) -> anyhow::Result<anyhow::Result<Vec<u8>>> {
    let (issuer, _) = find_issuer(web, issuer)?;
    let access_token = Zeroizing::new(String::from_utf8(URL_SAFE_NO_PAD.decode(access_token)?)?);
    let response = call_issuer(web, move || {
        let (http, configuration) = configuration(&issuer)?;
        match configuration.userinfo_endpoint.filter(|url| issuer.allows_endpoint(url)) {
            Some(url) => http.get_with_token(&url, &access_token),
            None => Ok(Err(anyhow!("the issuer has no `userinfo_endpoint` that uses HTTPS"))),
        }
    });
    response.await
}

fn parse(response: &[u8], id_token: &[u8]) -> anyhow::Result<Claims> {
    ensure!(response.len() <= MAX_CLAIMS_BYTES, "the UserInfo response is too large");
    // The parser's error could quote a claim.
    let claims: Option<Map<String, Value>> = serde_json::from_slice(response).ok();
    let claims =
        claims.context("the UserInfo response is not a JSON object; turn off its signing")?;
    ensure!(
        claims.get("sub").and_then(Value::as_str) == unverified_claim(id_token, "sub").as_deref(),
        "the UserInfo response has a different `sub` from the ID token"
    );
    Ok(Arc::new(claims))
}

impl UserInfoCache {
    fn get(&self, key: &[u8; 32]) -> Option<Claims> {
        ignore_poison(self.0.lock()).get(key).map(|(claims, _)| Arc::clone(claims))
    }

    /// Evicts the session that ends first if the cache is full.
    fn insert(&self, key: [u8; 32], claims: Claims, end: Millis) {
        let mut sessions = ignore_poison(self.0.lock());
        sessions.insert(key, (claims, end));
        if sessions.len() > MAX_CACHED
            && let Some((&first, _)) = sessions.iter().min_by_key(|(_, (_, end))| *end)
        {
            sessions.remove(&first);
        }
    }
}
