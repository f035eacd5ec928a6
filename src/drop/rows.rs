//! The rows of the agency's lists, each an entry with its digest.

use std::{fs::File, io, path::Path};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain_command::Failure;
use refrain_table::{Refused, records::Records};

use super::lists::{FileName, List};

/// The number that the agency gives an entry: 12 letters and digits, the same for ever.
pub type Id = [u8; 12];

/// An entry of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    pub line: u64,
    pub id: Id,
    pub list: List,
    pub hash: [u8; 32],
}

/// The rows of a file; one that can't be read is refused with its line.
pub struct Rows {
    records: Records<'static>,
    list: Option<List>,
    /// Why nothing can be read, until it is told.
    headless: Option<Refused>,
    is_over: bool,
}

impl Rows {
    pub fn open(path: &Path, name: &FileName) -> Result<Self, Failure> {
        let unreadable = Failure::file("read", path);
        let mut records =
            Records::new(File::open(path).map_err(&unreadable)?).map_err(&unreadable)?;
        let wanted: &[&str] = match name.list {
            Some(_) => &["ID", "Hash"],
            None => &["ID", "Hash", "ListType"],
        };
        let head = records.next().map_err(&unreadable)?;
        let is_head = head.is_some_and(|it| it.fields == wanted);
        let headless = (!is_head).then(|| refused(1, &format!("it is not `{}`", wanted.join(","))));
        Ok(Self {
            records,
            list: name.list,
            headless,
            is_over: false,
        })
    }

    /// Whether it is no list at all. Then its only row is the refusal of the first line.
    pub fn is_headless(&self) -> bool {
        self.headless.is_some()
    }
}

impl Iterator for Rows {
    type Item = io::Result<Result<Row, Refused>>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(refused) = self.headless.take() {
            self.is_over = true;
            return Some(Ok(Err(refused)));
        }
        if self.is_over {
            return None;
        }
        let record = self.records.next().transpose()?;
        Some(record.map(|record| {
            let row = row(self.list, record.line, &record.fields);
            row.map_err(|message| refused(record.line, message))
        }))
    }
}

fn refused(line: u64, message: &str) -> Refused {
    Refused {
        line,
        reason: "ROW_INVALID".to_owned(),
        message: message.to_owned(),
    }
}

fn row(list: Option<List>, line: u64, fields: &[String]) -> Result<Row, &'static str> {
    let (id, hash, list) = match (fields, list) {
        ([id, hash], Some(list)) => (id, hash, list),
        ([id, hash, name], None) => {
            let list = name.parse().map_err(|_| "its ListType is no list")?;
            (id, hash, list)
        }
        _ => return Err("it has more or fewer fields than the header"),
    };
    let id = id_of(id).ok_or("its ID has not 12 letters and digits")?;
    let hash = BASE64_STANDARD.decode(hash).ok();
    let hash = hash.and_then(|it| it.try_into().ok());
    let hash = hash.ok_or("its Hash is not the Base64 of 32 bytes")?;
    Ok(Row {
        line,
        id,
        list,
        hash,
    })
}

pub fn id_of(text: &str) -> Option<Id> {
    let id = text.as_bytes().try_into().ok()?;
    text.bytes()
        .all(|it| it.is_ascii_alphanumeric())
        .then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_an_id_and_a_digest() {
        let read = |list, fields: &[&str]| {
            let fields: Vec<String> = fields.iter().map(|it| (*it).to_owned()).collect();
            row(list, 2, &fields)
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
