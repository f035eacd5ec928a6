//! The check that precedes the work of each bulk command.

use refrain_client::{Client, Error};

use crate::rate_limit::within_rate_limit;

/// Fails if the cluster is below feature level 19. Waits for the principal's rate limit.
pub async fn require_level_19(client: &Client) -> Result<(), Error> {
    within_rate_limit(|| client.require_level_19("")).await
}
