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
    target::{Batches, Key},
};

/// Reads the identifiers of a list in any format that `refrain scrub` accepts. A hash or an
/// unreadable row results in an empty key, which is counted as invalid.
pub fn read_file(path: &Path) -> Batches<Key> {
    let (path, (sender, receiver)) = (path.to_owned(), mpsc::channel(1));
    tokio::task::spawn_blocking(move || {
        // A send fails only if the run was abandoned.
        let result = read(&path, |batch| sender.blocking_send(Ok(batch)).is_ok());
        if let Err(error) = result.with_context(|| format!("cannot read {}", path.display())) {
            let _ = sender.blocking_send(Err(error));
        }
    });
    ReceiverStream::new(receiver).boxed_local()
}

fn read(path: &Path, send: impl Fn(Vec<Key>) -> bool) -> Result<()> {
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
                batch.extend(person.identifiers.into_iter().map(key));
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

fn key(identifier: Identifier) -> Key {
    match identifier.form {
        Some(Form::Value(value)) => Key {
            kind: identifier.r#type,
            value,
        },
        _ => Key::default(),
    }
}
