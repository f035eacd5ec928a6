//! Detects a cluster below feature level 19, which misses opt-outs that a later one finds.
//!
//! Only the `cluster` permission can read the level. The probes therefore look for two rules of
//! level 19, through calls that need `check` or `import`.

use std::sync::atomic::Ordering;

use refrain_proto::v1::{GetTokensRequest, identifier::Form};
use tonic::Code;

use super::{Client, Error, identifier};

const OUTDATED: &str = "the cluster is below feature level 19, which this version of Refrain \
    requires; upgrade the nodes first, as the upgrade guide describes under \"Upgrade from below \
    level 19\"";

impl Client {
    /// Fails with `FEATURE_LEVEL_NEEDED` if the cluster is below feature level 19. Sends nothing
    /// once the cluster has passed. An empty name means the client's namespace.
    ///
    /// Succeeds without a result if the namespace is unknown, or if the caller may neither check
    /// nor import in it, as through a sidecar without an access token. The caller's own request
    /// then reports any error.
    #[doc(hidden)]
    pub async fn require_level_19(&self, namespace: &str) -> Result<(), Error> {
        if self.0.has_level_19.load(Ordering::Relaxed) {
            return Ok(());
        }
        let is_unusable = |error: &Error| {
            matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied | Code::NotFound)
        };
        let probed = match Box::pin(self.has_id_spellings(namespace)).await {
            Err(error) if is_unusable(&error) => Box::pin(self.accepts_bounces(namespace)).await,
            probed => probed,
        };
        match probed {
            Ok(true) => {
                self.0.has_level_19.store(true, Ordering::Relaxed);
                Ok(())
            }
            Ok(false) => {
                Err(Error::local(Code::FailedPrecondition, "FEATURE_LEVEL_NEEDED", OUTDATED))
            }
            Err(error) if is_unusable(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns whether a padded number also has the token of its significant digits, which follows
    /// `.E`. The type is made up, so that it has no aliases.
    async fn has_id_spellings(&self, namespace: &str) -> Result<bool, Error> {
        let response = self.get_tokens(GetTokensRequest {
            namespace: namespace.to_owned(),
            identifiers: vec![identifier::value("refrain_level", "0042")],
        });
        let tokens = response.await?.tokens;
        Ok(tokens
            .iter()
            .any(|one| matches!(&one.form, Some(Form::Token(text)) if text.contains(".E"))))
    }
}
