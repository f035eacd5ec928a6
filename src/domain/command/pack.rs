//! Packs several commands into one log entry, and their replies into one response.
//!
//! Packing changes no rule: each command has its own timestamp, event ID and principal, and is
//! applied as if it had its own entry. A single command or reply is not wrapped.

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::Command;
use crate::encoding::DecodeError;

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

impl Command {
    /// Decodes the commands of a log entry. A node must stop if one of them is unknown.
    pub fn decode_entry(entry: Bytes) -> Result<Vec<Self>, DecodeError> {
        unpack(entry)?.into_iter().map(Self::decode_shared).collect()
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
