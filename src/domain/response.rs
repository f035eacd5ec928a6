//! Conversion of a verdict to a `Check` response.

use refrain_proto::v1;
use uuid::fmt::Hyphenated;

use super::command::Decision;
use super::ids::EventId;
use super::names::PurposeName;
use super::state::{Reason, Verdict};

impl Verdict {
    /// Builds the `Check` response for this verdict, leaving `stamp` empty.
    pub fn to_response(&self, decision_id: String) -> v1::CheckResponse {
        let mut response = v1::CheckResponse { decision_id, ..v1::CheckResponse::default() };
        self.fill_response(&mut response);
        response
    }

    /// Overwrites the fields of `response` that come from the verdict, reusing their memory.
    pub fn fill_response(&self, response: &mut v1::CheckResponse) {
        response.decision = decision(self.decision).into();
        response.reason = reason(self.reason).into();
        response.revision = self.revision;
        response.evaluated_at = Some(self.evaluated_at.timestamp());
        set_id(&mut response.event_id, self.event_id);
        set_id(&mut response.override_id, self.override_id);
        response.refused_part.clear();
        response.refused_part.extend(self.refused_part.as_ref().map(PurposeName::as_str));
    }
}

fn set_id(field: &mut String, id: Option<EventId>) {
    field.clear();
    if let Some(id) = id {
        field.push_str(id.0.hyphenated().encode_lower(&mut [0; Hyphenated::LENGTH]));
    }
}

pub fn decision(decision: Decision) -> v1::Decision {
    match decision {
        Decision::Deny => v1::Decision::Deny,
        Decision::Allow => v1::Decision::Allow,
    }
}

pub fn reason(reason: Reason) -> v1::Reason {
    match reason {
        Reason::OptedOut => v1::Reason::OptedOut,
        Reason::DefaultDeny => v1::Reason::DefaultDeny,
        Reason::OptedIn => v1::Reason::OptedIn,
        Reason::DefaultAllow => v1::Reason::DefaultAllow,
        Reason::Essential => v1::Reason::Essential,
        Reason::Overridden => v1::Reason::Overridden,
        Reason::Unconfirmed => v1::Reason::Unconfirmed,
        Reason::ConsentEnded => v1::Reason::ConsentEnded,
        Reason::Bounced => v1::Reason::Bounced,
    }
}
