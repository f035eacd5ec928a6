//! The fake node's gRPC server, with its decision and preference services.

use std::{future::pending, net::TcpListener, pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use refrain::proto::v1::{
    audit_service_server::AuditServiceServer, cluster_service_server::ClusterServiceServer,
    decision_service_server::*, journal_service_server::JournalServiceServer,
    monitor_service_server::MonitorServiceServer, override_service_server::OverrideServiceServer,
    preference_service_server::*, registry_service_server::RegistryServiceServer,
    stamp_service_server::StampServiceServer, watch_service_server::WatchServiceServer, *,
};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::StatusExt as _;

use super::{
    Fault, Node, error_status,
    model::{noon, principal},
    no_quorum,
};

pub type Feed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
pub type Reply<T> = Result<Response<T>, Status>;

/// Implements all gRPC services for one node.
pub struct Api(pub Arc<Node>);

pub async fn serve(listener: TcpListener, node: Arc<Node>) {
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let (health, health_service) = tonic_health::server::health_reporter();
    let watched = Arc::clone(&node);
    tokio::spawn(async move {
        loop {
            let status = if watched.model.lock().unwrap().unready {
                tonic_health::ServingStatus::NotServing
            } else {
                tonic_health::ServingStatus::Serving
            };
            health.set_service_status("", status).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let api = || Api(Arc::clone(&node));
    let recorder = Arc::clone(&node);
    let record_token = move |request: Request<()>| {
        let authorization = principal(&request);
        recorder.model.lock().unwrap().authorizations.push(authorization);
        Ok(request)
    };
    tonic::transport::Server::builder()
        .layer(tonic::service::InterceptorLayer::new(record_token))
        .add_service(DecisionServiceServer::new(api()))
        .add_service(PreferenceServiceServer::new(api()))
        .add_service(WatchServiceServer::new(api()))
        .add_service(RegistryServiceServer::new(api()))
        .add_service(ClusterServiceServer::new(api()))
        .add_service(OverrideServiceServer::new(api()))
        .add_service(StampServiceServer::new(api()))
        .add_service(JournalServiceServer::new(api()))
        .add_service(AuditServiceServer::new(api()))
        .add_service(MonitorServiceServer::new(api()))
        .add_service(health_service)
        .serve_with_incoming(TcpListenerStream::new(listener))
        .await
        .unwrap();
}

impl Api {
    /// Runs `act` on the model without counting the call or consuming a queued fault. This keeps
    /// auxiliary lookups out of a test's fault sequence.
    pub fn response_without_fault<T>(
        &self,
        act: impl FnOnce(&mut super::Model) -> Result<T, Status>,
    ) -> Reply<T> {
        if self.0.is_partitioned() {
            return Err(no_quorum());
        }
        act(&mut self.0.model.lock().unwrap()).map(Response::new)
    }

    /// Runs `act` on the model, applying the next queued fault.
    pub async fn response<T>(
        &self,
        act: impl FnOnce(&mut super::Model) -> Result<T, Status>,
    ) -> Reply<T> {
        if self.0.is_partitioned() {
            return Err(no_quorum());
        }
        let fault = self.0.next_fault();
        match fault {
            Some(Fault::Reject(status)) => return Err(status),
            Some(Fault::Hang) => pending().await,
            _ => {}
        }
        let response = act(&mut self.0.model.lock().unwrap())?;
        match fault {
            Some(Fault::ApplyThenCrash) => {
                self.0.crash();
                pending().await
            }
            Some(Fault::ApplyThenFail(status)) => Err(status),
            _ => Ok(Response::new(response)),
        }
    }
}

fn decide(model: &mut super::Model, request: &CheckRequest) -> Result<CheckResponse, Status> {
    model.last_caller =
        (request.namespace.clone(), request.service.clone(), request.schema_version);
    let denied = model.denies(&request.identifiers, &request.purpose)?;
    let (decision, reason) = if denied {
        (Decision::Deny, Reason::OptedOut)
    } else {
        (Decision::Allow, Reason::DefaultAllow)
    };
    Ok(CheckResponse {
        decision: model.decision.unwrap_or(decision.into()),
        reason: reason.into(),
        event_id: String::new(),
        revision: model.revision(),
        decision_id: "made-up".to_owned(),
        evaluated_at: Some(noon()),
        ..CheckResponse::default()
    })
}

#[tonic::async_trait]
impl DecisionService for Api {
    type CheckStreamStream = Feed<CheckStreamResponse>;

    async fn check(&self, request: Request<CheckRequest>) -> Reply<CheckResponse> {
        let request = request.into_inner();
        self.response(|model| decide(model, &request)).await
    }

    async fn batch_check(&self, request: Request<BatchCheckRequest>) -> Reply<BatchCheckResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let results = request.items.iter().map(|item| {
                let result = match decide(model, item) {
                    Ok(response) => batch_check_item::Result::Ok(response),
                    Err(status) => batch_check_item::Result::Error(ItemError {
                        code: status.code().into(),
                        reason: status.get_details_error_info().map_or_default(|info| info.reason),
                        message: status.message().to_owned(),
                        decision: Decision::Deny.into(),
                    }),
                };
                BatchCheckItem { result: Some(result) }
            });
            let mut results: Vec<_> = results.collect();
            if model.omits_first_result {
                results.remove(0);
            }
            Ok(BatchCheckResponse { results, revision: model.revision() })
        })
        .await
    }

    not_implemented! {
        check_stream(Streaming<CheckStreamRequest>) -> Self::CheckStreamStream;
    }
}

#[tonic::async_trait]
impl PreferenceService for Api {
    async fn set_opt_out(&self, request: Request<SetOptOutRequest>) -> Reply<SetOptOutResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.last_caller = (request.namespace, request.service, request.schema_version);
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &request.purposes, true)?;
            Ok(SetOptOutResponse {
                event_id,
                revision,
                changed,
                received_at: Some(noon()),
                request_id: request.request_id,
                ..Default::default()
            })
        })
        .await
    }

    async fn set_opt_in(&self, request: Request<SetOptInRequest>) -> Reply<SetOptInResponse> {
        let request = request.into_inner();
        self.response(|model| {
            // `refrain probe` sends an opt-in without evidence, which must not use up a revision.
            if request.evidence.is_none() {
                let reason = "EVIDENCE_REQUIRED";
                return Err(error_status(Code::InvalidArgument, reason, "not_applied"));
            }
            if !request.list.is_empty() {
                model.opt_in_lists.push(request.list);
            }
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &request.purposes, false)?;
            Ok(SetOptInResponse {
                event_id,
                revision,
                changed,
                received_at: Some(noon()),
                request_id: request.request_id,
                ..Default::default()
            })
        })
        .await
    }

    async fn import_entries(
        &self,
        request: Request<ImportEntriesRequest>,
    ) -> Reply<ImportEntriesResponse> {
        let ImportEntriesRequest { header, first_row, entries, .. } = request.into_inner();
        let import_id = header.unwrap().import_id;
        let rows = entries.into_iter().map(|entry| match entry.kind.unwrap() {
            import_entry::Kind::OptOut(row) | import_entry::Kind::Bounce(row) => row,
        });
        let rows: Vec<_> = rows.collect();
        assert!(rows.len() <= 1_000);
        // A step that arrives early does not consume a queued fault, so that the faults apply to
        // the steps in order.
        {
            let mut model = self.0.model.lock().unwrap();
            let next_row = model.imports.get(&import_id).copied();
            if first_row > next_row.unwrap_or_default() || Some(first_row) == model.import_stalls_at
            {
                model.import_gaps += 1;
                return Err(error_status(Code::InvalidArgument, "IMPORT_GAP", "unknown"));
            }
        }
        self.response(|model| {
            let mut report = ImportOptOutsResponse {
                gates_pending: model.gates_pending_until.is_some(),
                ..Default::default()
            };
            model.import(&import_id, first_row, &rows, &mut report)?;
            Ok(ImportEntriesResponse { report: Some(report), is_first_baseline: false })
        })
        .await
    }

    async fn batch_write(&self, request: Request<BatchWriteRequest>) -> Reply<BatchWriteResponse> {
        let mut results = Vec::new();
        for BatchWriteItem { request_id, change, link } in request.into_inner().items {
            let result = if let Some(change) = change {
                let request = Request::new(SetPreferencesRequest { request_id, ..change });
                batch_write_result::Result::Change(
                    self.set_preferences(request).await?.into_inner(),
                )
            } else {
                let request = Request::new(LinkIdentifiersRequest { request_id, ..link.unwrap() });
                batch_write_result::Result::Link(self.link_identifiers(request).await?.into_inner())
            };
            results.push(BatchWriteResult { result: Some(result) });
        }
        Ok(Response::new(BatchWriteResponse { results }))
    }

    async fn get_import(&self, request: Request<GetImportRequest>) -> Reply<GetImportResponse> {
        let id = request.into_inner().import_id;
        let waits_for_gates = {
            let model = self.0.model.lock().unwrap();
            model.imports.get(&id).copied().zip(model.gates_pending_until)
        };
        // The client waits for the gates while it sends the next import batch, so the two calls can
        // arrive in either order. Return without consuming a queued fault, which may be meant for
        // the batch.
        match waits_for_gates {
            Some((next_row, until)) if next_row < until => pending().await,
            Some((next_row, _)) => {
                let error = self.0.model.lock().unwrap().gate_wait_error.clone();
                // An early error would end the import before the step that is meant to fail.
                if error.is_some() && !self.0.faults.lock().unwrap().is_empty() {
                    return pending().await;
                }
                return error.map_or(
                    Ok(Response::new(GetImportResponse { next_row, accepts_bounces: true })),
                    Err,
                );
            }
            None => {}
        }
        self.response(|model| {
            let next_row = model.imports.get(&id).copied().unwrap_or_default();
            Ok(GetImportResponse { next_row, accepts_bounces: model.outdated_level.is_none() })
        })
        .await
    }

    async fn get_tokens(&self, _: Request<GetTokensRequest>) -> Reply<GetTokensResponse> {
        self.response_without_fault(|model| {
            if let Some(error) = &model.tokens_error {
                return Err(error.clone());
            }
            let spelling =
                if model.outdated_level.is_some() { String::new() } else { format!(".E{:032}", 2) };
            let token =
                refrain::client::identifier::token("account", format!("1:{:032}{spelling}", 1));
            Ok(GetTokensResponse { tokens: vec![token] })
        })
    }

    async fn get_preferences(
        &self,
        request: Request<GetPreferencesRequest>,
    ) -> Reply<GetPreferencesResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let purpose = "marketing.email";
            let denied = model.denies(&request.identifiers, purpose)?;
            let decision = if denied { Decision::Deny } else { Decision::Allow };
            let reason = if denied { Reason::OptedOut } else { Reason::DefaultAllow };
            Ok(GetPreferencesResponse {
                preferences: Vec::new(),
                decisions: vec![PurposeDecision {
                    purpose: purpose.to_owned(),
                    decision: decision.into(),
                    reason: reason.into(),
                    ..PurposeDecision::default()
                }],
                revision: model.revision(),
                ..GetPreferencesResponse::default()
            })
        })
        .await
    }

    async fn set_preferences(
        &self,
        request: Request<SetPreferencesRequest>,
    ) -> Reply<SetPreferencesResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.last_caller = (request.namespace, request.service, request.schema_version);
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &request.opt_out, true)?;
            Ok(SetPreferencesResponse {
                event_id,
                revision,
                changed,
                received_at: Some(noon()),
                request_id: request.request_id,
                ..Default::default()
            })
        })
        .await
    }

    async fn link_identifiers(
        &self,
        request: Request<LinkIdentifiersRequest>,
    ) -> Reply<LinkIdentifiersResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &[], true)?;
            Ok(LinkIdentifiersResponse {
                warnings: Vec::new(),
                joined_accounts: false,
                remaining_opt_outs: Vec::new(),
                missing_consents: Vec::new(),
                event_id,
                revision,
                changed,
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn report_signal(
        &self,
        request: Request<ReportSignalRequest>,
    ) -> Reply<ReportSignalResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.last_caller = (request.namespace, request.service, request.schema_version);
            let purposes = vec!["sale".to_owned()];
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &purposes, true)?;
            Ok(ReportSignalResponse {
                warnings: Vec::new(),
                joined_accounts: false,
                event_id,
                revision,
                changed,
                received_at: Some(noon()),
                request_id: request.request_id,
                purposes,
            })
        })
        .await
    }

    async fn erase_person(
        &self,
        request: Request<ErasePersonRequest>,
    ) -> Reply<ErasePersonResponse> {
        if request.get_ref().preview {
            return Ok(Response::new(ErasePersonResponse::default()));
        }
        Err(Status::unimplemented("the fake cluster erases nobody"))
    }

    async fn erase_evidence(
        &self,
        request: Request<EraseEvidenceRequest>,
    ) -> Reply<EraseEvidenceResponse> {
        let request = request.into_inner();
        self.response(|model| {
            let (event_id, revision, changed) =
                model.set(&request.request_id, &request.identifiers, &[], true)?;
            Ok(EraseEvidenceResponse {
                event_id,
                revision,
                erased: u64::from(changed),
                remaining: 0,
                request_id: request.request_id,
            })
        })
        .await
    }

    async fn list_events(&self, request: Request<ListEventsRequest>) -> Reply<ListEventsResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.last_caller = (request.namespace, request.service, request.schema_version);
            let before = match request.before_revision {
                0 => u64::MAX,
                before => before,
            };
            let size = request.page_size.max(1) as usize;
            let older = model.events.iter().rev().filter(|event| event.revision < before);
            let events: Vec<Event> = older.take(size).cloned().collect();
            let last = events.last().map_or(0, |event| event.revision);
            Ok(ListEventsResponse {
                warnings: Vec::new(),
                events,
                next_before_revision: if last > 1 { last } else { 0 },
                revision: model.revision(),
                linked: Vec::new(),
            })
        })
        .await
    }

    not_implemented! {
        import_opt_outs(Streaming<ImportOptOutsRequest>) -> ImportOptOutsResponse;
        explain(ExplainRequest) -> ExplainResponse;
        read_evidence(ReadEvidenceRequest) -> ReadEvidenceResponse;
        list_imports(ListImportsRequest) -> ListImportsResponse;
        create_page_link(CreatePageLinkRequest) -> CreatePageLinkResponse;
        create_link(CreateLinkRequest) -> CreateLinkResponse;
    }
}
