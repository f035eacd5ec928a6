//! Matches list entries against the broker's records, in chunks to bound memory use.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use refrain_command::CommandError;
use refrain_formats::labels::pluralize;

use super::{
    entry::Status,
    lists::List,
    records::{Consumer, ConsumerReader},
    row_errors::RowErrors,
    rows::ListEntry,
};

/// Number of entries held in memory at a time (about 200 MB). The records are scanned once per
/// chunk.
pub const ENTRIES_PER_PASS: usize = 1_000_000;

/// A list type and an identifier digest.
type Key = (List, [u8; 32]);

/// The combined state of all records that match one digest.
#[derive(Clone, Copy)]
struct DigestMatch {
    /// Line number of the first matching record.
    line: u64,
    /// Hash of the consumer ID, if the record has one.
    consumer: Option<u64>,
    status: Option<Status>,
    is_shared: bool,
}

/// Scans the records and returns the status of each digest in `rows` that matches at least one
/// record.
pub fn match_statuses(
    rows: &[ListEntry],
    tables: &mut [ConsumerReader],
    default_status: Option<Status>,
) -> Result<HashMap<Key, Status>, CommandError> {
    let mut found: HashMap<Key, Option<DigestMatch>> =
        rows.iter().map(|row| ((row.list, row.hash), None)).collect();
    let errors = RowErrors::default();
    for table in tables {
        let mut is_empty = true;
        while let Some(consumer) = table.next(&errors)? {
            is_empty = false;
            if errors.count() > 0 {
                continue;
            }
            for key in &consumer.digests {
                if let Some(known) = found.get_mut(key) {
                    *known = Some(merge_record(*known, &consumer, default_status, &table.name())?);
                }
            }
        }
        // Reject an empty table. It is much more likely that the export failed than that the broker
        // has no data.
        if is_empty {
            let message = format!("{} has no records", table.name());
            return Err(CommandError::data(message).advise("export the records again"));
        }
    }
    if errors.count() > 0 {
        let places = pluralize(errors.count(), "place");
        let message = format!("your record files contain errors in {places}:{}", errors.lines());
        return Err(CommandError::data(message)
            .advise(
                "fix these lines and run the command again; invalid lines cannot be skipped, \
                 because they may describe consumers who requested deletion",
            )
            .advise(
                "put each email address or phone number in its own column; to skip a column, use \
                 --column ignore=NAME",
            ));
    }
    // Only the data broker knows whether it deleted a matching record or whether the record is
    // exempt from deletion. Every match therefore needs an explicit status.
    let without_status =
        |candidate: &Option<DigestMatch>| candidate.filter(|matched| matched.status.is_none());
    let without_status: Vec<DigestMatch> = found.values().filter_map(without_status).collect();
    if let Some(first) = without_status.iter().min_by_key(|matched| matched.line) {
        let message = format!(
            "your records match {} in the DROP lists, but you have not specified which status to \
             report for these matches; the first affected record is on line {}",
            pluralize(without_status.len() as u64, "digest"),
            first.line
        );
        return Err(CommandError::data(message).advise(
            "export the matching records with --matches FILE.csv and delete those records from \
             your systems. Then rerun the command with `--matched deleted`. Alternatively, to \
             report a separate status for each record, add a column that contains `deleted` or \
             `exempted`, and pass --status-column NAME",
        ));
    }
    let matched = found.into_iter().filter_map(|(key, state)| Some((key, state?.status?)));
    Ok(matched.collect())
}

/// Merges another matching record into the state for a digest.
fn merge_record(
    known: Option<DigestMatch>,
    consumer: &Consumer,
    default_status: Option<Status>,
    table: &str,
) -> Result<DigestMatch, CommandError> {
    let data_error =
        |message: String| CommandError::data(format!("{table}, line {}: {message}", consumer.line));
    let status = consumer.status.or(default_status);
    let consumer_id = consumer.id.as_ref().map(|id| {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        hasher.finish()
    });
    let Some(known) = known else {
        return Ok(DigestMatch {
            line: consumer.line,
            consumer: consumer_id,
            status,
            is_shared: false,
        });
    };
    if !known.is_shared {
        if consumer_id.is_none() || known.consumer.is_none() {
            let message = format!(
                "the record shares an identifier with the record on line {}; cannot determine \
                 whether the two records belong to the same consumer",
                known.line
            );
            return Err(data_error(message).advise(
                "specify the column that identifies each consumer with --consumer-column NAME",
            ));
        }
        if consumer_id == known.consumer {
            if status != known.status {
                let message = format!(
                    "this record and the record on line {} belong to the same consumer but have \
                     different statuses",
                    known.line
                );
                return Err(data_error(message).advise("correct one of the two records"));
            }
            return Ok(known);
        }
    }
    // Several consumers share the identifier. Report the status `Exempted` only if every one of
    // them has that status, and report `OptedOut` otherwise.
    let is_exempted = status == Some(Status::Exempted) && known.status == status;
    let status = if is_exempted { Status::Exempted } else { Status::OptedOut };
    Ok(DigestMatch { status: Some(status), is_shared: true, ..known })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(line: u64, consumer_id: &str, status: &str) -> Consumer {
        Consumer {
            line,
            digests: Vec::new(),
            status: Status::parse(status).ok(),
            id: (!consumer_id.is_empty()).then(|| consumer_id.to_owned()),
        }
    }

    fn merged_status(
        records: &[(&str, &str)],
        default_status: Option<Status>,
    ) -> Result<Option<Status>, CommandError> {
        let mut known = None;
        for (line, (consumer_id, status)) in (2..).zip(records) {
            known = Some(merge_record(
                known,
                &consumer(line, consumer_id, status),
                default_status,
                "x.csv",
            )?);
        }
        Ok(known.and_then(|matched| matched.status))
    }

    #[test]
    fn shared_identifier_is_opted_out_unless_all_exempted() {
        let deleted = Some(Status::Deleted);
        for (records, default_status, expected) in [
            (&[("", "")][..], None, None),
            (&[("", "")], deleted, deleted),
            (&[("", "Exempt")], deleted, Some(Status::Exempted)),
            (&[("a", ""), ("a", "")], deleted, deleted),
            (&[("a", ""), ("b", "")], None, Some(Status::OptedOut)),
            (&[("a", ""), ("b", ""), ("a", "")], deleted, Some(Status::OptedOut)),
            (&[("a", "2"), ("b", "2")], None, Some(Status::Exempted)),
            (&[("a", "2"), ("b", "2"), ("c", "3")], None, Some(Status::OptedOut)),
        ] {
            assert_eq!(merged_status(records, default_status).unwrap(), expected, "{records:?}");
        }
    }

    #[test]
    fn ambiguous_or_conflicting_records_fail_with_line_number() {
        for records in [&[("", ""), ("", "")][..], &[("a", "deleted"), ("a", "exempted")]] {
            let failure = merged_status(records, None).unwrap_err().text();
            assert!(failure.contains("x.csv, line 3"), "{failure}");
        }
    }
}
