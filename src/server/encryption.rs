//! TLS setup: the certificate presented to clients and the keys that authenticate peers.

use std::{path::Path, time::Duration};

use anyhow::Context as _;
use refrain_config::{Config, Secret, read_keys};
use refrain_net::tls::{
    certificate::{Certificate, Files},
    peers::PeerTls,
};
use tokio::{task::spawn_blocking, time::sleep};

/// Polling interval for the certificate files, which Kubernetes and certbot replace without
/// notifying the process.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Loads the server certificate for client connections, if one is configured.
pub(super) fn certificate(config: &Config) -> anyhow::Result<Option<Certificate>> {
    let Some(certificate) = &config.tls_cert else {
        return Ok(None);
    };
    let files = Files {
        certificate: certificate.clone(),
        key: config.tls_key.clone().unwrap_or_else(|| certificate.clone()),
        client_authorities: config.tls_client_ca.clone(),
    };
    Ok(Some(Certificate::load(files).context("cannot load the TLS certificate")?))
}

/// Returns the keys in `file`, with the active key first, or the token key if no file is set.
pub(super) fn listed_keys(file: Option<&Path>, token: &Secret) -> anyhow::Result<Vec<[u8; 32]>> {
    let keys = match file {
        Some(path) => read_keys(path)?,
        None => vec![token.clone()],
    };
    Ok(keys.iter().map(|key| *key.expose()).collect())
}

pub(super) fn peers(keys: &[[u8; 32]]) -> anyhow::Result<PeerTls> {
    PeerTls::new(keys).context("cannot set up TLS between nodes")
}

/// Polls the certificate files and switches to a new certificate when they change.
pub(super) async fn watch_certificate(certificate: Certificate) {
    let mut last_error = String::new();
    loop {
        sleep(RELOAD_INTERVAL).await;
        let handle = certificate.clone();
        match spawn_blocking(move || handle.reload()).await {
            Ok(Ok(false)) => {}
            Ok(Ok(true)) => {
                tracing::info!("reloaded the TLS certificate");
                last_error.clear();
            }
            Ok(Err(error)) => {
                let error = error.to_string();
                if last_error != error {
                    tracing::warn!(%error, "cannot reload the TLS certificate; still using the \
                         previous one");
                    last_error = error;
                }
            }
            Err(error) => tracing::error!(%error, "the certificate reload task failed"),
        }
    }
}
