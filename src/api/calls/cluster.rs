//! `ClusterService`: cluster initialization, membership changes and status.

use futures::{Stream, StreamExt as _};
use refrain_auth::{Permission, Requirement};
use refrain_authority::{AddStage, Member, ReplacedOptOut, Role};
use refrain_domain::{Body, Millis, NodeId, Rejection, ResetTime};
use refrain_proto::v1::{
    self, AddProgress, AddRequest, InitRequest, InitResponse, RemoveRequest, RemoveResponse,
    ReplacedRequest, ReplacedResponse, StatusRequest, StatusResponse, TransferLeaderRequest,
    TransferLeaderResponse, UpgradeRequest, UpgradeResponse,
};

use crate::{Api, Call, convert::responses, limits, status::Failure};

/// Maximum number of overwritten opt-outs that one `replaced` response lists.
const MAX_REPLACED_LISTED: usize = 1_000;

/// Time after the end of the erasure period until a pending erasure raises an alarm.
const REMOVAL_GRACE_MS: u64 = 60 * 60 * 1_000;

impl Api {
    pub async fn init(&self, call: Call, _: InitRequest) -> Result<InitResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let (cluster_id, node_id) = administration.init(call.deadline.step()).await?;
        Ok(InitResponse { cluster_id: hex::encode(cluster_id), node_id: node(node_id) })
    }

    pub fn add(
        &self,
        call: &Call,
        request: AddRequest,
    ) -> Result<impl Stream<Item = Result<AddProgress, Failure>> + Send + use<>, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let progress = administration.add(request.peer_address, request.learner);
        Ok(progress.map(|progress| {
            let progress = progress?;
            let stage = match progress.stage {
                AddStage::Invited => "invited",
                AddStage::CatchingUp => "catching_up",
                AddStage::Promoting => "promoting",
                AddStage::Done => "done",
            };
            Ok(AddProgress {
                node_id: node(progress.node_id),
                stage: stage.to_owned(),
                lag: progress.lag,
                done: progress.stage == AddStage::Done,
            })
        }))
    }

    pub async fn remove(
        &self,
        call: Call,
        request: RemoveRequest,
    ) -> Result<RemoveResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let deadline = call.deadline.step();
        let removed = administration.remove(&request.node_id, request.force, deadline);
        Ok(RemoveResponse { node_id: node(removed.await?) })
    }

    pub async fn status(&self, call: Call, _: StatusRequest) -> Result<StatusResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let mut status = administration.status(call.deadline.step()).await;
        let pending_erasures = status.removals.pending();
        let due_at =
            (pending_erasures > 0).then(|| self.removal_due_at(status.removals.pending_since));
        if due_at.is_some_and(|at| at.0 + REMOVAL_GRACE_MS < self.parts().clock.now().0) {
            status.alarms.push(
                "the events of erased people were not removed within the erasure period; see the \
                 leader's log"
                    .to_owned(),
            );
        }
        Ok(StatusResponse {
            pending_erasures,
            erasures_due_at: due_at.map(responses::timestamp),
            cluster_id: status.cluster_id.map_or_default(hex::encode),
            answered_by: node(status.answered_by),
            unreadable_evidence: status.unreadable_evidence,
            leader_id: status.leader.map_or_default(node),
            term: status.term,
            members: status.members.into_iter().map(member).collect(),
            alarms: status.alarms,
            feature_level: status.feature_level,
            waits_for_upgrade: status.waits_for_upgrade,
        })
    }

    pub async fn transfer_leader(
        &self,
        call: Call,
        request: TransferLeaderRequest,
    ) -> Result<TransferLeaderResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let deadline = call.deadline.step();
        let leader = administration.transfer_leader(&request.node_id, deadline);
        Ok(TransferLeaderResponse { leader_id: node(leader.await?) })
    }

    pub async fn upgrade(&self, call: Call, _: UpgradeRequest) -> Result<UpgradeResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let feature_level = administration.upgrade(call.deadline.step()).await?;
        Ok(UpgradeResponse { feature_level })
    }

    pub async fn probe_peer(
        &self,
        call: Call,
        request: v1::ProbePeerRequest,
    ) -> Result<v1::ProbePeerResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let cluster_id = hex::encode(administration.probe_peer(&request.peer_address).await?);
        Ok(v1::ProbePeerResponse { cluster_id })
    }

    pub async fn reset_time(
        &self,
        call: Call,
        request: v1::ResetTimeRequest,
    ) -> Result<v1::ResetTimeResponse, Failure> {
        let (authority, deadline) = (self.authority(), call.deadline.step());
        let requirement = Requirement::everywhere(Permission::Cluster);
        let (resets, to, skewed_since) = authority
            .read(&call.caller, requirement, deadline, |state, _| {
                Ok((
                    state.time_resets().to_vec(),
                    state.revision(),
                    state.skewed_dates().map_or(Millis::MAX, |dates| dates.since),
                ))
            })
            .await?;
        let caller_time =
            request.now.as_ref().and_then(Millis::from_timestamp).ok_or(Rejection::ClocksDiffer)?;
        let now = caller_time.min(authority.time_for_ids());
        // Neither a slow clock nor a gap between events may get years of consents redated.
        let earliest = Millis(now.0.saturating_sub(limits::MAX_REDATED_AGE_MS));
        let in_doubt_since = skewed_since.clamp(earliest, now);
        let last_correct = self.parts().feed.last_time_before(to, resets, in_doubt_since).await?;
        let last_correct = last_correct.map_or(earliest, |at| at.max(earliest));
        let body = Body::ResetTime(ResetTime { caller_time, last_correct });
        let outcome = authority.write(&call.caller, body, deadline).await?;
        Ok(v1::ResetTimeResponse { changed: outcome.event_id().is_some() })
    }

    /// Lists the opt-outs that this node had committed and that a later leader overwrote. If
    /// `request.send` is set, resubmits those opt-outs before listing them.
    pub async fn replaced(
        &self,
        call: Call,
        request: ReplacedRequest,
    ) -> Result<ReplacedResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let sent = if request.send {
            administration.send_replaced(call.deadline.step()).await?
        } else {
            0
        };
        let (opt_outs, others) = administration.replaced()?;
        let count = opt_outs.len() as u64;
        let listed = opt_outs.into_iter().take(MAX_REPLACED_LISTED);
        Ok(ReplacedResponse { count, others, sent, opt_outs: listed.map(replaced).collect() })
    }
}

fn replaced(opt_out: ReplacedOptOut) -> v1::ReplacedOptOut {
    let (namespace, tokens, purposes) = match opt_out.body {
        Body::SetPreference(set) => (set.namespace, set.tokens, set.denied),
        Body::ReportSignal(report) => (report.namespace, report.tokens, Vec::new()),
        _ => return v1::ReplacedOptOut::default(),
    };
    v1::ReplacedOptOut {
        namespace: namespace.to_string(),
        identifiers: tokens.iter().map(responses::identifier).collect(),
        purposes: purposes.iter().map(ToString::to_string).collect(),
        received_at: Some(responses::timestamp(opt_out.received_at)),
        principal: opt_out.principal.to_string(),
    }
}

fn node(id: u64) -> String {
    NodeId(id).to_string()
}

fn member(member: Member) -> v1::Member {
    let role = match member.role {
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::None => "none",
    };
    let base = v1::Member {
        node_id: node(member.node_id),
        role: role.to_owned(),
        peer_address: member.peer_address,
        client_address: member.client_address,
        unreplicated_evidence: member.unreplicated_evidence,
        ..v1::Member::default()
    };
    let report = match member.report {
        Ok(report) => report,
        Err(error) => return v1::Member { error, ..base },
    };
    let hash = report.hashes.last().cloned().unwrap_or_default();
    let settings = report.settings.into_iter().map(|setting| v1::Setting {
        name: setting.name,
        value: setting.value,
        own: setting.own,
    });
    let clock = Some(responses::timestamp(Millis(report.clock_ms)));
    v1::Member {
        reachable: true,
        health: Some(v1::Health { ready: report.ready, reason: report.health }),
        revision: report.revision,
        applied_lag: member.applied_lag,
        log_bytes: report.log_bytes,
        snapshot_bytes: report.snapshot_bytes,
        journal_events: report.journal_events,
        state_hash: hex::encode(hash.hash),
        hash_revision: hash.revision,
        journal_root: hex::encode(report.journal_root),
        version: report.version,
        disk_free_bytes: report.disk_free_bytes,
        kept_opt_outs: report.kept_opt_outs,
        settings: settings.collect(),
        key_fingerprint: hex::encode(report.key_fingerprint),
        clock,
        certificate_expires_at: (report.certificate_expires_ms > 0)
            .then(|| responses::timestamp(Millis(report.certificate_expires_ms))),
        pending_erasure: report.pending_erasure.map(|erasure| v1::PendingErasure {
            snapshot: erasure.snapshot,
            purge: erasure.purge,
            rotation: erasure.rotation,
            removal: erasure.removal,
        }),
        ..base
    }
}
