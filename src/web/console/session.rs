//! Console sessions. The user's access token is stored in an encrypted cookie that only the
//! cluster's nodes can decrypt.

use std::io::Read as _;

use axum::http::{HeaderMap, HeaderValue, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305,
    aead::{Aead as _, Payload},
};
use cookie::Cookie;
use flate2::{
    Compression,
    read::{DeflateDecoder, DeflateEncoder},
};
use refrain_base::limits;
use refrain_domain::{Millis, derive};
use zeroize::Zeroizing;

/// Name of the session cookie.
pub const SESSION: &str = "refrain_session";

/// Name of the cookie that stores the state of an SSO login in progress.
pub const SSO_LOGIN: &str = "refrain_signing_on";

/// Name of the cookie that selects a role on a demo node. Other nodes have no roles to select.
pub const DEMO_ROLE: &str = "refrain_demo_role";

/// Names of the overflow cookies for a session that does not fit in a single cookie. All three
/// cookies together fit within [`limits::HEADER_BYTES`].
const OVERFLOW_COOKIES: [&str; 2] = ["refrain_session_2", "refrain_session_3"];

/// Prefix that marks a session with a compressed token. Only compressed sessions use overflow
/// cookies.
const COMPRESSED: &str = "~";

/// Maximum length of a compressed session.
const COMPRESSED_BYTES: usize = (1 + OVERFLOW_COOKIES.len()) * limits::MAX_SESSION_COOKIE_BYTES;

/// Maximum length of a token before compression.
const TOKEN_BYTES: usize = 128 << 10;

const KEY_CONTEXT: &[u8] = b"refrain console session 1";

/// The decrypted contents of a cookie.
pub struct CookieContents {
    pub expires_at: Millis,
    /// Time of the SSO login, or `None` for other sign-in methods. An SSO session can stay valid
    /// after its token expires. Other sessions end as soon as the token becomes invalid.
    pub sso_login_at: Option<Millis>,
    pub token: Zeroizing<Vec<u8>>,
}

/// Length in bytes of the nonce that precedes the ciphertext.
const NONCE: usize = 24;

/// The key that encrypts session cookies. The key is derived from the cluster-wide peer key, so
/// every node can decrypt every session.
pub struct SessionKey(XChaCha20Poly1305);

impl SessionKey {
    pub fn derive(peer_key: &[u8; 32]) -> Self {
        let key = derive(peer_key, KEY_CONTEXT);
        Self(XChaCha20Poly1305::new((&*key).into()))
    }

    /// Encrypts `contents` and returns the cookie value, or `None` if the access token is too long.
    /// The nonce must never be reused.
    ///
    /// A long JWT is compressed instead of being reduced to its claims, because the issuer's
    /// signature is needed to prevent forged sessions. The cookie's encryption key is derived from
    /// the peer key, which defaults to the token key if `peer_key_file` is not set. Gates have the
    /// token key, so a gate could encrypt its own cookie, but it cannot forge the issuer's
    /// signature.
    pub fn seal(
        &self,
        cookie: &str,
        contents: &CookieContents,
        nonce: [u8; NONCE],
    ) -> Option<String> {
        let sso_login_at = contents.sso_login_at.unwrap_or(Millis(0));
        let times = [contents.expires_at, sso_login_at].map(|time| time.0.to_be_bytes());
        let encrypt = |prefix: &str, token: &[u8], max: usize| {
            let plain = Zeroizing::new([times.as_flattened(), token].concat());
            let aad = [prefix, cookie].concat();
            let sealed = self.0.encrypt((&nonce).into(), payload(&aad, &plain));
            let value = URL_SAFE_NO_PAD.encode([&nonce[..], &sealed.ok()?].concat());
            Some([prefix, &value].concat()).filter(|value| value.len() <= max)
        };
        // Both attempts can safely use the same nonce, because at most one ciphertext is returned.
        encrypt("", &contents.token, limits::MAX_SESSION_COOKIE_BYTES).or_else(|| {
            let compressed = (cookie == SESSION).then(|| compress(&contents.token))??;
            encrypt(COMPRESSED, &compressed, COMPRESSED_BYTES)
        })
    }

    /// Decrypts `value`, the value of the cookie named `cookie`. Returns `None` if the cookie has
    /// expired or was not encrypted with this key.
    pub fn open(&self, cookie: &str, value: &str, now: Millis) -> Option<CookieContents> {
        if value.len() > COMPRESSED_BYTES {
            return None;
        }
        let compressed = value.strip_prefix(COMPRESSED);
        let aad = [compressed.map_or("", |_| COMPRESSED), cookie].concat();
        let bytes = URL_SAFE_NO_PAD.decode(compressed.unwrap_or(value)).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE>()?;
        let plaintext = self.0.decrypt(nonce.into(), payload(&aad, sealed)).ok()?;
        let plaintext = Zeroizing::new(plaintext);
        let (expires_at, rest) = plaintext.split_first_chunk::<8>()?;
        let (sso_login_at, token) = rest.split_first_chunk::<8>()?;
        let [expires_at, sso_login_at] =
            [expires_at, sso_login_at].map(|time| Millis(u64::from_be_bytes(*time)));
        let token = match compressed {
            Some(_) => decompress(token)?,
            None => Zeroizing::new(token.to_vec()),
        };
        (now < expires_at).then(|| CookieContents {
            expires_at,
            sso_login_at: (sso_login_at > Millis(0)).then_some(sso_login_at),
            token,
        })
    }
}

/// Compresses a JWT with DEFLATE, after reordering its parts to `header.signature.claims`. The
/// claims are base64-decoded first, because JSON compresses better than base64.
fn compress(token: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let [header, claims, signature] = three_parts(token).filter(|_| token.len() <= TOKEN_BYTES)?;
    let claims = Zeroizing::new(URL_SAFE_NO_PAD.decode(claims).ok()?);
    let plain = Zeroizing::new([header, signature, &claims].join(&b'.'));
    let mut compressed = Zeroizing::new(Vec::new());
    let mut encoder = DeflateEncoder::new(&plain[..], Compression::best());
    encoder.read_to_end(&mut compressed).ok()?;
    Some(compressed)
}

fn decompress(compressed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut plain = Zeroizing::new(Vec::new());
    let mut decoder = DeflateDecoder::new(compressed).take(TOKEN_BYTES as u64);
    decoder.read_to_end(&mut plain).ok()?;
    let [header, signature, claims] = three_parts(&plain)?;
    let claims = Zeroizing::new(URL_SAFE_NO_PAD.encode(claims));
    let token = [header, claims.as_bytes(), signature].join(&b'.');
    Some(Zeroizing::new(token))
}

/// Splits at the first two dots.
fn three_parts(text: &[u8]) -> Option<[&[u8]; 3]> {
    let mut parts = text.splitn(3, |byte| *byte == b'.');
    Some([parts.next()?, parts.next()?, parts.next()?])
}

/// Uses the cookie name as associated data, so that a value cannot be replayed in a different
/// cookie.
fn payload<'a>(cookie: &'a str, msg: &'a [u8]) -> Payload<'a, 'a> {
    Payload { msg, aad: cookie.as_bytes() }
}

/// Returns the value of the named request cookie, if present.
pub fn cookie_value<'a>(headers: &'a HeaderMap, cookie: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(Cookie::split_parse).flatten().find(|sent| sent.name() == cookie)?.value_raw()
}

/// Returns the session cookie's value, joined with its overflow cookies.
pub fn session_value(headers: &HeaderMap) -> Option<String> {
    let mut value = cookie_value(headers, SESSION)?.to_owned();
    if value.starts_with(COMPRESSED) {
        value.extend(OVERFLOW_COOKIES.iter().filter_map(|name| cookie_value(headers, name)));
    }
    Some(value)
}

/// Returns the `Set-Cookie` headers that store `value`, or that delete the cookie if `value` is
/// empty. For the session cookie, also replaces or deletes the overflow cookies.
pub fn set(cookie: &str, mut value: &str, encrypted: bool) -> impl Iterator<Item = HeaderValue> {
    let overflow = OVERFLOW_COOKIES.into_iter().filter(move |_| cookie == SESSION);
    [cookie].into_iter().chain(overflow).filter_map(move |name| {
        let (part, rest) =
            value.split_at_checked(limits::MAX_SESSION_COOKIE_BYTES).unwrap_or((value, ""));
        value = rest;
        set_one(name, part, encrypted)
    })
}

fn set_one(cookie: &str, value: &str, encrypted: bool) -> Option<HeaderValue> {
    let seconds = if value.is_empty() { 0 } else { limits::SESSION_TTL_MS / 1_000 };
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
    fn session_rejects_expiry_wrong_key_and_tampering() {
        let key = SessionKey::derive(&[7; 32]);
        let expires_at = Millis(10_000);
        let contents = |token: &[u8]| CookieContents {
            expires_at,
            sso_login_at: None,
            token: Zeroizing::new(token.to_vec()),
        };
        let value = key.seal(SESSION, &contents(b"a token"), [1; NONCE]).unwrap();
        assert!(!value.contains("token"));
        let opened = |key: &SessionKey, value: &str, now| {
            let contents = key.open(SESSION, value, Millis(now));
            contents.map(|contents| contents.token.to_vec())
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
        for wrong in ["", "A", &"A".repeat(limits::MAX_SESSION_COOKIE_BYTES + 1)] {
            assert_eq!(opened(&key, wrong, 0), None);
        }
        let long = vec![b'a'; limits::MAX_SESSION_COOKIE_BYTES];
        assert_eq!(key.seal(SESSION, &contents(&long), [1; NONCE]), None);
        let other = key.open(SSO_LOGIN, &value, Millis(0));
        assert!(other.is_none(), "a session must not decrypt under another cookie name");
    }

    #[test]
    fn long_jwt_round_trips_through_cookies() {
        let key = SessionKey::derive(&[7; 32]);
        for (groups, cookies) in [(10, 1), (80, 1), (200, 2), (350, 3)] {
            let group = |number: u32| hex::encode(&derive(&[0; 32], &number.to_be_bytes())[..16]);
            let claims = serde_json::json!({ "a.b": (0..groups).map(group).collect::<Vec<_>>() });
            let token = format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims.to_string()));
            let contents = CookieContents {
                expires_at: Millis(1),
                sso_login_at: None,
                token: Zeroizing::new(token.into_bytes()),
            };
            let value = key.seal(SESSION, &contents, [1; NONCE]).unwrap();
            let mut headers = HeaderMap::new();
            for header in set(SESSION, &value, true) {
                let pair = header.to_str().unwrap().split(';').next().unwrap();
                if !pair.ends_with('=') {
                    headers.append(header::COOKIE, pair.parse().unwrap());
                }
            }
            assert_eq!(headers.len(), cookies, "{groups}");
            let opened = key.open(SESSION, &session_value(&headers).unwrap(), Millis(0));
            assert_eq!(opened.unwrap().token, contents.token);
            assert!(key.open(SESSION, &value[1..], Millis(0)).is_none());
        }
    }

    #[test]
    fn cookie_is_found_among_other_cookies() {
        let mut headers = HeaderMap::new();
        assert_eq!(cookie_value(&headers, SESSION), None);
        let others = "refrain_sessions=no; a=b";
        headers.append(header::COOKIE, HeaderValue::from_static(others));
        assert_eq!(cookie_value(&headers, SESSION), None);
        let own = "c=d;refrain_session=value; e=f";
        headers.append(header::COOKIE, HeaderValue::from_static(own));
        assert_eq!(cookie_value(&headers, SESSION), Some("value"));
    }
}
