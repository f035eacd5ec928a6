//! `ListProcessing`: what services did with one person's data, and under which decision.

use refrain_admission::{Need, Permission};
use refrain_domain::{Millis, Role, Token};
use refrain_proto::v1::{ListProcessingRequest, ListProcessingResponse, ReportedProcessing};

use crate::{
    Api, Call,
    calls::{check_namespace, preferences::asked_about},
    convert::{Subject, answers},
    status::Failure,
};

impl Api {
    pub async fn list_processing(
        &self,
        call: Call,
        request: ListProcessingRequest,
    ) -> Result<ListProcessingResponse, Failure> {
        let Subject { namespace, tokens } =
            self.subject(&request.namespace, request.identifiers)?;
        let deadline = call.deadline.step();
        let need = Need::over(Permission::Audit, Some(&namespace));
        let found = self.read_by(&call, deadline, need, |state, _| {
            check_namespace(state, &namespace)?;
            let (hers, _) = asked_about(state, &namespace, &tokens, true)?;
            let violations = state.violations().filter(|it| it.namespace == namespace);
            Ok((hers, violations.map(|it| it.revision).collect()))
        });
        let (hers, violations) = found.await?;
        // The end of a number may be a stranger's too.
        let hers = hers.iter().filter(|it| it.role != Role::End);
        let hers: Vec<Token> = hers.map(|it| it.token).collect();
        let violations = self
            .parts()
            .feed
            .violations_of(hers.clone(), violations, deadline);
        let mut violations = violations.await?;
        for event in &mut violations {
            answers::without_others(event, &hers);
        }
        let kept = self
            .authority()
            .reported(&call.caller, &namespace, &hers, deadline);
        let (kept, nodes_missing) = kept.await?;
        let time = |ms| (ms > 0).then(|| answers::timestamp(Millis(ms)));
        let reports = kept.reports.into_iter().map(|it| ReportedProcessing {
            service: it.service,
            purpose: it.purpose,
            processed_at: Some(answers::timestamp(Millis(it.at_ms))),
            principal: it.principal,
            allowed_at: time(it.allowed_at_ms),
            allowed_revision: it.allowed_revision,
            violation: (it.violation != 0).then_some(it.violation),
        });
        Ok(ListProcessingResponse {
            reports: reports.collect(),
            complete_since: time(kept.since_ms),
            nodes_missing,
            violations: violations.into_iter().map(answers::event).collect(),
        })
    }
}
