//! Partitions the rows of a list into allowed, denied and rejected rows, based on check results.

use std::collections::BTreeMap;

use prost_types::Timestamp;
use refrain_domain::{MistakeKind, TypeLabel};
use refrain_formats::labels::{pluralize, short_enum_name};
use refrain_proto::v1::CheckResponse;

use super::{Person, RawRow, RejectedRow, RowFormat, ScrubRow, phones::NO_COUNTRY};

/// Number of rows per check batch. Even with 16 identifiers of 512 bytes per row, a batch stays
/// below a node's 4 MiB request limit.
pub const ROWS_PER_BATCH: usize = 400;

const UNDECLARED: &str = "IDENTIFIER_TYPE_UNDECLARED";

/// The result of scrubbing a batch of rows.
#[derive(Default)]
pub struct PartitionedRows {
    /// The allowed rows, exactly as they appear in the input.
    pub allowed: Vec<u8>,
    /// The denied rows, each with the reason and decision details appended.
    pub denied: Vec<u8>,
    /// Rows that could not be checked, which appear in neither output.
    pub rejected: Vec<(RejectedRow, RawRow)>,
    pub counts: Counts,
    /// The first row in which a mapped column has an undeclared type. If it is set, the scrub must
    /// stop and discard the batch.
    pub wrong_type: Option<WrongType>,
}

#[derive(Debug, thiserror::Error)]
pub enum WrongType {
    #[error(
        "line {line} has an email address with the identifier type `{name}`, but the namespace \
         has records under `email` and none under that type (TYPE_NOT_EMAIL)"
    )]
    NotEmail { line: u64, name: String },
    #[error("line {line}: {message} ({UNDECLARED})")]
    Undeclared { line: u64, message: String },
}

/// Returns whether the message of an [`UNDECLARED`] error can refer to the type `name`. The cluster
/// omits a name that could be an identifier. The error of a batch item has no metadata, so the
/// message is the only source of the name.
fn is_about(message: &str, name: &str) -> bool {
    match message.split_once("identifier type `") {
        Some((_, rest)) => rest.split('`').next() == Some(name),
        None => TypeLabel::of(name).is_checksum(),
    }
}

/// The rows that have a value of one type, and those among them with a `TYPE_NOT_EMAIL` warning.
#[derive(Debug, Clone, Default)]
struct AddressShare {
    rows: u64,
    addresses: u64,
    first_line: Option<u64>,
}

#[derive(Debug, Clone, Default)]
pub struct Counts {
    pub allowed: u64,
    pub denied: u64,
    pub rejected: u64,
    pub comments: u64,
    /// Number of the denied rows that are in a suppression file.
    pub suppressed: u64,
    /// Number of the rejected rows that have a phone number without a country.
    pub without_country: u64,
    /// Number of the allowed rows whose phone number is outside the known ranges of its country.
    pub new_ranges: u64,
    /// Number of the rows that are allowed for email although a phone number could not be read.
    pub unreadable_phones: u64,
    /// The revision and time of the oldest decision, meaning the one with the lowest revision.
    pub oldest: Option<(u64, Timestamp)>,
    /// One entry for each custom type in the mapping.
    shares: BTreeMap<String, AddressShare>,
}

impl Counts {
    /// Returns an error if at least half of an unwritten type's values so far are email addresses.
    pub fn address_column(&self) -> Option<WrongType> {
        self.shares.iter().find_map(|(name, share)| {
            let (line, name) = (share.first_line?, name.clone());
            (2 * share.addresses >= share.rows).then_some(WrongType::NotEmail { line, name })
        })
    }

    fn count_addresses(&mut self, person: &mut Person, response: &CheckResponse) {
        for name in person.custom_types.drain(..) {
            let is_address = response.warnings.iter().any(|warning| {
                warning.reason == MistakeKind::TypeNotEmail.reason()
                    && warning.identifier_type == name
            });
            let share = self.shares.entry(name).or_default();
            share.rows += 1;
            if is_address {
                share.addresses += 1;
                share.first_line.get_or_insert(person.line);
            }
        }
    }

    /// Returns a message about the phone numbers that were accepted by their pattern alone.
    pub fn new_range_note(&self) -> Option<String> {
        (self.new_ranges > 0).then(|| {
            format!(
                "allowed {} whose phone number is in no known range of the assumed country, but \
                 fits its general pattern",
                pluralize(self.new_ranges, "row")
            )
        })
    }

    /// Returns a message about the phone numbers that could not be read in a list for email.
    pub fn unreadable_phone_note(&self) -> Option<String> {
        (self.unreadable_phones > 0).then(|| {
            format!(
                "allowed {} with a phone number that could not be read, because the purpose is \
                 about email",
                pluralize(self.unreadable_phones, "row")
            )
        })
    }

    pub fn rows(&self) -> u64 {
        self.allowed + self.denied + self.rejected
    }

    pub fn add(&mut self, other: &Self) {
        self.allowed += other.allowed;
        self.denied += other.denied;
        self.rejected += other.rejected;
        self.comments += other.comments;
        self.suppressed += other.suppressed;
        self.without_country += other.without_country;
        self.new_ranges += other.new_ranges;
        self.unreadable_phones += other.unreadable_phones;
        for (name, added) in &other.shares {
            let share = self.shares.entry(name.clone()).or_default();
            share.rows += added.rows;
            share.addresses += added.addresses;
            share.first_line = share.first_line.or(added.first_line);
        }
        let both = self.oldest.into_iter().chain(other.oldest);
        self.oldest = both.min_by_key(|oldest| oldest.0);
    }
}

/// The result of checking one row. `Ok` contains a flag that is `true` if the row is allowed, and
/// the full response. `Err` contains the error's reason code and message.
pub type RowDecision<R = CheckResponse> = Result<(bool, R), (String, String)>;

/// Returns whether the error code `reason` indicates a problem with the identifiers in a single
/// row. Other errors, such as an unknown purpose, affect every row.
pub fn is_row_error(reason: &str) -> bool {
    reason.contains("IDENTIFIER")
}

impl PartitionedRows {
    /// Adds rows up to and including the next person, to whom `decision` belongs.
    pub fn add_next(
        &mut self,
        rows: &mut impl Iterator<Item = ScrubRow>,
        decision: RowDecision<&CheckResponse>,
        row_format: RowFormat,
    ) {
        let Some(mut person) = self.next_person(rows) else {
            return;
        };
        match decision {
            Ok((allowed, response)) => {
                self.counts.count_addresses(&mut person, response);
                self.add_decision(person, allowed, response, row_format);
            }
            Err((reason, message)) if reason != UNDECLARED => {
                self.reject_person(person, reason, message);
            }
            Err((reason, message))
                if person.found_types.iter().any(|name| is_about(&message, name)) =>
            {
                let message = format!("cannot check an identifier found in this row: {message}");
                self.reject_person(person, reason, message);
            }
            Err((_, message)) => {
                let line = person.line;
                self.wrong_type.get_or_insert(WrongType::Undeclared { line, message });
            }
        }
    }

    /// Adds the rows that follow the last decision. A person among them is rejected.
    pub fn add_rest(&mut self, mut rows: impl Iterator<Item = ScrubRow>) {
        while let Some(person) = self.next_person(&mut rows) {
            let message = "the cluster returned no decision for this row";
            self.reject_person(person, "ANSWER_MISSING".to_owned(), message.to_owned());
        }
    }

    /// Adds the rows that need no decision, until it finds a person.
    fn next_person(&mut self, rows: &mut impl Iterator<Item = ScrubRow>) -> Option<Person> {
        loop {
            match rows.next()? {
                ScrubRow::Comment => self.counts.comments += 1,
                ScrubRow::Rejected(rejected, raw) => self.reject(rejected, raw),
                ScrubRow::Person(person) => return Some(person),
            }
        }
    }

    fn reject_person(&mut self, Person { line, raw, .. }: Person, reason: String, message: String) {
        self.reject(RejectedRow { line, reason, message }, raw);
    }

    fn reject(&mut self, rejected: RejectedRow, raw: RawRow) {
        self.counts.rejected += 1;
        self.counts.without_country += u64::from(rejected.message.ends_with(NO_COUNTRY));
        self.rejected.push((rejected, raw));
    }

    fn add_decision(
        &mut self,
        person: Person,
        allowed: bool,
        response: &CheckResponse,
        row_format: RowFormat,
    ) {
        let at = response.evaluated_at.unwrap_or_default();
        if self.counts.oldest.is_none_or(|(revision, _)| response.revision < revision) {
            self.counts.oldest = Some((response.revision, at));
        }
        match (allowed, person.identifier_error) {
            (true, _) if person.is_suppressed => {
                self.counts.denied += 1;
                self.counts.suppressed += 1;
                let row = row_format.denied(&person.raw, "SUPPRESSED", "by a suppression file");
                self.denied.extend(row);
            }
            (true, None) => {
                self.counts.allowed += 1;
                self.counts.new_ranges += u64::from(person.has_new_range);
                self.counts.unreadable_phones += u64::from(person.has_unreadable_phone);
                self.allowed.extend(person.raw.bytes);
            }
            (true, Some(error)) => {
                let message = format!(
                    "cannot determine whether the person has opted out, because one of the row's \
                     identifiers could not be checked: {error}"
                );
                self.reject_person(person, "IDENTIFIER_INVALID".to_owned(), message);
            }
            (false, _) => {
                self.counts.denied += 1;
                let reason = short_enum_name(response.reason().as_str_name(), "REASON_");
                let mut decided = format!("at revision {} on {at}", response.revision);
                if !response.event_id.is_empty() {
                    decided.push_str(" by event ");
                    decided.push_str(&response.event_id);
                }
                self.denied.extend(row_format.denied(&person.raw, reason, &decided));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::{IdentifierType, TypeRules};

    use super::*;

    #[test]
    fn undeclared_type_is_recognized_in_current_message() {
        let names = ["account", "device", "ada_1815"];
        for undeclared in names {
            let name = IdentifierType::parse(undeclared).unwrap();
            let message = TypeRules::default().rejection(0, &name).to_string();
            for name in names {
                assert_eq!(is_about(&message, name), name == undeclared, "{name}: {message}");
            }
        }
    }
}
