//! Round-trip tests for the stored encodings, and checks that decoders never panic.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use prost::Message as _;
use refrain_proto::{persisted, v1::Leaf};

use super::rule_values::*;
use super::values::*;
use crate::{encoding::Stored as _, event::ListRef, *};

pub(super) fn bodies() -> impl Strategy<Value = Body> {
    let imports = (request_ids(), namespaces(), any::<u32>(), any::<u64>(), vec(rows(), 0..4))
        .prop_map(|(import_id, namespace, schema_version, first_row, rows)| {
            Body::ImportChunk(ImportChunk {
                import_id,
                namespace,
                schema_version,
                first_row,
                rows,
                list: None,
                complete: None,
            })
        });
    prop_oneof![
        later_bodies(),
        creates().prop_map(Body::Create),
        set_preferences().prop_map(Body::SetPreference),
        imports,
        (request_ids(), purposes())
            .prop_map(|(request_id, purpose)| Body::PutPurpose(PutPurpose { request_id, purpose })),
        (request_ids(), namespaces()).prop_map(|(request_id, namespace)| Body::AddNamespace(
            AddNamespace { request_id, namespace }
        )),
        (0..=FEATURE_LEVEL).prop_map(|level| Body::RaiseFeatureLevel(RaiseFeatureLevel { level })),
    ]
}

fn rejections() -> impl Strategy<Value = Rejection> {
    select(Rejection::every())
}

fn outcomes() -> impl Strategy<Value = CommandOutcome> {
    prop_oneof![
        (event_ids(), any::<u64>(), any::<bool>(), times()).prop_map(
            |(event_id, revision, changed, received_at)| {
                CommandOutcome::Preference(Recorded {
                    event_id,
                    revision,
                    changed,
                    received_at,
                    joined_accounts: changed,
                })
            }
        ),
        (event_ids(), any::<u64>(), any::<bool>(), times(), vec(purpose_names(), 0..3)).prop_map(
            |(event_id, revision, changed, received_at, purposes)| {
                CommandOutcome::Signal {
                    recorded: Recorded {
                        event_id,
                        revision,
                        changed,
                        received_at,
                        joined_accounts: changed,
                    },
                    purposes,
                }
            }
        ),
        (any::<[u64; 5]>(), vec((any::<u64>(), rejections()), 0..5)).prop_map(
            |([changed, unchanged, skipped, next_row, revision], rejections)| {
                CommandOutcome::Import {
                    changed,
                    unchanged,
                    skipped,
                    refusals: rejections,
                    results: vec![refrain_proto::v1::ImportRowResult {
                        row: next_row,
                        kept_consent: true,
                        ..Default::default()
                    }],
                    next_row,
                    revision,
                }
            }
        ),
        (option::of(event_ids()), any::<u64>(), any::<bool>(), option::of(purposes())).prop_map(
            |(event_id, revision, changed, purpose)| CommandOutcome::Registry {
                event_id,
                revision,
                changed,
                purpose
            }
        ),
        any::<u64>().prop_map(|revision| CommandOutcome::Done { revision }),
    ]
}

fn details() -> impl Strategy<Value = (EventKind, Detail)> {
    prop_oneof![
        select(vec![
            EventKind::OptOut,
            EventKind::OptIn,
            EventKind::Namespace,
            EventKind::NamespaceRemoved,
            EventKind::ChangeWithdrawn,
            EventKind::OverrideBegan,
            EventKind::OverrideRevoked
        ])
        .prop_map(|kind| (kind, Detail::None)),
        creates().prop_map(|create| (EventKind::Created, Detail::Created(Box::new(create)))),
        purposes().prop_map(|purpose| (EventKind::Purpose, Detail::Purpose(Box::new(purpose)))),
        any::<u32>().prop_map(|level| (EventKind::FeatureLevel, Detail::FeatureLevel(level))),
        vec(purpose_names(), 0..4)
            .prop_map(|names| (EventKind::Preferences, Detail::OptedIn(names))),
        vec(purpose_names(), 0..4)
            .prop_map(|names| (EventKind::NamespaceSettings, Detail::Settings(names))),
        settings().prop_map(|settings| (
            EventKind::NamespaceSettings,
            Detail::Configured(Box::new(settings))
        )),
        floors().prop_map(|floor| (EventKind::SchemaFloor, Detail::SchemaFloor(floor))),
        proposed()
            .prop_map(|change| (EventKind::ChangeProposed, Detail::Proposed(Box::new(change)))),
        vec((services(), any::<u64>()), 0..4)
            .prop_map(|totals| (EventKind::OverrideEnded, Detail::Lifted(totals))),
        (any::<u64>(), option::of(any::<[u8; 32]>())).prop_map(|(node_id, public_key)| (
            EventKind::StampKey,
            Detail::StampKey(ReplaceKey { node_id, public_key })
        )),
        memberships().prop_map(|done| (EventKind::Membership, Detail::Membership(done))),
        violations().prop_map(|found| (EventKind::Violation, Detail::Violations(Box::new(found)))),
        anomalies().prop_map(|found| (EventKind::Anomaly, Detail::Anomaly(Box::new(found)))),
        anomaly_settings()
            .prop_map(|settings| (EventKind::AnomalySettings, Detail::AnomalySettings(settings))),
        erased().prop_map(|erased| (
            EventKind::EvidenceErased,
            Detail::ErasedEvidence(Box::new(erased))
        )),
        evidence_read()
            .prop_map(|read| (EventKind::EvidenceRead, Detail::EvidenceRead(Box::new(read)))),
        (any::<u64>(), option::of(any::<[u8; 32]>())).prop_map(|(node_id, public_key)| (
            EventKind::JournalKey,
            Detail::JournalKey(ReplaceKey { node_id, public_key })
        )),
    ]
}

fn events() -> impl Strategy<Value = Event> {
    let tokens = (subject_tokens(), any::<u64>())
        .prop_map(|(subject, previous)| EventToken { subject, previous });
    (
        (event_ids(), any::<u64>(), details(), option::of(namespaces()), vec(tokens, 0..4)),
        (
            vec(purpose_names(), 0..4),
            signals(),
            principals(),
            times(),
            option::of(any::<[u8; 32]>()),
            (option::of(event_ids()), option::of(principals()), option::of(bases()), services()),
            (
                option::of(times()),
                option::of(event_ids()),
                option::of(regions()),
                option::of(times()),
                "[!-~]{0,64}",
                vec((purpose_names(), decisions()), 0..3),
            ),
        ),
    )
        .prop_map(
            |(
                (id, revision, (kind, detail), namespace, tokens),
                (
                    purposes,
                    signal,
                    principal,
                    received_at,
                    evidence_sha256,
                    (change_id, proposed_by, basis, service),
                    (expressed_at, follows, region, valid_until, consent_text, decisions),
                ),
            )| Event {
                id,
                revision,
                kind,
                namespace,
                tokens,
                purposes,
                signal,
                principal,
                received_at,
                evidence_sha256,
                detail,
                change_id,
                proposed_by,
                basis,
                service,
                expressed_at,
                follows,
                region,
                valid_until,
                consent_text,
                decisions,
                is_backdated: revision % 5 == 1,
                from_parent: revision % 2 == 1,
                derivation: Derivation::try_from(i32::from(revision.to_le_bytes()[1] % 8)).ok(),
                channel: Channel::try_from(i32::from(revision.to_le_bytes()[0] % 16)).ok(),
                list: follows.map(|follows| ListRef {
                    name: ListName::unnamed(),
                    import_id: expressed_at.map(|at| RequestId::new(at, [7; 10])),
                    number: u32::from(follows.0.as_bytes()[15] % 3) * 100,
                    is_bounce: revision % 3 == 1,
                }),
            },
        )
}

proptest! {
    #[test]
    fn commands_and_proposals_round_trip(
        body in bodies(),
        principal in principals(),
        at in times(),
        event_id in event_ids(),
        settings_digest: Option<u64>,
    ) {
        let proposal = Proposal { principal, body };
        let decoded = Proposal::decode(&proposal.encode()).unwrap();
        prop_assert_eq!(&decoded, &proposal);
        let encoded = EncodedProposal::new(proposal.clone(), settings_digest);
        let encoded = EncodedProposal::decode(encoded.messages().next().unwrap()).unwrap();
        let command = Command { settings_digest, ..proposal.into_command(at, event_id) };
        prop_assert!(encoded.commands(at, || event_id).eq([command.encode()]));
        let decoded = Command::decode(&command.encode()).unwrap();
        prop_assert_eq!(&decoded, &command);
    }

    #[test]
    fn rows_decode_to_their_writes_at_both_levels(
        body in bodies().prop_filter("a write about a person", Body::can_share_entry),
        count in 1..4_usize,
        principal in principals(),
        at in times(),
        event_id in event_ids(),
        settings_digest: Option<u64>,
    ) {
        for (level, messages) in [(19, count), (20, 1)] {
            let state = crate::fixtures::StateHarness::at_level(level).state;
            let encoded = state.encode_writes(&principal, vec![body.clone(); count], settings_digest);
            let sent = encoded.iter().flat_map(EncodedProposal::messages);
            let received: Vec<_> = sent.map(|one| EncodedProposal::decode(one).unwrap()).collect();
            prop_assert_eq!(received.len(), messages.max(encoded.len()));
            prop_assert_eq!(received.iter().map(EncodedProposal::count).sum::<usize>(), count);
            let commands = received.iter().flat_map(|one| one.commands(at, || event_id));
            let decoded = Command::decode_entry(crate::pack(commands.collect())).unwrap();
            prop_assert_eq!(decoded.len(), count);
            for one in decoded {
                let (principal, body, event_id) = (principal.clone(), body.clone(), one.event_id);
                prop_assert_eq!(one, Command { received_at: at, event_id, principal, body, settings_digest });
            }
        }
    }

    #[test]
    fn replies_round_trip(
        reply in prop_oneof![outcomes().prop_map(Ok), rejections().prop_map(Err)]
    ) {
        let decoded = decode_reply(&encode_reply(&reply)).unwrap();
        prop_assert_eq!(&decoded, &reply);
        prop_assert_eq!(encode_reply(&decoded), encode_reply(&reply));
    }

    #[test]
    fn events_round_trip(event in events()) {
        let leaf = event.encode();
        let decoded = Event::decode(&leaf).unwrap();
        prop_assert_eq!(&decoded, &event);
        prop_assert_eq!(decoded.encode(), leaf);
    }

    #[test]
    fn leaves_match_the_generated_message(event in events()) {
        prop_assert_eq!(event.encode(), encoding::encode::<Leaf>(&event));
    }

    #[test]
    fn damaged_leaves_are_decoded_like_the_generated_message(
        event in events(),
        at: prop::sample::Index,
        bit in 0..8,
    ) {
        let mut leaf = event.encode();
        *at.get_mut(&mut leaf) ^= 1_u8 << bit;
        // If the damage duplicates a field, only the generated decoder validates both values.
        if let Ok(generated) = Leaf::decode(&leaf[..]) {
            prop_assert_eq!(Event::decode(&leaf), Event::load(&generated));
        }
    }

    #[test]
    fn preferences_round_trip(
        mut set in set_preferences(),
        list in option::of("[a-z]{1,9}"),
        opaque_key: Option<[u8; 16]>,
    ) {
        set.list = list.map(|name| ListName::parse(&name).unwrap());
        set.opaque_key = opaque_key.map(OpaqueKey);
        let encoded: Bytes = set.store();
        prop_assert_eq!(SetPreference::load(&encoded), Ok(set));
    }

    #[test]
    fn import_rows_match_the_generated_message(row in rows()) {
        let expected = match &row {
            ImportRow::OptOut { tokens, purposes, expressed_at, children, is_bounce } => persisted::Row {
                is_bounce: *is_bounce,
                tokens: tokens.store(),
                purposes: purposes.store(),
                refused: false,
                expressed_at_ms: expressed_at.store(),
                children: children.store(),
                ..Default::default()
            },
            ImportRow::Refused => persisted::Row { refused: true, ..Default::default() },
        };
        let encoded: Bytes = row.store();
        prop_assert_eq!(&encoded, &expected.encode_to_vec());
        prop_assert_eq!(ImportRow::load(&encoded), Ok(row));
    }

    #[test]
    fn sealed_evidence_round_trips(
        statement in "\\PC{1,200}",
        secret: [u8; 32],
        random in vec(any::<u8>(), SEALING_RANDOM_BYTES)
    ) {
        prop_assume!(!statement.trim().is_empty());
        let evidence = Evidence { statement, ..Evidence::default() };
        let sealer = SealingKey::new(&secret).sealer(1, &secret);
        let sealed = sealer.seal(&evidence, &random.try_into().unwrap()).unwrap();
        prop_assert_eq!(sealer.unseal(&sealed.bytes, &sealed.key), Ok(evidence));
    }

    #[test]
    fn tokens_round_trip_as_text(generation in 1..=u16::MAX, bytes: [u8; 16]) {
        let token = Token { generation, bytes };
        prop_assert_eq!(Token::parse(&token.to_string()), Ok(token));
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..200)) {
        let _ = Command::decode(&bytes);
        let _ = Proposal::decode(&bytes);
        let _ = Event::decode(&bytes);
        let _ = decode_reply(&bytes);
        let _ = State::from_chunks([Ok::<_, ()>(bytes)]);
    }

    #[test]
    fn decoding_with_flipped_bit_never_panics(
        event in events(),
        body in bodies(),
        at: prop::sample::Index,
        bit in 0..8
    ) {
        let mut leaf = event.encode();
        let offset = at.index(leaf.len());
        leaf[offset] ^= 1_u8 << bit;
        let _ = Event::decode(&leaf);
        let proposal = Proposal { principal: event.principal, body };
        let mut bytes = proposal.encode().to_vec();
        let offset = at.index(bytes.len());
        bytes[offset] ^= 1_u8 << bit;
        let _ = Proposal::decode(&bytes);
    }
}
