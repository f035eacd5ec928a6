//! Link payloads and their signed encoding, which is compact enough for an email header.
//!
//! The first byte determines the permitted actions. Nodes do not store links.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, Mac as _};
use prost::Message as _;
use refrain_base::ignore_poison;
use refrain_domain::{
    DerivedKey, IdentifierType, MAC_BYTES, Millis, Namespace, Proposal, PurposeName, Region,
    SubjectToken, Suffix, Token,
};
use refrain_proto::v1::{CreatePageLinkRequest, GetTokensRequest};
use refrain_telemetry::metrics::{Counter, Meters};
use sha2::Sha256;
use tokio::time::Instant;

use super::recent::RecentLinks;
use crate::limits;

/// Format tag of an unsubscribe link. The tag is the first byte of every link.
const FORMAT_UNSUBSCRIBE: u8 = 1;

/// Format tag of an opt-in confirmation link. The tag is followed by the opt-in, encoded as a
/// `Proposal` in the peer wire format.
const FORMAT_CONFIRMATION: u8 = 2;

/// Format tag of a link to the preference center. `FORMAT_SITE` is the tag of a link that a website
/// embeds for its own scripts to use. In both formats, the tag is followed by an 8-byte expiry time
/// and a `CreatePageLinkRequest` with the subject and the region.
const FORMAT_PAGE: u8 = 3;
const FORMAT_SITE: u8 = 4;

/// Like `FORMAT_UNSUBSCRIBE`, but each token is followed by the same identifier's token in the
/// parent namespace (18 bytes).
const FORMAT_WITH_PARENT: u8 = 5;

const REJECTION_WARNING_INTERVAL: Duration = Duration::from_secs(600);

const KEY_CONTEXT: &[u8] = b"refrain link 1";

/// Payload of an unsubscribe link: the subject and the purposes to opt out of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsubscribeLink {
    pub namespace: Namespace,
    /// The subject tokens. Contains up to 16 tokens, derived from between 1 and 4 identifiers.
    pub tokens: Vec<SubjectToken>,
    /// The purposes to opt out of. Must contain between 1 and 8 entries, and may include `*`.
    pub purposes: Vec<PurposeName>,
}

/// Payload of a preference center link.
#[derive(Debug, Clone, PartialEq)]
pub struct PageLink {
    /// The namespace and the person's identifiers, in token form.
    pub subject: GetTokensRequest,
    pub expires_at: Millis,
    /// Whether the link is meant to be embedded in a website. Such a link does not allow opt-ins,
    /// because any script on the site can read it.
    pub for_site: bool,
    pub region: Option<Region>,
}

/// A rotatable HMAC key: one or more keys, each with the number of links that it has verified. The
/// first key signs, and all keys verify.
pub struct LinkKey {
    keys: Vec<(DerivedKey, Counter)>,
    /// The number of well-formed unsubscribe links that no key verified.
    pub(crate) rejected: Counter,
    warned_at: Mutex<Option<Instant>>,
    recent: Arc<RecentLinks>,
}

impl LinkKey {
    fn new(keys: Vec<(DerivedKey, Counter)>) -> Self {
        Self {
            keys,
            rejected: Counter::default(),
            warned_at: Mutex::default(),
            recent: Arc::default(),
        }
    }

    /// Counts the requests for unsubscribe links in `recent`.
    #[must_use]
    pub fn with_recent(self, recent: Arc<RecentLinks>) -> Self {
        Self { recent, ..self }
    }

    pub fn derive(secret: &[u8; 32]) -> Self {
        Self::new(vec![(DerivedKey::new(secret, KEY_CONTEXT), Counter::default())])
    }

    /// Derives a key from each secret, and counts its uses under the label `kind`. Returns `None`
    /// if there are no secrets.
    pub fn derive_all(secrets: &[[u8; 32]], kind: &'static str, meters: &Meters) -> Option<Self> {
        let keys = secrets.iter().zip(1..).map(|(secret, position)| {
            let uses = meters.link_key_uses(kind, position, Self::fingerprint(secret));
            (DerivedKey::new(secret, KEY_CONTEXT), uses)
        });
        (!secrets.is_empty()).then(|| Self::new(keys.collect()))
    }

    /// Returns a public name for a secret.
    pub fn fingerprint(secret: &[u8; 32]) -> String {
        hex::encode(&Self::derive(secret).blind([0; 16])[..4])
    }

    pub fn mac(&self) -> Hmac<Sha256> {
        self.keys[0].0.mac()
    }

    /// Returns a keyed hash of an evidence digest. The input is prefixed with a zero byte for
    /// domain separation. No link payload starts with a zero byte, so the hash can never be used as
    /// a link signature.
    pub fn blind(&self, digest: [u8; 16]) -> [u8; 16] {
        let mac = self.mac().chain_update([0]).chain_update(digest);
        let mac = mac.finalize().into_bytes();
        std::array::from_fn(|at| mac[at])
    }

    /// Signs an unsubscribe link and encodes it as base64url. Returns `None` if the token count,
    /// purpose count or encoded length is out of range.
    pub fn sign_unsubscribe(&self, link: &UnsubscribeLink) -> Option<String> {
        self.sign(encode(link)?)
    }

    /// Signs a confirmation link for a pending opt-in. Returns `None` if the link would be too
    /// long.
    pub fn sign_confirmation(&self, opt_in: &Proposal) -> Option<String> {
        self.sign([&[FORMAT_CONFIRMATION], &*opt_in.encode()].concat())
    }

    /// Verifies and decodes a confirmation link. Returns `None` unless it was signed with this key.
    pub fn verify_confirmation(&self, text: &str) -> Option<Proposal> {
        let payload = self.verify(text, &[FORMAT_CONFIRMATION])?;
        Proposal::decode(payload.get(1..)?).ok()
    }

    pub fn sign_page(&self, link: &PageLink) -> Option<String> {
        let tag = if link.for_site { FORMAT_SITE } else { FORMAT_PAGE };
        let request = CreatePageLinkRequest {
            namespace: link.subject.namespace.clone(),
            identifiers: link.subject.identifiers.clone(),
            region: link.region.map_or_default(|region| region.to_string()),
            ..CreatePageLinkRequest::default()
        };
        self.sign([&[tag], &link.expires_at.0.to_be_bytes()[..], &request.encode_to_vec()].concat())
    }

    /// Verifies and decodes a preference center link, without checking its expiry. Returns `None`
    /// unless it was signed with this key.
    pub fn verify_page(&self, text: &str) -> Option<PageLink> {
        let payload = self.verify(text, &[FORMAT_PAGE, FORMAT_SITE])?;
        let mut reader = PayloadReader(&payload);
        let tag = reader.byte()?;
        let expires_at = Millis(u64::from_be_bytes(reader.array()?));
        let CreatePageLinkRequest { namespace, identifiers, region, .. } =
            CreatePageLinkRequest::decode(reader.0).ok()?;
        Some(PageLink {
            expires_at,
            subject: GetTokensRequest { namespace, identifiers },
            region: crate::convert::region(&region).ok()?,
            for_site: tag == FORMAT_SITE,
        })
    }

    fn sign(&self, mut bytes: Vec<u8>) -> Option<String> {
        let mac = self.mac().chain_update(&bytes).finalize().into_bytes();
        bytes.extend_from_slice(&mac[..MAC_BYTES]);
        let text = URL_SAFE_NO_PAD.encode(bytes);
        (text.len() <= limits::MAX_LINK_BYTES).then_some(text)
    }

    /// Verifies and decodes an unsubscribe link. Returns `None` unless it was signed with this key.
    pub fn verify_unsubscribe(&self, text: &str) -> Option<UnsubscribeLink> {
        decode(&self.verify(text, &[FORMAT_UNSUBSCRIBE, FORMAT_WITH_PARENT])?)
    }

    fn verify(&self, text: &str, formats: &[u8]) -> Option<Vec<u8>> {
        if text.len() > limits::MAX_LINK_BYTES {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (payload, mac) = bytes.split_last_chunk::<MAC_BYTES>()?;
        payload.first().filter(|tag| formats.contains(tag))?;
        let found = self.keys.iter().find(|(key, _)| {
            let expected = key.mac().chain_update(payload);
            expected.verify_truncated_left(mac).is_ok()
        });
        if found.is_none() && decode(payload).is_some() {
            self.record_rejection();
        }
        let (_, uses) = found?;
        uses.inc();
        Some(payload.to_vec())
    }

    /// Counts a request for a valid unsubscribe link.
    pub fn count_accepted(&self) {
        self.recent.record(false, Instant::now());
    }

    /// Counts a request whose link is not a valid unsubscribe link, if it was probably meant as
    /// one. The format tag survives truncation, and a POST without a known tag may be a one-click
    /// request to a mangled URL.
    pub fn count_unverified(&self, text: &str, is_post: bool) {
        let start = text.get(..4).and_then(|start| URL_SAFE_NO_PAD.decode(start).ok());
        let is_unsubscribe = match start.as_deref() {
            Some([FORMAT_UNSUBSCRIBE | FORMAT_WITH_PARENT, ..]) => true,
            Some([FORMAT_CONFIRMATION | FORMAT_PAGE | FORMAT_SITE, ..]) => false,
            _ => is_post,
        };
        if is_unsubscribe {
            self.recent.record(true, Instant::now());
        }
    }

    fn record_rejection(&self) {
        self.rejected.inc();
        let mut warned_at = ignore_poison(self.warned_at.lock());
        if warned_at.is_none_or(|at| at.elapsed() >= REJECTION_WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                total = self.rejected.get(),
                "rejected an unsubscribe link that is forged or signed with an unlisted key: check \
                 that `link_key_file` lists the keys of all sent links, including the token key \
                 for links that predate the file"
            );
        }
    }
}

/// Encodes the payload of an unsubscribe link.
///
/// The layout is the format tag, the namespace, the token count, each token (type, generation and
/// bytes), the purpose count and each purpose. Strings have a one-byte length prefix. From feature
/// level 17, each phone number's position and [`Suffix`] can follow.
pub fn encode(link: &UnsubscribeLink) -> Option<Vec<u8>> {
    let within_limits = (1..=limits::MAX_IDENTIFIERS).contains(&link.tokens.len())
        && (1..=limits::MAX_LINK_PURPOSES).contains(&link.purposes.len());
    if !within_limits {
        return None;
    }
    let with_parent = link.tokens.iter().all(|subject| subject.parent_token.is_some());
    let mut bytes = vec![if with_parent { FORMAT_WITH_PARENT } else { FORMAT_UNSUBSCRIBE }];
    put_str(&mut bytes, link.namespace.as_str())?;
    bytes.push(u8::try_from(link.tokens.len()).ok()?);
    for subject in &link.tokens {
        put_str(&mut bytes, subject.identifier_type.as_str())?;
        bytes.extend_from_slice(&subject.token.generation.to_be_bytes());
        bytes.extend_from_slice(&subject.token.bytes);
        bytes.extend(subject.parent_token.iter().flatten().filter(|_| with_parent));
    }
    bytes.push(u8::try_from(link.purposes.len()).ok()?);
    for purpose in &link.purposes {
        put_str(&mut bytes, purpose.as_str())?;
    }
    for (position, subject) in (0..).zip(&link.tokens) {
        if let Some(suffix) = &subject.suffix {
            bytes.push(position);
            bytes.extend(suffix.calling_code.to_be_bytes());
            bytes.extend(suffix.token);
            if with_parent {
                bytes.extend(suffix.parent_token?);
            }
        }
    }
    Some(bytes)
}

fn put_str(bytes: &mut Vec<u8>, text: &str) -> Option<()> {
    bytes.push(u8::try_from(text.len()).ok()?);
    bytes.extend_from_slice(text.as_bytes());
    Some(())
}

pub fn decode(payload: &[u8]) -> Option<UnsubscribeLink> {
    let mut reader = PayloadReader(payload);
    let tag = reader.byte().filter(|tag| [FORMAT_UNSUBSCRIBE, FORMAT_WITH_PARENT].contains(tag))?;
    let namespace = Namespace::parse(reader.text()?).ok()?;
    let mut tokens = (0..reader.byte()?)
        .map(|_| {
            let identifier_type = IdentifierType::parse(reader.text()?).ok()?;
            let mut subject =
                SubjectToken::new(identifier_type, Token::from_bytes(reader.array()?));
            if tag == FORMAT_WITH_PARENT {
                subject.parent_token = Some(reader.array()?);
            }
            Some(subject)
        })
        .collect::<Option<Vec<_>>>()?;
    let purposes = (0..reader.byte()?)
        .map(|_| PurposeName::parse(reader.text()?).ok())
        .collect::<Option<Vec<_>>>()?;
    for (position, subject) in (0..=u8::MAX).zip(&mut tokens) {
        if let Some(rest) = reader.0.strip_prefix(&[position]) {
            reader.0 = rest;
            subject.suffix = Some(Box::new(Suffix {
                calling_code: u16::from_be_bytes(reader.array()?),
                token: reader.array()?,
                parent_token: match tag {
                    FORMAT_WITH_PARENT => Some(reader.array()?),
                    _ => None,
                },
            }));
        }
    }
    let PayloadReader(remaining) = reader;
    remaining.is_empty().then_some(UnsubscribeLink { namespace, tokens, purposes })
}

struct PayloadReader<'a>(&'a [u8]);

impl<'a> PayloadReader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, tail) = self.0.split_first_chunk()?;
        self.0 = tail;
        Some(*head)
    }

    fn byte(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = self.byte()?;
        let (head, tail) = self.0.split_at_checked(length.into())?;
        self.0 = tail;
        std::str::from_utf8(head).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key() -> LinkKey {
        LinkKey::derive(&[7; 32])
    }

    fn link() -> UnsubscribeLink {
        UnsubscribeLink {
            namespace: Namespace::default_namespace(),
            tokens: vec![subject("email", 1, [9; 16])],
            purposes: vec![PurposeName::parse("marketing.email").expect("purpose")],
        }
    }

    fn subject(kind: &str, generation: u16, bytes: [u8; 16]) -> SubjectToken {
        SubjectToken::new(IdentifierType::parse(kind).expect("type"), Token { generation, bytes })
    }

    /// Links in sent emails never expire, so every future version must accept this encoding.
    #[test]
    fn link_encoding_matches_golden_value() {
        let golden = "AQdkZWZhdWx0AQVlbWFpbAABCQkJCQkJCQkJCQkJCQkJCQEP\
            bWFya2V0aW5nLmVtYWlst72YcHJVKxfN0cidD5KPFA";
        assert_eq!(key().sign_unsubscribe(&link()).as_deref(), Some(golden));
        assert_eq!(key().verify_unsubscribe(golden), Some(link()));
    }

    #[test]
    fn link_keeps_phone_suffix() {
        for is_child in [false, true] {
            let mut link = link();
            link.tokens.push(SubjectToken {
                suffix: Some(Box::new(Suffix {
                    calling_code: 44,
                    token: [2; 16],
                    parent_token: is_child.then_some([3; 16]),
                })),
                ..subject("phone", 1, [1; 16])
            });
            for subject in &mut link.tokens {
                subject.parent_token = is_child.then_some([4; 18]);
            }
            let payload = encode(&link).unwrap();
            assert_eq!(decode(&payload), Some(link));
            assert_eq!(decode(&payload[..payload.len() - 1]), None);
        }
    }

    #[test]
    fn tampered_link_is_rejected() {
        let text = key().sign_unsubscribe(&link()).expect("link should be within the limits");
        for at in 0..text.len() {
            for other in *b"AQgw4_-.=%" {
                let mut forged = text.clone().into_bytes();
                if forged[at] == other {
                    continue;
                }
                forged[at] = other;
                let forged = String::from_utf8(forged).expect("ascii");
                assert_eq!(key().verify_unsubscribe(&forged), None, "{at}");
            }
            assert_eq!(key().verify_unsubscribe(&text[..at]), None, "truncated at {at}");
        }
        for wrong in [
            format!("{text}="),
            format!("{text}A"),
            format!("{text}AAAA"),
            "A".repeat(limits::MAX_LINK_BYTES),
            "A".repeat(limits::MAX_LINK_BYTES + 4),
            "é".to_owned(),
        ] {
            assert_eq!(key().verify_unsubscribe(&wrong), None, "{wrong}");
        }
        assert_eq!(LinkKey::derive(&[8; 32]).verify_unsubscribe(&text), None);
    }

    #[test]
    fn link_outside_size_limits_is_not_signed() {
        let with = |tokens: usize, purposes: usize, bytes: usize| {
            key().sign_unsubscribe(&UnsubscribeLink {
                tokens: vec![link().tokens[0].clone(); tokens],
                purposes: vec![PurposeName::parse(&"a".repeat(bytes)).expect("purpose"); purposes],
                ..link()
            })
        };
        assert!(with(4, 8, 64).is_some());
        assert!(with(17, 1, 1).is_none() && with(0, 1, 1).is_none());
        assert!(with(1, 9, 1).is_none() && with(1, 0, 1).is_none());
        assert!(with(1, 8, 128).is_none(), "link exceeds the email line length limit");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn signed_link_round_trips(
            namespace in "[a-z0-9][a-z0-9_-]{0,63}",
            tokens in proptest::collection::vec(
                ("[a-z][a-z0-9_]{0,31}", any::<u16>(), any::<[u8; 16]>()),
                1..=4
            ),
            purposes in proptest::collection::vec(
                "[*]|[a-z][a-z0-9_]{0,12}(\\.[a-z]{1,9}){0,3}",
                1..=8
            ),
        ) {
            let link = UnsubscribeLink {
                namespace: Namespace::parse(&namespace).expect("namespace"),
                tokens: tokens
                    .iter()
                    .map(|(kind, generation, bytes)| subject(kind, *generation, *bytes))
                    .collect(),
                purposes: purposes
                    .iter()
                    .map(|name| PurposeName::parse(name).expect("purpose"))
                    .collect(),
            };
            let text = key().sign_unsubscribe(&link).expect("link should be within the limits");
            prop_assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b)));
            prop_assert_eq!(key().verify_unsubscribe(&text), Some(link));
        }

        #[test]
        fn arbitrary_bytes_decode_safely_and_never_verify(
            bytes in proptest::collection::vec(any::<u8>(), 0..200)
        ) {
            if let Some(link) = decode(&bytes) {
                prop_assert_eq!(encode(&link), Some(bytes.clone()));
            }
            prop_assert_eq!(key().verify_unsubscribe(&URL_SAFE_NO_PAD.encode(&bytes)), None);
        }
    }
}
