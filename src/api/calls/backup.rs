//! `BackupService`: exports the state and the journal in their storage format, and records backups.
//!
//! A backup makes three exports: the state at a single revision; the journal, with its encrypted
//! evidence and a signed checkpoint; and the keys that decrypt the evidence.

use std::pin::pin;

use futures::{Stream, StreamExt as _};
use refrain_auth::{Permission, Requirement};
use refrain_config::SecretSource;
use refrain_domain::{Rejection, State};
use refrain_feed::Entry;
use refrain_formats::backup_label;
use refrain_proto::v1::{
    ExportEvidenceKeysRequest, ExportEvidenceKeysResponse, GetEventsRequest, GetEventsResponse,
    GetStateResponse, ReportBackupRequest, ReportBackupResponse, StateHead, StoredEvent,
};
use tokio::time::Instant;

use crate::{
    Api, Call, limits,
    status::{Failure, Input},
};

impl Api {
    pub async fn get_state(
        &self,
        call: &Call,
    ) -> Result<impl Stream<Item = Result<GetStateResponse, Failure>> + Send + use<>, Failure> {
        // The deadline applies only to starting the stream.
        let deadline = call.deadline.long_call_step();
        let requirement = Requirement::everywhere(Permission::Backup);
        // Cloning is cheap because the state uses structural sharing.
        let state =
            self.read_with_deadline(call, deadline, requirement, |state, _| Ok(state.clone()));
        let state = state.await?;
        let token_key = self.parts().token_key_source.clone();
        let scan = async_stream::stream! {
            yield GetStateResponse {
                head: Some(state_head(&state, &token_key)),
                ..GetStateResponse::default()
            };
            for chunk in state.chunks() {
                yield GetStateResponse { chunk, ..GetStateResponse::default() };
            }
            yield GetStateResponse { complete: true, ..GetStateResponse::default() };
        };
        self.0.backup_snapshots.start(call, scan)
    }

    pub async fn export_evidence_keys(
        &self,
        call: Call,
        mut request: ExportEvidenceKeysRequest,
    ) -> Result<ExportEvidenceKeysResponse, Failure> {
        let (authority, deadline) = (self.authority(), call.deadline.step());
        request.with_token_key &= self.parts().token_key_source.is_generated();
        // By default, the key also admits peers and signs links.
        if request.with_token_key && call.caller.principal().as_str() == "anonymous" {
            return Err(Input::TokenKeyWithheld.into());
        }
        let mut page = authority.export_evidence_keys(&call.caller, request, deadline).await?;
        if request.with_token_key {
            page.token_key = self.parts().token_key.expose().to_vec();
        }
        Ok(page)
    }

    pub async fn report_backup(
        &self,
        call: Call,
        request: ReportBackupRequest,
    ) -> Result<ReportBackupResponse, Failure> {
        if !backup_label::is_valid(&request.destination) {
            return Err(Input::DestinationInvalid.into());
        }
        let authority = self.authority();
        let recorded = authority.report_backup(&call.caller, request.destination);
        recorded.await?.map_err(|_| Input::TooManyConnectors)?;
        Ok(ReportBackupResponse {})
    }

    pub async fn get_events(
        &self,
        call: Call,
        request: GetEventsRequest,
    ) -> Result<impl Stream<Item = Result<GetEventsResponse, Failure>> + Send + use<>, Failure>
    {
        let deadline = call.deadline.long_call_step();
        let requirement = Requirement::everywhere(Permission::Backup);
        let requested = request.from_revision.max(1);
        let reached = self.read_with_deadline(&call, deadline, requirement, |state, _| match state
            .revision()
        {
            reached if requested > reached + 1 => {
                Err(Rejection::RevisionAhead { asked: requested, reached })
            }
            _ => Ok(()),
        });
        reached.await?;
        // Get the signer before reading the journal head, because getting the signer may register a
        // new key. The checkpoint must cover the event that registers the key, so that the export
        // can be verified on its own.
        let signer = self.authority().journal_signer(call.deadline.step()).await;
        signer.ok_or(Failure::JournalKeyMissing)?;
        let feed = &self.parts().feed;
        let earliest = feed.earliest();
        if requested < earliest {
            return Err(Rejection::RevisionCompacted { asked: requested, earliest }.into());
        }
        let (size, root) = feed.head();
        let events = feed.stored(requested, size);
        let api = self.clone();
        Ok(async_stream::try_stream! {
            let mut events = pin!(events);
            while let Some(batch) = events.next().await {
                yield GetEventsResponse {
                    events: batch?.into_iter().map(stored_event).collect(),
                    checkpoint: String::new(),
                };
            }
            // Choose the signing key after reading the journal head. A key chosen earlier could be
            // retired in between, and would then sign a checkpoint that includes its own retirement
            // event.
            let until = Instant::now() + limits::RECEIPT_TIMEOUT;
            yield GetEventsResponse {
                events: Vec::new(),
                checkpoint: api.sign_checkpoint(size, root, until).await?,
            };
        })
    }
}

fn state_head(state: &State, token_key: &SecretSource) -> StateHead {
    let id = |bytes: Option<[u8; 16]>| bytes.unwrap_or_default().to_vec();
    StateHead {
        revision: state.revision(),
        hash: state.hash().to_vec(),
        cluster_id: id(state.cluster_id()),
        key_fingerprint: id(state.key_fingerprint().map(|fingerprint| fingerprint.0)),
        feature_level: state.feature_level(),
        token_key_generated: token_key.is_generated(),
        token_key_source: token_key.name(),
    }
}

fn stored_event(entry: Entry) -> StoredEvent {
    StoredEvent { leaf: entry.leaf, evidence: entry.evidence.unwrap_or_default() }
}
