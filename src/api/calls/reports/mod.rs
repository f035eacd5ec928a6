//! `ReportProcessing`: checks services' processing reports for violations.

mod coalesce;
mod evaluation;
mod list;
mod proofs;
mod summary;

use std::time::Instant;

use futures::{FutureExt as _, Stream, StreamExt as _};
use refrain_auth::{Permission, Requirements};
use refrain_base::Pacer;
use refrain_domain::{
    Access, ProcessingReport, PurposeName, Rejection, ServiceName, decision_id::DecisionScope,
};
use refrain_proto::v1::{Processing, ReportProcessingRequest, ReportProcessingResponse};
use tokio::time::Instant as Deadline;
use tonic::{Status, Streaming};

pub(super) use self::evaluation::{clamp_times, weight};
use self::{
    coalesce::{MergedBatch, split},
    evaluation::EvaluationSlot,
    proofs::ProofVerifier,
    summary::{aggregate_violations, build_response},
};
use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers},
    limits,
    status::{Failure, Input, Transport},
};

/// Returns one response per batch, in order. The stream ends if the node drains or is cut off.
///
/// Batches that are already queued are merged and evaluated together. Violations are committed only
/// once per second, so without merging, each batch would have to wait for a separate commit.
pub fn responses(
    api: Api,
    call: Call,
    batches: Streaming<ReportProcessingRequest>,
) -> impl Stream<Item = Result<ReportProcessingResponse, Status>> + Send {
    async_stream::try_stream! {
        let mut batches = Box::pin(batches.peekable());
        loop {
            let batch = tokio::select! {
                batch = batches.next() =>
                    batch.transpose().map_err(|status| Transport::of(&status).into()),
                cause = api.until_streams_end() => Err(Failure::from(cause)),
            };
            let Some(batch) = batch? else {
                break;
            };
            let mut merged = MergedBatch::new(batch);
            while let Some(Some(Ok(more))) = batches
                .as_mut()
                .next_if(|next| next.as_ref().is_ok_and(|next| merged.fits(next)))
                .now_or_never()
            {
                merged.add(more);
            }
            let MergedBatch { batch, sizes, .. } = merged;
            call.throttle_items(batch.reports.len()).await?;
            let deadline = call.deadline.long_call_step();
            for response in split(api.report_batch(&call, batch, deadline).await?, sizes) {
                yield response;
            }
        }
    }
}

impl Api {
    /// Evaluates a single batch of processing reports.
    pub async fn report_processing(
        &self,
        call: Call,
        batch: ReportProcessingRequest,
    ) -> Result<ReportProcessingResponse, Failure> {
        call.charge_items(batch.reports.len())?;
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
            1..=limits::MAX_REPORTS_PER_BATCH => {}
            _ => return Err(Input::BatchTooLarge.into()),
        }
        let namespace = convert::namespace(&batch.namespace)?;
        let service = convert::optional_service(&batch.service)?.ok_or(Input::ServiceRequired)?;
        let mut slot = EvaluationSlot::acquire(&self.0.report_evaluation, deadline).await?;
        let purposes = purposes(&batch.reports);
        let requirements = || Requirements::for_each(Permission::Report, &namespace, &purposes);
        // Load all stamp keys, including those retired in the last two weeks. A report may
        // reference a stamp that was signed before its key was retired.
        let keys = self.read_with_deadline(call, deadline, requirements(), |state, _| {
            let cluster_id = state.cluster_id().ok_or(Rejection::ClusterNotInitialised)?;
            let converter = self.converter(state.token_settings(&namespace));
            Ok((cluster_id, state.stamp_keys().to_vec(), converter))
        });
        let (cluster_id, keys, converter) = keys.await?;
        let mut pacer = Pacer::start();
        let registry = self.authority().registry();
        let verifier = ProofVerifier::new(&self.parts().decision_key, &cluster_id, &keys, registry);
        let (mut reports, mut rejected) = (Vec::new(), Vec::new());
        let mut review = self.review(&converter.settings, &service);
        for (index, report) in batch.reports.into_iter().enumerate() {
            pacer.pace().await;
            review.add(&report.identifiers, Access::Read);
            let (schema_version, started_at) = (batch.schema_version, Instant::now());
            match Self::parse_report(call, &converter, &service, schema_version, report, &verifier)
            {
                Ok(report) => reports.push((index, report)),
                Err(failure) => rejected.push((index, failure)),
            }
            slot.busy_for(started_at.elapsed());
        }
        let (mut evaluated, more) = self.evaluate_reports(call, reports, slot, deadline).await?;
        rejected.extend(more);
        let response = build_response(&evaluated, rejected);
        // The probe namespace contains only synthetic test traffic, so do not record its
        // violations.
        if !namespace.is_probe() {
            // Neither a violation nor a retained report may record a membership.
            for (_, report, _) in &mut evaluated {
                converter.settings.types.drop_groups(&mut report.tokens);
            }

            let principal = call.caller.principal();
            let violations = aggregate_violations(&namespace, &service, principal, &evaluated);
            let report = (&service, u64::from(response.judged), violations);
            self.authority()
                .report_violations(&call.caller, requirements(), report, deadline)
                .await?;

            let verdicts = evaluated.iter().map(|(_, report, verdict)| (report, *verdict));
            self.authority().retain_reports(&call.caller, verdicts);
        }
        Ok(response)
    }

    /// Parses a report and verifies the decision ID or stamp that it references.
    fn parse_report(
        call: &Call,
        converter: &Converter<'_>,
        service: &ServiceName,
        schema_version: u32,
        report: Processing,
        verifier: &ProofVerifier<'_>,
    ) -> Result<ProcessingReport, Failure> {
        let namespace = &converter.settings.namespace;
        let tokens = converter.tokens(&RawIdentifiers(report.identifiers))?;
        let purpose = PurposeName::parse(&report.purpose)?;
        let at = report.processed_at.as_ref().ok_or(Input::TimeInvalid)?;
        let at = convert::time(at)?;
        let scope = DecisionScope {
            namespace,
            tokens: &tokens,
            purpose: &purpose,
            service: service.as_str(),
        };
        let proof = verifier.verify(&report.decision_id, &report.stamp, &scope, at);
        Ok(ProcessingReport {
            namespace: namespace.clone(),
            tokens,
            purpose,
            service: service.clone(),
            acts_for_service: call.caller.can_act_as(service),
            schema_version,
            at,
            proof,
        })
    }
}

/// Returns the distinct, valid purposes in a batch.
fn purposes(reports: &[Processing]) -> Vec<PurposeName> {
    let mut names: Vec<&String> = reports.iter().map(|report| &report.purpose).collect();
    names.sort_unstable();
    names.dedup();
    let parsed = names.into_iter().map(|name| PurposeName::parse(name));
    parsed.filter_map(Result::ok).collect()
}
