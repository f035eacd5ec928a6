//! Entries that people have cancelled: what each had brought is lifted, and nothing that another entry still brings.

use std::collections::{HashMap, HashSet};

use refrain_client::{Client, identifier};
use refrain_command::Failure;
use refrain_formats::words::counted;
use refrain_proto::v1::{Evidence, Identifier, SetOptInRequest};

use super::{
    folder::Folder,
    history::Kept,
    lists::List,
    rows::{Id, Row, Rows},
    unread::Unread,
};

/// The most cancelled entries that are held in memory, some 500 MB of them.
const CANCELLED_MAX: usize = 10_000_000;

/// Takes off the cluster's lists what the cancelled entries of a file had brought; tells how many identifiers these are.
pub async fn import(
    folder: &Folder,
    client: &Client,
    file: &Kept,
    purposes: &[String],
) -> Result<u64, Failure> {
    let lifted = lifted(folder, file)?;
    let count = lifted.len() as u64;
    let all = counted(count, "identifier");
    for row in lifted {
        let who = identifier::sha256(row.list.identifier_type(), row.hash);
        let id = String::from_utf8_lossy(&row.id);
        let evidence = format!("{file}, line {}: {id}", row.line);
        let done = take_off(client, row.list, who, purposes, evidence).await;
        done.map_err(|failure| failure.advise(format!("{file} has {all} to lift")))?;
    }
    Ok(count)
}

/// Takes an identifier off one of the cluster's lists; what the person said elsewhere stays.
async fn take_off(
    client: &Client,
    list: List,
    identifier: Identifier,
    purposes: &[String],
    statement: String,
) -> Result<(), Failure> {
    let request = SetOptInRequest {
        identifiers: vec![identifier],
        purposes: purposes.to_vec(),
        evidence: Some(Evidence {
            statement,
            ..Evidence::default()
        }),
        list: list.on_cluster(),
        ..SetOptInRequest::default()
    };
    match client.opt_in(request).await {
        // It was taken off before, or the list was never imported here.
        Err(error) if error.reason() == "NOT_LISTED" => Ok(()),
        done => Ok(done.map(drop)?),
    }
}

/// The rows of a file of cancelled entries whose digest no other entry of the same list brings any more.
fn lifted(folder: &Folder, file: &Kept) -> Result<Vec<Row>, Failure> {
    // The caller tells of rows that can't be read. Such a one lifts nothing.
    let unread = &Unread::default();
    let cancelled = cancelled(folder, unread)?;
    let mut rows = HashMap::new();
    for row in rows_of(folder, file, unread)? {
        let row = row?;
        rows.insert((row.list, row.hash), (row, false));
    }
    let mut stays = HashSet::new();
    for file in folder.history.lists().filter(|it| it.name.list.is_some()) {
        for row in rows_of(folder, &file, unread)? {
            let row = row?;
            let key = (row.list, row.hash);
            if let Some((_, was_brought)) = rows.get_mut(&key) {
                *was_brought = true;
                if !cancelled.contains(&row.id) {
                    stays.insert(key);
                }
            }
        }
    }
    let lifted = rows.into_iter();
    let lifted = lifted.filter(|(key, (_, was_brought))| *was_brought && !stays.contains(key));
    let mut lifted: Vec<Row> = lifted.map(|(_, (row, _))| row).collect();
    lifted.sort_by_key(|row| row.line);
    Ok(lifted)
}

/// The ids of all entries that were ever cancelled.
pub fn cancelled(folder: &Folder, unread: &Unread) -> Result<HashSet<Id>, Failure> {
    let mut ids = HashSet::new();
    for file in folder.history.lists().filter(|it| it.name.list.is_none()) {
        for row in rows_of(folder, &file, unread)? {
            ids.insert(row?.id);
            if ids.len() > CANCELLED_MAX {
                let message = "more than 10,000,000 entries were cancelled: that is more than this version can hold";
                return Err(Failure::other(message));
            }
        }
    }
    Ok(ids)
}

/// The rows of a file that can be read; the others are counted, unless a newer copy of the file has come.
pub fn rows_of<'a>(
    folder: &Folder,
    file: &Kept,
    unread: &'a Unread,
) -> Result<impl Iterator<Item = Result<Row, Failure>> + use<'a>, Failure> {
    let path = folder.file(file);
    let is_replaced = folder.history.is_replaced(file);
    let file = file.clone();
    Ok(
        Rows::open(&path, &file.name)?.filter_map(move |row| match row {
            Ok(Ok(row)) => Some(Ok(row)),
            Ok(Err(refused)) => {
                if !is_replaced {
                    unread.add(&file, &refused);
                }
                None
            }
            Err(error) => Some(Err(Failure::file("read", &path)(error))),
        }),
    )
}

/// The rows of several files, each with the number of its file; one file is open at a time.
pub fn rows_of_all<'a>(
    folder: &'a Folder,
    files: &'a [Kept],
    unread: &'a Unread,
) -> impl Iterator<Item = Result<(usize, Row), Failure>> + 'a {
    files.iter().enumerate().flat_map(move |(at, file)| {
        let (rows, unopened) = match rows_of(folder, file, unread) {
            Ok(rows) => (Some(rows), None),
            Err(failure) => (None, Some(Err(failure))),
        };
        let rows = rows.into_iter().flatten().chain(unopened);
        rows.map(move |row| row.map(|row| (at, row)))
    })
}
