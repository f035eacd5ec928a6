//! `ReportProcessing`: what services processed, judged after the fact.

mod grouped;
mod judging;
mod listed;
mod proofs;
mod summary;

use std::time::Instant;

use futures::{FutureExt as _, Stream, StreamExt as _};
use refrain_admission::{Needs, Permission};
use refrain_authority::Unavailable;
use refrain_domain::{Namespace, Processed, PurposeName, Refusal, ServiceName, decision_id::Scope};
use refrain_proto::v1::{Processing, ReportProcessingRequest, ReportProcessingResponse};
use tokio::time::Instant as Deadline;
use tonic::{Status, Streaming};

use self::{
    grouped::{Grouped, split},
    judging::Turn,
    proofs::Proofs,
    summary::{answer, violations},
};
use crate::{
    Api, Call, convert, limits,
    status::{Failure, Input, Transport},
};

/// Answers each batch in turn, until the stream ends or the node drains. Batches that arrived meanwhile are judged together:
/// violations are committed once a second, and each batch would wait for that by itself.
pub fn answers(
    api: Api,
    call: Call,
    batches: Streaming<ReportProcessingRequest>,
) -> impl Stream<Item = Result<ReportProcessingResponse, Status>> + Send {
    async_stream::try_stream! {
        let drain = api.parts().drain.clone();
        let mut batches = Box::pin(batches.peekable());
        loop {
            let batch = tokio::select! {
                batch = batches.next() => batch.transpose().map_err(|status| Transport::of(&status).into()),
                () = drain.cancelled() => Err(Failure::from(Unavailable::Draining)),
            };
            let Some(batch) = batch? else {
                break;
            };
            let mut grouped = Grouped::new(batch);
            while let Some(Some(Ok(more))) = batches
                .as_mut()
                .next_if(|next| next.as_ref().is_ok_and(|next| grouped.fits(next)))
                .now_or_never()
            {
                grouped.add(more);
            }
            let Grouped { batch, sizes, .. } = grouped;
            call.await_items(batch.reports.len()).await?;
            let deadline = call.deadline.one_of_many();
            for answer in split(api.report_batch(&call, batch, deadline).await?, sizes) {
                yield answer;
            }
        }
    }
}

impl Api {
    /// Judges one batch.
    pub async fn report_processing(
        &self,
        call: Call,
        batch: ReportProcessingRequest,
    ) -> Result<ReportProcessingResponse, Failure> {
        call.take_items(batch.reports.len())?;
        let deadline = call.deadline.step();
        self.report_batch(&call, batch, deadline).await
    }

    async fn report_batch(
        &self,
        call: &Call,
        batch: ReportProcessingRequest,
        deadline: Deadline,
    ) -> Result<ReportProcessingResponse, Failure> {
        match batch.reports.len() {
            0 => return Err(Input::BatchEmpty.into()),
            1..=limits::REPORTS => {}
            _ => return Err(Input::BatchTooLarge.into()),
        }
        let namespace = convert::namespace(&batch.namespace)?;
        let service = convert::service_if_named(&batch.service)?;
        let service = service.ok_or(Input::ServiceRequired)?;
        let mut turn = Turn::take(&self.0.judging, deadline).await?;
        let purposes = purposes(&batch.reports);
        let needs = || Needs::for_each(Permission::Report, &namespace, &purposes);
        // With keys that were retired within the last two weeks, under which something may have been processed.
        let keys = self.read_by(call, deadline, needs(), |state, _| {
            let cluster_id = state.cluster_id().ok_or(Refusal::ClusterNotInitialised)?;
            Ok((cluster_id, state.stamp_keys().to_vec()))
        });
        let (cluster_id, keys) = keys.await?;
        let begun = Instant::now();
        let registry = self.authority().registry();
        let proofs = Proofs::new(&self.parts().decision_key, &cluster_id, &keys, registry);
        let (mut reports, mut refused) = (Vec::new(), Vec::new());
        for (place, report) in batch.reports.into_iter().enumerate() {
            let schema_version = batch.schema_version;
            match self.processed(call, &namespace, &service, schema_version, report, &proofs) {
                Ok(report) => reports.push((place, report)),
                Err(failure) => refused.push((place, failure)),
            }
        }
        turn.took(begun.elapsed());
        let (judged, more) = self.judge(call, reports, turn, deadline).await?;
        refused.extend(more);
        let answer = answer(&judged, refused);
        // A rehearsal violates nothing.
        if !namespace.is_probe() {
            let violations = {
                let names_all = self.authority().names_all();
                let by = call.caller.principal();
                violations(&namespace, &service, by, &judged, names_all)
            };
            let report = (&service, u64::from(answer.judged), violations);
            self.authority()
                .report_violations(&call.caller, needs(), report, deadline)
                .await?;
            let verdicts = judged.iter().map(|(_, report, verdict)| (report, *verdict));
            self.authority().keep_reports(&call.caller, verdicts);
        }
        Ok(answer)
    }

    /// Converts a report, and verifies the decision id or the stamp that it names.
    fn processed(
        &self,
        call: &Call,
        namespace: &Namespace,
        service: &ServiceName,
        schema_version: u32,
        report: Processing,
        proofs: &Proofs<'_>,
    ) -> Result<Processed, Failure> {
        let tokens = self.tokens(namespace, report.identifiers)?;
        let purpose = PurposeName::parse(&report.purpose)?;
        let at = report.processed_at.as_ref().ok_or(Input::TimeInvalid)?;
        let at = convert::time(at)?;
        let scope = Scope {
            namespace,
            tokens: &tokens,
            purpose: &purpose,
            service: service.as_str(),
        };
        let proof = proofs.verify(&report.decision_id, &report.stamp, &scope, at);
        Ok(Processed {
            namespace: namespace.clone(),
            tokens,
            purpose,
            service: service.clone(),
            speaks_for_service: call.caller.speaks_for(service),
            schema_version,
            at,
            proof,
        })
    }
}

/// The valid purposes that a batch names, each once.
fn purposes(reports: &[Processing]) -> Vec<PurposeName> {
    let mut names: Vec<&String> = reports.iter().map(|it| &it.purpose).collect();
    names.sort_unstable();
    names.dedup();
    let parsed = names.into_iter().map(|name| PurposeName::parse(name));
    parsed.filter_map(Result::ok).collect()
}
