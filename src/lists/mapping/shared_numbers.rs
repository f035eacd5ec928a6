//! Finds phone numbers that several people share, such as a switchboard's.

use std::collections::HashMap;

use refrain_domain::escaped;

use crate::{columns::ColumnKind, identifiers::resembles_number, question::shell_word};

/// Maximum number of phone numbers that are remembered.
const NUMBERS_MAX: usize = 20_000;

/// Maximum length in bytes of a cell that is examined.
const CELL_BYTES_MAX: usize = 254;

/// Number of digits by which numbers are compared.
const DIGITS: usize = 9;

pub struct SharedNumbers {
    email_column: Option<usize>,
    phone_columns: Vec<usize>,
    /// The first address that each number appears with.
    owners: HashMap<Vec<u8>, String>,
    /// The first column in which a number appears with another address.
    shared: Option<usize>,
}

impl SharedNumbers {
    pub fn new(names: &[String]) -> Self {
        let of_type = |kind: &'static str| {
            let wanted = Some(ColumnKind::parse(kind));
            (0..names.len()).filter(move |index| ColumnKind::by_name(&names[*index]) == wanted)
        };
        Self {
            email_column: of_type("email").next(),
            phone_columns: of_type("phone").collect(),
            owners: HashMap::new(),
            shared: None,
        }
    }

    pub fn add(&mut self, fields: &[impl AsRef<str>]) {
        if self.shared.is_some() || self.owners.len() >= NUMBERS_MAX {
            return;
        }
        let text = |index: usize| {
            Some(fields.get(index)?.as_ref().trim()).filter(|text| text.len() <= CELL_BYTES_MAX)
        };
        let Some(address) = self.email_column.and_then(text).filter(|text| text.contains('@'))
        else {
            return;
        };
        for index in &self.phone_columns {
            if let Some(digits) = text(*index).and_then(last_digits) {
                let owner = self.owners.entry(digits).or_insert_with(|| address.to_owned());
                if !owner.eq_ignore_ascii_case(address) {
                    self.shared = Some(*index);
                }
            }
        }
    }

    /// Returns a warning if a column with a shared number is read.
    pub fn warning(&self, names: &[String], columns: &[(usize, ColumnKind)]) -> Option<String> {
        let index =
            self.shared.filter(|at| columns.contains(&(*at, ColumnKind::parse("phone"))))?;
        Some(format!(
            "several addresses share a number in `{}`, so their opt-outs can also deny its other \
             users who have not consented; to prevent that, pass --column {}",
            escaped(&names[index]),
            shell_word(&format!("ignore={}", names[index]))
        ))
    }
}

/// Returns the last digits of a number, which do not depend on its country code or trunk prefix.
fn last_digits(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().rev().filter(u8::is_ascii_digit).take(DIGITS).collect();
    let is_placeholder = digits.iter().all(|digit| *digit == digits[0]);
    (resembles_number(text) && !is_placeholder).then_some(digits)
}
