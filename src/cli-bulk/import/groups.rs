//! Finds the group types among a list's columns.

use std::time::Duration;

use refrain_cli_client::{CommandError, Session};
use refrain_domain::TypeRules;
use refrain_lists::{Line, Mapping, Remark};

/// Reads the namespace's group types, if the cluster is reachable and permits it.
pub async fn type_rules(session: &Session) -> Result<TypeRules, CommandError> {
    let client = session.flags.builder()?.connect_patience(Duration::ZERO).build()?;
    let namespace = session.flags.namespace.as_deref().filter(|name| !name.is_empty());
    let listed = client.namespaces().await.unwrap_or_default();
    Ok(TypeRules::listed(namespace.unwrap_or("default"), &listed, &[]))
}

/// Returns the rules for a list that has columns for both people and groups.
pub async fn of_mixed_list(
    mapping: &Mapping,
    session: &Session,
) -> Result<Option<TypeRules>, CommandError> {
    let kinds = mapping.column_types();
    if kinds.iter().all(|kind| ["email", "phone", "account"].contains(&kind.as_str())) {
        return Ok(None);
    }
    let types = type_rules(session).await?;
    Ok(kinds.iter().any(|kind| !types.is_group(kind)).then_some(types))
}

/// Returns whether the reader has repeated a member's line for a doubtful value of their group. The
/// node would reject it, although it accepts the line itself.
pub fn is_repeated_group(line: &Line, types: &TypeRules) -> bool {
    matches!(line, Line::Row(_, row, remarks)
        if Remark::is_repeat(remarks) && row.identifiers.iter().all(|one| types.is_group(&one.r#type)))
}
