//! Packs several commands into one log entry, and their replies into one response.
//!
//! Packing changes no rule: each command, and each independent row of a command, is applied as if
//! it had its own entry. A single command or reply is not wrapped.

use bytes::{Buf, Bytes};
use prost::Message as _;
use refrain_proto::persisted;

use super::{Body, Command};
use crate::encoding::{DecodeError, Stored, row::decode_write};
use crate::{EventId, Millis, Namespace, Principal};

/// The key of `persisted::Pack::items`, with which no command, proposal or reply starts.
const ITEM_KEY: u8 = 15 << 3 | 2;

/// Joins encoded commands, proposals or replies.
pub fn pack(items: Vec<Bytes>) -> Bytes {
    match <[Bytes; 1]>::try_from(items) {
        Ok([only]) => only,
        Err(items) => persisted::Pack { items }.encode_to_vec().into(),
    }
}

/// Splits the result of [`pack`].
pub fn unpack(bytes: Bytes) -> Result<Vec<Bytes>, DecodeError> {
    if bytes.first() != Some(&ITEM_KEY) {
        return Ok(vec![bytes]);
    }
    Ok(persisted::Pack::decode(bytes)?.items)
}

/// Decodes the rows of a body, if they are independent writes. There is then at least one.
pub(super) fn decode_writes(
    body: Option<&persisted::Body>,
) -> Option<impl ExactSizeIterator<Item = Result<Body, DecodeError>>> {
    let persisted::body::Kind::ImportChunk(shared) = body?.kind.as_ref()? else { return None };
    let namespace = Namespace::load(&shared.namespace).ok()?;
    let decode =
        move |row: &Bytes| decode_write(namespace.clone(), row).ok_or(DecodeError::Damaged("Row"));
    (shared.import_id.is_empty() && !shared.rows.is_empty()).then(|| shared.rows.iter().map(decode))
}

impl Command {
    /// Decodes the commands of a log entry, with one for each independent row. A node must stop if
    /// one of them is unknown.
    pub fn decode_entry(entry: Bytes) -> Result<Vec<Self>, DecodeError> {
        let mut commands = Vec::new();
        for item in unpack(entry)? {
            Self::decode_into(item, &mut commands)?;
        }
        Ok(commands)
    }

    /// Appends a stored command, or one for each of its independent rows. If a row is damaged, the
    /// others are still appended.
    pub fn decode_into(item: impl Buf, commands: &mut Vec<Self>) -> Result<(), DecodeError> {
        let stored = persisted::Command::decode(item)?;
        let Some(writes) = decode_writes(stored.body.as_ref()) else {
            commands.push(Self::load(&stored)?);
            return Ok(());
        };
        let received_at = Millis::load(&stored.received_at_ms)?;
        let event_id = EventId::load(&stored.event_id)?;
        let principal = Principal::load(&stored.principal)?;
        commands.reserve(writes.len());
        let mut result = Ok(());
        for (row, write) in (0..).zip(writes) {
            match write {
                Ok(body) => commands.push(Self {
                    received_at,
                    event_id: event_id.derive(row),
                    principal: principal.clone(),
                    body,
                    settings_digest: stored.settings_digest,
                }),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    pub fn encode_entry(commands: &[Self]) -> Bytes {
        pack(commands.iter().map(Self::encode).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Body, Change, fixtures::StateHarness};

    #[test]
    fn entry_of_several_commands_is_never_read_as_one() {
        let mut harness = StateHarness::new();
        let commands = [1, 2].map(|person| {
            let set = harness.preference(Change::OptOut, &[person], &["sale"]);
            harness.command(Body::SetPreference(set))
        });
        assert_eq!(Command::encode_entry(&commands[..1]), commands[0].encode());
        assert_eq!(Command::decode_entry(commands[0].encode()).unwrap(), commands[..1]);
        let entry = Command::encode_entry(&commands);
        assert!(Command::decode(&entry).is_err());
        assert_eq!(Command::decode_entry(entry).unwrap(), commands);
    }
}
