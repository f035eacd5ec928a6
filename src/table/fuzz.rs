//! Reads any bytes as a table, and checks what holds of every one.

use sha2::{Digest as _, Sha256};

use super::{Asked, Line, Refused, Table, converted, people, wide};

/// What the fuzz target `tables` calls: a table is read to its end whatever it holds, and the lines that it gives are in
/// order, each a row with somebody and something in it, a refusal with its reason, or a remark.
pub fn tables(data: &[u8]) {
    people::people(data);
    for purposes in [vec![], vec!["marketing".to_owned()]] {
        let asked = Asked {
            purposes,
            ..Asked::default()
        };
        let Ok(mut table) = Table::open(data, asked) else {
            continue;
        };
        let mut before = 0;
        while let Ok(Some(line)) = table.next() {
            let number = match line {
                Line::Row(number, row, _) => {
                    assert!(!row.identifiers.is_empty() && !row.purposes.is_empty());
                    number
                }
                Line::Refused(Refused { line, reason, .. }) => {
                    assert!(!reason.is_empty());
                    line
                }
                Line::Remark(number, _) => number,
            };
            assert!(number > before, "lines out of order");
            before = number;
        }
        // What is converted before it is read has another one.
        let head = &data[..data.len().min(256)];
        if !converted::is_json(head) && wide::Wide::of(data).is_none() && !data.starts_with(b"PK") {
            let whole: [u8; 32] = Sha256::digest(data).into();
            assert_eq!(table.sha256(), whole, "not all of it was read");
        }
    }
}
