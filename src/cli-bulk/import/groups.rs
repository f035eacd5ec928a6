//! Finds the group types among a list's columns.

use std::time::Duration;

use refrain_cli_client::{CommandError, Session};
use refrain_domain::TypeRules;
use refrain_lists::Mapping;
use refrain_proto::v1::ListNamespacesResponse;

pub fn may_be_group(kind: &str) -> bool {
    !["email", "phone", "account", "ignore"].contains(&kind)
}

/// Reads the namespace's group types if a column could have one, as far as the cluster is reachable
/// and permits it.
pub async fn type_rules(mapping: &Mapping, session: &Session) -> Result<TypeRules, CommandError> {
    if !mapping.columns.values().any(|kind| may_be_group(kind)) {
        return Ok(TypeRules::default());
    }
    let client = session.flags.builder()?.connect_patience(Duration::ZERO).build()?;
    let namespace = session.flags.namespace.as_deref().filter(|name| !name.is_empty());
    let listed = client.namespaces().await.unwrap_or_else(|error| {
        let reason = error.reason();
        session.output.note(format_args!("cannot read the namespace's group types ({reason})"));
        ListNamespacesResponse::default()
    });
    Ok(TypeRules::listed(namespace.unwrap_or("default"), &listed, &[]))
}
