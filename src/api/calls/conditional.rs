//! Changes on the condition that the person has changed nothing since: nothing of which the caller may know.

use futures::TryFutureExt as _;
use refrain_admission::{Need, Permission};
use refrain_authority::{Unavailable, Until};
use refrain_domain::{Body, CommandOutcome, Refusal, Revision, SetPreference, Signal};
use refrain_feed::{FeedEnd, Head};
use tokio::time::Instant;

use crate::{
    Api, Call,
    status::Failure,
    view::{ABOUT_PEOPLE, View},
};

/// The last revision of nobody, so that the condition doesn't hold.
const NEVER: Revision = Revision::MAX;

impl Api {
    /// Sets preferences. The rules compare `if_last_revision` with the last change of any purpose; a caller whose grants are for some
    /// purposes names, and is told, the last change of these.
    pub async fn write_preference(
        &self,
        call: &Call,
        deadline: Instant,
        mut set: SetPreference,
        until: Until,
    ) -> Result<CommandOutcome, Failure> {
        let write = |body| {
            self.authority()
                .write_until(until, &call.caller, body, deadline)
                .err_into::<Failure>()
        };
        let purposes = [&set.opt_out[..], &set.opt_in].concat();
        let view = View::new(&call.caller, ABOUT_PEOPLE, purposes);
        let asked = set.if_last_revision;
        let Some(asked) = asked.filter(|_| !view.is_whole(Some(&set.namespace))) else {
            return write(Body::SetPreference(set)).await;
        };
        loop {
            let (last, seen) = self.last_change(call, deadline, &set, &view).await?;
            // Where it doesn't hold, the rules say so: they know a request that was taken before.
            let holds = seen == asked;
            set.if_last_revision = Some(if holds { last } else { NEVER });
            let body = Body::SetPreference(set.clone());
            let is_changed = |refusal: &Refusal| refusal.reason() == "SUBJECT_CHANGED";
            return match write(body).await {
                // Something else has changed in between.
                Err(Failure::Refused(refusal)) if holds && is_changed(&refusal) => continue,
                Err(Failure::Refused(refusal)) if is_changed(&refusal) => {
                    Err(Refusal::SubjectChanged { asked, last: seen }.into())
                }
                Ok(CommandOutcome::OptOuts {
                    recorded,
                    purposes,
                    refusal,
                }) if is_changed(&refusal) => {
                    let last = if holds { recorded.revision } else { seen };
                    Ok(CommandOutcome::OptOuts {
                        recorded,
                        purposes,
                        refusal: Refusal::SubjectChanged { asked, last },
                    })
                }
                other => other,
            };
        }
    }

    /// The revisions of a person's last change, and of the last that the caller may know of.
    async fn last_change(
        &self,
        call: &Call,
        deadline: Instant,
        set: &SetPreference,
        view: &View,
    ) -> Result<(Revision, Revision), Failure> {
        let opts_in = set.opt_out.is_empty() || set.signal == Signal::Unconfirmed;
        let permission = if opts_in {
            Permission::OptIn
        } else {
            Permission::OptOut
        };
        let (namespace, tokens) = (&set.namespace, &set.tokens);
        let read = self.read_by(call, deadline, Need::anywhere(permission), |state, _| {
            Ok(state.last_revisions(namespace, tokens))
        });
        let last = read.await?;
        let newest = last.iter().map(|(_, revision)| *revision).max();
        let heads = last.into_iter();
        let heads = heads.map(|(token, revision)| Head { token, revision });
        let seen = self.last_seen(view, namespace, heads.collect(), deadline);
        let seen = seen.await.map_err(|end| match end {
            // This node still fetches what came before its snapshot.
            FeedEnd::Compacted { .. } => Failure::from(Unavailable::Replaying),
            end => end.into(),
        })?;
        Ok((newest.unwrap_or_default(), seen))
    }
}
