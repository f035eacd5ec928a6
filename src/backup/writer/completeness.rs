//! Adds a generated token key to the backup, and determines whether a restore would lack a key.

use refrain_command::CommandError;
use refrain_formats::labels::pluralize;
use refrain_proto::v1::{ExportEvidenceKeysRequest, StateHead};
use tonic::Code;
use zeroize::Zeroizing;

use super::BackupWriter;
use crate::keys::NOT_PERMITTED;

impl BackupWriter<'_> {
    /// Fetches the token key if the node generated it. A failure must not delay the backup of
    /// opt-outs, so [`Self::check_complete`] reports it.
    pub(super) async fn fetch_token_key(&mut self, head: &StateHead) -> Result<(), CommandError> {
        self.token_key_error = None;
        if self.token_key.is_some() || !head.token_key_generated {
            return Ok(());
        }
        // The range of revisions is empty.
        let recorded_at = self.keys.recorded_at;
        let request =
            ExportEvidenceKeysRequest { with_token_key: true, recorded_at, ..Default::default() };
        match self.client.export_evidence_keys(request).await {
            Ok(page) if !page.token_key.is_empty() => {
                self.keys.recorded_at = page.recorded_at;
                let encrypted = self.archive.recipients.encrypt(&Zeroizing::new(page.token_key))?;
                self.token_key = Some(hex::encode(encrypted));
            }
            // The call has reached another node, to which the operator supplied the key.
            Ok(_) => {}
            Err(error) => self.token_key_error = Some(error),
        }
        Ok(())
    }

    /// Fails if a restore would lack a key that the operator has no copy of.
    pub(super) fn check_complete(&self) -> Result<(), CommandError> {
        if let Some(error) = &self.token_key_error {
            let mut failure = CommandError::from(error.clone()).reworded(format!(
                "the opt-outs were saved, but not the token key that the node generated, so the \
                 backup cannot be restored without the node's disk: {}",
                error.message()
            ));
            if error.code() == Code::PermissionDenied {
                failure = failure.advise(NOT_PERMITTED);
            } else if let Some(advice) = error.metadata().get("what_to_do") {
                failure = failure.advise(advice);
            }
            return Err(failure);
        }
        if self.keys.keeps_erased {
            return Err(CommandError::data(
                "the opt-outs were saved, but the backup still has keys of erased evidence, because \
                 they are stored with the only copy of other keys",
            )
            .advise("resolve the UNREADABLE EVIDENCE alarm in `refrain cluster status`"));
        }
        let Some(missing) = &self.keys.missing else {
            return Ok(());
        };
        let mut failure = CommandError::data(format!(
            "the opt-outs were saved, but evidence keys are missing for {}, so that evidence would \
             be unreadable after a restore",
            pluralize(missing.count, "opt-in")
        ));
        failure.status = missing.status;
        Err(failure.advise(missing.advice))
    }
}
