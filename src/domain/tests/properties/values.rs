//! Strategies for stored values: names, IDs, tokens, preferences and imports.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use crate::*;

pub(super) fn purpose_names() -> impl Strategy<Value = PurposeName> {
    "[a-z][a-z0-9_]{0,9}(\\.[a-z][a-z0-9_]{0,9}){0,7}|\\*"
        .prop_map(|text| PurposeName::parse(&text).unwrap())
}

pub(super) fn namespaces() -> impl Strategy<Value = Namespace> {
    "[a-z0-9][a-z0-9_-]{0,63}".prop_map(|text| Namespace::parse(&text).unwrap())
}

pub(super) fn principals() -> impl Strategy<Value = Principal> {
    "[!-~]{1,128}".prop_map(|text| Principal::parse(&text).unwrap())
}

pub(super) fn services() -> impl Strategy<Value = ServiceName> {
    "[a-zA-Z0-9._-]{0,128}".prop_map(|text| ServiceName::parse(&text).unwrap())
}

pub(super) fn addresses() -> impl Strategy<Value = PeerAddress> {
    "[!-~]{0,40}".prop_map(|text| PeerAddress::parse(&text).unwrap())
}

pub(super) fn members() -> impl Strategy<Value = Member> {
    (any::<u64>(), addresses(), any::<bool>()).prop_map(|(node_id, peer_address, voter)| Member {
        node_id,
        peer_address,
        voter,
    })
}

pub(super) fn subject_tokens() -> impl Strategy<Value = SubjectToken> {
    (
        types(),
        any::<u16>(),
        any::<[u8; 16]>(),
        option::weighted(0.2, any::<[u8; 18]>()),
        prop_oneof![4 => Just(TokenRole::Primary), 1 => Just(TokenRole::Alternate)],
    )
        .prop_map(|(identifier_type, generation, bytes, parent_token, role)| SubjectToken {
            parent_token,
            role,
            ..SubjectToken::new(identifier_type, Token { generation, bytes })
        })
}

pub(super) fn types() -> impl Strategy<Value = IdentifierType> {
    "[a-z][a-z0-9_]{0,31}".prop_map(|text| IdentifierType::parse(&text).unwrap())
}

pub(super) fn regions() -> impl Strategy<Value = Region> {
    select(vec!["EU", "DE", "US", "US-CA", "GB-ENG"]).prop_map(|text| Region::parse(text).unwrap())
}

pub(super) fn decisions() -> impl Strategy<Value = Decision> {
    select(vec![Decision::Deny, Decision::Allow])
}

fn tokens_by_namespace() -> impl Strategy<Value = TokensByNamespace> {
    vec((namespaces(), vec(subject_tokens(), 0..3)), 0..3)
}

pub(super) fn times() -> impl Strategy<Value = Millis> {
    (0..=Millis::MAX.0).prop_map(Millis)
}

pub(super) fn event_ids() -> impl Strategy<Value = EventId> {
    (times(), any::<[u8; 10]>()).prop_map(|(at, random)| EventId::new(at, random))
}

pub(super) fn request_ids() -> impl Strategy<Value = RequestId> {
    event_ids().prop_map(|id| RequestId(id.0))
}

pub(super) fn purposes() -> impl Strategy<Value = Purpose> {
    (
        purpose_names(),
        "\\PC{0,40}",
        any::<[bool; 2]>(),
        (any::<u32>(), any::<u64>()),
        (vec(purpose_names(), 0..3), vec((regions(), any::<bool>()), 0..3), "[!-~]{0,64}"),
    )
        .prop_map(
            |(
                name,
                description,
                [default_deny, essential],
                (schema_version, since),
                (also_denied_by, regions, consent_text),
            )| Purpose {
                name,
                description,
                default_deny,
                essential,
                schema_version,
                also_denied_by,
                since,
                since_at: Millis(since / 3),
                former_names: Vec::new(),
                removed: since % 2 == 1,
                origin: DefaultOrigin {
                    follows_parent: since % 5 == 1,
                    regions: regions
                        .iter()
                        .take(usize::from(since % 5 == 1))
                        .map(|(region, _)| *region)
                        .collect(),
                    is_lenient: since % 7 == 1,
                    is_built_in: since % 11 == 1,
                },
                regions,
                consent_text,
                consent_since: since / 2,
                earlier_texts: Vec::from_iter((since % 3 == 1).then(|| EarlierText {
                    text: "v0".to_owned(),
                    after: since / 4,
                    until: since / 2,
                })),
                deciding_type: (since % 3 == 1).then_some(IdentifierType::EMAIL),
            },
        )
}

pub(super) fn signals() -> impl Strategy<Value = Signal> {
    select(vec![
        Signal::User,
        Signal::Gpc,
        Signal::ListUnsubscribe,
        Signal::Import,
        Signal::Operator,
        Signal::Probe,
        Signal::Link,
        Signal::Unconfirmed,
    ])
}

pub(super) fn creates() -> impl Strategy<Value = Create> {
    (
        any::<[u8; 16]>(),
        any::<[u8; 16]>(),
        vec(purposes(), 0..4),
        vec(namespaces(), 0..3),
        0..=FEATURE_LEVEL,
        option::of(members()),
    )
        .prop_map(|(cluster_id, fingerprint, purposes, namespaces, feature_level, founder)| {
            Create {
                cluster_id,
                key_fingerprint: KeyFingerprint(fingerprint),
                purposes,
                namespaces,
                feature_level,
                founder,
            }
        })
}

pub(super) fn sealed() -> impl Strategy<Value = SealedEvidence> {
    (vec(any::<u8>(), 0..80), any::<[u8; 16]>(), wrapped_keys())
        .prop_map(|(bytes, digest, key)| SealedEvidence { bytes: bytes.into(), digest, key })
}

pub(super) fn wrapped_keys() -> impl Strategy<Value = WrappedKey> {
    (any::<[u8; 16]>(), any::<[u8; 24]>(), any::<u8>()).prop_map(|(under, nonce, byte)| {
        WrappedKey { under: WrappingId(under), nonce, wrapped: [byte; 48] }
    })
}

pub(super) fn set_preferences() -> impl Strategy<Value = SetPreference> {
    (
        (request_ids(), namespaces(), vec(subject_tokens(), 0..4), vec(purpose_names(), 0..4)),
        (
            vec(purpose_names(), 0..3),
            signals(),
            any::<u32>(),
            (any::<u64>(), option::of(any::<u64>()), option::of(any::<u64>().prop_map(Millis))),
            (
                option::of(sealed()),
                services(),
                (option::of(regions()), any::<u32>(), "[!-~]{0,64}"),
                tokens_by_namespace(),
            ),
        ),
    )
        .prop_map(
            |(
                (request_id, namespace, tokens, opt_out),
                (
                    opt_in,
                    signal,
                    schema_version,
                    (min_revision, if_last_revision, expressed_at),
                    (evidence, service, (region, valid_for_days, consent_text), children),
                ),
            )| {
                SetPreference {
                    request_id,
                    namespace,
                    tokens,
                    denied: opt_out,
                    opt_in,
                    signal,
                    schema_version,
                    min_revision,
                    if_last_revision,
                    expressed_at,
                    arrived_at: if_last_revision.map(Millis),
                    evidence,
                    service,
                    region,
                    valid_for_days,
                    consent_text,
                    children,
                    list: None,
                    opaque_key: None,
                    channel: Channel::try_from(i32::from(schema_version.to_le_bytes()[0] % 16))
                        .ok(),
                }
            },
        )
}

pub(super) fn rows() -> impl Strategy<Value = ImportRow> {
    option::weighted(
        0.8,
        (
            vec(subject_tokens(), 0..3),
            vec(purpose_names(), 0..3),
            option::of(prop_oneof![Just(Millis(0)), times()]),
            tokens_by_namespace(),
        ),
    )
    .prop_map(|row| {
        row.map_or(ImportRow::Refused, |(tokens, purposes, expressed_at, children)| {
            let is_bounce = purposes.len() == 1;
            ImportRow::OptOut { tokens, purposes, expressed_at, children, is_bounce }
        })
    })
}
