//! Browser privacy signals, such as Global Privacy Control.

use std::mem;

use refrain_auth::Permission;
use refrain_domain::{
    Access, Body, CommandOutcome, Namespace, PurposeName, ReportSignal, RequestId, ServiceName,
};
use refrain_proto::v1::{ReportSignalRequest, ReportSignalResponse};
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers, RawSubject, responses},
    status::{Failure, OptOutsTaken},
};

/// The rejections that may concern only some of a signal's identifiers.
const IDENTIFIER_ERRORS: [&str; 2] = ["IDENTIFIER_INVALID", "TOO_MANY_IDENTIFIERS"];

/// A signal whose identifiers have not been converted yet.
struct PendingSignal {
    request: ReportSignalRequest,
    request_id: RequestId,
    /// The ID of a write that skips invalid identifiers. It leaves `request_id` free for the
    /// corrected request.
    partial_id: RequestId,
    namespace: Namespace,
    service: ServiceName,
    identifiers: RawIdentifiers,
}

impl Api {
    pub async fn report_signal(
        &self,
        call: Call,
        request: ReportSignalRequest,
    ) -> Result<ReportSignalResponse, Failure> {
        let signal = self.parse_signal(&call, request)?;
        self.record_signal(&call, &signal, call.deadline.step()).await
    }

    /// Like `report_signal`, but for callers that do not retry. If the signal cannot be committed
    /// immediately, queues it on this node's disk and returns `None`, or an error if some of its
    /// identifiers are invalid.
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
        let until =
            if may_spool { self.authority().deadline_before_spooling(deadline) } else { deadline };
        let (cause, maybe_applied) = match self.record_signal(&call, &signal, until).await {
            Err(Failure::Unavailable(cause)) if may_spool => (cause, false),
            Err(Failure::Unknown(cause)) if may_spool => (cause, true),
            response => return response.map(Some),
        };
        let converter = self.local_converter(&signal.namespace);
        let is_partial = converter.write_tokens(&signal.identifiers).is_err();
        let body = self.signal_command(&call, &signal, &converter, is_partial);
        self.authority().spool(&call.caller, body.await?, maybe_applied).await?;
        // Success would hide the invalid identifiers from the caller.
        if is_partial {
            return Err(Failure::Unknown(cause));
        }
        Ok(None)
    }

    fn parse_signal(
        &self,
        call: &Call,
        mut request: ReportSignalRequest,
    ) -> Result<PendingSignal, Failure> {
        let identifiers = RawIdentifiers(mem::take(&mut request.identifiers));
        let (id, _) = self.idempotency_key(call, &request.request_id)?;
        Ok(PendingSignal {
            namespace: convert::namespace(&request.namespace)?,
            service: ServiceName::parse(&request.service)?,
            request_id: self.request_id(id)?,
            partial_id: self.request_id("")?,
            identifiers,
            request,
        })
    }

    /// Builds the command. If `is_partial` is set, skips invalid identifiers.
    async fn signal_command(
        &self,
        call: &Call,
        signal: &PendingSignal,
        converter: &Converter<'_>,
        is_partial: bool,
    ) -> Result<Body, Failure> {
        let identifiers = &signal.identifiers;
        let (request_id, opaque_key, tokens) = if is_partial {
            let valid = converter.valid_tokens(identifiers);
            (signal.partial_id, None, valid.map(|(tokens, _)| tokens))
        } else {
            let (_, key) = self.idempotency_key(call, &signal.request.request_id)?;
            (signal.request_id, key, converter.write_tokens(identifiers))
        };
        Ok(Body::ReportSignal(ReportSignal {
            request_id,
            namespace: signal.namespace.clone(),
            tokens: tokens?,
            signal: convert::signal(signal.request.signal)?,
            // A signal is accepted even from a service that was built for a newer schema version.
            schema_version: 0,
            service: signal.service.clone(),
            opaque_key,
            children: converter.child_tokens(identifiers).await,
        }))
    }

    /// Writes a signal. If only some of its identifiers are valid, records it for those and fails.
    async fn record_signal(
        &self,
        call: &Call,
        signal: &PendingSignal,
        deadline: Instant,
    ) -> Result<ReportSignalResponse, Failure> {
        let rejection = match self.write_signal(call, signal, deadline).await {
            Err(Failure::Rejected(why)) if IDENTIFIER_ERRORS.contains(&why.reason()) => why,
            response => return response,
        };
        let written = self.commit_signal(call, signal, true, deadline).await;
        Err(match written {
            Ok((CommandOutcome::Signal { recorded, purposes }, converter)) => {
                let (_, positions) = converter.valid_tokens(&signal.identifiers)?;
                let total = signal.identifiers.len();
                OptOutsTaken::wrap_some(rejection.into(), &recorded, &purposes, &positions, total)
            }
            Err(outage @ (Failure::Unavailable(_) | Failure::Unknown(_))) => outage,
            _ => rejection.into(),
        })
    }

    async fn commit_signal(
        &self,
        call: &Call,
        signal: &PendingSignal,
        is_partial: bool,
        deadline: Instant,
    ) -> Result<(CommandOutcome, Converter<'_>), Failure> {
        let subject = RawSubject {
            namespace: &signal.namespace,
            identifiers: &signal.identifiers,
            permissions: &[Permission::OptOut],
        };
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let command = self.signal_command(call, signal, &converter, is_partial);
            let body = command.await?;
            let outcome = self.write_converted(call, &converter, body, deadline).await?;
            Ok((outcome, converter))
        });
        written.await
    }

    async fn write_signal(
        &self,
        call: &Call,
        signal: &PendingSignal,
        deadline: Instant,
    ) -> Result<ReportSignalResponse, Failure> {
        let written = self.commit_signal(call, signal, false, deadline);
        let (written, request) = (written.await, &signal.request);
        let signaled: &[PurposeName] = match &written {
            Ok((CommandOutcome::Signal { purposes, .. }, _)) => purposes,
            _ => &[],
        };
        self.record_write_usage(&signal.service, request.schema_version, signaled, &written);
        let (CommandOutcome::Signal { recorded, purposes }, converter) = written? else {
            return Err(Failure::Panicked);
        };
        let mut review = self.review(&converter.settings, &signal.service);
        Ok(ReportSignalResponse {
            warnings: review.add(&signal.identifiers, Access::Write).warnings(),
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
