//! Queries all members for the processing reports about a person. No single node has them all,
//! because each node stores only the reports that were sent to it.

use std::cmp::Reverse;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::future::{join, join_all};
use refrain_base::off_thread;
use refrain_domain::{Namespace, Principal, ProcessingReport, ReportVerdict, State, Token};
use refrain_proto::peer::{ReportedReply, ReportedRequest};
use tokio::time::{Instant, timeout_at};

use crate::core::Core;
use crate::limits;

impl Core {
    pub fn store_reports<'a>(
        &self,
        principal: &Principal,
        evaluated: impl Iterator<Item = (&'a ProcessingReport, ReportVerdict)>,
    ) {
        self.report_store.insert(principal, evaluated, self.report_time());
    }

    /// Returns the merged reports from all members, and the number of members that did not respond.
    pub fn find_reports<'a>(
        &'a self,
        namespace: &'a Namespace,
        tokens: &'a [Token],
        limit: usize,
        deadline: Instant,
    ) -> BoxFuture<'a, (ReportedReply, u32)> {
        Box::pin(async move {
            let request = ReportedRequest {
                envelope: None,
                tokens: tokens.iter().map(|token| token.bytes.to_vec().into()).collect(),
                namespace: namespace.to_string(),
                limit: u32::try_from(limit).unwrap_or(u32::MAX),
            };
            let deadline = deadline.min(Instant::now() + limits::DESCRIBE_TIMEOUT);
            let others = self.other_members().into_iter().map(|(id, peer, _)| {
                let request =
                    ReportedRequest { envelope: self.peers.envelope(id), ..request.clone() };
                let client = self.peers.client(&peer.peer_address).ok();
                async move {
                    let reply = timeout_at(deadline, client?.reported(request)).await;
                    Some(reply.ok()?.ok()?.into_inner())
                }
            });
            let own = timeout_at(deadline, self.find_local_reports(request.clone()));
            let (others, own) = join(join_all(others), own).await;
            let (mut merged, mut missing) = (ReportedReply::default(), 0);
            for reply in others.into_iter().chain([own.ok().flatten()]) {
                missing += u32::from(reply.is_none());
                let reply = reply.unwrap_or_default();
                merged.since_ms = merged.since_ms.max(reply.since_ms);
                merged.reports.extend(reply.reports);
            }
            // A member that has not applied an erasure yet still returns the earlier reports.
            let erased = self.with_state(State::erased_subjects);
            let erased_at = tokens
                .iter()
                .map(|token| Some(erased.get(namespace, *token)?.at.0))
                .min()
                .flatten();
            merged.reports.retain(|report| Some(report.at_ms) > erased_at);
            merged.reports.sort_by_key(|report| Reverse(report.at_ms));
            merged.reports.truncate(limit);
            (merged, missing)
        })
    }

    /// Searches this node's reports. Returns `None` if the node is shutting down.
    pub(crate) async fn find_local_reports(
        &self,
        request: ReportedRequest,
    ) -> Option<ReportedReply> {
        let tokens = request.tokens.iter().filter_map(|token| token[..].try_into().ok());
        let tokens: Vec<[u8; 16]> = tokens.collect();
        let limit = match request.limit as usize {
            0 => limits::MAX_LISTED_REPORTS,
            limit => limit.min(limits::MAX_DOSSIER_ENTRIES),
        };
        // A lookup continues after its caller has given up, so limit the number that run at once.
        let permit = Arc::clone(&self.report_lookups).acquire_owned().await.ok()?;
        let (store, now) = (Arc::clone(&self.report_store), self.report_time());
        store.observe_members(self.member_ids(), now);
        let erased = self.with_state(State::erased_subjects);
        let found = off_thread(move || {
            let _permit = permit;
            store.find(&request.namespace, &tokens, &erased, limit, now)
        });
        found.await.ok()
    }
}
