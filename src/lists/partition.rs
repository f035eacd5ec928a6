//! Partitions the rows of a list into allowed, denied and rejected rows, based on check results.

use std::borrow::Borrow;

use prost_types::Timestamp;
use refrain_formats::labels::{pluralize, short_enum_name};
use refrain_proto::v1::{CheckRequest, CheckResponse};

use super::{Person, RawRow, RejectedRow, RowFormat, ScrubRow, phones::NO_COUNTRY};

/// Number of rows per check batch. Even with 16 identifiers of 512 bytes per row, a batch stays
/// below a node's 4 MiB request limit.
pub const ROWS_PER_BATCH: usize = 400;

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
    /// The revision and time of the oldest decision, meaning the one with the lowest revision.
    pub oldest: Option<(u64, Timestamp)>,
}

impl Counts {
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
        let both = self.oldest.into_iter().chain(other.oldest);
        self.oldest = both.min_by_key(|oldest| oldest.0);
    }
}

/// The result of checking one row. `Ok` contains a flag that is `true` if the row is allowed, and
/// the full response. `Err` contains the error's reason code and message.
pub type RowDecision<R = CheckResponse> = Result<(bool, R), (String, String)>;

/// Builds one check request per person from `template`, moving the identifiers out of `rows`.
pub fn check_requests(rows: &mut [ScrubRow], template: &CheckRequest) -> Vec<CheckRequest> {
    let build_request = |row: &mut ScrubRow| match row {
        ScrubRow::Person(person) => Some(CheckRequest {
            identifiers: std::mem::take(&mut person.identifiers),
            ..template.clone()
        }),
        ScrubRow::Rejected(..) | ScrubRow::Comment => None,
    };
    rows.iter_mut().filter_map(build_request).collect()
}

/// Returns whether the error code `reason` indicates a problem with the identifiers in a single
/// row. Other errors, such as an unknown purpose, affect every row.
pub fn is_row_error(reason: &str) -> bool {
    reason.contains("IDENTIFIER")
}

impl PartitionedRows {
    /// Distributes `rows` among the allowed, denied and rejected outputs. `decisions` must be in
    /// the same order as the requests returned by [`check_requests`].
    pub fn add(
        &mut self,
        rows: Vec<ScrubRow>,
        decisions: Vec<RowDecision<impl Borrow<CheckResponse>>>,
        row_format: RowFormat,
    ) {
        let missing = || {
            Err((
                "ANSWER_MISSING".to_owned(),
                "the cluster returned no decision for this row".to_owned(),
            ))
        };
        let mut decisions = decisions.into_iter();
        for row in rows {
            match row {
                ScrubRow::Comment => self.counts.comments += 1,
                ScrubRow::Rejected(rejected, raw) => self.reject(rejected, raw),
                ScrubRow::Person(person) => match decisions.next().unwrap_or_else(missing) {
                    Ok((allowed, response)) => {
                        self.add_decision(person, allowed, response.borrow(), row_format);
                    }
                    Err((reason, message)) => self.reject(
                        RejectedRow {
                            line: person.line,
                            reason,
                            message,
                        },
                        person.raw,
                    ),
                },
            }
        }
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
        if (self.counts.oldest).is_none_or(|(revision, _)| response.revision < revision) {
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
                self.allowed.extend(person.raw.bytes);
            }
            (true, Some(error)) => self.reject(RejectedRow {
                line: person.line,
                reason: "IDENTIFIER_INVALID".to_owned(),
                message: format!(
                    "cannot determine whether the person has opted out, because one of the row's \
                     identifiers could not be checked: {error}"
                ),
            }, person.raw),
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
