//! The newest reports that this node has judged, in memory: correct processing is too much for the log, and support asks for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use refrain_domain::{
    Answered, Judged, Millis, Namespace, Principal, Processed, Proof, PurposeName, Role,
    ServiceName,
};
use refrain_proto::peer::{Report, ReportedReply};

use crate::limits;

pub struct Reported(Mutex<Kept>);

struct Kept {
    /// The newest last.
    batches: VecDeque<Arc<Batch>>,
    bytes: usize,
    most: usize,
    /// Nothing that came later was forgotten.
    since: Millis,
}

/// Reports that came together, about one purpose.
struct Batch {
    namespace: Namespace,
    service: ServiceName,
    purpose: PurposeName,
    principal: Principal,
    received_at: Millis,
    entries: Vec<Entry>,
}

/// One identifier of a report.
struct Entry {
    token: [u8; 16],
    at: Millis,
    /// Of zeros, if nothing allowed it.
    allowed: Answered,
    violation: i32,
    /// The same for the identifiers of one report.
    number: u32,
}

impl Batch {
    fn bytes(&self) -> usize {
        /// Its four names at their longest.
        const NAMES: usize = 512;
        size_of::<Self>() + NAMES + size_of_val(&self.entries[..])
    }

    fn report(&self, entry: &Entry) -> Report {
        Report {
            service: self.service.to_string(),
            purpose: self.purpose.to_string(),
            principal: self.principal.to_string(),
            at_ms: entry.at.0,
            allowed_at_ms: entry.allowed.at.0,
            allowed_revision: entry.allowed.revision,
            violation: entry.violation,
        }
    }
}

impl Reported {
    /// Keeps at most so many bytes of what comes from `since` on.
    pub fn new(most: usize, since: Millis) -> Self {
        Self(Mutex::new(Kept {
            batches: VecDeque::new(),
            bytes: 0,
            most,
            since,
        }))
    }

    pub fn keep<'a>(
        &self,
        principal: &Principal,
        judged: impl Iterator<Item = (&'a Processed, Judged)>,
        now: Millis,
    ) {
        let mut alike = BTreeMap::<_, Vec<Entry>>::new();
        for (number, (report, verdict)) in (0..).zip(judged) {
            let allowed = match report.proof {
                Proof::Decided(asked) | Proof::Stamped(asked) => asked,
                Proof::None | Proof::False | Proof::Forgotten => Answered {
                    revision: 0,
                    at: Millis(0),
                },
            };
            let violation = match verdict {
                Judged::Right => 0,
                Judged::Violation { kind, .. } => kind.into(),
                Judged::NeedsHistory | Judged::KeyForgotten => continue,
            };
            let named = report.tokens.iter().filter(|it| it.role == Role::Named);
            let entries = named.map(|it| Entry {
                token: it.token.bytes,
                at: report.at,
                allowed,
                violation,
                number,
            });
            let of = (&report.namespace, &report.service, &report.purpose);
            alike.entry(of).or_default().extend(entries);
        }
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for ((namespace, service, purpose), mut entries) in alike {
            entries.shrink_to_fit();
            let batch = Batch {
                namespace: namespace.clone(),
                service: service.clone(),
                purpose: purpose.clone(),
                principal: principal.clone(),
                received_at: now,
                entries,
            };
            kept.bytes += batch.bytes();
            kept.batches.push_back(Arc::new(batch));
        }
        while kept.bytes > kept.most
            && let Some(oldest) = kept.batches.pop_front()
        {
            kept.bytes -= oldest.bytes();
            kept.since = kept.since.max(oldest.received_at);
        }
    }

    /// The reports that name any of these tokens and came last. It looks at all, which takes some milliseconds.
    pub fn about(&self, namespace: &str, tokens: &[[u8; 16]]) -> ReportedReply {
        let (batches, Millis(since_ms)) = {
            let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            (kept.batches.clone(), kept.since)
        };
        let batches = batches
            .iter()
            .rev()
            .filter(|it| it.namespace.as_str() == namespace);
        let reports = batches.flat_map(|batch| {
            let hers = batch
                .entries
                .iter()
                .rev()
                .filter(|it| tokens.contains(&it.token));
            let mut hers: Vec<&Entry> = hers.collect();
            hers.dedup_by_key(|it| it.number);
            hers.into_iter().map(|it| batch.report(it))
        });
        ReportedReply {
            reports: reports.take(limits::REPORTS_LISTED).collect(),
            since_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::{IdentifierType, SubjectToken, Token};

    use super::*;

    fn keep(reported: &Reported, people: &[u8], at: u64) {
        let token = |it: &u8| {
            let token = Token {
                generation: 1,
                bytes: [*it; 16],
            };
            SubjectToken::new(IdentifierType::parse("email").unwrap(), token)
        };
        let report = Processed {
            namespace: Namespace::default_namespace(),
            tokens: people.iter().map(token).collect(),
            purpose: PurposeName::parse("sale").unwrap(),
            service: ServiceName::parse("shop").unwrap(),
            speaks_for_service: true,
            schema_version: 0,
            at: Millis(at),
            proof: Proof::None,
        };
        reported.keep(
            &Principal::cluster(),
            [(&report, Judged::Right)].into_iter(),
            Millis(at),
        );
    }

    #[test]
    fn a_report_is_found_once_by_any_of_its_identifiers_in_its_namespace_alone() {
        let reported = Reported::new(1 << 20, Millis(0));
        keep(&reported, &[1, 2], 5);
        let found =
            |namespace, tokens: &[[u8; 16]]| reported.about(namespace, tokens).reports.len();
        assert_eq!(found("default", &[[2; 16]]), 1);
        assert_eq!(found("default", &[[1; 16], [2; 16]]), 1);
        assert_eq!(found("default", &[[3; 16]]), 0);
        assert_eq!(found("other", &[[1; 16]]), 0);
    }

    #[test]
    fn the_oldest_reports_are_forgotten_and_the_answer_says_up_to_when() {
        let reported = Reported::new(4_000, Millis(0));
        for at in 1..=20 {
            keep(&reported, &[1], at);
        }
        let found = reported.about("default", &[[1; 16]]);
        assert!((1..20).contains(&found.since_ms));
        let times: Vec<u64> = found.reports.iter().map(|it| it.at_ms).collect();
        assert_eq!(times, (found.since_ms + 1..=20).rev().collect::<Vec<_>>());
    }
}
