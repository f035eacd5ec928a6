//! Audited reads and permanent erasure of opt-in evidence.

use refrain_admission::Permission;
use refrain_domain::{Body, CommandOutcome, EraseEvidence, ReadEvidence, Rejection};
use refrain_proto::v1::{
    self, EraseEvidenceRequest, EraseEvidenceResponse, ReadEvidenceRequest, ReadEvidenceResponse,
};

use crate::{Api, Call, convert::responses, status::Failure};

impl Api {
    /// Returns the decrypted evidence of an opt-in. The access is first recorded in the journal,
    /// with the caller's identity and stated reason.
    pub async fn read_evidence(
        &self,
        call: Call,
        request: ReadEvidenceRequest,
    ) -> Result<ReadEvidenceResponse, Failure> {
        call.authorize_namespace(&[Permission::Evidence], &request.namespace)?;
        let subject = self.subject_for_write(&request.namespace, request.identifiers)?;
        let request_id = self.request_id(&request.request_id)?;
        let namespace = subject.namespace;
        let read = Body::ReadEvidence(ReadEvidence {
            request_id,
            namespace: namespace.clone(),
            tokens: subject.tokens,
            revision: request.revision,
            reason: request.reason,
        });
        let deadline = call.deadline.step();
        let CommandOutcome::Registry {
            event_id, revision, ..
        } = self.write_with_deadline(&call, deadline, read).await?
        else {
            return Err(Failure::Panicked);
        };
        let (authority, caller) = (self.authority(), &call.caller);
        let opened = authority.open_evidence(caller, &namespace, revision, deadline);
        let opened = opened.await.map_err(|error| {
            let cause = Box::new(error.into());
            Failure::Partial(
                cause,
                "the attempt to read the evidence was recorded in the journal",
            )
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
        call.authorize_namespace(&[Permission::Erase], &request.namespace)?;
        let subject = self.subject_for_write(&request.namespace, request.identifiers)?;
        let request_id = self.request_id(&request.request_id)?;
        let erase = Body::EraseEvidence(EraseEvidence {
            request_id,
            namespace: subject.namespace,
            tokens: subject.tokens,
        });
        let CommandOutcome::Erased {
            event_id,
            revision,
            erased,
            remaining,
        } = self.write(&call, erase).await?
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
