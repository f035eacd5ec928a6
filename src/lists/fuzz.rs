//! Fuzzing entry point for the table parsers.

use sha2::{Digest as _, Sha256};

use super::{
    Input, Line, Mapping, RejectedRow, Remark, ScrubReader, ScrubRow, Table, TableError,
    source::{Source, SourceFormat},
    utf16::Utf16Decoder,
};

fn input(data: &[u8]) -> Input {
    Input::memory(data.to_vec(), 16 << 20)
}

/// Entry point of the `tables` fuzz target.
///
/// Checks that any input is read to the end, that line numbers increase, that every row has an
/// identifier and a purpose, that every rejection has a reason, and that the mapping can be saved.
pub fn tables(data: &[u8]) {
    scrub(data);
    let source = Source::open(input(data), &Mapping::default());
    let is_verbatim = Utf16Decoder::for_bom(data).is_none()
        && source
            .is_ok_and(|source| source.format == SourceFormat::Delimited && !source.was_packed);
    for purposes in [vec![], vec!["marketing".to_owned()]] {
        let mapping = Mapping { purposes, ..Mapping::default() };
        let Ok(mut table) = Table::open(input(data), &mapping) else {
            continue;
        };
        let saved = Mapping::parse(&table.mapping().to_string());
        assert_eq!(saved.as_ref(), Ok(table.mapping()));
        let mut previous = 0;
        loop {
            let number = match table.next() {
                Ok(Some(Line::Row(_, _, remarks))) if Remark::is_repeat(&remarks) => continue,
                Ok(Some(Line::Row(number, row, _))) => {
                    assert!(!row.identifiers.is_empty() && !row.purposes.is_empty());
                    number
                }
                Ok(Some(Line::Rejected(RejectedRow { line, reason, .. }))) => {
                    assert_ne!(reason, "");
                    line
                }
                Ok(Some(Line::Remark(number, _))) => number,
                Ok(None) | Err(TableError::Ambiguous(_)) => break,
                Err(error) => panic!("a verified file failed after line {previous}: {error}"),
            };
            assert!(number > previous, "line numbers must increase");
            previous = number;
        }
        let expected: [u8; 32] = Sha256::digest(data).into();
        assert!(!is_verbatim || table.sha256() == expected, "the input was not read to the end");
    }
}

/// Checks that the raw bytes of the rows to scrub appear in `data` in the same order.
fn scrub(data: &[u8]) {
    let Ok(mut reader) = ScrubReader::open(input(data), &Mapping::default()) else {
        return;
    };
    let mut rest = data;
    while let Ok(Some(row)) = reader.next() {
        if let (ScrubRow::Person(person), None) = (row, reader.extension()) {
            assert_ne!(person.identifiers, []);
            let raw = person.raw.bytes;
            let offset = rest.windows(raw.len()).position(|window| window == raw);
            assert!(
                offset.is_some(),
                "a row's raw bytes must appear in the input, after the previous row"
            );
            rest = &rest[offset.unwrap_or_default() + raw.len()..];
        }
    }
}
