//! Fetches the signing keys of OIDC issuers: at startup, periodically, and when an access token
//! refers to an unknown key.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use refrain_auth::{DiscoveryDocument, Issuer, IssuerKeys, PrincipalStore, parse_max_age};
use refrain_net::web::{Web, loggable};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::limits::{
    ISSUER_KEYS_TTL, ISSUER_TIMEOUT, MAX_ISSUER_RESPONSE_BYTES, MIN_ISSUER_FETCH_INTERVAL,
};

/// Runs a key refresh task for each configured issuer, and restarts the tasks when the set of
/// issuers changes.
pub async fn refresh_keys(roster: Arc<PrincipalStore>) {
    let mut issuers = BTreeSet::new();
    loop {
        // The tasks are aborted when their handles are dropped at the end of the iteration.
        let refresh = issuers.iter().map(|issuer| {
            let refresh = refresh_issuer_keys(Arc::clone(&roster), Arc::clone(issuer));
            AbortOnDropHandle::new(tokio::spawn(refresh))
        });
        let _handles: Vec<_> = refresh.collect();
        issuers = roster.issuers_changed(&issuers).await;
        roster.keys().retain(&issuers);
    }
}

async fn refresh_issuer_keys(roster: Arc<PrincipalStore>, issuer: Arc<Issuer>) {
    let mut last_error = None;
    loop {
        let target = Arc::clone(&issuer);
        let fetched = tokio::task::spawn_blocking(move || fetch(&target)).await;
        let (keys, ttl) = match fetched.map_err(anyhow::Error::from).flatten() {
            Ok((keys, ttl)) => {
                tracing::debug!(issuer = issuer.url, "fetched the issuer's signing keys");
                last_error = None;
                (Some(keys), ttl)
            }
            Err(error) => {
                let message = format!("{error:#}");
                if last_error.as_ref() != Some(&message) {
                    tracing::warn!(
                        issuer = issuer.url,
                        why = message,
                        "cannot fetch the issuer's signing keys"
                    );
                    last_error = Some(message);
                }
                (None, MIN_ISSUER_FETCH_INTERVAL * 2)
            }
        };
        roster.keys().record_fetch(&issuer, keys);
        sleep(MIN_ISSUER_FETCH_INTERVAL).await;
        tokio::select! {
            () = sleep(ttl.saturating_sub(MIN_ISSUER_FETCH_INTERVAL)) => {}
            () = roster.keys().wait_for_fetch_request(&issuer) => {}
        }
    }
}

/// Fetches the issuer's keys and returns them with their cache lifetime.
fn fetch(issuer: &Issuer) -> anyhow::Result<(IssuerKeys, Duration)> {
    let web = Web::new(
        issuer.ca_file.as_deref(),
        issuer.is_local(),
        ISSUER_TIMEOUT,
        MAX_ISSUER_RESPONSE_BYTES,
    )?;
    let url = if let Some(url) = &issuer.jwks_url {
        url.clone()
    } else {
        let (text, _) = web.get(&issuer.discovery_url())?;
        DiscoveryDocument::read(issuer, &text)?.jwks_uri
    };
    ensure!(issuer.allows_endpoint(&url), "the JWKS URL must use https");
    let (text, cache_control) = web.get(&url)?;
    let keys = IssuerKeys::parse(&text)
        .with_context(|| format!("{} returned no usable keys", loggable(&url)))?;
    let (min, max) = ISSUER_KEYS_TTL;
    Ok((keys, parse_max_age(&cache_control).clamp(min, max)))
}
