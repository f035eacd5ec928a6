//! Opt-outs that a visitor made in a browser before they signed in.

use refrain_auth::{Caller, Permission, Requirement};
use refrain_domain::{
    AppendRows, Body, CommandOutcome, ImportRow, ListName, Millis, Namespace, PurposeName,
    SubjectToken,
};
use tokio::time::Instant;

use super::LinkPurposes;
use crate::{Api, status::Failure};

/// The list that stores these opt-outs. An entry in a list keeps its own time, so it never revokes
/// a newer opt-in, and appending it again has no effect.
const LIST: &str = "browser";

impl Api {
    /// Records dated opt-outs for the subject of a site link. Returns the purposes that were
    /// skipped because they are unknown or essential.
    pub async fn record_browser_opt_outs(
        &self,
        namespace: &Namespace,
        tokens: Vec<SubjectToken>,
        opt_outs: Vec<(PurposeName, Millis)>,
        deadline: Instant,
    ) -> Result<Vec<PurposeName>, Failure> {
        let (authority, caller) = (self.authority(), Caller::link(&[Permission::Import])?);
        let requirement = Requirement::anywhere(Permission::Import);
        let resolved = authority.read(&caller, requirement, deadline, |state, _| {
            let (mut rows, mut skipped) = (Vec::new(), Vec::new());
            for (name, at) in opt_outs {
                let resolved = LinkPurposes::resolve(state, namespace, std::slice::from_ref(&name));
                match resolved?.purposes.pop() {
                    Some((purpose, _)) => rows.push(ImportRow::OptOut {
                        tokens: tokens.clone(),
                        purposes: vec![purpose],
                        expressed_at: Some(at),
                        children: Vec::new(),
                        is_bounce: false,
                    }),
                    None => skipped.push(name),
                }
            }
            Ok((rows, skipped))
        });
        let (rows, skipped) = resolved.await?;
        for rows in authority.with_local_state(|state| ImportRow::split(rows, state, namespace)) {
            let body = Body::AppendRows(AppendRows {
                namespace: namespace.clone(),
                list: ListName::parse(LIST)?,
                rows,
                keep_times: false,
            });
            let outcome = authority.write(&caller, body, deadline).await?;
            let CommandOutcome::Import { refusals, .. } = outcome else {
                return Err(Failure::Panicked);
            };
            if let Some((_, rejection)) = refusals.into_iter().next() {
                return Err(rejection.into());
            }
        }
        Ok(skipped)
    }
}
