//! Determines whether the cluster answers checks, from two sources: the linearizable read that
//! each node performs to report its readiness, and a trial check by the caller.

use refrain_domain::MIN_SERVED_LEVEL;
use refrain_proto::v1::{
    CheckRequest, Identifier, ListPurposesResponse, Member, StatusResponse, identifier::Form,
};

/// The outcome of a trial check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialCheck {
    /// The cluster returned a decision.
    Passed,
    /// The cluster could not decide, for this reason.
    Failed(String),
    /// The check could not be tried, for this reason. The cluster may or may not be healthy.
    Skipped(String),
}

impl TrialCheck {
    /// Returns a check of a registered purpose for a fictitious person.
    pub fn request(purposes: &ListPurposesResponse) -> Result<CheckRequest, Self> {
        let none = || Self::Skipped("no purpose is registered".to_owned());
        Ok(CheckRequest {
            identifiers: vec![Identifier {
                r#type: "email".to_owned(),
                // This hash is accepted even if the namespace declares other types.
                form: Some(Form::Sha256(vec![0; 32])),
            }],
            purpose: purposes.purposes.first().ok_or_else(none)?.name.clone(),
            schema_version: purposes.schema_version,
            ..CheckRequest::default()
        })
    }

    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "failed",
            Self::Skipped(_) => "skipped",
        }
    }

    /// Returns a message that must accompany any summary of the cluster's health.
    pub fn caveat(&self) -> Option<String> {
        match self {
            Self::Skipped(reason) => Some(format!("no trial check was possible: {reason}")),
            Self::Passed | Self::Failed(_) => None,
        }
    }

    /// Adds an alarm to `status` if the check failed.
    pub fn raise_alarm(&self, status: &mut StatusResponse) {
        if let Self::Failed(reason) = self {
            let alarm = format!("a trial check failed: {reason}");
            status.alarms.push(alarm);
        }
    }
}

/// Returns whether the cluster exists, and its feature level is too low for this version.
pub fn is_outdated(status: &StatusResponse) -> bool {
    (1..MIN_SERVED_LEVEL).contains(&status.feature_level)
}

/// Returns an alarm for each reachable node that cannot answer checks.
pub fn unready(status: &StatusResponse) -> Vec<String> {
    let reachable = status.members.iter().filter(|member| member.reachable);
    reachable.filter_map(|node| unready_alarm(node, status)).collect()
}

fn unready_alarm(node: &Member, status: &StatusResponse) -> Option<String> {
    let moved = format!("node {} has the peer address", node.node_id);
    let health = node.health.clone().unwrap_or_default();
    let advice = match health.reason.as_str() {
        _ if health.ready => return None,
        "token_key_mismatch" => "restart it with the cluster's token key",
        "disk_stalled" => {
            "its disk has stopped completing writes; repair it, and stop no other node"
        }
        _ if node.role == "none" => {
            "run `refrain cluster add` against a member, or restore a backup if none is left; \
             `refrain cluster init` is only for a new installation"
        }
        _ if status.alarms.iter().any(|alarm| alarm.starts_with(&moved)) => {
            "correct its peer address"
        }
        "starting" if is_outdated(status) => "it serves only after the feature level is raised",
        "starting" | "replaying" | "recovering" => "wait until it has caught up",
        _ => "see its log",
    };
    Some(format!("node {} cannot answer checks ({}): {advice}", node.node_id, health.reason))
}
