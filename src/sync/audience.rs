//! Audiences that are read from a file.

use std::{fs::File, path::Path};

use anyhow::{Context as _, Result, anyhow};
use futures::StreamExt as _;
use refrain_lists::{Input, Mapping, ScrubReader, ScrubRow};
use refrain_proto::v1::{Identifier, identifier::Form};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    limits,
    target::{Batches, Key, remove_ignored_zeros},
};

/// Reads the identifiers of a list in any format that `refrain scrub` accepts. An unreadable row,
/// or a hash whose `sha256_` type is not in `kinds`, results in an empty key, which is counted as
/// invalid.
pub fn read_file(path: &Path, kinds: Vec<String>, ignores_zeros: bool) -> Batches<Key> {
    let keys = move |identifiers: Vec<Identifier>| {
        let mut row = identifiers.into_iter().map(|one| key(one, &kinds)).collect();
        if ignores_zeros {
            remove_ignored_zeros(&mut row);
        }
        row
    };
    let (path, (sender, receiver)) = (path.to_owned(), mpsc::channel(1));
    tokio::task::spawn_blocking(move || {
        // A send fails only if the run was abandoned.
        let result = read(&path, keys, |batch| sender.blocking_send(Ok(batch)).is_ok());
        if let Err(error) = result.with_context(|| format!("cannot read {}", path.display())) {
            let _ = sender.blocking_send(Err(error));
        }
    });
    ReceiverStream::new(receiver).boxed_local()
}

fn read(
    path: &Path,
    keys: impl Fn(Vec<Identifier>) -> Vec<Key>,
    send: impl Fn(Vec<Key>) -> bool,
) -> Result<()> {
    let input = Input::file(File::open(path)?, |_| {})?;
    // The details of this error may quote the file's content.
    let mut reader = ScrubReader::open(input, &Mapping::default()).map_err(|_| {
        anyhow!("no identifier column found; run `refrain scrub` on the file for details")
    })?;
    let mut batch = Vec::new();
    while let Some(row) = reader.next()? {
        match row {
            ScrubRow::Person(person) => {
                batch.extend(person.identifier_error.map(|_| Key::default()));
                batch.extend(keys(person.identifiers));
            }
            ScrubRow::Rejected(..) => batch.push(Key::default()),
            ScrubRow::Comment => {}
        }
        if batch.len() >= limits::STEP_IDENTIFIERS && !send(std::mem::take(&mut batch)) {
            return Ok(());
        }
    }
    send(batch);
    Ok(())
}

fn key(identifier: Identifier, kinds: &[String]) -> Key {
    let (kind, value) = match identifier.form {
        Some(Form::Value(value)) => (identifier.r#type, value),
        Some(Form::Sha256(hash)) => (format!("sha256_{}", identifier.r#type), hex::encode(hash)),
        _ => return Key::default(),
    };
    if refrain_domain::hashed_type(&kind).is_some() && !kinds.contains(&kind) {
        return Key::default();
    }
    Key { kind, value }
}
