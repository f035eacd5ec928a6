//! JSON-LD encoding of receipts. The fields follow ISO/IEC TS 27560:2023 and use terms from the W3C
//! Data Privacy Vocabulary (DPV).
//!
//! | ISO/IEC TS 27560 | JSON-LD member | value |
//! | --- | --- | --- |
//! | receipt: schema version | `dct:conformsTo` | `urn:refrain:receipt:2`, the version described here |
//! | receipt and record identifier | `dct:identifier` | the event ID |
//! | PII principal identifier | `dpv:hasDataSubject` | the subject tokens with their identifier types; never a raw identifier |
//! | PII controller | `dpv:hasDataController` | the namespace |
//! | processing: purposes, and event state of each | `dpv:hasProcess`, with `dpv:hasPurpose` and `dpv:hasConsentStatus` | opted out: `dpv:ConsentWithdrawn`; opted in: `dpv:ConsentGiven`; unconfirmed: `dpv:ConsentRequested` |
//! | event time | `dpv:isIndicatedAtTime` | the time at which the leader received the request |
//! | event: indication method | `dpv:hasIndicationMethod` | the signal |
//! | event: indicating entity | `dpv:isIndicatedBy` | the calling principal |
//! | - | `refrain:event` | the full event, as returned by the REST API |
//! | - | `refrain:proof` | the leaf, the inclusion proof and the signed checkpoint |
//!
//! The specification also has fields for the privacy notice, storage, recipients and jurisdictions.
//! The cluster does not have this information. An application that needs those fields must wrap the
//! document instead of modifying it. Documents for administrative events omit the data subject, the
//! controller and the purposes.
//!
//! The `@context` expands purposes, namespaces and consent states to IRIs, and treats
//! `refrain:event` and `refrain:proof` as JSON literals. Version 1 documents
//! (`urn:refrain:receipt:1`) use `dpv:hasConsent`, which is not a DPV term, instead of
//! `dpv:hasProcess`, and their context defines only prefixes. They are still verified in their
//! original format.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain_domain::{Change, Event, Signal};
use refrain_proto::v1;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{ReceiptInvalid, to_proto};
use crate::json::{self, JsonStyle, unique_keys::StrictJson};

/// Schema version of a receipt document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DocumentVersion {
    V1,
    V2,
}

impl DocumentVersion {
    fn name(self) -> &'static str {
        match self {
            Self::V1 => "urn:refrain:receipt:1",
            Self::V2 => "urn:refrain:receipt:2",
        }
    }

    fn context(self) -> Value {
        let mut context = json!({
            "dct": "http://purl.org/dc/terms/",
            "dpv": "https://w3id.org/dpv#",
            "refrain": "urn:refrain:receipt#",
        });
        if self == Self::V2 {
            context["@version"] = json!(1.1);
            context["dct:conformsTo"] = json!({ "@type": "@id" });
            context["dpv:hasConsentStatus"] = json!({ "@type": "@id" });
            context["dpv:hasDataController"] = vocab_term("urn:refrain:namespace#");
            context["dpv:hasPurpose"] = vocab_term("urn:refrain:purpose#");
            context["dpv:isIndicatedAtTime"] =
                json!({ "@type": "http://www.w3.org/2001/XMLSchema#dateTime" });
            context["refrain:event"] = json!({ "@type": "@json" });
            context["refrain:proof"] = json!({ "@type": "@json" });
        }
        context
    }

    /// Returns the name of the member that lists the purposes.
    fn purposes(self) -> &'static str {
        match self {
            Self::V1 => "dpv:hasConsent",
            Self::V2 => "dpv:hasProcess",
        }
    }
}

/// Returns a JSON-LD term definition that expands values to IRIs under `base`.
///
/// The values `dct`, `dpv` and `refrain` are mapped explicitly. They are also prefixes in the
/// document's context, and would otherwise expand to the IRIs of those prefixes.
fn vocab_term(base: &str) -> Value {
    let mut names = json!({ "@vocab": base });
    for prefix in ["dct", "dpv", "refrain"] {
        names[prefix] = format!("{base}{prefix}").into();
    }
    json!({ "@type": "@vocab", "@context": names })
}

/// The `refrain:proof` member. The rest of the document is derived from these fields.
#[derive(Deserialize)]
struct Proof {
    leaf: String,
    inclusion: Vec<String>,
    checkpoint: String,
}

/// Builds the JSON-LD document for a receipt, using only its leaf, inclusion proof and checkpoint.
pub(super) fn from_receipt(receipt: &v1::Receipt) -> Result<Value, ReceiptInvalid> {
    render(receipt, DocumentVersion::V2)
}

/// Renders `receipt` in the schema version that `document` declares, and returns whether the result
/// equals `document`.
pub(super) fn matches_receipt(
    document: &Value,
    receipt: &v1::Receipt,
) -> Result<bool, ReceiptInvalid> {
    let is_v1 = document["dct:conformsTo"] == DocumentVersion::V1.name();
    let version = if is_v1 { DocumentVersion::V1 } else { DocumentVersion::V2 };
    Ok(render(receipt, version)? == *document)
}

fn render(receipt: &v1::Receipt, version: DocumentVersion) -> Result<Value, ReceiptInvalid> {
    let event = Event::decode(&receipt.leaf)?;
    let mut document = Map::new();
    let mut set = |name: &str, value: Value| document.insert(name.to_owned(), value);
    set("@context", version.context());
    set("dct:conformsTo", version.name().into());
    set("dct:identifier", event.id.to_string().into());
    let at = to_proto::timestamp(event.received_at).to_string();
    set("dpv:isIndicatedAtTime", at.into());
    set("dpv:isIndicatedBy", event.principal.to_string().into());
    let readable = json::value(&to_proto::event(event.clone()), JsonStyle::Rest);
    set("dpv:hasIndicationMethod", readable["signal"].clone());
    let changes = event.changes();
    if !changes.is_empty() {
        set("@type", "dpv:ConsentReceipt".into());
        let namespace = event.namespace.as_ref().map(ToString::to_string);
        set("dpv:hasDataController", namespace.into());
        let tokens = event.tokens.iter().map(|token| {
            let subject = &token.subject;
            json!({
                "@type": format!("refrain:{}", subject.identifier_type),
                "dpv:hasIdentifier": subject.token.to_string(),
            })
        });
        set("dpv:hasDataSubject", tokens.collect());
        let consents = changes.iter().map(|(purpose, change)| {
            let status = match change {
                Change::OptOut if event.signal == Signal::Unconfirmed => "dpv:ConsentRequested",
                Change::OptOut => "dpv:ConsentWithdrawn",
                Change::OptIn => "dpv:ConsentGiven",
            };
            json!({ "dpv:hasPurpose": purpose.to_string(), "dpv:hasConsentStatus": status })
        });
        set(version.purposes(), consents.collect());
    }
    set("refrain:event", readable);
    let base64 = |bytes: &Vec<u8>| BASE64_STANDARD.encode(bytes);
    set(
        "refrain:proof",
        json!({
            "leaf": base64(&receipt.leaf),
            "inclusion": receipt.inclusion_proof.iter().map(base64).collect::<Vec<_>>(),
            "checkpoint": receipt.checkpoint,
        }),
    );
    Ok(document.into())
}

/// Parses a JSON-LD document and reconstructs the receipt from its proof.
pub(super) fn read(json: &[u8]) -> Result<(Value, v1::Receipt), ReceiptInvalid> {
    let malformed = |reason: String| ReceiptInvalid::Malformed(reason);
    let StrictJson(document) = serde_json::from_slice(json)
        .map_err(|error| malformed(format!("invalid JSON ({error})")))?;
    let proof = document
        .get("refrain:proof")
        .ok_or_else(|| malformed("`refrain:proof` is missing".to_owned()))?;
    let proof = Proof::deserialize(proof)
        .map_err(|error| malformed(format!("`refrain:proof` is malformed ({error})")))?;
    let bytes = |text: &String| {
        let bytes = BASE64_STANDARD.decode(text);
        bytes.map_err(|_| malformed("the proof is not valid base64".to_owned()))
    };
    let leaf = bytes(&proof.leaf)?;
    let event = to_proto::event(Event::decode(&leaf)?);
    let receipt = v1::Receipt {
        leaf,
        inclusion_proof: proof.inclusion.iter().map(bytes).collect::<Result<_, _>>()?,
        checkpoint: proof.checkpoint,
        event: Some(event),
    };
    Ok((document, receipt))
}
