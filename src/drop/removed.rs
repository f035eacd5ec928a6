//! Handles canceled deletion requests, which DROP sends in `Removed` files.
//!
//! Several entries in a list can have the same digest. The opt-out for a digest is revoked only
//! when all of those entries have been canceled.

use std::collections::{HashMap, HashSet};

use refrain_client::{Client, identifier};
use refrain_command::CommandError;
use refrain_formats::labels::pluralize;
use refrain_proto::v1::{Evidence, Identifier, SetOptInRequest};

use super::{
    history::StoredList,
    lists::List,
    row_errors::RowErrors,
    rows::{EntryId, ListEntry, ListReader},
    work_dir::WorkDir,
};

/// Maximum number of canceled entries to hold in memory (about 500 MB).
const CANCELED_MAX: usize = 10_000_000;

/// Removes the identifiers that `file` cancels from the cluster's lists. Returns the number of
/// identifiers.
pub async fn import(
    dir: &WorkDir,
    client: &Client,
    file: &StoredList,
    purposes: &[String],
) -> Result<u64, CommandError> {
    let revocable = revocable(dir, file)?;
    let count = revocable.len() as u64;
    let total = pluralize(count, "identifier");
    for row in revocable {
        let subject = identifier::sha256(row.list.identifier_type(), row.hash);
        let id = String::from_utf8_lossy(&row.id);
        let evidence = format!("{file}, line {}: {id}", row.line);
        let result = remove_from_list(client, row.list, subject, purposes, evidence).await;
        result.map_err(|failure| {
            failure.advise(format!(
                "this error occurred while importing {file}, which cancels the deletion requests \
                 for {total}"
            ))
        })?;
    }
    Ok(count)
}

/// Removes an identifier from one list in the cluster. The person's preferences from other sources
/// are not affected.
async fn remove_from_list(
    client: &Client,
    list: List,
    identifier: Identifier,
    purposes: &[String],
    statement: String,
) -> Result<(), CommandError> {
    let request = SetOptInRequest {
        identifiers: vec![identifier],
        purposes: purposes.to_vec(),
        evidence: Some(Evidence { statement, ..Evidence::default() }),
        list: list.cluster_list_name(),
        ..SetOptInRequest::default()
    };
    match client.opt_in(request).await {
        // The identifier was already removed, or the list was never imported into this cluster.
        Err(error) if error.reason() == "NOT_LISTED" => Ok(()),
        result => Ok(result.map(drop)?),
    }
}

/// Returns the canceled entries in `file` whose opt-outs can be revoked.
///
/// Several entries can have the same list type and digest. The opt-out can be revoked only if the
/// stored lists contain at least one such entry, and all of those entries have been canceled.
fn revocable(dir: &WorkDir, file: &StoredList) -> Result<Vec<ListEntry>, CommandError> {
    // Skip unreadable rows. The caller reports them.
    let errors = &RowErrors::default();
    let canceled_ids = canceled_ids(dir, errors)?;
    let mut rows = HashMap::new();
    for row in valid_rows(dir, file, errors)? {
        let row = row?;
        rows.insert((row.list, row.hash), (row, false));
    }
    let mut still_active = HashSet::new();
    for file in dir.history.lists().filter(|file| file.name.list.is_some()) {
        for row in valid_rows(dir, &file, errors)? {
            let row = row?;
            let key = (row.list, row.hash);
            if let Some((_, was_listed)) = rows.get_mut(&key) {
                *was_listed = true;
                if !canceled_ids.contains(&row.id) {
                    still_active.insert(key);
                }
            }
        }
    }
    let mut revocable: Vec<ListEntry> = rows
        .into_iter()
        .filter(|(key, (_, was_listed))| *was_listed && !still_active.contains(key))
        .map(|(_, (row, _))| row)
        .collect();
    revocable.sort_unstable_by_key(|row| row.line);
    Ok(revocable)
}

/// Returns the IDs of all canceled entries in all stored files.
pub fn canceled_ids(dir: &WorkDir, errors: &RowErrors) -> Result<HashSet<EntryId>, CommandError> {
    let mut ids = HashSet::new();
    for file in dir.history.lists().filter(|file| file.name.list.is_none()) {
        for row in valid_rows(dir, &file, errors)? {
            ids.insert(row?.id);
            if ids.len() > CANCELED_MAX {
                let message = "the number of canceled deletion requests exceeds the supported maximum of \
                     10,000,000";
                return Err(CommandError::other(message));
            }
        }
    }
    Ok(ids)
}

/// Returns the valid rows of a file, and adds the invalid rows to `errors`. If the file has been
/// replaced by a newer copy, invalid rows are skipped silently.
pub fn valid_rows<'a>(
    dir: &WorkDir,
    file: &StoredList,
    errors: &'a RowErrors,
) -> Result<impl Iterator<Item = Result<ListEntry, CommandError>> + use<'a>, CommandError> {
    let path = dir.list_path(file);
    let is_replaced = dir.history.is_replaced(file);
    let file = file.clone();
    Ok(ListReader::open(&path, &file.name)?.filter_map(move |row| match row {
        Ok(Ok(row)) => Some(Ok(row)),
        Ok(Err(rejected)) => {
            if !is_replaced {
                errors.add(&file, &rejected);
            }
            None
        }
        Err(error) => Some(Err(CommandError::file("read", &path)(error))),
    }))
}

/// Returns the valid rows of all `files`, each with the index of its file. Opens one file at a
/// time.
pub fn all_valid_rows<'a>(
    dir: &'a WorkDir,
    files: &'a [StoredList],
    errors: &'a RowErrors,
) -> impl Iterator<Item = Result<(usize, ListEntry), CommandError>> + 'a {
    files.iter().enumerate().flat_map(move |(file_index, file)| {
        let (rows, open_error) = match valid_rows(dir, file, errors) {
            Ok(rows) => (Some(rows), None),
            Err(failure) => (None, Some(Err(failure))),
        };
        let rows = rows.into_iter().flatten().chain(open_error);
        rows.map(move |row| row.map(|row| (file_index, row)))
    })
}
