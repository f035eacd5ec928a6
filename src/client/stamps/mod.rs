//! Online, offline and live verification of stamps.
//!
//! A stamp is a signed decision that is attached to a message. The recipient can verify it in three
//! ways:
//!
//! | Method | Result | Cost |
//! | --- | --- | --- |
//! | [`Client::verify_stamp`] | The current decision, ALLOW or DENY | One call per stamp |
//! | [`Stamps`] | DENY, or *allowed as of revision r* | No calls while the keys are cached |
//! | [`LiveStamps`] | A go-ahead, or DENY with a cause | One watch and one call per second, for any number of stamps |
//!
//! # When a stamp is a go-ahead
//!
//! A go-ahead is permission to process data now. An authentic, unexpired stamp only proves that the
//! cluster allowed processing at revision *r*. The stamp is a go-ahead if no later event could have
//! changed that decision. To establish this, [`LiveStamps`] must receive every event after *r*,
//! prove that its view is recent, and determine which events affect decisions.
//!
//! **Completeness.** The client reads the cluster's revision *b* with a linearizable call, and
//! starts a watch at *b* + 1. Events arrive exactly once and in order. Revisions have no gaps, so
//! the client can detect a missing event and restart the watch. A stamp with *r* < *b* is denied,
//! because the client has not seen the events before *b*.
//!
//! If the connection fails, the watch resumes on any node after the last revision received. All
//! stamps are denied until the watch is live again. If the watch has not reached *r* yet, the check
//! waits briefly before it denies the stamp.
//!
//! **Freshness.** A watch that delivers only heartbeats does not prove that nothing has changed.
//! The watched node may be partitioned from the cluster, or a heartbeat may have been buffered
//! while this process was paused. The client therefore also polls the cluster's revision with a
//! linearizable call.
//!
//! Suppose that a poll sent at time *t* returns revision *q*. Then *q* includes every write
//! acknowledged before *t*, and the client has all of those writes once the watch reaches *q*. The
//! client measures *t* locally before it sends the poll, so network delays and the nodes' clocks
//! are irrelevant.
//!
//! The staleness limit is three heartbeat intervals or five seconds, whichever is shorter. If
//! either *t* or the last watch item is older than this limit, all stamps are denied. Age is
//! measured on both the monotonic clock and the wall clock, because the monotonic clock may pause
//! while the machine is suspended.
//!
//! **Relevant events.** A stamp is invalidated by an event that lists one of its subject tokens, by
//! a global change (purposes, schema floors, namespace settings or the feature level), and by any
//! event kind that this client does not recognize.
//!
//! Decisions can also change over time, but this needs no tracking. An ALLOW that depends on an
//! override is never stamped, so the end of an override invalidates no stamps. A stamp that depends
//! on consent expires no later than that consent.
//!
//! Schema floors apply to this client as well as to the service that requested the stamp. After the
//! floors change, all stamps are denied until the client has fetched the new floors.
//!
//! **Bounded memory.** The client retains a limited number of recent preference changes, for
//! slightly longer than a stamp's lifetime. When a change is evicted, all stamps issued before that
//! change are denied, so eviction never causes a false ALLOW. Stamp expiry is evaluated against the
//! local clock or the watched node's clock, whichever is later.
//!
//! As a result, a write that was acknowledged more than five seconds ago is always honored, but a
//! more recent write may not be. If you need a stronger guarantee, query the cluster immediately
//! before processing.
//!
//! A stamp may have been issued for a different person than the one whose data it accompanies. Use
//! [`Whose`] to verify that the stamp matches the data.

mod denied;
mod floors;
mod follow;
mod ledger;
mod live;
mod reader;
mod shared;
#[cfg(test)]
mod tests;

pub use self::{
    denied::NoGoAhead,
    live::{GoAhead, LiveStamps, LiveStampsBuilder, Whose},
    reader::Stamps,
};

use refrain_proto::v1::{
    CheckResponse, ListStampKeysRequest, ListStampKeysResponse, VerifyStampRequest,
};
use refrain_stamp::Wanted;

use super::{
    Client,
    decision::{Allowed, Denied, evaluate_response},
    error::Error,
    error::SideEffect,
    settings::CallTimeouts,
};

impl Client {
    /// Asks the cluster to verify a stamp and return the current decision for the stamp's subject.
    ///
    /// If you know which person the data belongs to, set `identifiers` in the request. The cluster
    /// then rejects a stamp for any other person with `STAMP_SUBJECT_DIFFERS`.
    ///
    /// # Errors
    ///
    /// Returns `Denied` for every result other than ALLOW, including a DENY decision, a timeout,
    /// and a stamp that is forged, expired or from another cluster.
    pub async fn verify_stamp(&self, mut request: VerifyStampRequest) -> Result<Allowed, Denied> {
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let response = self.call(SideEffect::Read, request).await?;
        let stamped_revision = response.stamped_revision;
        let response = CheckResponse {
            decision: response.decision,
            reason: response.reason,
            event_id: response.event_id,
            revision: response.revision,
            decision_id: response.decision_id,
            evaluated_at: response.evaluated_at,
            stamp: String::new(),
            override_id: response.override_id,
            refused_part: String::new(),
            no_override_for: String::new(),
            warnings: Vec::new(),
        };
        evaluate_response(response, stamped_revision)
    }

    /// Returns an offline stamp verifier that caches the cluster's public keys.
    pub fn stamps(&self) -> Stamps {
        Stamps::new(self.clone())
    }

    /// Returns a builder for a verifier that validates stamps against a live watch. See
    /// [`stamps`](self#when-a-stamp-is-a-go-ahead) for the guarantees.
    ///
    /// Requires the `watch` and `check` permissions.
    pub fn live_stamps(&self) -> LiveStampsBuilder {
        LiveStampsBuilder::new(self.clone())
    }

    /// Returns the public keys that verify stamps.
    pub async fn stamp_keys(&self) -> Result<ListStampKeysResponse, Error> {
        self.stamp_keys_with_timeouts(self.0.settings.timeouts).await
    }

    async fn stamp_keys_with_timeouts(
        &self,
        timeouts: CallTimeouts,
    ) -> Result<ListStampKeysResponse, Error> {
        self.call_with_timeouts(timeouts, SideEffect::Read, ListStampKeysRequest {}).await
    }

    /// Substitutes the client's namespace if `wanted` does not specify one.
    fn with_default_namespace<'a>(&'a self, wanted: Wanted<'a>) -> Wanted<'a> {
        match wanted.namespace {
            "" => Wanted { namespace: &self.0.settings.namespace, ..wanted },
            _ => wanted,
        }
    }
}
