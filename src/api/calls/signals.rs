//! Browser privacy signals, such as Global Privacy Control.

use std::mem;

use refrain_auth::Permission;
use refrain_domain::{
    Body, CommandOutcome, Namespace, PurposeName, ReportSignal, RequestId, ServiceName,
    SubjectToken,
};
use refrain_proto::v1::{ReportSignalRequest, ReportSignalResponse};
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers, RawSubject, responses},
    status::{Failure, OptOutsTaken},
};

/// The rejections that may concern only some of a signal's identifiers.
const IDENTIFIER_ERRORS: [&str; 4] = [
    "IDENTIFIER_INVALID",
    "DUPLICATE_IDENTIFIER",
    "TOO_MANY_IDENTIFIERS",
    "TOKEN_INCOMPLETE",
];

/// A signal whose identifiers have not been converted yet.
struct PendingSignal {
    request: ReportSignalRequest,
    request_id: RequestId,
    namespace: Namespace,
    service: ServiceName,
    identifiers: RawIdentifiers,
}

impl PendingSignal {
    fn subject(&self) -> RawSubject<'_> {
        RawSubject {
            namespace: &self.namespace,
            identifiers: &self.identifiers,
            permissions: &[Permission::OptOut],
        }
    }
}

impl Api {
    pub async fn report_signal(
        &self,
        call: Call,
        request: ReportSignalRequest,
    ) -> Result<ReportSignalResponse, Failure> {
        let signal = self.parse_signal(&call, request)?;
        match self
            .write_signal(&call, &signal, call.deadline.step())
            .await
        {
            Err(failure) => Err(self.salvage_signal(&call, &signal, failure).await),
            response => response,
        }
    }

    /// Like `report_signal`, but for callers that do not retry. If the signal cannot be committed
    /// immediately, queues it on this node's disk and returns `None`.
    ///
    /// A phone number without a country code is never queued. This node cannot confirm the
    /// namespace's phone country, so it might record the signal for the wrong number.
    pub async fn report_or_spool_signal(
        &self,
        call: Call,
        request: ReportSignalRequest,
    ) -> Result<Option<ReportSignalResponse>, Failure> {
        let (signal, deadline) = (self.parse_signal(&call, request)?, call.deadline.step());
        let may_spool = !signal.identifiers.depend_on_country();
        let until = if may_spool {
            self.authority().deadline_before_spooling(deadline)
        } else {
            deadline
        };
        let maybe_applied = match self.write_signal(&call, &signal, until).await {
            Ok(response) => return Ok(Some(response)),
            Err(Failure::Unavailable(_)) if may_spool => false,
            Err(Failure::Unknown(_)) if may_spool => true,
            Err(failure) => return Err(self.salvage_signal(&call, &signal, failure).await),
        };
        let converter = self.local_converter(&signal.namespace);
        let tokens = converter.write_tokens(&signal.identifiers)?;
        let command = self.signal_command(&call, &signal, &converter, tokens);
        let body = Body::ReportSignal(command.await?);
        (self.authority())
            .spool(&call.caller, body, maybe_applied)
            .await?;
        Ok(None)
    }

    fn parse_signal(
        &self,
        call: &Call,
        mut request: ReportSignalRequest,
    ) -> Result<PendingSignal, Failure> {
        let identifiers = RawIdentifiers(mem::take(&mut request.identifiers));
        let (id, _) = self.idempotency_key(call, &request.request_id, false)?;
        Ok(PendingSignal {
            namespace: convert::namespace(&request.namespace)?,
            service: ServiceName::parse(&request.service)?,
            request_id: self.request_id(id)?,
            identifiers,
            request,
        })
    }

    async fn signal_command(
        &self,
        call: &Call,
        signal: &PendingSignal,
        converter: &Converter<'_>,
        tokens: Vec<SubjectToken>,
    ) -> Result<ReportSignal, Failure> {
        Ok(ReportSignal {
            request_id: signal.request_id,
            namespace: signal.namespace.clone(),
            tokens,
            signal: convert::signal(signal.request.signal)?,
            // A signal is accepted even from a service that was built for a newer schema version.
            schema_version: 0,
            service: signal.service.clone(),
            opaque_key: self
                .idempotency_key(call, &signal.request.request_id, false)?
                .1,
            children: converter.child_tokens(&signal.identifiers).await,
        })
    }

    /// If a signal failed because of some of its identifiers, records it for the others. Returns
    /// `failure`, with details of what was recorded.
    async fn salvage_signal(
        &self,
        call: &Call,
        signal: &PendingSignal,
        failure: Failure,
    ) -> Failure {
        let Failure::Rejected(rejection) = &failure else {
            return failure;
        };
        if !IDENTIFIER_ERRORS.contains(&rejection.reason()) {
            return failure;
        }
        let (subject, deadline) = (signal.subject(), call.deadline.step());
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let tokens = converter.valid_tokens(&signal.identifiers)?;
            let command = self
                .signal_command(call, signal, &converter, tokens)
                .await?;
            // The caller can reuse its request ID for the corrected request.
            let body = Body::ReportSignal(ReportSignal {
                request_id: self.request_id("")?,
                opaque_key: None,
                ..command
            });
            self.write_converted(call, &converter, body, deadline).await
        });
        match written.await {
            Ok(CommandOutcome::Signal { recorded, purposes }) => {
                OptOutsTaken::wrap(failure, &recorded, &purposes)
            }
            Err(unknown @ Failure::Unknown(_)) => unknown,
            _ => failure,
        }
    }

    async fn write_signal(
        &self,
        call: &Call,
        signal: &PendingSignal,
        deadline: Instant,
    ) -> Result<ReportSignalResponse, Failure> {
        let subject = signal.subject();
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let tokens = converter.write_tokens(&signal.identifiers)?;
            let command = self.signal_command(call, signal, &converter, tokens);
            let body = Body::ReportSignal(command.await?);
            self.write_converted(call, &converter, body, deadline).await
        });
        let (written, request) = (written.await, &signal.request);
        let signaled: &[PurposeName] = match &written {
            Ok(CommandOutcome::Signal { purposes, .. }) => purposes,
            _ => &[],
        };
        self.record_write_usage(&signal.service, request.schema_version, signaled, &written);
        let CommandOutcome::Signal { recorded, purposes } = written? else {
            return Err(Failure::Panicked);
        };
        Ok(ReportSignalResponse {
            event_id: recorded.event_id.to_string(),
            revision: recorded.revision,
            changed: recorded.changed,
            received_at: Some(responses::timestamp(recorded.received_at)),
            request_id: convert::response_request_id(&request.request_id, signal.request_id),
            purposes: purposes.iter().map(PurposeName::to_string).collect(),
            joined_accounts: recorded.joined_accounts,
        })
    }
}
