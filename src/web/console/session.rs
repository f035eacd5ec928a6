//! A session: the token that somebody has signed in with, in a cookie that only the cluster's nodes can read.

use axum::http::{HeaderMap, HeaderValue, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305,
    aead::{Aead as _, Payload},
};
use refrain_base::limits;
use refrain_domain::{Millis, derive};
use zeroize::Zeroizing;

/// The cookie of a session.
pub const SESSION: &str = "refrain_session";

/// The cookie of somebody who is at the company's sign-on.
pub const SIGNING_ON: &str = "refrain_signing_on";

const USE_OF_KEY: &[u8] = b"refrain console session 1";

/// What a cookie holds.
pub struct Held {
    pub until: Millis,
    /// When an issuer's sign-on has proven it: then the token itself may have expired. Without, it has to be good by itself.
    pub signed_on: Option<Millis>,
    pub token: Zeroizing<Vec<u8>>,
}

/// Bytes of the nonce before the sealed part.
const NONCE: usize = 24;

/// Seals sessions. It follows from the token key, so that every node opens the sessions of any.
pub struct SessionKey(XChaCha20Poly1305);

impl SessionKey {
    pub fn derive(token_key: &[u8; 32]) -> Self {
        let key = derive(token_key, USE_OF_KEY);
        Self(XChaCha20Poly1305::new((&*key).into()))
    }

    /// The value of the cookie of this name. The nonce must never be used twice. `None` if the token is too long for a cookie.
    pub fn seal(&self, cookie: &str, held: &Held, nonce: [u8; NONCE]) -> Option<String> {
        let signed_on = held.signed_on.unwrap_or(Millis(0));
        let times = [held.until, signed_on].map(|it| it.0.to_be_bytes());
        let said = Zeroizing::new([times.as_flattened(), &held.token].concat());
        let sealed = self.0.encrypt((&nonce).into(), payload(cookie, &said));
        let sealed = sealed.ok()?;
        let value = URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat());
        (value.len() <= limits::SESSION_BYTES).then_some(value)
    }

    /// What the cookie of this name holds, unless that is over or none of this cluster's.
    pub fn open(&self, cookie: &str, value: &str, now: Millis) -> Option<Held> {
        if value.len() > limits::SESSION_BYTES {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(value).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE>()?;
        let said = self.0.decrypt(nonce.into(), payload(cookie, sealed)).ok()?;
        let said = Zeroizing::new(said);
        let (until, rest) = said.split_first_chunk::<8>()?;
        let (signed_on, token) = rest.split_first_chunk::<8>()?;
        let [until, signed_on] = [until, signed_on].map(|it| Millis(u64::from_be_bytes(*it)));
        (now < until).then(|| Held {
            until,
            signed_on: (signed_on > Millis(0)).then_some(signed_on),
            token: Zeroizing::new(token.to_vec()),
        })
    }
}

/// One cookie is never taken for the other.
fn payload<'a>(cookie: &'a str, msg: &'a [u8]) -> Payload<'a, 'a> {
    Payload {
        msg,
        aad: cookie.as_bytes(),
    }
}

/// The value of a cookie, if the browser sent it.
pub fn sent<'a>(headers: &'a HeaderMap, cookie: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter();
    let mut pairs = cookies
        .filter_map(|it| it.to_str().ok())
        .flat_map(|it| it.split(';'));
    pairs.find_map(|pair| pair.trim().strip_prefix(cookie)?.strip_prefix('='))
}

/// Has the browser keep a cookie for the console's pages alone, or with an empty value forget it.
pub fn set(cookie: &str, value: &str, encrypted: bool) -> Option<HeaderValue> {
    let seconds = if value.is_empty() {
        0
    } else {
        limits::SESSION_MS / 1_000
    };
    let secure = if encrypted { "; Secure" } else { "" };
    let cookie = format!(
        "{cookie}={value}; Path=/console; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"
    );
    HeaderValue::from_str(&cookie).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_opened_until_it_ends_by_its_own_cluster_alone() {
        let key = SessionKey::derive(&[7; 32]);
        let until = Millis(10_000);
        let held = |token: &[u8]| Held {
            until,
            signed_on: None,
            token: Zeroizing::new(token.to_vec()),
        };
        let value = key.seal(SESSION, &held(b"a token"), [1; NONCE]).unwrap();
        assert!(!value.contains("token"));
        let opened = |key: &SessionKey, value: &str, now| {
            let held = key.open(SESSION, value, Millis(now));
            held.map(|it| it.token.to_vec())
        };
        assert_eq!(opened(&key, &value, 9_999), Some(b"a token".to_vec()));
        assert_eq!(opened(&key, &value, 10_000), None);
        assert_eq!(opened(&SessionKey::derive(&[8; 32]), &value, 0), None);
        for at in 0..value.len() {
            let mut forged = value.clone().into_bytes();
            forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
            let forged = String::from_utf8(forged).unwrap();
            assert_eq!(opened(&key, &forged, 0), None, "{at}");
        }
        for wrong in ["", "A", &"A".repeat(limits::SESSION_BYTES + 1)] {
            assert_eq!(opened(&key, wrong, 0), None);
        }
        let long = vec![b'a'; limits::SESSION_BYTES];
        assert_eq!(key.seal(SESSION, &held(&long), [1; NONCE]), None);
        let other = key.open(SIGNING_ON, &value, Millis(0));
        assert!(other.is_none(), "one cookie is never the other");
    }

    #[test]
    fn the_cookie_is_found_among_others() {
        let mut headers = HeaderMap::new();
        assert_eq!(sent(&headers, SESSION), None);
        let others = "refrain_sessions=no; a=b";
        headers.append(header::COOKIE, HeaderValue::from_static(others));
        assert_eq!(sent(&headers, SESSION), None);
        let own = "c=d;refrain_session=value; e=f";
        headers.append(header::COOKIE, HeaderValue::from_static(own));
        assert_eq!(sent(&headers, SESSION), Some("value"));
    }
}
