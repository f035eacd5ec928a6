//! The result of a site audit, as it is reported to a cluster.
//!
//! The result travels as a connector's status. The lag is the age of the audit, and the error
//! starts with a fixed tag for any result but a pass.

use prost_types::Timestamp;
use refrain_base::SITE_AUDIT_KIND;
use refrain_proto::v1::ConnectorStatus;
use serde::Serialize;

// These tags are stored and exchanged between versions. Unlike the labels, they must not change.
const FAIL_TAG: &str = "Fail";
const INCONCLUSIVE_TAG: &str = "Inconclusive";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Pass,
    Fail,
    Inconclusive,
}

impl Verdict {
    pub fn label(self) -> &'static str {
        match self {
            Self::Pass => "Pass",
            Self::Fail => "Fail",
            Self::Inconclusive => "Inconclusive",
        }
    }
}

/// The latest audit of a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SiteAudit<'a> {
    pub name: &'a str,
    pub verdict: Verdict,
    /// The reason for the result. Empty for a pass that was read from a status.
    pub summary: &'a str,
    pub finished_at: Option<Timestamp>,
    pub age_ms: u64,
    pub max_age_ms: u64,
}

impl<'a> SiteAudit<'a> {
    /// Returns `None` if the status is that of an ordinary connector.
    pub fn from_status(status: &'a ConnectorStatus) -> Option<Self> {
        let (tag, summary) = status.error.split_once(": ").unwrap_or(("", &status.error));
        let verdict = match tag {
            _ if status.error.is_empty() => Verdict::Pass,
            INCONCLUSIVE_TAG => Verdict::Inconclusive,
            _ => Verdict::Fail,
        };
        (status.kind == SITE_AUDIT_KIND).then_some(Self {
            name: &status.name,
            verdict,
            summary,
            finished_at: status.last_full_run_at,
            age_ms: status.lag_ms.unwrap_or(u64::MAX),
            max_age_ms: status.max_lag_ms,
        })
    }

    pub fn to_status(self) -> ConnectorStatus {
        ConnectorStatus {
            name: self.name.to_owned(),
            kind: SITE_AUDIT_KIND.to_owned(),
            lag_ms: Some(self.age_ms),
            max_lag_ms: self.max_age_ms,
            last_full_run_at: self.finished_at,
            error: match self.verdict {
                Verdict::Pass => String::new(),
                Verdict::Fail => format!("{FAIL_TAG}: {}", self.summary),
                Verdict::Inconclusive => format!("{INCONCLUSIVE_TAG}: {}", self.summary),
            },
            ..ConnectorStatus::default()
        }
    }

    pub fn is_overdue(self) -> bool {
        self.age_ms > self.max_age_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_results_keep_their_encoding() {
        for (error, verdict) in [
            ("", Verdict::Pass),
            ("Fail: 2 trackers ran", Verdict::Fail),
            ("Inconclusive: error: timeout", Verdict::Inconclusive),
        ] {
            let status = ConnectorStatus {
                kind: SITE_AUDIT_KIND.to_owned(),
                error: error.to_owned(),
                ..ConnectorStatus::default()
            };
            let audit = SiteAudit::from_status(&status).unwrap();
            assert_eq!(audit.verdict, verdict);
            assert_eq!(audit.to_status().error, error);
        }
    }
}
