//! Holds entries of the agency's lists against the broker's records, so many at a time that memory stays bounded.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use refrain_command::Failure;
use refrain_formats::words::counted;

use super::{
    entry::Status,
    lists::List,
    records::{Consumer, Consumers},
    rows::Row,
    unread::Unread,
};

/// Entries that are held in memory at once, some 200 MB of them. The records are read once for each so many.
pub const AT_ONCE: usize = 1_000_000;

/// A digest, and the list that has it.
type Key = (List, [u8; 32]);

/// What matched a digest.
#[derive(Clone, Copy)]
struct Match {
    /// The line where it was found first.
    line: u64,
    /// Who it is, if a column tells it.
    consumer: Option<u64>,
    status: Option<Status>,
    is_shared: bool,
}

/// The statuses of the digests among these entries that match a record.
pub fn statuses(
    rows: &[Row],
    tables: &mut [Consumers],
    word: Option<Status>,
) -> Result<HashMap<Key, Status>, Failure> {
    let mut found: HashMap<Key, Option<Match>> =
        rows.iter().map(|it| ((it.list, it.hash), None)).collect();
    let unread = Unread::default();
    for table in tables {
        let mut is_empty = true;
        while let Some(consumer) = table.next(&unread)? {
            is_empty = false;
            if unread.count() > 0 {
                continue;
            }
            for key in &consumer.digests {
                if let Some(known) = found.get_mut(key) {
                    *known = Some(merged(*known, &consumer, word, &table.name())?);
                }
            }
        }
        // More likely an export that failed than a broker without data.
        if is_empty {
            let message = format!("{} has no records", table.name());
            return Err(Failure::data(message).advise("export them again"));
        }
    }
    if unread.count() > 0 {
        let places = counted(unread.count(), "place");
        let message = format!("the records can't be read in {places}:{}", unread.lines());
        return Err(Failure::data(message)
            .advise("correct them, and run this again: the people might be on a list")
            .advise("each address or number needs a column of its own; a column that isn't to be read: --column ignore=NAME"));
    }
    // Of a record that matched, only the broker knows what became of it.
    let untold = |it: &Option<Match>| it.filter(|it| it.status.is_none());
    let untold: Vec<Match> = found.values().filter_map(untold).collect();
    if let Some(first) = untold.iter().min_by_key(|it| it.line) {
        let message = format!(
            "records match {}, the first in line {}, and nobody says what became of them",
            counted(untold.len() as u64, "digest"),
            first.line
        );
        return Err(Failure::data(message).advise(
            "--matches FILE.csv names them: delete these records, and say so with --matched deleted; or tell each by a column with `deleted` or `exempted`: --status-column NAME",
        ));
    }
    let matched = found.into_iter();
    let matched = matched.filter_map(|(key, it)| Some((key, it?.status?)));
    Ok(matched.collect())
}

/// What is known of a digest after one more record with it.
fn merged(
    known: Option<Match>,
    consumer: &Consumer,
    word: Option<Status>,
    table: &str,
) -> Result<Match, Failure> {
    let bad = |why: String| Failure::data(format!("{table}, line {}: {why}", consumer.line));
    let status = consumer.status.or(word);
    let number = consumer.number.as_ref().map(|it| {
        let mut hasher = DefaultHasher::new();
        it.hash(&mut hasher);
        hasher.finish()
    });
    let Some(known) = known else {
        return Ok(Match {
            line: consumer.line,
            consumer: number,
            status,
            is_shared: false,
        });
    };
    if !known.is_shared {
        if number.is_none() || known.consumer.is_none() {
            let why = format!(
                "it has an identifier of line {}: is it the same consumer?",
                known.line
            );
            return Err(bad(why)
                .advise("name the column that tells consumers apart: --consumer-column NAME"));
        }
        if number == known.consumer {
            if status != known.status {
                let why = format!(
                    "it says something else of the same consumer than line {}",
                    known.line
                );
                return Err(bad(why).advise("correct one of the two"));
            }
            return Ok(known);
        }
    }
    // Several consumers share the identifier: all of them are opted out, unless all are exempted.
    let is_exempted = status == Some(Status::Exempted) && known.status == status;
    let status = if is_exempted {
        Status::Exempted
    } else {
        Status::OptedOut
    };
    Ok(Match {
        status: Some(status),
        is_shared: true,
        ..known
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(line: u64, number: &str, status: &str) -> Consumer {
        Consumer {
            line,
            digests: Vec::new(),
            status: Status::read(status).ok(),
            number: (!number.is_empty()).then(|| number.to_owned()),
        }
    }

    fn of(all: &[(&str, &str)], word: Option<Status>) -> Result<Option<Status>, Failure> {
        let mut known = None;
        for (line, (number, status)) in (2..).zip(all) {
            known = Some(merged(
                known,
                &consumer(line, number, status),
                word,
                "x.csv",
            )?);
        }
        Ok(known.and_then(|it| it.status))
    }

    #[test]
    fn several_consumers_are_opted_out_unless_all_are_exempted() {
        let deleted = Some(Status::Deleted);
        for (all, word, wanted) in [
            (&[("", "")][..], None, None),
            (&[("", "")], deleted, deleted),
            (&[("", "Exempt")], deleted, Some(Status::Exempted)),
            (&[("a", ""), ("a", "")], deleted, deleted),
            (&[("a", ""), ("b", "")], None, Some(Status::OptedOut)),
            (
                &[("a", ""), ("b", ""), ("a", "")],
                deleted,
                Some(Status::OptedOut),
            ),
            (&[("a", "2"), ("b", "2")], None, Some(Status::Exempted)),
            (
                &[("a", "2"), ("b", "2"), ("c", "3")],
                None,
                Some(Status::OptedOut),
            ),
        ] {
            assert_eq!(of(all, word).unwrap(), wanted, "{all:?}");
        }
    }

    #[test]
    fn what_contradicts_itself_or_is_unclear_is_refused_with_its_line() {
        for all in [
            &[("", ""), ("", "")][..],
            &[("a", "deleted"), ("a", "exempted")],
        ] {
            let failure = of(all, None).unwrap_err().text();
            assert!(failure.contains("x.csv, line 3"), "{failure}");
        }
    }
}
