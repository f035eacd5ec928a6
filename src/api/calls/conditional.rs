//! Conditional preference writes (`if_last_revision`). The precondition ignores changes that the
//! caller has no permission to see.

use futures::{TryFutureExt as _, future::Either};
use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::{AckLevel, Unavailable};
use refrain_domain::{Body, CommandOutcome, Rejection, Revision, SetPreference};
use refrain_feed::{FeedError, Head};
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::Converter,
    status::Failure,
    view::{PREFERENCE_PERMISSIONS, View},
};

/// A revision that no subject can have, used to force the `if_last_revision` condition to fail.
const IMPOSSIBLE_REVISION: Revision = Revision::MAX;

impl Api {
    /// Writes a preference change.
    pub fn write_preference<'a>(
        &'a self,
        call: &'a Call,
        deadline: Instant,
        set: SetPreference,
        converter: &Converter<'_>,
        until: AckLevel,
    ) -> impl Future<Output = Result<CommandOutcome, Failure>> + use<'a> {
        let (authority, digest) = (self.authority(), Some(converter.settings.digest()));
        let write = move |body| {
            authority.write_until(until, &call.caller, body, digest, deadline).err_into()
        };
        match set.if_last_revision {
            None => Either::Left(write(Body::SetPreference(set))),
            // Boxed to keep the future of an unconditional write small.
            Some(requested) => Either::Right(Box::pin(
                self.write_if_unchanged(call, deadline, set, requested, write),
            )),
        }
    }

    /// Writes a preference change if the subject's last visible revision is `requested`.
    ///
    /// The state machine compares `if_last_revision` with the revision of the subject's last change
    /// to any purpose. However, a caller with access to only some purposes sees only the revision
    /// of the last change to those purposes. For such a caller, this method replaces the caller's
    /// revision in the request with the revision that the state machine expects. Errors report the
    /// revision that the caller can see.
    async fn write_if_unchanged<F: Future<Output = Result<CommandOutcome, Failure>>>(
        &self,
        call: &Call,
        deadline: Instant,
        mut set: SetPreference,
        requested: Revision,
        write: impl Fn(Body) -> F,
    ) -> Result<CommandOutcome, Failure> {
        let purposes = [&set.denied[..], &set.opt_in].concat();
        let view = View::new(&call.caller, PREFERENCE_PERMISSIONS, purposes);
        if view.sees_all_purposes(Some(&set.namespace)) {
            return write(Body::SetPreference(set)).await;
        }
        loop {
            let revisions = self.last_change_revisions(call, deadline, &set, &view);
            let (last, visible) = revisions.await?;
            // Submit the write even if the precondition fails. The request may be a retry of a
            // write that was already applied, and only the state machine can detect that.
            let satisfied = visible == requested;
            set.if_last_revision = Some(if satisfied { last } else { IMPOSSIBLE_REVISION });
            let body = Body::SetPreference(set.clone());
            let is_changed = |rejection: &Rejection| rejection.reason() == "SUBJECT_CHANGED";
            return match write(body).await {
                // Another write landed between the read and this write; retry.
                Err(Failure::Rejected(rejection)) if satisfied && is_changed(&rejection) => {
                    continue;
                }
                Err(Failure::Rejected(rejection)) if is_changed(&rejection) => {
                    Err(Rejection::SubjectChanged { asked: requested, last: visible }.into())
                }
                Ok(CommandOutcome::OptOuts { recorded, purposes, refusal: rejection })
                    if is_changed(&rejection) =>
                {
                    let last = if satisfied { recorded.revision } else { visible };
                    Ok(CommandOutcome::OptOuts {
                        recorded,
                        purposes,
                        refusal: Rejection::SubjectChanged { asked: requested, last },
                    })
                }
                other => other,
            };
        }
    }

    /// Returns two revisions for the subject: its last change, and the last change that the caller
    /// is allowed to see.
    async fn last_change_revisions(
        &self,
        call: &Call,
        deadline: Instant,
        set: &SetPreference,
        view: &View,
    ) -> Result<(Revision, Revision), Failure> {
        let opts_in = !set.has_opt_out();
        let permission = if opts_in { Permission::OptIn } else { Permission::OptOut };
        let (namespace, tokens) = (&set.namespace, &set.tokens);
        let read = self.read_with_deadline(
            call,
            deadline,
            Requirement::within(permission, namespace, AccessScope::Any),
            |state, _| Ok(state.last_revisions(namespace, tokens)),
        );
        let last = read.await?;
        let newest = last.iter().map(|(_, revision)| *revision).max();
        let heads = last.into_iter().map(|(token, revision)| Head { token, revision });
        let visible = self.last_visible_revision(view, namespace, heads.collect(), deadline);
        let visible = visible.await.map_err(|end| match end {
            // The events are only temporarily missing. This node installed a snapshot and is still
            // fetching the older events from its peers.
            FeedError::Compacted { .. } => Failure::from(Unavailable::Replaying),
            end => end.into(),
        })?;
        Ok((newest.unwrap_or_default(), visible))
    }
}
