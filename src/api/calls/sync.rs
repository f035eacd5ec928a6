//! `SyncService`: audience checks, appended opt-outs and the connectors' reports.

use std::collections::BTreeSet;

use refrain_auth::{AccessScope, Permission, Requirement, Requirements};
use refrain_authority::{ConnectorError, check_not_ahead};
use refrain_base::Pacer;
use refrain_domain::{
    Access, AppendRows, Audience, Body, CheckPlan, Command, CommandOutcome, DecisionQuery, EventId,
    IdentifierType, ImportRow, Millis, Namespace, PurposeName, Rejection, ServiceName, State,
    SubjectToken, Token, Visibility,
};
use refrain_proto::v1::{self, AudienceDecision, CheckResponse, Decision};

use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers},
    limits,
    status::{Failure, Input},
};

/// The first feature level at which the state itself distinguishes a bounce from an opt-out.
const BOUNCED_LEVEL: u32 = 20;

impl Api {
    pub async fn check_audience(
        &self,
        call: Call,
        request: v1::CheckAudienceRequest,
    ) -> Result<v1::CheckAudienceResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        if identifiers.len() > limits::MAX_BATCH_ITEMS {
            return Err(Input::BatchTooLarge.into());
        }
        call.charge_items(identifiers.len())?;
        let namespace = convert::namespace(&request.namespace)?;
        let purpose = PurposeName::parse(&request.purpose)?;
        let service = ServiceName::parse(&request.service)?;
        let region = convert::region(&request.region)?;
        let check = Requirement::within(Permission::Check, &namespace, AccessScope::One(&purpose));
        let watch = Requirement::over(Permission::Watch, Some(&namespace));
        let requirements = Requirements::from(check).and(request.explain.then_some(watch));

        // The identifiers are converted and checked on a clone, so that the call can yield.
        let read = self.read(&call, requirements, |state, at| Ok((state.clone(), at)));
        let (mut state, at) = read.await?;
        let revision = state.revision();
        let converter = self.converter(state.token_settings(&namespace));
        self.assume(&call, &converter, (&mut state, at), &namespace, request.assumed).await?;
        let parent = converter.settings.parent.as_ref();
        let placeholder = [SubjectToken {
            parent_token: parent.map(|(index, _)| {
                let mut parent_token = [0; 18];
                parent_token[..2].copy_from_slice(&index.to_be_bytes());
                parent_token
            }),
            ..SubjectToken::new(IdentifierType::parse("account")?, Token::from_bytes([0; 18]))
        }];

        // Overrides never apply to a check without a service.
        let no_service = ServiceName::none();
        let query = DecisionQuery {
            namespace: &namespace,
            tokens: &placeholder,
            purpose: &purpose,
            service: &no_service,
            schema_version: request.schema_version,
            min_revision: 0,
            at,
            region,
        };
        let plan = check_not_ahead(&state, request.schema_version, 0)
            .and_then(|()| state.plan_check(&query));
        let plan = plan.map_err(Failure::from);
        self.record_usage(&service, request.schema_version, &plan);
        let (plan, mut pacer) = (plan?, Pacer::start());
        let mut results = Vec::with_capacity(identifiers.len());
        let mut review = self.review(&converter.settings, &service);
        for identifier in identifiers.chunks(1) {
            let tokens = converter.tokens(identifier);
            if tokens.is_ok() {
                review.strictly_from(results.len(), identifier, Access::Read)?;
            }
            let mut result = decide(&plan, &tokens, request.explain);
            if request.explain && converter.settings.types.is_group(&identifier[0].r#type) {
                // Connectors recognize a group by this.
                result.person.clear();
            }
            if let Ok(tokens) = &tokens
                && result.origin.as_ref().is_some_and(|origin| !origin.direct)
                && state.feature_level() < BOUNCED_LEVEL
                && has_only_bounced(&state, DecisionQuery { tokens, ..query })
            {
                result.set_reason(v1::Reason::Bounced);
                result.origin = None;
            }
            results.push(result);
            pacer.pace().await;
        }
        Ok(v1::CheckAudienceResponse {
            results,
            warnings: review.warnings(),
            revision,
            cluster_id: state.cluster_id().map_or_default(hex::encode),
            parent_namespace: parent.map_or_else(String::new, |(_, name)| name.to_string()),
        })
    }

    /// Appends opt-outs to a private copy of the state.
    async fn assume(
        &self,
        call: &Call,
        converter: &Converter<'_>,
        (state, at): (&mut State, Millis),
        namespace: &Namespace,
        appends: Vec<v1::AppendOptOutsRequest>,
    ) -> Result<(), Failure> {
        let count = appends.iter().map(|append| append.rows.len().max(1)).sum();
        match count {
            0 => return Ok(()),
            1..=limits::MAX_IMPORT_CHUNK_ROWS => call.charge_items(count)?,
            _ => return Err(Rejection::ImportChunkTooLarge.into()),
        }
        let mut pacer = Pacer::start();
        for append in appends {
            let list = convert::optional_list(&append.list)?.ok_or(Rejection::ListInvalid)?;
            for row in append.rows {
                pacer.pace().await;
                let row = super::import::convert_row(converter, row, false).await;
                let body = Body::AppendRows(AppendRows {
                    namespace: namespace.clone(),
                    list: list.clone(),
                    rows: vec![row?],
                    keep_times: append.keep_times,
                });
                self.authority().authorize(&call.caller, &refrain_auth::requirements(&body))?;
                let applied = state.apply(&Command {
                    received_at: at,
                    event_id: EventId::new(at, [0; 10]).derive(state.revision()),
                    principal: call.caller.principal().clone(),
                    body,
                    settings_digest: None,
                });
                if let CommandOutcome::Import { refusals, .. } = applied.reply?
                    && let Some((_, rejection)) = refusals.into_iter().next()
                {
                    return Err(rejection.into());
                }
            }
        }
        Ok(())
    }

    pub async fn append_opt_outs(
        &self,
        call: Call,
        request: v1::AppendOptOutsRequest,
    ) -> Result<v1::AppendOptOutsResponse, Failure> {
        match request.rows.len() {
            0 => return Err(Rejection::ImportRowsRequired.into()),
            1..=limits::MAX_IMPORT_CHUNK_ROWS => call.charge_items(request.rows.len())?,
            _ => return Err(Rejection::ImportChunkTooLarge.into()),
        }
        let namespace = convert::namespace(&request.namespace)?;
        let list = convert::optional_list(&request.list)?.ok_or(Rejection::ListInvalid)?;
        let converter =
            self.authorized_converter(&call, Permission::Import, &namespace, call.deadline.step());
        let converter = converter.await?;
        let warnings = super::import::review_rows(self, &converter, &request.rows).await;
        let (mut rows, mut rejected, mut pacer) = (Vec::new(), Vec::new(), Pacer::start());
        for (number, row) in (0..).zip(request.rows) {
            pacer.pace().await;
            let row = super::import::convert_row(&converter, row, false).await;
            rows.push(row.unwrap_or_else(|rejection| {
                rejected.push((number, rejection));
                ImportRow::Refused
            }));
        }
        let (mut response, mut first_row) = (v1::AppendOptOutsResponse::default(), 0);
        for rows in
            self.authority().with_local_state(|state| ImportRow::split(rows, state, &namespace))
        {
            let body = Body::AppendRows(AppendRows {
                namespace: namespace.clone(),
                list: list.clone(),
                rows,
                keep_times: request.keep_times,
            });
            let write = self.write_converted(&call, &converter, body, call.deadline.step());
            let outcome = write.await.map_err(|failure| match first_row {
                0 => failure,
                _ => Failure::Partial(Box::new(failure), "send all rows again"),
            })?;
            let CommandOutcome::Import { changed, refusals, next_row, revision, .. } = outcome
            else {
                return Err(Failure::Panicked);
            };
            let refusals = refusals.into_iter();
            rejected.extend(refusals.map(|(row, rejection)| (first_row + row, rejection)));
            first_row += next_row;
            response.changed += changed;
            response.revision = revision;
        }
        response.warnings = warnings;
        rejected.sort_by_key(|(row, _)| *row);
        response.refusals = rejected.into_iter().map(super::import::refusal).collect();
        Ok(response)
    }

    pub async fn report_connector(
        &self,
        call: Call,
        request: v1::ReportConnectorRequest,
    ) -> Result<v1::ReportConnectorResponse, Failure> {
        let mut status = request.status.unwrap_or_default();
        let is_valid = |name: &str| ServiceName::parse(name).is_ok_and(|name| !name.is_none());
        if !is_valid(&status.name) || !is_valid(&status.kind) {
            return Err(Input::ConnectorInvalid.into());
        }
        truncate(&mut status.error, limits::MAX_CONNECTOR_ERROR_BYTES);
        status.skipped.truncate(limits::MAX_SKIP_REASONS);
        status.skipped.shrink_to_fit();
        let mut reasons = BTreeSet::new();
        for skipped in &mut status.skipped {
            // Reasons become metric labels. They have the same syntax as identifier types.
            if !IdentifierType::parse(&skipped.reason).is_ok_and(|name| reasons.insert(name)) {
                return Err(Input::ConnectorInvalid.into());
            }
            truncate(&mut skipped.message, limits::MAX_SKIP_MESSAGE_BYTES);
        }
        match self.authority().report_connector(&call.caller, status).await? {
            Ok(()) => Ok(v1::ReportConnectorResponse {}),
            Err(ConnectorError::NameTaken) => Err(Input::ConnectorNameTaken.into()),
            Err(ConnectorError::TableFull) => Err(Input::TooManyConnectors.into()),
        }
    }

    #[allow(clippy::unused_async, reason = "the gRPC adapter awaits every call")]
    pub async fn list_connectors(
        &self,
        call: Call,
        _: v1::ListConnectorsRequest,
    ) -> Result<v1::ListConnectorsResponse, Failure> {
        let connectors = self.authority().connectors(&call.caller)?;
        Ok(v1::ListConnectorsResponse { connectors })
    }

    pub async fn remove_connector(
        &self,
        call: Call,
        request: v1::RemoveConnectorRequest,
    ) -> Result<v1::RemoveConnectorResponse, Failure> {
        let removed = self.authority().remove_connector(&call.caller, &request.name).await?;
        Ok(v1::RemoveConnectorResponse { removed })
    }
}

fn truncate(text: &mut String, max_bytes: usize) {
    let end = (0..=max_bytes).rfind(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));
    text.shrink_to_fit();
}

/// Returns whether a single bounce causes a denial, which connectors must then not forward.
fn has_only_bounced(state: &State, query: DecisionQuery<'_>) -> bool {
    let audience = Audience { positions: &[0], visibility: &|_, _| Visibility::Preferences };
    let explained = state.explainer(query, audience).and_then(|one| one.explain(query.purpose));
    explained.is_ok_and(|(_, explanation)| {
        explanation.other_denials.is_empty()
            && explanation.statement.is_some_and(|one| one.kind() == v1::StatementKind::Bounce)
    })
}

/// Decides for one identifier. An invalid identifier is denied without a reason.
fn decide(
    plan: &CheckPlan<'_>,
    tokens: &Result<Vec<SubjectToken>, Rejection>,
    explain: bool,
) -> AudienceDecision {
    let tokens = tokens.as_deref().unwrap_or_default();
    let Ok(verdict) = plan.decide(tokens) else {
        return AudienceDecision { decision: Decision::Deny.into(), ..AudienceDecision::default() };
    };
    let mut bytes = Vec::new();
    for subject in tokens {
        bytes.extend(subject.token.bytes);
        bytes.extend(subject.parent_token.iter().flat_map(|parent_token| &parent_token[2..]));
    }
    let remaining = |until: refrain_domain::Millis| until.0.saturating_sub(verdict.evaluated_at.0);
    let mut response = CheckResponse::default();
    verdict.fill_response(&mut response);
    let is_explained = explain && super::is_opt_out(verdict.reason);
    let origin = is_explained.then(|| plan.origin(tokens)).flatten();
    let person = tokens.first().filter(|_| explain).map(|own| plan.person(own));
    AudienceDecision {
        origin: origin.map(|origin| v1::OptOutOrigin {
            since_revision: origin.since,
            direct: origin.is_direct,
            lists: origin.lists.iter().map(ToString::to_string).collect(),
        }),
        person: person.map_or_else(Vec::new, |token| token.bytes.to_vec()),
        decision: response.decision,
        reason: response.reason,
        tokens: bytes,
        valid_for_ms: verdict.holds_until.map_or(0, |end| remaining(end).max(1)),
    }
}
