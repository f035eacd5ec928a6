//! Subject tokens: keyed hashes that replace identifiers at the API boundary, so that raw
//! identifiers are never stored.

use std::fmt;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::names::{IdentifierType, Namespace};
use super::rejection::Rejection;
use crate::limits;

/// The generation of the first token key. Each future key rotation will increment the generation.
const FIRST_GENERATION: u16 = 1;

/// The stored form of an identifier: the key generation and the first 16 bytes of an HMAC. A token
/// is still personal data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token {
    pub generation: u16,
    pub bytes: [u8; 16],
}

/// The same person's tokens in other namespaces, grouped by namespace.
pub type TokensByNamespace = Vec<(Namespace, Vec<SubjectToken>)>;

/// A token together with its identifier type.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubjectToken {
    pub identifier_type: IdentifierType,
    pub token: Token,
    /// The token for the same identifier in the parent namespace, encoded as the parent's index
    /// (big-endian) followed by the token bytes. `None` if no parent was known when this token was
    /// created.
    ///
    /// Below feature level 17, this field is not stored in preference events.
    pub parent_token: Option<[u8; 18]>,
    pub role: TokenRole,
    /// The last ten digits of a phone number that a write may link.
    pub suffix: Option<Box<Suffix>>,
}

/// The tokens of a phone number's last ten digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Suffix {
    /// The number's calling code, or 0 if it is unknown.
    pub calling_code: u16,
    pub token: [u8; 16],
    /// The token in the parent namespace.
    pub parent_token: Option<[u8; 16]>,
}

/// The role of a token. One identifier can have several tokens: a primary token, optionally
/// followed by others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum TokenRole {
    /// The token of the identifier's canonical form.
    #[default]
    Primary,
    /// An alternative hash of the same identifier as the preceding primary token, as computed by an
    /// earlier version or another system. Lookups merge the records of both tokens.
    Alternate,
    /// A token that may stand for the same identifier or for someone else's, such as the last
    /// digits of a phone number, or an ID without its leading zeros. Lookups consider only its
    /// opt-outs, and writes do not use it.
    Ambiguous,
    /// A token for the same value under another name of its type. Lookups consider only its
    /// opt-outs, so that adding an alias never allows anyone. Writes treat it as an alternate.
    Alias,
}

impl TokenRole {
    /// Returns whether lookups ignore the token's opt-ins and region.
    pub fn only_denies(self) -> bool {
        matches!(self, Self::Ambiguous | Self::Alias)
    }

    /// Returns the role of another spelling of a token with this role.
    pub(crate) fn of_other_spelling(self) -> Self {
        if self == Self::Alias { self } else { Self::Alternate }
    }
}

impl SubjectToken {
    pub fn new(identifier_type: IdentifierType, token: Token) -> Self {
        Self { identifier_type, token, parent_token: None, suffix: None, role: TokenRole::Primary }
    }

    /// Parses the tokens of one identifier from the format produced by [`Self::format_group`].
    pub fn parse(identifier_type: &IdentifierType, text: &str) -> Result<Vec<Self>, Rejection> {
        let invalid = Rejection::IdentifierInvalid {
            why: "the token has a malformed suffix after the `.`; pass the token exactly as it \
                was returned",
        };
        let mut parts = text.split('.');
        let own = Token::parse(parts.next().unwrap_or_default())?;
        let mut tokens = vec![Self::new(identifier_type.clone(), own)];
        for part in parts {
            let (role, digits) = match part.split_at_checked(1) {
                Some(("A", digits)) => (Some(TokenRole::Alternate), digits),
                Some(("E", digits)) => (Some(TokenRole::Ambiguous), digits),
                Some(("N", digits)) => (Some(TokenRole::Alias), digits),
                _ => (None, part),
            };
            let last = tokens.last_mut().filter(|token| token.parent_token.is_none());
            match (role, last) {
                (None, Some(last)) => {
                    last.parent_token = Some(from_hex(digits).ok_or(invalid.clone())?);
                }
                (Some(role), _) => tokens.push(Self {
                    role,
                    ..Self::new(
                        identifier_type.clone(),
                        Token {
                            generation: own.generation,
                            bytes: from_hex(digits).ok_or(invalid.clone())?,
                        },
                    )
                }),
                _ => return Err(invalid),
            }
        }
        if tokens.len() > limits::MAX_SUBJECT_TOKENS {
            return Err(invalid);
        }
        Ok(tokens)
    }

    /// Formats the token for API responses as `<generation>:<32 hex digits>`. If the same
    /// identifier's token in the parent namespace is known, appends a dot and 36 hex digits that
    /// encode the parent token.
    pub fn format(&self) -> String {
        match self.parent_token {
            Some(parent_token) => format!("{}.{}", self.token, hex::encode(parent_token)),
            None => self.token.to_string(),
        }
    }

    /// Formats all tokens of one identifier as a single dot-separated string. The primary token
    /// comes first, and the others start with `A` (alternate), `E` (ambiguous) or `N` (alias).
    pub fn format_group(tokens: &[Self]) -> String {
        let mut text = String::new();
        for subject in tokens {
            let formatted = subject.format();
            match subject.role {
                TokenRole::Primary => text.push_str(&formatted),
                role => {
                    text.push_str(match role {
                        TokenRole::Ambiguous => ".E",
                        TokenRole::Alias => ".N",
                        _ => ".A",
                    });
                    let (_, digits) = formatted.split_once(':').unwrap_or_default();
                    text.push_str(digits);
                }
            }
        }
        text
    }

    /// Groups a subject's tokens by identifier. Each group starts with the primary token.
    pub fn identifiers(tokens: &[Self]) -> impl Iterator<Item = &[Self]> + Clone {
        tokens.chunk_by(|_, next| next.role != TokenRole::Primary)
    }

    /// Returns the token for the same identifier in the parent namespace. Returns `None` if this
    /// token has no parent token, or if its parent token belongs to a namespace other than
    /// `parent_index`.
    pub fn in_parent(&self, parent_index: u16) -> Option<Self> {
        let (parent, bytes) = self.parent_token.as_ref()?.split_first_chunk::<2>()?;
        let token = Token { generation: self.token.generation, bytes: bytes.try_into().ok()? };
        (*parent == parent_index.to_be_bytes()).then(|| Self {
            token,
            parent_token: None,
            suffix: None,
            ..self.clone()
        })
    }

    /// Returns the token and, if it is extended, its second part. A child's events can have either.
    pub fn parts(&self) -> impl Iterator<Item = Token> + use<> {
        let own = self.token;
        let shared = self.parent_token.map(|[_, _, bytes @ ..]| Token { bytes, ..own });
        [own].into_iter().chain(shared)
    }

    /// Returns whether two tokens in one namespace stand for the same spelling of an identifier.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.token == other.token
            || self.parent_token.is_some() && self.parent_token == other.parent_token
    }

    #[must_use]
    pub fn with_parent(self, parent_index: u16, token: Token) -> Self {
        Self { parent_token: Some(parent_part(parent_index, token)), ..self }
    }

    /// Returns a copy without the parent's token and the suffix.
    #[must_use]
    pub fn without_parent(&self) -> Self {
        Self { parent_token: None, suffix: None, ..self.clone() }
    }
}

/// Identifies a token key without revealing it. The fingerprint is part of the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct KeyFingerprint(pub [u8; 16]);

/// The secret that turns identifiers into tokens. It is the same on every node of a cluster, and is
/// never replicated or printed.
#[derive(Clone)]
pub struct TokenKey {
    secret: Zeroizing<[u8; 32]>,
    /// The pre-keyed HMAC state. Cloning it saves about a third of the cost of each HMAC.
    keyed: Hmac<Sha256>,
}

impl TokenKey {
    pub fn new(secret: [u8; 32]) -> Self {
        Self { keyed: keyed(&secret), secret: Zeroizing::new(secret) }
    }

    /// Returns the raw secret for gates, which compute tokens locally.
    pub fn expose(&self) -> &[u8; 32] {
        &self.secret
    }

    pub fn fingerprint(&self) -> KeyFingerprint {
        KeyFingerprint(self.mac(&[b"refrain token key fingerprint"]))
    }

    /// Computes the token of an identifier from the SHA-256 of its normalized value.
    pub fn token(
        &self,
        namespace: &Namespace,
        identifier_type: &IdentifierType,
        value_sha256: &[u8; 32],
    ) -> Token {
        let [namespace, identifier_type] =
            [namespace.as_str(), identifier_type.as_str()].map(str::as_bytes);
        Token::current(self.mac(&[namespace, identifier_type, value_sha256]))
    }

    /// Derives an independent key for `usage`.
    pub(super) fn derive(&self, usage: &[u8]) -> Zeroizing<[u8; 32]> {
        derive(&self.secret, usage)
    }

    /// Returns the first 16 bytes of the HMAC over `parts`. Each part is prefixed with its length
    /// as a big-endian `u32`.
    ///
    /// For domain separation, each use of this function must pass a different number of parts.
    /// Subject tokens have three.
    pub(crate) fn mac(&self, parts: &[&[u8]]) -> [u8; 16] {
        let mut mac = self.keyed.clone();
        for part in parts {
            mac.update(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
            mac.update(part);
        }
        first_half(&mac.finalize().into_bytes().into())
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenKey(secret)")
    }
}

/// Returns the value of [`SubjectToken::parent_token`].
pub(crate) fn parent_part(parent_index: u16, token: Token) -> [u8; 18] {
    let mut part = token.to_bytes();
    part[..2].copy_from_slice(&parent_index.to_be_bytes());
    part
}

fn from_hex<const N: usize>(digits: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Some(bytes)
}

/// Returns the SHA-256 of a normalized value, the input to [`TokenKey::token`].
pub fn value_sha256(normalized: &str) -> [u8; 32] {
    Sha256::digest(normalized).into()
}

/// Returns an HMAC-SHA-256 instance initialized with a 32-byte key.
pub(crate) fn keyed(key: &[u8; 32]) -> Hmac<Sha256> {
    // HMAC pads short keys with zeros to the 64-byte block size. Padding the key ourselves gives
    // the same result as `new_from_slice`, but allows using the infallible constructor.
    let mut block = Zeroizing::new([0; 64]);
    block[..32].copy_from_slice(key);
    Hmac::new((&*block).into())
}

/// Derives a single-purpose key from `secret`.
pub fn derive(secret: &[u8; 32], usage: &[u8]) -> Zeroizing<[u8; 32]> {
    let mut mac = keyed(secret);
    mac.update(usage);
    Zeroizing::new(mac.finalize().into_bytes().into())
}

pub(crate) fn first_half(digest: &[u8; 32]) -> [u8; 16] {
    let mut half = [0; 16];
    half.copy_from_slice(&digest[..16]);
    half
}

impl Token {
    /// Creates a token of the only key generation.
    pub fn current(bytes: [u8; 16]) -> Self {
        Self { generation: FIRST_GENERATION, bytes }
    }

    /// Returns the stored form: the generation (big-endian) followed by the HMAC bytes.
    pub fn to_bytes(self) -> [u8; 18] {
        let mut bytes = [0; 18];
        bytes[..2].copy_from_slice(&self.generation.to_be_bytes());
        bytes[2..].copy_from_slice(&self.bytes);
        bytes
    }

    pub fn from_bytes([high, low, bytes @ ..]: [u8; 18]) -> Self {
        Self { generation: u16::from_be_bytes([high, low]), bytes }
    }

    /// Returns whether the token's generation is that of a current or former token key. A token
    /// with any other generation cannot match a subject.
    pub fn has_known_generation(&self) -> bool {
        self.generation == FIRST_GENERATION
    }

    /// Parses a token in the form `<generation>:<32 hex digits>`.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let invalid = Rejection::IdentifierInvalid {
            why: "the token must have the form `<generation>:<32 hex digits>`; pass it exactly as \
                 it was returned",
        };
        let Some((generation, digits)) = text.split_once(':') else {
            return Err(invalid);
        };
        let mut bytes = [0; 16];
        let plain = generation.bytes().all(|b| b.is_ascii_digit());
        match (generation.parse(), hex::decode_to_slice(digits, &mut bytes)) {
            (Ok(generation), Ok(())) if plain && generation > 0 => Ok(Self { generation, bytes }),
            _ => Err(invalid),
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.generation, hex::encode(self.bytes))
    }
}

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn email() -> IdentifierType {
        IdentifierType::parse("email").unwrap()
    }

    #[test]
    fn keyed_matches_standard_hmac() {
        let key = [3; 32];
        let mut plain = Hmac::<Sha256>::new_from_slice(&key).unwrap();
        plain.update(b"x");
        let mut ours = keyed(&key);
        ours.update(b"x");
        assert_eq!(ours.finalize().into_bytes(), plain.finalize().into_bytes());
    }

    #[test]
    fn token_depends_on_every_input() {
        let key = TokenKey::new([1; 32]);
        let namespace = Namespace::default_namespace();
        let sha = value_sha256("ada@example.com");
        let token = key.token(&namespace, &email(), &sha);
        assert_eq!(token, key.token(&namespace, &email(), &sha));
        let phone = IdentifierType::parse("phone").unwrap();
        let other = Namespace::parse("other").unwrap();
        assert_ne!(token, key.token(&namespace, &phone, &sha));
        assert_ne!(token, key.token(&other, &email(), &sha));
        assert_ne!(token, key.token(&namespace, &email(), &[0; 32]));
        assert_ne!(token, TokenKey::new([2; 32]).token(&namespace, &email(), &sha));
    }

    #[test]
    fn token_matches_test_vector() {
        // Tokens are stored permanently, so their derivation must never change. The expected values
        // were computed with Python's `hmac` module.
        let key = TokenKey::new([7; 32]);
        let sha = value_sha256("ada@example.com");
        let token = key.token(&Namespace::default_namespace(), &email(), &sha);
        assert_eq!(token.to_string(), "1:456d61acc9e635823a46203dd74e22ea");
        assert_eq!(key.fingerprint().to_string(), "528555dd594cbbdb7dabe276890f6227");
    }

    #[test]
    fn token_round_trips_through_text() {
        let token = Token { generation: 513, bytes: [0xab; 16] };
        assert_eq!(Token::parse(&token.to_string()).unwrap(), token);
        let digits = "00112233445566778899aabbccddeeff";
        for bad in [
            "",
            "1",
            "1:",
            &format!("0:{digits}"),
            &format!("+1:{digits}"),
            &format!("65536:{digits}"),
            &format!("1:{digits}0"),
            &format!(":{digits}"),
        ] {
            assert!(Token::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn debug_output_redacts_key() {
        assert_eq!(format!("{:?}", TokenKey::new([9; 32])), "TokenKey(secret)");
    }
}
