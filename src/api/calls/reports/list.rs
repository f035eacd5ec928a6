//! `ListProcessing`: lists the reported uses of one person's data and the decisions that allowed
//! them.

use refrain_auth::{Permission, Requirement};
use refrain_domain::{Millis, Token, TokenRole};
use refrain_proto::v1::{ListProcessingRequest, ListProcessingResponse, ReportedProcessing};

use crate::{
    Api, Call,
    calls::{check_namespace, preferences::resolve_tokens},
    convert::{self, RawIdentifiers, responses},
    limits,
    status::Failure,
};

impl Api {
    pub async fn list_processing(
        &self,
        call: Call,
        request: ListProcessingRequest,
    ) -> Result<ListProcessingResponse, Failure> {
        self.list_latest_processing(call, request, limits::MAX_LISTED_REPORTS).await
    }

    /// Like `list_processing`, but returns up to `limit` reports and violations.
    pub async fn list_latest_processing(
        &self,
        call: Call,
        request: ListProcessingRequest,
        limit: usize,
    ) -> Result<ListProcessingResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let deadline = call.deadline.step();
        let requirement = Requirement::over(Permission::Audit, Some(&namespace));
        let found = self.read_with_deadline(&call, deadline, requirement, |state, _| {
            let tokens = self.tokens_at(state, &namespace, &identifiers)?;
            let tokens = state.written_tokens(&namespace, &tokens);
            check_namespace(state, &namespace)?;
            let (person_tokens, _) = resolve_tokens(state, &namespace, &tokens, true)?;
            let violations =
                state.violations().filter(|violation| violation.namespace == namespace);
            Ok((
                person_tokens,
                violations.map(|violation| violation.revision).collect(),
                state.erased_subjects(),
            ))
        });
        let (person_tokens, violations, erased) = found.await?;
        // Exclude tokens derived from only the trailing digits of a phone number, because they may
        // also match other people.
        let person_tokens =
            person_tokens.iter().filter(|subject| subject.role != TokenRole::Ambiguous);
        let person_tokens: Vec<Token> = person_tokens.map(|subject| subject.token).collect();
        let violations =
            self.parts().feed.violations_of(person_tokens.clone(), violations, limit, deadline);
        let mut violations = violations.await?;
        violations.retain_mut(|event| {
            let mut visible = person_tokens.clone();
            visible.retain(|token| !erased.hides(event, *token));
            responses::redact_other_subjects(event, &visible);
            event.subjects().next().is_some()
        });
        let retained = self.authority().retained_reports(
            &call.caller,
            &namespace,
            &person_tokens,
            limit,
            deadline,
        );
        let (retained, nodes_missing) = retained.await?;
        let time = |ms| (ms > 0).then(|| responses::timestamp(Millis(ms)));
        let reports = retained.reports.into_iter().map(|report| ReportedProcessing {
            service: report.service,
            purpose: report.purpose,
            processed_at: Some(responses::timestamp(Millis(report.at_ms))),
            principal: report.principal,
            allowed_at: time(report.allowed_at_ms),
            allowed_revision: report.allowed_revision,
            violation: (report.violation != 0).then_some(report.violation),
        });
        Ok(ListProcessingResponse {
            reports: reports.collect(),
            complete_since: time(retained.since_ms),
            nodes_missing,
            violations: violations.into_iter().map(responses::event).collect(),
        })
    }
}
