//! A receipt, verified offline.

use std::path::Path;

use refrain::proof::VerifierKeys;
use refrain_domain::{Change, Event};
use refrain_formats::receipt::{self, Verified};
use serde_json::json;

use crate::cli::program::{Ended, Failure, Good, Output, grouped};

pub fn verify(path: &Path, keys: &VerifierKeys, output: &Output) -> Ended {
    let named = path.display();
    let bytes = std::fs::read(path).map_err(Failure::file("read", path))?;
    let Verified {
        event,
        checkpoint,
        key,
    } = receipt::verify_json(&bytes, keys)
        .map_err(|error| Failure::other(format!("{named} proves nothing: {error}")))?;
    let document: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let received = document["dpv:isIndicatedAtTime"].as_str();
    let paint = output.paint;
    let recorded = paint.text(Good, "recorded");
    let kind = document["refrain:event"]["kind"].as_str();
    let mut lines = vec![format!(
        "{recorded}  {}",
        what(&event, kind.unwrap_or_default())
    )];
    let namespace = event.namespace.as_ref();
    lines.extend(namespace.map(|it| paint.fact("namespace", it)));
    for token in &event.tokens {
        let subject = &token.subject;
        let kind = subject.identifier_type.as_str();
        lines.push(paint.fact(kind, subject.token));
    }
    let journal = format!(
        "{} with {} events",
        checkpoint.origin,
        grouped(checkpoint.size)
    );
    lines.extend([
        paint.fact("event", event.id),
        paint.fact("revision", grouped(event.revision)),
        paint.fact("received", received.unwrap_or_default()),
        paint.fact("by", &event.principal),
        paint.fact("journal", journal),
        paint.fact("signed by", &key),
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

/// What was recorded, in one line.
fn what(event: &Event, kind: &str) -> String {
    let changes = event.changes();
    if changes.is_empty() {
        let purposes: Vec<String> = event.purposes.iter().map(ToString::to_string).collect();
        return format!("{kind} {}", purposes.join(", "))
            .trim_end()
            .to_owned();
    }
    let of = |wanted: Change| {
        let named = changes.iter().filter(|(_, change)| *change == wanted);
        let named: Vec<String> = named.map(|(purpose, _)| purpose.to_string()).collect();
        named.join(", ")
    };
    let parts = [
        ("opted out of", of(Change::OptOut)),
        ("opted in to", of(Change::OptIn)),
    ];
    let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
    let parts: Vec<String> = parts.map(|(how, names)| format!("{how} {names}")).collect();
    parts.join("; ")
}
