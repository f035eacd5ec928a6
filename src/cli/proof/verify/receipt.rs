//! Offline verification of a receipt, a signed document or a dossier.

use std::{collections::BTreeMap, path::Path};

use refrain_cli_client::{CommandError, CommandResult, Good, Output, group_digits, pluralize};
use refrain_domain::{Change, Event, Signal};
use refrain_formats::{
    receipt::VerifiedReceipt,
    signed_file::{self, Attachments, DOSSIER_PAGE, VerifiedFile},
};
use refrain_proof::{VerifierKeys, document};
use serde_json::json;

/// Maximum size of a dossier after unpacking, in bytes.
const UNPACKED_BYTES_MAX: u64 = 256 << 20;

pub fn verify(path: &Path, keys: &VerifierKeys, output: &Output) -> CommandResult {
    let bytes = std::fs::read(path).map_err(CommandError::file("read", path))?;
    let verified = signed_file::verify(&bytes, keys, UNPACKED_BYTES_MAX)
        .map_err(|error| super::unverified(path.display(), error))?;
    let VerifiedReceipt { event, checkpoint, key } = match verified {
        VerifiedFile::Receipt(receipt) => *receipt,
        VerifiedFile::Document(document, attachments) => {
            return show_document(&document, attachments.as_ref(), output);
        }
    };
    let document: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let received = document["dpv:isIndicatedAtTime"].as_str();
    let paint = output.paint;
    let recorded = paint.text(Good, "recorded");
    let kind = document["refrain:event"]["kind"].as_str();
    let mut lines =
        vec![format!("{recorded}  {}", describe_event(&event, kind.unwrap_or_default()))];
    let namespace = event.namespace.as_ref();
    lines.extend(namespace.map(|namespace| paint.field("namespace", namespace)));
    for token in &event.tokens {
        let subject = &token.subject;
        let kind = subject.identifier_type.as_str();
        lines.push(paint.field(kind, subject.token));
    }
    let journal = format!("{} with {} events", checkpoint.origin, group_digits(checkpoint.size));
    lines.extend([
        paint.field("event", event.id),
        paint.field("revision", group_digits(event.revision)),
        paint.field("received", received.unwrap_or_default()),
        paint.field("by", &event.principal),
        paint.field("journal", journal),
        paint.field("signed by", &key),
    ]);
    let json = json!({
        "verified": true,
        "event": document["refrain:event"],
        "origin": checkpoint.origin,
        "size": checkpoint.size,
        "root": hex::encode(checkpoint.root),
        "signed_by": key.to_string(),
    });
    output.show(lines.join("\n"), json)
}

fn show_document(
    verified: &document::VerifiedDocument,
    attachments: Option<&Attachments>,
    output: &Output,
) -> CommandResult {
    let paint = output.paint;
    let summary = verified.summary.iter();
    let summary: Vec<_> = summary.map(|(name, value)| (name.to_lowercase(), value)).collect();
    let finding = match attachments {
        Some(attachments) => {
            let receipts = pluralize(attachments.receipts as u64, "receipt");
            format!("{DOSSIER_PAGE} and {receipts} are unchanged")
        }
        None => "the document is unchanged".to_owned(),
    };
    let mut lines = vec![format!("{}  {finding}", paint.text(Good, "genuine"))];
    lines.extend(summary.iter().map(|(name, value)| paint.field(name, value)));
    lines.push(paint.field("signed by", &verified.key));
    let mut json = json!({
        "verified": true,
        "document": summary.into_iter().collect::<BTreeMap<_, _>>(),
        "origin": verified.checkpoint.origin,
        "size": verified.checkpoint.size,
        "root": hex::encode(verified.checkpoint.root),
        "signed_by": verified.key.to_string(),
    });
    if let Some(Attachments { receipts, unsigned }) = attachments {
        if !unsigned.is_empty() {
            lines.push(paint.field("not signed", unsigned.join(", ")));
        }
        json["receipts"] = json!(receipts);
        json["unsigned"] = json!(unsigned);
    }
    output.show(lines.join("\n"), json)
}

/// Returns a one-line summary of the event.
fn describe_event(event: &Event, kind: &str) -> String {
    let changes = event.changes();
    if changes.is_empty() {
        let purposes: Vec<String> = event.purposes.iter().map(ToString::to_string).collect();
        return format!("{kind} {}", purposes.join(", ")).trim_end().to_owned();
    }
    let purposes_with = |expected: Change| {
        let matching = changes.iter().filter(|(_, change)| *change == expected);
        let matching: Vec<String> = matching.map(|(purpose, _)| purpose.to_string()).collect();
        matching.join(", ")
    };
    let denial = match event.signal {
        Signal::Unconfirmed => "asked to opt in to",
        _ => "opted out of",
    };
    let parts =
        [(denial, purposes_with(Change::OptOut)), ("opted in to", purposes_with(Change::OptIn))];
    let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
    let parts: Vec<String> = parts.map(|(action, names)| format!("{action} {names}")).collect();
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use refrain_domain::fixtures::StateHarness;

    use super::*;

    #[test]
    fn unconfirmed_opt_in_is_not_described_as_an_opt_out() {
        let mut harness = StateHarness::new();
        harness.opt_out(&[1], &["sale"]).unwrap();
        let mut event = harness.events.pop().unwrap();
        assert_eq!(describe_event(&event, ""), "opted out of sale");
        event.signal = Signal::Unconfirmed;
        assert_eq!(describe_event(&event, ""), "asked to opt in to sale");
    }
}
