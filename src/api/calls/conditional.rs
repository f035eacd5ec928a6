//! Conditional preference writes (`if_last_revision`). The precondition ignores changes that the
//! caller has no permission to see.
//!
//! The state machine compares `if_last_revision` with the revision of the subject's last change to
//! any purpose. A caller with access to only some purposes sees only the last change to those. For
//! such a caller, the node sends the revision that the state machine expects, and errors report the
//! revision that the caller can see.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::Unavailable;
use refrain_domain::{CommandOutcome, Rejection, Revision, SetPreference};
use refrain_feed::{FeedError, Head};

use super::rows::Round;
use crate::{
    status::Failure,
    view::{PREFERENCE_PERMISSIONS, View},
};

/// A revision that no subject can have, used to force the `if_last_revision` condition to fail.
const IMPOSSIBLE_REVISION: Revision = Revision::MAX;

/// The precondition of a caller who sees only some purposes.
#[derive(Clone, Copy)]
pub struct Condition {
    requested: Revision,
    /// The revision of the last change that the caller may see.
    visible: Revision,
}

impl Condition {
    /// Restates a failed precondition in the caller's terms. Returns `false` if another write came
    /// between the read and this write, which must then be repeated.
    pub fn restate(self, written: &mut Result<CommandOutcome, Failure>) -> bool {
        let Self { requested, visible } = self;
        let is_changed = |rejection: &Rejection| rejection.reason() == "SUBJECT_CHANGED";
        match written {
            Err(Failure::Rejected(rejection)) if is_changed(rejection) => {
                *rejection = Rejection::SubjectChanged { asked: requested, last: visible };
                return visible != requested;
            }
            Ok(CommandOutcome::OptOuts { recorded, refusal, .. }) if is_changed(refusal) => {
                let last = if visible == requested { recorded.revision } else { visible };
                *refusal = Rejection::SubjectChanged { asked: requested, last };
            }
            Ok(_) | Err(_) => {}
        }
        true
    }
}

impl Round<'_> {
    /// Replaces a command's precondition, if the caller sees only some purposes.
    pub(super) async fn translate_condition(
        &mut self,
        set: &mut SetPreference,
        requested: Revision,
    ) -> Result<Option<Condition>, Failure> {
        let (api, caller, namespace) = (self.api, &self.call.caller, &set.namespace);
        let view =
            View::new(caller, PREFERENCE_PERMISSIONS, [&set.denied[..], &set.opt_in].concat());
        if view.sees_all_purposes(Some(namespace)) {
            return Ok(None);
        }
        let permission = if set.has_opt_out() { Permission::OptOut } else { Permission::OptIn };
        let requirement = Requirement::within(permission, namespace, AccessScope::Any);
        api.authority().authorize(caller, &requirement.into())?;
        self.catch_up().await?;
        let last =
            api.authority().with_local_state(|state| state.last_revisions(namespace, &set.tokens));
        let newest = last.iter().map(|(_, revision)| *revision).max().unwrap_or_default();
        let heads = last.into_iter().map(|(token, revision)| Head { token, revision });
        let visible = api.last_visible_revision(&view, namespace, heads.collect(), self.deadline);
        let visible = visible.await.map_err(|end| match end {
            // The events are only temporarily missing. This node installed a snapshot and is still
            // fetching the older events from its peers.
            FeedError::Compacted { .. } => Failure::from(Unavailable::Replaying),
            end => end.into(),
        })?;
        // Submit the write even if the precondition fails. The request may be a retry of a write
        // that was already applied, and only the state machine can detect that.
        set.if_last_revision =
            Some(if visible == requested { newest } else { IMPOSSIBLE_REVISION });
        Ok(Some(Condition { requested, visible }))
    }
}
