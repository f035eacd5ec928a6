//! An event in the words of the contract.

use prost_types::Timestamp;
use refrain_domain::{
    Anomaly, Detail, Event, EventId, Member, Millis, NodeId, RecordMembership, Role, ServiceName,
    SubjectToken, Violations,
};
use refrain_proto::v1;

pub fn timestamp(at: Millis) -> Timestamp {
    at.timestamp()
}

pub fn event_id(id: Option<EventId>) -> String {
    text(id.as_ref())
}

/// Empty if there is nothing.
fn text(value: Option<&impl ToString>) -> String {
    value.map(ToString::to_string).unwrap_or_default()
}

fn texts(values: &[impl ToString]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

pub fn event(event: Event) -> v1::Event {
    let decisions = event.decisions.iter();
    let decisions = decisions.map(|(purpose, decided)| v1::PurposeDecision {
        purpose: purpose.to_string(),
        decision: i32::from(*decided),
        ..v1::PurposeDecision::default()
    });
    let mut told = v1::Event {
        id: event.id.to_string(),
        revision: event.revision,
        kind: event.kind.into(),
        namespace: text(event.namespace.as_ref()),
        tokens: event
            .tokens
            .iter()
            .map(|it| token(&it.subject, it.previous))
            .collect(),
        purposes: texts(&event.purposes),
        signal: event.signal.into(),
        principal: event.principal.to_string(),
        received_at: Some(timestamp(event.received_at)),
        evidence_sha256: event.evidence_sha256.map(Vec::from).unwrap_or_default(),
        change_id: event_id(event.change_id),
        proposed_by: text(event.proposed_by.as_ref()),
        service: event.service.to_string(),
        expressed_at: event.expressed_at.map(timestamp),
        follows: event_id(event.follows),
        region: text(event.region.as_ref()),
        valid_until: event.valid_until.map(timestamp),
        consent_text: event.consent_text,
        decisions: decisions.collect(),
        from_parent: event.from_parent,
        list: text(event.list.as_ref().map(|it| &it.name)),
        import_id: text(event.list.as_ref().and_then(|it| it.import_id.as_ref())),
        ..v1::Event::default()
    };
    match event.detail {
        Detail::OptedIn(purposes) => told.opted_in_purposes = texts(&purposes),
        Detail::Lifted(totals) => told.lifted = counts(totals),
        Detail::Anomaly(found) => told.anomaly = Some(anomaly(&found)),
        Detail::AnomalySettings(settings) => told.anomaly_settings = Some(settings),
        Detail::Created(create) => told.membership = create.founder.as_ref().map(founded),
        Detail::Restored(restored) => {
            told.membership = Some(founded(&restored.founder));
            told.restored = Some(v1::Restored {
                cluster_id: hex::encode(restored.cluster_id),
                former_cluster_id: hex::encode(restored.former),
                until_revision: restored.until,
            });
        }
        Detail::Membership(done) => told.membership = Some(membership(&done)),
        Detail::Violations(found) => told.violations = Some(violations(&found)),
        Detail::ErasedEvidence(erased) => {
            told.erased_evidence = Some(v1::ErasedEvidence {
                tokens: erased.tokens.iter().map(|it| token(it, 0)).collect(),
                revisions: erased.revisions,
            });
        }
        Detail::EvidenceRead(read) => {
            told.evidence_read = Some(v1::EvidenceRead {
                tokens: read.tokens.iter().map(|it| token(it, 0)).collect(),
                revision: read.revision,
                reason: read.reason,
            });
        }
        Detail::Linked(persons) => told.linked = persons.iter().map(|it| linked(it)).collect(),
        Detail::Unlinked(tokens) => told.linked = vec![linked(&tokens)],
        // What they say is in the leaf alone.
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
    told
}

pub fn token(subject: &SubjectToken, previous_revision: u64) -> v1::EventToken {
    v1::EventToken {
        r#type: subject.identifier_type.to_string(),
        token: subject.token.to_string(),
        previous_revision,
    }
}

/// The identifiers of one person.
pub fn linked(tokens: &[SubjectToken]) -> v1::LinkedIdentifiers {
    let named = tokens.iter().filter(|it| it.role == Role::Named);
    v1::LinkedIdentifiers {
        tokens: named.map(|it| token(it, 0)).collect(),
    }
}

fn membership(done: &RecordMembership) -> v1::Membership {
    v1::Membership {
        node_id: NodeId(done.node_id).to_string(),
        peer_address: done.peer_address.to_string(),
        act: v1::MembershipAct::from(done.became).into(),
    }
}

fn founded(founder: &Member) -> v1::Membership {
    v1::Membership {
        node_id: NodeId(founder.node_id).to_string(),
        peer_address: founder.peer_address.to_string(),
        act: v1::MembershipAct::Founded.into(),
    }
}

fn violations(found: &Violations) -> v1::Violations {
    let samples = found.samples.iter().map(|sample| v1::ViolationSample {
        r#type: sample.token.identifier_type.to_string(),
        token: sample.token.token.to_string(),
        processed_at: Some(timestamp(sample.at)),
        opt_out_event_id: event_id(sample.opt_out),
    });
    v1::Violations {
        service: found.service.to_string(),
        kind: found.kind.into(),
        count: found.count,
        first_at: Some(timestamp(found.first_at)),
        last_at: Some(timestamp(found.last_at)),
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

fn anomaly(found: &Anomaly) -> v1::Anomaly {
    let subject = found.subject.as_ref();
    v1::Anomaly {
        kind: found.kind.into(),
        r#type: text(subject.map(|it| &it.identifier_type)),
        token: text(subject.map(|it| &it.token)),
        count: found.count,
        expected: found.expected,
        window_s: found.window_s,
    }
}
