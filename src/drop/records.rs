//! Reads the data broker's consumer records. For each consumer, computes the digests that would
//! identify the consumer on a DROP list.

use std::{fs::File, path::PathBuf, sync::LazyLock};

use refrain_client::identifier;
use refrain_command::CommandError;
use refrain_domain::value_sha256;
use refrain_lists::{
    columns::{is_placeholder, simplified},
    records::{Record, Records},
};
use refrain_proto::v1::{Identifier, identifier::Form};
use sha2::{Digest as _, Sha256};

use super::{
    entry::Status,
    fields::{ConsumerField, column_field},
    lists::List,
    normalize::{DateOrder, ctv, date, device, email, phone, vin, zip},
    row_errors::RowErrors,
};

/// Options for reading consumer tables.
pub struct RecordOptions {
    pub columns: Vec<(ConsumerField, String)>,
    pub dates: DateOrder,
}

pub struct ConsumerReader<'a> {
    path: PathBuf,
    records: Records<'static>,
    names: Vec<String>,
    columns: Vec<(usize, ConsumerField)>,
    options: &'a RecordOptions,
}

/// One parsed row of a consumer table.
pub struct Consumer {
    pub line: u64,
    pub digests: Vec<(List, [u8; 32])>,
    pub status: Option<Status>,
    /// The value of the `--consumer-column` cell, if any.
    pub id: Option<String>,
}

impl<'a> ConsumerReader<'a> {
    pub fn open(path: &std::path::Path, options: &'a RecordOptions) -> Result<Self, CommandError> {
        let read_error = CommandError::file("read", path);
        let file = File::open(path).map_err(&read_error)?;
        let mut records = Records::new(file).map_err(&read_error)?;
        let width = |separator: &u8| records.peek(*separator, 1).first().map_or(0, Vec::len);
        records.separator =
            *b"|\t;,".iter().max_by_key(|separator| width(separator)).unwrap_or(&b',');
        let header = records.next().map_err(&read_error)?;
        let names = header.map_or_default(|record| record.fields);
        let columns = names.iter().enumerate();
        let columns = columns
            .filter_map(|(index, name)| Some((index, column_field(name, &options.columns)?)));
        Ok(Self { path: path.to_owned(), columns: columns.collect(), names, records, options })
    }

    /// Returns whether the table has all the columns needed to match against `list`.
    pub fn can_match(&self, list: List) -> bool {
        let needed: &[ConsumerField] = match list {
            List::Email => &[ConsumerField::Email],
            List::Phone => &[ConsumerField::Phone],
            List::Maid => &[ConsumerField::Device],
            List::CtvId => &[ConsumerField::Ctv],
            List::Ndz => &[
                ConsumerField::FirstName,
                ConsumerField::LastName,
                ConsumerField::BirthDate,
                ConsumerField::Zip,
            ],
            List::NameVin => {
                &[ConsumerField::FirstName, ConsumerField::LastName, ConsumerField::Vin]
            }
        };
        needed.iter().all(|field| self.has(*field))
    }

    pub fn name(&self) -> String {
        self.path.display().to_string()
    }

    pub fn has(&self, field: ConsumerField) -> bool {
        self.columns.iter().any(|column| column.1 == field)
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.names.iter().any(|column_name| simplified(column_name) == simplified(name))
    }

    /// Describes the columns that are read and the columns that are ignored.
    pub fn describe_columns(&self) -> String {
        let is_read = |index: &usize| {
            let mut columns = self.columns.iter();
            columns.any(|column| column.0 == *index && column.1 != ConsumerField::Ignore)
        };
        let (parsed, ignored): (Vec<_>, Vec<_>) = (0..self.names.len()).partition(is_read);
        let names = |all: Vec<usize>| {
            let names = all.iter().map(|position| refrain_domain::escaped(&self.names[*position]));
            match names.collect::<Vec<_>>().join(", ") {
                joined if joined.is_empty() => "nothing".to_owned(),
                joined => joined,
            }
        };
        format!("reading {}; ignoring {}", names(parsed), names(ignored))
    }

    /// Reads the next row. Invalid cells are reported in `errors`, because silently skipping one
    /// could miss a listed consumer.
    pub fn next(&mut self, errors: &RowErrors) -> Result<Option<Consumer>, CommandError> {
        let record = self.records.next().map_err(CommandError::file("read", &self.path))?;
        Ok(record.map(|record| {
            let report_error =
                |message: &str| errors.add_at(self.path.display(), record.line, message);
            self.read(&record, &report_error)
        }))
    }

    fn read(&self, record: &Record, report_error: &dyn Fn(&str)) -> Consumer {
        let mut consumer =
            Consumer { line: record.line, digests: Vec::new(), status: None, id: None };
        if record.is_too_long || record.has_unclosed_quote {
            report_error("the row is too long or has an unclosed quotation mark");
            return consumer;
        }
        if record.fields.len() != self.names.len() {
            report_error("the row has a different number of fields than the header");
            return consumer;
        }
        // In free-text fields, do not treat placeholders such as `null` as missing values. For
        // example, Null is a real surname.
        let is_free_text = |field| {
            use ConsumerField::{Consumer, FirstName, LastName, Status};
            matches!(field, FirstName | LastName | Status | Consumer)
        };
        let cells = |field| {
            let all = self.columns.iter().filter(move |column| column.1 == field);
            all.map(|column| record.fields[column.0].as_str()).filter(move |cell| {
                !cell.is_empty() && (is_free_text(field) || !is_placeholder(cell))
            })
        };
        let mut add_digests = |list, field, normalize: fn(&str) -> Option<String>, label: &str| {
            for cell in cells(field) {
                match normalize(cell) {
                    None => {
                        report_error(&format!("expected exactly one valid {label} in the cell"));
                    }
                    // The value is too short to appear on a list.
                    Some(normalized) if normalized.is_empty() => {}
                    Some(normalized) => {
                        consumer.digests.push((list, Sha256::digest(normalized).into()));
                    }
                }
            }
        };
        add_digests(List::Email, ConsumerField::Email, email, "email address");
        add_digests(List::Phone, ConsumerField::Phone, phone, "phone number");
        add_digests(List::Maid, ConsumerField::Device, device, "device ID");
        add_digests(List::CtvId, ConsumerField::Ctv, ctv, "connected TV ID");
        let vins: Vec<&str> = cells(ConsumerField::Vin)
            .filter_map(|cell| {
                let message = "the VIN must be 17 alphanumeric characters";
                report_if_none(vin(cell), report_error, message)
            })
            .collect();
        let zips: Vec<&str> = cells(ConsumerField::Zip)
            .filter_map(|cell| report_if_none(zip(cell), report_error, "invalid ZIP code"))
            .collect();
        let dates: Vec<String> = cells(ConsumerField::BirthDate)
            .filter_map(|cell| {
                let message =
                    "invalid birth date; use --birth-dates to specify whether the day or the \
                     month comes first";
                report_if_none(date(cell, self.options.dates), report_error, message)
            })
            .collect();
        for first in cells(ConsumerField::FirstName) {
            for last in cells(ConsumerField::LastName) {
                for vin in &vins {
                    let subject = identifier::name_vin(first, last, vin);
                    consumer.digests.extend(digest(List::NameVin, subject));
                }
                for date in &dates {
                    for zip in &zips {
                        let subject = identifier::name_birth_zip(first, last, date, zip);
                        consumer.digests.extend(digest(List::Ndz, subject));
                    }
                }
            }
        }
        // Deduplicate, so that a value repeated in two columns does not look like an identifier
        // shared by two consumers.
        consumer.digests.sort_unstable();
        consumer.digests.dedup();
        ignore_zero_ids(&mut consumer.digests);
        consumer.status = cells(ConsumerField::Status).next().and_then(|cell| {
            let status = Status::parse(cell);
            let status =
                status.map_err(|message| report_error(&format!("invalid status: {message}")));
            status.ok()
        });
        consumer.id = cells(ConsumerField::Consumer).next().map(str::to_owned);
        consumer
    }
}

/// Removes the all-zero advertising ID, which many devices share, if there is another identifier.
fn ignore_zero_ids(digests: &mut Vec<(List, [u8; 32])>) {
    static ZEROS: LazyLock<[u8; 32]> = LazyLock::new(|| value_sha256(&"0".repeat(32)));
    if digests.iter().any(|(_, digest)| *digest != *ZEROS) {
        digests.retain(|(_, digest)| *digest != *ZEROS);
    }
}

/// Reports `message` as an error if `parsed` is `None`, and returns `parsed`.
fn report_if_none<T>(parsed: Option<T>, report_error: &dyn Fn(&str), message: &str) -> Option<T> {
    if parsed.is_none() {
        report_error(message);
    }
    parsed
}

fn digest(list: List, subject: Option<Identifier>) -> Option<(List, [u8; 32])> {
    match subject?.form? {
        Form::Sha256(hash) => Some((list, hash.try_into().ok()?)),
        _ => None,
    }
}
