//! Authorizes writes, and submits them to consensus.

use futures::{StreamExt as _, stream};
use refrain_auth::Caller;
use refrain_domain::{
    Body, CommandOutcome, EncodedProposal, PreferenceWrite, Registry, Revision, SharedTable, State,
};
use refrain_telemetry::traces;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::{AccessError, AckLevel, Authority, Unavailable, check_not_ahead};

/// Number of one call's log entries in flight, so that one is replicated while another is applied.
const PENDING_ENTRIES: usize = 2;

type Outcome = Result<CommandOutcome, AccessError>;

/// Returns the deadline of a wait for one of `count` independent writes. It leaves half of the time
/// to the others.
pub fn own_deadline(deadline: Instant, count: usize) -> Instant {
    if count > 1 {
        deadline - deadline.saturating_duration_since(Instant::now()) / 2
    } else {
        deadline
    }
}

impl Authority {
    /// Authorizes and commits a write. On success, the write is durable on a majority of the
    /// voters, and every gate has either applied it or lost its lease.
    pub async fn write(&self, caller: &Caller, body: Body, deadline: Instant) -> Outcome {
        self.write_until(AckLevel::Effective, caller, body, None, deadline).await
    }

    /// Like [`Self::write`], but with a choice of acknowledgment. If `settings_digest` is set, the
    /// write is rejected unless it matches the namespace's token settings at the commit.
    pub async fn write_until(
        &self,
        until: AckLevel,
        caller: &Caller,
        body: Body,
        settings_digest: Option<u64>,
        deadline: Instant,
    ) -> Outcome {
        self.admit(caller, &body, &mut None, deadline).await?;
        let _share = match SharedTable::of(&body) {
            Some(table) => Box::pin(self.reserve_share(caller, table, &body, deadline)).await?,
            None => None,
        };
        self.submit(until, caller, vec![body], settings_digest, deadline).await.swap_remove(0)
    }

    /// Like [`Self::write_until`], for independent writes about people in one namespace. Returns
    /// their outcomes in order.
    pub async fn write_rows(
        &self,
        until: AckLevel,
        caller: &Caller,
        mut rows: Vec<Body>,
        settings_digest: Option<u64>,
        deadline: Instant,
    ) -> Vec<Outcome> {
        let (mut errors, mut caught_up) = (Vec::new(), None);
        let admit_by = own_deadline(deadline, rows.len());
        for (index, row) in rows.iter().enumerate() {
            if let Err(error) = self.admit(caller, row, &mut caught_up, admit_by).await {
                errors.push((index, error));
            }
        }
        for (index, _) in errors.iter().rev() {
            rows.remove(*index);
        }
        let mut outcomes = self.submit(until, caller, rows, settings_digest, deadline).await;
        for (index, error) in errors {
            outcomes.insert(index, Err(error));
        }
        outcomes
    }

    /// Authorizes and validates a write. This node may not know a purpose's new name or the
    /// caller's revision yet, so it catches up before it fails for those. `caught_up` has the
    /// result of doing so for an earlier write of the call.
    async fn admit(
        &self,
        caller: &Caller,
        body: &Body,
        caught_up: &mut Option<Result<(), Unavailable>>,
        deadline: Instant,
    ) -> Result<(), AccessError> {
        let attempt = || {
            let authorize =
                |registry: Option<&Registry>| refrain_auth::authorize(caller, body, registry);
            self.with_purpose_aliases(authorize).map_err(|error| {
                let error = AccessError::from(error);
                (matches!(error, AccessError::Denied(_)) && caller.has_purpose_grants(), error)
            })?;
            let (schema_version, min_revision) = required_state(body);
            let reached = |state: &State| check_not_ahead(state, schema_version, min_revision);
            self.consensus.with_state(reached).map_err(|rejection| (true, rejection.into()))
        };
        match traces::step("admission").in_scope(attempt) {
            Ok(()) => {}
            Err((false, error)) => return Err(error),
            Err((true, _)) => {
                if caught_up.is_none() {
                    *caught_up = Some(Box::pin(self.catch_up(deadline)).await);
                }
                caught_up.transpose()?;
                attempt().map_err(|(_, error)| error)?;
            }
        }
        Ok(body.validate()?)
    }

    /// Commits admitted writes, in as few log entries as their work permits.
    async fn submit(
        &self,
        until: AckLevel,
        caller: &Caller,
        bodies: Vec<Body>,
        settings_digest: Option<u64>,
        deadline: Instant,
    ) -> Vec<Outcome> {
        let encode =
            |state: &State| state.encode_writes(caller.principal(), bodies, settings_digest);
        let commit = |proposal| self.commit(until, proposal, deadline);
        match <[_; 1]>::try_from(self.consensus.with_state(encode)) {
            Ok([only]) => commit(only).await,
            Err(all) => {
                Box::pin(stream::iter(all).map(commit).buffered(PENDING_ENTRIES).concat()).await
            }
        }
    }

    async fn commit(
        &self,
        until: AckLevel,
        proposal: EncodedProposal,
        deadline: Instant,
    ) -> Vec<Outcome> {
        let fail = |error| vec![Err(error); proposal.count()];
        if let Err(error) = self.ensure_can_commit(&proposal, deadline) {
            return fail(error);
        }
        let span = traces::step("authority.write");
        let written = self.consensus.write_until(until, &proposal, deadline);
        let outcomes = tokio::select! {
            biased;
            written = written.instrument(span.clone()) => written,
            cause = self.consensus.until_cut_off() => return fail(AccessError::Unknown(cause)),
        };
        if !span.is_none()
            && let [Ok(outcome)] = &outcomes[..]
            && let Some(event_id) = outcome.event_id()
        {
            traces::record(&span, "refrain.event_id", &event_id.to_string());
        }
        outcomes.into_iter().map(|outcome| Ok(outcome?)).collect()
    }

    fn ensure_can_commit(
        &self,
        proposal: &EncodedProposal,
        deadline: Instant,
    ) -> Result<(), AccessError> {
        if Instant::now() >= deadline {
            return Err(Unavailable::Deadline.into());
        }
        proposal.check_size()?;
        Ok(self.consensus.ensure_not_cut_off()?)
    }
}

/// Returns the schema version and the revision that the sender of a command has seen. The node must
/// have reached both before it submits the command.
fn required_state(body: &Body) -> (u32, Revision) {
    match body.preference_write() {
        Some(PreferenceWrite::Set(set)) => (set.schema_version, set.min_revision),
        Some(PreferenceWrite::Signal(report)) => (report.schema_version, 0),
        Some(PreferenceWrite::Import(chunk)) => (chunk.schema_version, 0),
        Some(PreferenceWrite::Append(_)) | None => (0, 0),
    }
}
