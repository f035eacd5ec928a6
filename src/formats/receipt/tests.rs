//! Tests that intact receipts verify and that any tampering is detected.

use std::{fs, path::Path};

use proptest::prelude::*;
use refrain_domain::{fixtures::*, *};
use refrain_proof::{KnownKey, merkle::leaf_hash, origin, tree::inclusion};

use super::*;
use crate::json::{self, JsonStyle};

const CLUSTER: [u8; 16] = [5; 16];

fn signer() -> JournalSigner {
    JournalSigner::new(&origin(CLUSTER), &[1; 32])
}

fn keys() -> VerifierKeys {
    VerifierKeys::new([signer().verifier_key()])
}

/// Returns sample events that cover the detail types exposed by the API.
pub fn events() -> Vec<Event> {
    let mut driven = StateHarness::empty();
    driven.request_id_offset_ms = 1;
    let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
    create.founder = membership(0xF00D, MembershipChange::Voter).member();
    driven.send(Body::Create(create)).unwrap();
    driven.opt_out(&[1, 2], &["analytics", "sale"]).unwrap();
    driven.opt_in(&[1], &["analytics"]).unwrap();
    let mut set = driven.preference(Change::OptOut, &[3], &["sale"]);
    set.service = service("shop");
    driven.send(Body::SetPreference(set)).unwrap();
    let learner = membership(0xFEED, MembershipChange::Learner);
    driven.send(Body::RecordMembership(learner)).unwrap();
    let violations = violation_report(0xFEED, 1);
    driven.send(Body::ReportViolations(violations)).unwrap();
    let erase = EraseEvidence {
        request_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1]),
    };
    driven.send(Body::EraseEvidence(erase)).unwrap();
    let configure =
        ConfigureAnomalies { request_id: driven.next_request_id(), settings: thresholds(2) };
    driven.send(Body::ConfigureAnomalies(configure)).unwrap();
    driven.opt_in(&[3], &["sale"]).unwrap();
    driven.opt_out(&[3], &["sale"]).unwrap();
    driven.put(purpose("surveys")).unwrap();
    driven.events
}

#[test]
fn event_json_includes_each_detail_type() {
    let mut members = serde_json::Map::new();
    for event in events() {
        let event = json::value(&to_proto::event(event), JsonStyle::Rest);
        members.extend(event.as_object().unwrap().clone());
    }
    for detail in
        ["service", "anomaly", "anomaly_settings", "membership", "violations", "erased_evidence"]
    {
        assert!(members.contains_key(detail), "{detail}");
    }
}

#[test]
fn golden_receipts_verify() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/receipts");
    let keys = fs::read_to_string(dir.join("keys")).unwrap();
    let keys = VerifierKeys::read(&keys).unwrap();
    for revision in 2..=6 {
        let receipt = fs::read(dir.join(format!("{revision}.json"))).unwrap();
        let verified = verify_json(&receipt, &keys).unwrap();
        assert_eq!(verified.event.revision, revision);
    }
}

/// Returns the sample events and a receipt for each.
fn events_with_receipts() -> (Vec<Event>, Vec<v1::Receipt>) {
    let events = events();
    let leaves: Vec<_> = events.iter().map(Event::encode).collect();
    let size = leaves.len() as u64;
    let root_of = |range: &std::ops::Range<u64>| {
        let hashes: Vec<Hash> = leaves
            [usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap()]
            .iter()
            .map(|leaf| leaf_hash(leaf))
            .collect();
        let mut peaks = refrain_proof::merkle::Peaks::default();
        peaks.extend(&hashes);
        peaks.root()
    };
    let checkpoint = Checkpoint { origin: origin(CLUSTER), size, root: root_of(&(0..size)) };
    let receipts = (0..size).zip(&leaves).map(|(index, leaf)| {
        let proof: Vec<_> = inclusion(index, size).iter().map(root_of).collect();
        create(leaf, &proof, &checkpoint, &signer()).unwrap()
    });
    let receipts = receipts.collect();
    (events, receipts)
}

#[test]
fn receipt_verifies_for_every_event() {
    let (events, receipts) = events_with_receipts();
    assert!(events.len() > 3);
    for (event, receipt) in events.iter().zip(&receipts) {
        let verified = verify(receipt, &keys()).unwrap();
        assert_eq!(verified.event, *event);
        assert_eq!(verified.key, signer().verifier_key());
        let json = serde_json::to_vec_pretty(&to_json(receipt).unwrap()).unwrap();
        assert_eq!(verify_json(&json, &keys()), Ok(verified));
    }
}

#[test]
fn document_has_iso_27560_fields() {
    let (events, receipts) = events_with_receipts();
    let position = events.iter().position(|event| event.kind == EventKind::OptOut);
    let (event, receipt) = (&events[position.unwrap()], &receipts[position.unwrap()]);
    let document = to_json(receipt).unwrap();
    assert_eq!(document["@type"], "dpv:ConsentReceipt");
    assert_eq!(document["dct:identifier"], event.id.to_string());
    assert_eq!(document["dpv:hasDataController"], "default");
    assert_eq!(document["dpv:hasDataSubject"].as_array().unwrap().len(), 2);
    let first = &document["dpv:hasProcess"][0];
    assert_eq!(first["dpv:hasPurpose"], "analytics");
    assert_eq!(first["dpv:hasConsentStatus"], "dpv:ConsentWithdrawn");
    assert_eq!(document["refrain:event"]["kind"], "opt_out");
    let purpose = events.iter().position(|event| event.kind == EventKind::Purpose);
    let document = to_json(&receipts[purpose.unwrap()]).unwrap();
    assert_eq!(document["@type"], serde_json::Value::Null);
}

/// The terms of the Data Privacy Vocabulary 2.2 (<https://w3id.org/dpv/2.2>) that receipts use.
const DPV: [&str; 13] = [
    "dpv:ConsentGiven",
    "dpv:ConsentReceipt",
    "dpv:ConsentRequested",
    "dpv:ConsentWithdrawn",
    "dpv:hasConsentStatus",
    "dpv:hasDataController",
    "dpv:hasDataSubject",
    "dpv:hasIdentifier",
    "dpv:hasIndicationMethod",
    "dpv:hasProcess",
    "dpv:hasPurpose",
    "dpv:isIndicatedAtTime",
    "dpv:isIndicatedBy",
];

#[test]
fn document_uses_only_dpv_terms() {
    let (_, receipts) = events_with_receipts();
    for receipt in &receipts {
        let text = to_json(receipt).unwrap().to_string();
        let terms = text.split('"').filter(|term| term.starts_with("dpv:"));
        for term in terms {
            assert!(DPV.contains(&term), "{term}");
        }
    }
}

#[test]
fn bit_flip_in_protobuf_receipt_is_detected() {
    use prost::Message as _;
    let (_, receipts) = events_with_receipts();
    let intact = &receipts[receipts.len() - 2];
    let bytes = intact.encode_to_vec();
    for position in 0..bytes.len() {
        for bit in 0..8 {
            let mut damaged = bytes.clone();
            damaged[position] ^= 1 << bit;
            // Skip mutations that decode to the same message. Protobuf allows reordered and
            // repeated fields.
            match v1::Receipt::decode(&damaged[..]) {
                Ok(read) if read != *intact => {
                    let verified = verify(&read, &keys());
                    assert!(verified.is_err(), "byte {position}, bit {bit}: {verified:?}");
                }
                _ => {}
            }
        }
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn bit_flip_in_json_receipt_is_detected() {
    let (_, receipts) = events_with_receipts();
    let document = to_json(&receipts[receipts.len() - 2]).unwrap();
    let json = serde_json::to_vec(&document).unwrap();
    for position in 0..json.len() {
        for bit in 0..8 {
            let mut damaged = json.clone();
            damaged[position] ^= 1 << bit;
            // The JSON contains no insignificant whitespace, so every bit flip changes the document
            // and must fail verification.
            let verified = verify_json(&damaged, &keys());
            assert!(verified.is_err(), "byte {position}, bit {bit}: {verified:?}");
        }
    }
}

/// Returns one serialization of `value` for each of its members, with that member duplicated. The
/// first copy has a forged value, and the second has the real value.
fn with_duplicate_member(value: &serde_json::Value) -> Vec<String> {
    use serde_json::Value;
    let mut variants = Vec::new();
    match value {
        Value::Object(members) => {
            for position in 0..members.len() {
                let with = |texts: &dyn Fn(&str, &Value) -> String| {
                    let members = members.iter().enumerate();
                    let members = members.map(|(at, (name, value))| {
                        if at == position {
                            texts(name, value)
                        } else {
                            format!("\"{name}\":{value}")
                        }
                    });
                    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
                };
                for first in ["null", "[{\"dpv:hasConsentStatus\":\"dpv:ConsentGiven\"}]"] {
                    variants.push(with(&|name, value| {
                        format!("\"{name}\":{first},\"{name}\":{value}")
                    }));
                }
                // Duplicate the key using a Unicode escape.
                variants.push(with(&|name, value| {
                    let code = u32::from(name.chars().next().unwrap());
                    let rest = &name[1..];
                    format!("\"\\u{code:04x}{rest}\":null,\"{name}\":{value}")
                }));
                let (name, value) = members.iter().nth(position).unwrap();
                for inner in with_duplicate_member(value) {
                    variants.push(with(&|_, _| format!("\"{name}\":{inner}")));
                }
            }
        }
        Value::Array(items) => {
            for (position, item) in items.iter().enumerate() {
                for inner in with_duplicate_member(item) {
                    let mut texts: Vec<_> = items.iter().map(Value::to_string).collect();
                    texts[position] = inner;
                    variants.push(format!("[{}]", texts.join(",")));
                }
            }
        }
        _ => {}
    }
    variants
}

#[test]
fn duplicate_member_is_rejected() {
    let (_, receipts) = events_with_receipts();
    for receipt in &receipts {
        let document = to_json(receipt).unwrap();
        let texts = with_duplicate_member(&document);
        assert!(texts.len() > 30);
        for text in texts {
            // If a JSON key appears twice, a lenient parser keeps the last value. To such a parser,
            // the forged text is identical to the original document.
            let read: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert_eq!(read, document);
            let verified = verify_json(text.as_bytes(), &keys());
            assert!(
                matches!(
                    &verified,
                    Err(ReceiptInvalid::Malformed(reason)) if reason.contains("twice")
                ),
                "{text}: {verified:?}"
            );
        }
    }
}

#[test]
fn missing_or_extra_member_is_rejected() {
    let (_, receipts) = events_with_receipts();
    let document = to_json(&receipts[1]).unwrap();
    let names: Vec<String> = document.as_object().unwrap().keys().cloned().collect();
    for name in names {
        let mut less = document.clone();
        less.as_object_mut().unwrap().remove(&name);
        let json = serde_json::to_vec(&less).unwrap();
        assert!(verify_json(&json, &keys()).is_err(), "without {name}");
    }
    let mut more = document;
    more["dpv:hasNotice"] = "https://example.com/notice".into();
    let json = serde_json::to_vec(&more).unwrap();
    assert_eq!(verify_json(&json, &keys()), Err(ReceiptInvalid::ContentMismatch));
}

#[test]
fn receipt_signed_by_untrusted_key_is_rejected() {
    let (_, receipts) = events_with_receipts();
    let other = JournalSigner::new(&origin(CLUSTER), &[2; 32]);
    for known in [VerifierKeys::default(), VerifierKeys::new([other.verifier_key()])] {
        let verified = verify(&receipts[1], &known);
        assert_eq!(verified, Err(NoteInvalid::SignedByNobodyKnown.into()));
    }
}

#[test]
fn receipt_signed_by_retired_key_is_rejected() {
    let (events, receipts) = events_with_receipts();
    let size = events.len() as u64;
    let retired = |at| {
        let key = signer().verifier_key();
        let retired_at = Some(at);
        VerifierKeys::new([KnownKey { key, retired_at }])
    };
    let json = serde_json::to_vec(&to_json(&receipts[1]).unwrap()).unwrap();
    assert!(verify_json(&json, &retired(size + 1)).is_ok());
    for retired_at in [1, size] {
        let error = CheckpointInvalid::Retired { size, retired_at };
        let verified = verify_json(&json, &retired(retired_at));
        assert_eq!(verified, Err(error.into()));
    }
}

#[test]
fn proof_of_another_event_is_rejected() {
    let (_, receipts) = events_with_receipts();
    let mixed = v1::Receipt {
        leaf: receipts[1].leaf.clone(),
        event: receipts[1].event.clone(),
        ..receipts[2].clone()
    };
    assert_eq!(verify(&mixed, &keys()), Err(ReceiptInvalid::NotIncluded));
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected_without_panic(bytes: Vec<u8>) {
        prop_assert!(verify_json(&bytes, &keys()).is_err());
    }
}
