//! Loads a node's keys, generating the secrets on first start if needed.

use refrain_base::clock::Entropy;
use refrain_config::{Config, ConfigError, Secret, SecretSource};
use refrain_domain::{SealingKey, TokenKey, decision_id::DecisionKey};

pub(super) struct Keys {
    /// The raw bytes of the token key. Do not use them directly for any other purpose; derive a
    /// separate key instead.
    pub(super) secret: Secret,
    pub(super) token: TokenKey,
    pub(super) sealing: SealingKey,
    pub(super) decision: DecisionKey,
}

impl Keys {
    /// Loads the keys. Missing secrets are generated only if `fresh` is set, which means that the
    /// data directory is new.
    pub(super) fn load(
        config: &Config,
        entropy: &dyn Entropy,
        fresh: bool,
    ) -> Result<Self, ConfigError> {
        for source in [&config.token_key, &config.sealing_key] {
            check_key_not_lost(source, fresh)?;
        }
        let token = config.token_key.resolve(entropy)?;
        let token_key = TokenKey::new(*token.expose());
        let sealing =
            match config.sealing_key.resolve_salt(entropy, !config.token_key.is_generated())? {
                (salt, true) => SealingKey::from_salt(salt.expose(), &token_key),
                (secret, false) => SealingKey::new(secret.expose()),
            };
        Ok(Self {
            secret: token.clone(),
            // Compute evidence digests with the cluster-wide token key, not the per-node sealing
            // key. A retried request may reach another node, which must compute the same digest.
            sealing: sealing.with_token_key(&token_key),
            token: token_key,
            decision: DecisionKey::derive(token.expose()),
        })
    }

    /// Returns the name of a key whose current value is the token key.
    pub(super) fn shared(&self, peer: &[[u8; 32]], link: &[[u8; 32]]) -> Option<&'static str> {
        let is_shared = |keys: &[[u8; 32]]| keys.first() == Some(self.secret.expose());
        [("peer", peer), ("link", link)]
            .into_iter()
            .find_map(|(name, keys)| is_shared(keys).then_some(name))
    }
}

/// Fails if an automatically generated key file is missing from an existing data directory.
/// Generating a replacement would not help, because the stored data depends on the original key.
fn check_key_not_lost(source: &SecretSource, fresh: bool) -> Result<(), ConfigError> {
    match source {
        SecretSource::Generated(path) if !fresh && !path.exists() => {
            Err(ConfigError::lost_key(path))
        }
        SecretSource::Generated(_) | SecretSource::File(_) | SecretSource::Inline(_) => Ok(()),
    }
}
