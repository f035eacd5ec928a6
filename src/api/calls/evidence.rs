//! Audited reads and permanent erasure of opt-in evidence.

use refrain_auth::Permission;
use refrain_domain::{Body, CommandOutcome, EraseEvidence, ReadEvidence, Rejection};
use refrain_proto::v1::{
    self, EraseEvidenceRequest, EraseEvidenceResponse, ReadEvidenceRequest, ReadEvidenceResponse,
};

use crate::{
    Api, Call,
    convert::{self, RawIdentifiers, responses},
    status::Failure,
};

impl Api {
    /// Returns the decrypted evidence of an opt-in. The access is first recorded in the journal,
    /// with the caller's identity and stated reason.
    pub async fn read_evidence(
        &self,
        call: Call,
        request: ReadEvidenceRequest,
    ) -> Result<ReadEvidenceResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let request_id = self.request_id(&request.request_id)?;
        let deadline = call.deadline.step();
        let converter =
            self.authorized_converter(&call, Permission::Evidence, &namespace, deadline);
        let converter = converter.await?;
        let read = Body::ReadEvidence(ReadEvidence {
            request_id,
            namespace: namespace.clone(),
            tokens: converter.write_tokens(&identifiers)?,
            revision: request.revision,
            reason: request.reason,
        });
        let CommandOutcome::Registry { event_id, revision, .. } =
            self.write_converted(&call, &converter, read, deadline).await?
        else {
            return Err(Failure::Panicked);
        };
        let (authority, caller) = (self.authority(), &call.caller);
        let opened = authority.open_evidence(caller, &namespace, revision, deadline);
        let opened = opened.await.map_err(|error| {
            let cause = Box::new(error.into());
            Failure::Partial(cause, "the attempt to read the evidence was recorded in the journal")
        })?;
        let evidence = opened.ok_or(Rejection::EvidenceUnknown)?;
        Ok(ReadEvidenceResponse {
            evidence: Some(v1::Evidence {
                statement: evidence.statement,
                ip_address: evidence.ip_address,
                user_agent: evidence.user_agent,
            }),
            event_id: responses::event_id(event_id),
            request_id: request_id.to_string(),
        })
    }

    /// Erases a subject's evidence by destroying its encryption keys.
    pub async fn erase_evidence(
        &self,
        call: Call,
        request: EraseEvidenceRequest,
    ) -> Result<EraseEvidenceResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let request_id = self.request_id(&request.request_id)?;
        let deadline = call.deadline.step();
        let converter = self.authorized_converter(&call, Permission::Erase, &namespace, deadline);
        let converter = converter.await?;
        let erase = Body::EraseEvidence(EraseEvidence {
            request_id,
            namespace,
            tokens: converter.write_tokens(&identifiers)?,
        });
        let CommandOutcome::Erased { event_id, revision, erased, remaining } =
            self.write_converted(&call, &converter, erase, deadline).await?
        else {
            return Err(Failure::Panicked);
        };
        Ok(EraseEvidenceResponse {
            event_id: responses::event_id(event_id),
            revision,
            erased,
            remaining,
            request_id: request_id.to_string(),
        })
    }
}
