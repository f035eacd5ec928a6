//! `SyncService`: audience checks, appended opt-outs and the connectors' reports.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::{ConnectorError, check_not_ahead};
use refrain_domain::{
    AppendRows, Body, CheckPlan, CommandOutcome, DecisionQuery, IdentifierType, ImportRow,
    PurposeName, Rejection, ServiceName, SubjectToken, Token,
};
use refrain_proto::v1::{self, AudienceDecision, CheckResponse, Decision};
use refrain_storage::Pacer;

use crate::{
    Api, Call,
    convert::{self, RawIdentifiers},
    limits,
    status::{Failure, Input},
};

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
        let need = Requirement::within(Permission::Check, &namespace, AccessScope::One(&purpose));

        // The identifiers are converted and checked on a clone, so that the call can yield.
        let read = self.read(&call, need, |state, at| Ok((state.clone(), at)));
        let (state, at) = read.await?;
        let converter = self.converter(state.token_settings(&namespace));
        let parent = converter.settings.parent.as_ref();
        let placeholder = [SubjectToken {
            above: parent.map(|(index, _)| {
                let mut above = [0; 18];
                above[..2].copy_from_slice(&index.to_be_bytes());
                above
            }),
            ..SubjectToken::new(
                IdentifierType::parse("account")?,
                Token::from_bytes([0; 18]),
            )
        }];

        // Overrides never apply to a check without a service.
        let no_service = ServiceName::none();
        let plan = check_not_ahead(&state, request.schema_version, 0).and_then(|()| {
            state.plan_check(&DecisionQuery {
                namespace: &namespace,
                tokens: &placeholder,
                purpose: &purpose,
                service: &no_service,
                schema_version: request.schema_version,
                min_revision: 0,
                at,
                region,
            })
        });
        let plan = plan.map_err(Failure::from);
        self.record_usage(&service, request.schema_version, &plan);
        let (plan, mut pacer) = (plan?, Pacer::start());
        let mut results = Vec::with_capacity(identifiers.len());
        for identifier in identifiers.chunks(1) {
            results.push(decide(&plan, &converter.tokens(identifier)));
            pacer.pace().await;
        }
        Ok(v1::CheckAudienceResponse {
            results,
            revision: state.revision(),
            cluster_id: state.cluster_id().map(hex::encode).unwrap_or_default(),
            parent_namespace: parent.map_or_else(String::new, |(_, name)| name.to_string()),
        })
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
        let (mut rows, mut rejected, mut pacer) = (Vec::new(), Vec::new(), Pacer::start());
        for (number, row) in (0..).zip(request.rows) {
            pacer.pace().await;
            let row = super::import::convert_row(&converter, row).await;
            rows.push(row.unwrap_or_else(|rejection| {
                rejected.push((number, rejection));
                ImportRow::Refused
            }));
        }
        let (mut response, mut first_row) = (v1::AppendOptOutsResponse::default(), 0);
        for rows in ImportRow::split(rows) {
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
            let CommandOutcome::Import {
                changed,
                refusals,
                next_row,
                revision,
                ..
            } = outcome
            else {
                return Err(Failure::Panicked);
            };
            let refusals = refusals.into_iter();
            rejected.extend(refusals.map(|(row, rejection)| (first_row + row, rejection)));
            first_row += next_row;
            response.changed += changed;
            response.revision = revision;
        }
        rejected.sort_by_key(|(row, _)| *row);
        response.refusals = rejected.into_iter().map(super::import::refusal).collect();
        Ok(response)
    }

    #[allow(clippy::unused_async, reason = "the gRPC adapter awaits every call")]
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
        let mut fitting = (0..=limits::MAX_CONNECTOR_ERROR_BYTES).rev();
        let end = fitting.find(|end| status.error.is_char_boundary(*end));
        status.error.truncate(end.unwrap_or(0));
        status.error.shrink_to_fit();
        match self.authority().report_connector(&call.caller, status)? {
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

    #[allow(clippy::unused_async, reason = "the gRPC adapter awaits every call")]
    pub async fn remove_connector(
        &self,
        call: Call,
        request: v1::RemoveConnectorRequest,
    ) -> Result<v1::RemoveConnectorResponse, Failure> {
        let removed = (self.authority()).remove_connector(&call.caller, &request.name)?;
        Ok(v1::RemoveConnectorResponse { removed })
    }
}

/// Decides for one identifier. An invalid identifier is denied without a reason.
fn decide(plan: &CheckPlan<'_>, tokens: &Result<Vec<SubjectToken>, Rejection>) -> AudienceDecision {
    let tokens = tokens.as_deref().unwrap_or_default();
    let Ok(verdict) = plan.decide(tokens) else {
        return AudienceDecision {
            decision: Decision::Deny.into(),
            ..AudienceDecision::default()
        };
    };
    let mut bytes = Vec::new();
    for subject in tokens {
        bytes.extend(subject.token.bytes);
        bytes.extend(subject.above.iter().flat_map(|above| &above[2..]));
    }
    let remaining = |until: refrain_domain::Millis| until.0.saturating_sub(verdict.evaluated_at.0);
    let mut response = CheckResponse::default();
    verdict.fill_response(&mut response);
    AudienceDecision {
        decision: response.decision,
        reason: response.reason,
        tokens: bytes,
        valid_for_ms: verdict.holds_until.map_or(0, |end| remaining(end).max(1)),
    }
}
