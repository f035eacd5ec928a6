//! Conversion of domain events to API messages.

use prost_types::Timestamp;
use refrain_domain::{
    Anomaly, Detail, Event, EventId, Member, Millis, NodeId, RecordMembership, ServiceName,
    SubjectToken, TokenRole, Violations,
};
use refrain_proto::v1;

pub fn timestamp(at: Millis) -> Timestamp {
    at.timestamp()
}

pub fn event_id(id: Option<EventId>) -> String {
    text(id.as_ref())
}

/// Formats `value`, or returns an empty string for `None`.
fn text(value: Option<&impl ToString>) -> String {
    value.map_or_default(ToString::to_string)
}

fn texts(values: &[impl ToString]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

pub fn event(event: Event) -> v1::Event {
    let decisions = event.decisions.iter();
    let decisions = decisions.map(|(purpose, decision)| v1::PurposeDecision {
        purpose: purpose.to_string(),
        decision: i32::from(*decision),
        ..v1::PurposeDecision::default()
    });
    let tokens = event.tokens.iter().map(|entry| token(&entry.subject, entry.previous));
    let mut message = v1::Event {
        id: event.id.to_string(),
        revision: event.revision,
        kind: event.kind.into(),
        namespace: text(event.namespace.as_ref()),
        tokens: tokens.collect(),
        purposes: texts(&event.purposes),
        signal: event.signal.into(),
        principal: event.principal.to_string(),
        received_at: Some(timestamp(event.received_at)),
        evidence_sha256: event.evidence_sha256.map_or_default(Vec::from),
        change_id: event_id(event.change_id),
        proposed_by: text(event.proposed_by.as_ref()),
        service: event.service.to_string(),
        expressed_at: event.expressed_at.map(timestamp),
        is_backdated: event.is_backdated,
        follows: event_id(event.follows),
        region: text(event.region.as_ref()),
        valid_until: event.valid_until.map(timestamp),
        consent_text: event.consent_text,
        decisions: decisions.collect(),
        from_parent: event.from_parent,
        channel: event.channel.map(i32::from),
        bounce: event.list.as_ref().is_some_and(|list| list.is_bounce),
        derivation: event.derivation.map(i32::from),
        list: text(event.list.as_ref().map(|list| &list.name)),
        import_id: text(event.list.as_ref().and_then(|list| list.import_id.as_ref())),
        ..v1::Event::default()
    };
    match event.detail {
        Detail::OptedIn(purposes) => message.opted_in_purposes = texts(&purposes),
        Detail::Lifted(totals) => message.lifted = counts(totals),
        Detail::Anomaly(details) => message.anomaly = Some(anomaly(&details)),
        Detail::AnomalySettings(settings) => message.anomaly_settings = Some(settings),
        Detail::Created(create) => message.membership = create.founder.as_ref().map(founded),
        Detail::Restored(restored) => {
            message.membership = Some(founded(&restored.founder));
            message.restored = Some(v1::Restored {
                cluster_id: hex::encode(restored.cluster_id),
                former_cluster_id: hex::encode(restored.former),
                until_revision: restored.until,
            });
        }
        Detail::Membership(record) => message.membership = Some(membership(&record)),
        Detail::Violations(details) => message.violations = Some(violations(&details)),
        Detail::ErasedEvidence(erased) => {
            message.erased_evidence = Some(v1::ErasedEvidence {
                tokens: erased.tokens.iter().map(|subject| token(subject, 0)).collect(),
                revisions: erased.revisions,
            });
        }
        Detail::EvidenceRead(read) => {
            message.evidence_read = Some(v1::EvidenceRead {
                tokens: read.tokens.iter().map(|subject| token(subject, 0)).collect(),
                revision: read.revision,
                reason: read.reason,
            });
        }
        Detail::Linked(persons) => {
            message.linked = persons.iter().map(|person| linked(person)).collect();
        }
        Detail::Unlinked(tokens) => message.linked = vec![linked(&tokens)],
        Detail::Erasure(erasure) => {
            let counts = erasure
                .counts
                .map(|counts| v1::ErasedEventCounts { removed: counts.removed, kept: counts.kept });
            message.erasure = Some(v1::Erasure {
                is_first: erasure.is_first,
                counts,
                other_identifiers: erasure.other_identifiers,
                is_shared: erasure.is_shared,
            });
        }
        Detail::Removal(removal) => message.removed_events = Some(removal.revisions.len() as u64),
        // These details have no field in the API message and appear only in the journal leaf.
        Detail::None
        | Detail::Purpose(_)
        | Detail::FeatureLevel(_)
        | Detail::Settings(_)
        | Detail::Configured(_)
        | Detail::SchemaFloor(_)
        | Detail::Proposed(_)
        | Detail::StampKey(_)
        | Detail::JournalKey(_) => {}
    }
    message
}

pub fn token(subject: &SubjectToken, previous_revision: u64) -> v1::EventToken {
    v1::EventToken {
        r#type: subject.identifier_type.to_string(),
        token: subject.token.to_string(),
        previous_revision,
    }
}

/// Converts one person's linked tokens to an API message, keeping only the primary tokens.
pub fn linked(tokens: &[SubjectToken]) -> v1::LinkedIdentifiers {
    let named = tokens.iter().filter(|subject| subject.role == TokenRole::Primary);
    v1::LinkedIdentifiers { tokens: named.map(|subject| token(subject, 0)).collect() }
}

fn membership(record: &RecordMembership) -> v1::Membership {
    v1::Membership {
        node_id: NodeId(record.node_id).to_string(),
        peer_address: record.peer_address.to_string(),
        act: v1::MembershipAct::from(record.change).into(),
    }
}

fn founded(founder: &Member) -> v1::Membership {
    v1::Membership {
        node_id: NodeId(founder.node_id).to_string(),
        peer_address: founder.peer_address.to_string(),
        act: v1::MembershipAct::Founded.into(),
    }
}

fn violations(details: &Violations) -> v1::Violations {
    let samples = details.samples.iter().map(|sample| v1::ViolationSample {
        r#type: sample.token.identifier_type.to_string(),
        token: sample.token.token.to_string(),
        processed_at: Some(timestamp(sample.at)),
        opt_out_event_id: event_id(sample.opt_out),
    });
    v1::Violations {
        service: details.service.to_string(),
        kind: details.kind.into(),
        count: details.count,
        first_at: Some(timestamp(details.first_at)),
        last_at: Some(timestamp(details.last_at)),
        samples: samples.collect(),
    }
}

pub fn counts(totals: Vec<(ServiceName, u64)>) -> Vec<v1::ServiceCount> {
    let count = |(service, count): (ServiceName, u64)| v1::ServiceCount {
        service: service.to_string(),
        count,
    };
    totals.into_iter().map(count).collect()
}

fn anomaly(details: &Anomaly) -> v1::Anomaly {
    let subject = details.subject.as_ref();
    v1::Anomaly {
        kind: details.kind.into(),
        r#type: text(subject.map(|subject| &subject.identifier_type)),
        token: text(subject.map(|subject| &subject.token)),
        count: details.count,
        expected: details.expected,
        window_s: details.window_s,
    }
}
