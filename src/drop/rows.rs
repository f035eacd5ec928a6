//! Parser for DROP list files.

use std::{fs::File, io, path::Path};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain_command::CommandError;
use refrain_lists::{RejectedRow, records::Records};

use super::lists::{FileName, List};

/// The permanent ID that the agency assigns to an entry: 12 letters and digits.
pub type EntryId = [u8; 12];

/// One entry of a DROP list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListEntry {
    pub line: u64,
    pub id: EntryId,
    pub list: List,
    pub hash: [u8; 32],
}

/// An iterator over the entries of a list file. An invalid row yields a rejection with its line
/// number.
pub struct ListReader {
    records: Records<'static>,
    list: Option<List>,
    /// The rejection for an invalid header, held until the iterator yields it.
    header_error: Option<RejectedRow>,
    is_done: bool,
}

impl ListReader {
    pub fn open(path: &Path, name: &FileName) -> Result<Self, CommandError> {
        let read_error = CommandError::file("read", path);
        let mut records =
            Records::new(File::open(path).map_err(&read_error)?).map_err(&read_error)?;
        let expected: &[&str] = match name.list {
            Some(_) => &["ID", "Hash"],
            None => &["ID", "Hash", "ListType"],
        };
        let header = records.next().map_err(&read_error)?;
        let is_header_valid = header.is_some_and(|record| record.fields == expected);
        let header_error = (!is_header_valid)
            .then(|| invalid_row(1, &format!("expected the header `{}`", expected.join(","))));
        Ok(Self { records, list: name.list, header_error, is_done: false })
    }

    /// Returns whether the header is missing or invalid. In that case, the iterator yields only a
    /// rejection for line 1.
    pub fn has_invalid_header(&self) -> bool {
        self.header_error.is_some()
    }
}

impl Iterator for ListReader {
    type Item = io::Result<Result<ListEntry, RejectedRow>>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(rejected) = self.header_error.take() {
            self.is_done = true;
            return Some(Ok(Err(rejected)));
        }
        if self.is_done {
            return None;
        }
        let record = self.records.next().transpose()?;
        Some(record.map(|record| {
            let row = parse_row(self.list, record.line, &record.fields);
            row.map_err(|message| invalid_row(record.line, message))
        }))
    }
}

fn invalid_row(line: u64, message: &str) -> RejectedRow {
    RejectedRow { line, reason: "ROW_INVALID".to_owned(), message: message.to_owned() }
}

fn parse_row(list: Option<List>, line: u64, fields: &[String]) -> Result<ListEntry, &'static str> {
    let (id, hash, list) = match (fields, list) {
        ([id, hash], Some(list)) => (id, hash, list),
        ([id, hash, name], None) => {
            let list = name.parse().map_err(|_| "ListType is not a known list type")?;
            (id, hash, list)
        }
        _ => return Err("the row has a different number of fields than the header"),
    };
    let id = parse_id(id).ok_or("ID must be 12 alphanumeric characters")?;
    let hash = BASE64_STANDARD.decode(hash).ok().and_then(|bytes| bytes.try_into().ok());
    let hash = hash.ok_or("Hash must be 32 bytes encoded as Base64")?;
    Ok(ListEntry { line, id, list, hash })
}

pub fn parse_id(text: &str) -> Option<EntryId> {
    let id = text.as_bytes().try_into().ok()?;
    text.bytes().all(|byte| byte.is_ascii_alphanumeric()).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_requires_valid_id_and_hash() {
        let read = |list, fields: &[&str]| {
            let fields: Vec<String> = fields.iter().map(|field| (*field).to_owned()).collect();
            parse_row(list, 2, &fields)
        };
        let hash = "KA18MT/ph6IHYjzT9zwETySDQyvSh87YuoSBpOQtkhE=";
        let found = read(Some(List::Email), &["A7kP2xQ9Lm4R", hash]).unwrap();
        assert_eq!((&found.id, found.hash[0]), (b"A7kP2xQ9Lm4R", 0x28));
        let found = read(None, &["A7kP2xQ9Lm4R", hash, "Phone"]).unwrap();
        assert_eq!(found.list, List::Phone);
        for fields in [
            &["A7kP2xQ9Lm4", hash][..],
            &["A7kP2xQ9Lm4-", hash],
            &["A7kP2xQ9Lm4R", &hash[1..]],
            &["A7kP2xQ9Lm4R", "KA18MT/ph6IHYjzT9zwETw=="],
            &["A7kP2xQ9Lm4R"],
            &["A7kP2xQ9Lm4R", hash, "Phone"],
        ] {
            assert!(read(Some(List::Email), fields).is_err(), "{fields:?}");
        }
        assert!(read(None, &["A7kP2xQ9Lm4R", hash, "Removed"]).is_err());
    }
}
