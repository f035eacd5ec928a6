//! Finds the group types among a list's columns.

use std::time::Duration;

use refrain_cli_client::{CommandError, Session};
use refrain_domain::TypeRules;

/// Reads the namespace's group types, if the cluster is reachable and permits it.
pub async fn type_rules(session: &Session) -> Result<TypeRules, CommandError> {
    let client = session.flags.builder()?.connect_patience(Duration::ZERO).build()?;
    let namespace = session.flags.namespace.as_deref().filter(|name| !name.is_empty());
    let listed = client.namespaces().await.unwrap_or_default();
    Ok(TypeRules::listed(namespace.unwrap_or("default"), &listed, &[]))
}
