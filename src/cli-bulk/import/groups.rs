//! Keeps the row of a member from changing their whole group.

use std::time::Duration;

use refrain_cli_client::{CommandError, Session};
use refrain_domain::TypeRules;
use refrain_lists::{Line, Mapping, RejectedRow, Remark};

const ONLY_GROUP: &str = "the line names a group but no valid person, and would opt out every \
    member; import groups from a file that has no column for people";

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
    let is_identifier = |kind: &&String| !["ignore", "purposes"].contains(&kind.as_str());
    let kinds: Vec<_> = mapping.columns.values().filter(is_identifier).collect();
    if kinds.iter().all(|kind| ["email", "phone", "account"].contains(&kind.as_str())) {
        return Ok(None);
    }
    let types = type_rules(session).await?;
    let groups = kinds.iter().filter(|kind| types.is_group(kind)).count();
    Ok((0 < groups && groups < kinds.len()).then_some(types))
}

/// Rejects a row of a mixed list that names only groups, or omits it if it repeats a line.
pub fn guard(line: Line, types: &TypeRules) -> Option<Line> {
    match line {
        Line::Row(line, row, remarks)
            if row.identifiers.iter().all(|one| types.is_group(&one.r#type)) =>
        {
            let reason = "ROW_WITHOUT_IDENTIFIER".to_owned();
            let rejected = RejectedRow { line, reason, message: ONLY_GROUP.to_owned() };
            (!Remark::is_repeat(&remarks)).then_some(Line::Rejected(rejected))
        }
        line => Some(line),
    }
}
