//! Typed uses of the public items of `refrain::stamp`.

use std::fmt::Debug;

use refrain::stamp::{
    AllowedAsOf, Claims, Denied, KeySet, KeySetError, Offline, PublicKey, SigningKey, StampError,
    Stamped, Wanted,
};

fn claims_traits(
    value: Claims,
) -> impl Clone + PartialEq + Eq + serde::Serialize + serde::de::DeserializeOwned + Debug + Send + Sync
{
    value
}

fn claims_fields(value: Claims) {
    let Claims {
        cluster_id,
        subject,
        tokens,
        namespace,
        purposes,
        decision,
        revision,
        service,
        issued_at,
        expires_at,
        decision_id,
    } = value;
    let _: String = cluster_id;
    let _: String = subject;
    let _: Vec<String> = tokens;
    let _: String = namespace;
    let _: Vec<String> = purposes;
    let _: Stamped = decision;
    let _: u64 = revision;
    let _: String = service;
    let _: u64 = issued_at;
    let _: u64 = expires_at;
    let _: String = decision_id;
}

fn stamped_traits(
    value: Stamped,
) -> impl Debug
+ Clone
+ Copy
+ PartialEq
+ Eq
+ serde::Serialize
+ serde::de::DeserializeOwned
+ Send
+ Sync {
    value
}

fn stamped_variants(value: Stamped) {
    match value {
        Stamped::Allow => {}
        Stamped::Deny => {}
    }
}

fn claims_unverified(stamp: &str) -> Result<Claims, StampError> {
    Claims::unverified(stamp)
}

fn public_key_traits(value: PublicKey) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn public_key_from_bytes(bytes: &[u8; 32]) -> Option<PublicKey> {
    PublicKey::from_bytes(bytes)
}

fn public_key_as_bytes(public_key: &PublicKey) -> &[u8; 32] {
    public_key.as_bytes()
}

fn public_key_kid(public_key: &PublicKey) -> &str {
    public_key.kid()
}

fn key_set_traits(value: KeySet) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn key_set_new(cluster_id: &[u8; 16], keys: impl IntoIterator<Item = PublicKey>) -> KeySet {
    KeySet::new(cluster_id, keys)
}

fn key_set_cluster_id(key_set: &KeySet) -> &str {
    key_set.cluster_id()
}

fn key_set_keys(key_set: &KeySet) -> &[PublicKey] {
    key_set.keys()
}

fn key_set_key<'a>(key_set: &'a KeySet, kid: &str) -> Option<&'a PublicKey> {
    key_set.key(kid)
}

fn key_set_named_by<'a>(key_set: &'a KeySet, stamp: &str) -> Option<&'a PublicKey> {
    key_set.named_by(stamp)
}

fn key_set_verify(key_set: &KeySet, stamp: &str, now: u64) -> Result<Claims, StampError> {
    key_set.verify(stamp, now)
}

fn key_set_to_json(key_set: &KeySet) -> String {
    key_set.to_json()
}

fn key_set_from_json(json: &[u8]) -> Result<KeySet, KeySetError> {
    KeySet::from_json(json)
}

fn signing_key_traits(value: SigningKey) -> impl Debug + Send + Sync {
    value
}

fn signing_key_new(secret: &[u8; 32]) -> SigningKey {
    SigningKey::new(secret)
}

fn signing_key_public(signing_key: &SigningKey) -> PublicKey {
    signing_key.public()
}

fn signing_key_sign(signing_key: &SigningKey, claims: &Claims) -> Result<String, StampError> {
    signing_key.sign(claims)
}

fn stamp_error_traits(
    value: StampError,
) -> impl Debug + Clone + Copy + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn stamp_error_variants(value: StampError) {
    match value {
        StampError::Malformed(inner) => drop::<&'static str>(inner),
        StampError::UnknownKey => {}
        StampError::BadSignature => {}
        StampError::OtherCluster => {}
        StampError::NotYetValid => {}
        StampError::Expired => {}
    }
}

fn key_set_error_traits(
    value: KeySetError,
) -> impl Debug + Clone + Copy + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn key_set_error_fields(KeySetError(value): KeySetError) -> &'static str {
    value
}

fn wanted_traits(
    value: Wanted<'static>,
) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync {
    value
}

fn wanted_fields(value: Wanted<'static>) {
    let Wanted { namespace, purpose } = value;
    let _: &'static str = namespace;
    let _: &'static str = purpose;
}

fn offline_traits(value: Offline) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn offline_variants(value: Offline) {
    match value {
        Offline::Deny(inner) => drop::<Denied>(inner),
        Offline::AllowedAsOf(inner) => drop::<AllowedAsOf>(inner),
    }
}

fn denied_traits(
    value: Denied,
) -> impl Debug + Clone + Copy + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn denied_variants(value: Denied) {
    match value {
        Denied::Stamp(inner) => drop::<StampError>(inner),
        Denied::Said { revision } => drop::<u64>(revision),
        Denied::NamespaceDiffers => {}
        Denied::PurposeDiffers => {}
    }
}

fn allowed_as_of_traits(value: AllowedAsOf) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn allowed_as_of_revision(allowed_as_of: &AllowedAsOf) -> u64 {
    allowed_as_of.revision()
}

fn allowed_as_of_namespace(allowed_as_of: &AllowedAsOf) -> &str {
    allowed_as_of.namespace()
}

fn allowed_as_of_tokens(allowed_as_of: &AllowedAsOf) -> &[String] {
    allowed_as_of.tokens()
}

fn allowed_as_of_purposes(allowed_as_of: &AllowedAsOf) -> &[String] {
    allowed_as_of.purposes()
}

fn allowed_as_of_service(allowed_as_of: &AllowedAsOf) -> &str {
    allowed_as_of.service()
}

fn allowed_as_of_issued_at(allowed_as_of: &AllowedAsOf) -> u64 {
    allowed_as_of.issued_at()
}

fn allowed_as_of_expires_at(allowed_as_of: &AllowedAsOf) -> u64 {
    allowed_as_of.expires_at()
}

fn allowed_as_of_decision_id(allowed_as_of: &AllowedAsOf) -> &str {
    allowed_as_of.decision_id()
}

fn allowed_as_of_lives_at(allowed_as_of: &AllowedAsOf, now: u64) -> bool {
    allowed_as_of.lives_at(now)
}

fn key_set_judge(key_set: &KeySet, stamp: &str, wanted: Wanted<'_>, now: u64) -> Offline {
    key_set.judge(stamp, wanted, now)
}
