//! What services reported about a person, gathered from all nodes: each knows the reports that came to it.

use std::cmp::Reverse;
use std::sync::Arc;

use futures::future::{join, join_all};
use refrain_domain::{Judged, Namespace, Principal, Processed, Token};
use refrain_proto::peer::{ReportedReply, ReportedRequest};
use refrain_storage::off_thread;
use tokio::time::{Instant, timeout_at};

use super::core::Core;
use crate::limits;

impl Core {
    pub fn keep_reports<'a>(
        &self,
        by: &Principal,
        judged: impl Iterator<Item = (&'a Processed, Judged)>,
    ) {
        self.reported.keep(by, judged, self.now());
    }

    /// What the nodes have together, and how many of them didn't answer.
    pub async fn reported(
        &self,
        namespace: &Namespace,
        tokens: &[Token],
        deadline: Instant,
    ) -> (ReportedReply, u32) {
        let request = ReportedRequest {
            envelope: None,
            tokens: tokens.iter().map(|it| it.bytes.to_vec().into()).collect(),
            namespace: namespace.to_string(),
        };
        let deadline = deadline.min(Instant::now() + limits::DESCRIBE_TIMEOUT);
        let others = self.others().into_iter().map(|(id, peer, _)| {
            let request = ReportedRequest {
                envelope: self.peers.envelope(id),
                ..request.clone()
            };
            let client = self.peers.client(&peer.peer_address).ok();
            async move {
                let answer = timeout_at(deadline, client?.reported(request)).await;
                Some(answer.ok()?.ok()?.into_inner())
            }
        });
        let (others, own) = join(join_all(others), self.reported_here(request.clone())).await;
        let (mut all, mut missing) = (ReportedReply::default(), 0);
        for answer in others.into_iter().chain([own]) {
            missing += u32::from(answer.is_none());
            let answer = answer.unwrap_or_default();
            all.since_ms = all.since_ms.max(answer.since_ms);
            all.reports.extend(answer.reports);
        }
        all.reports.sort_by_key(|it| Reverse(it.at_ms));
        all.reports.truncate(limits::REPORTS_LISTED);
        (all, missing)
    }

    /// None if the node is stopping.
    pub(super) async fn reported_here(&self, request: ReportedRequest) -> Option<ReportedReply> {
        let tokens = request
            .tokens
            .iter()
            .filter_map(|it| it[..].try_into().ok());
        let tokens: Vec<[u8; 16]> = tokens.collect();
        let reported = Arc::clone(&self.reported);
        off_thread(move || reported.about(&request.namespace, &tokens))
            .await
            .ok()
    }
}
