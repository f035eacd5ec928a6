//! A made-up send log in which one sender ignores opt-outs, and its audit.

use std::{fmt::Write as _, io::Cursor, mem, path::Path};

use futures::stream;
use refrain_base::clock::{Clock as _, DAY_MS, Millis, SystemClock};
use refrain_cli_client::CommandError;
use refrain_client::{Client, TaggedRow, identifier};
use refrain_lists::{
    Input, Mapping,
    audit::{Findings, LogReader},
};
use refrain_proto::v1::{ImportHeader, ImportRow, ListOptOutPeriodsRequest};

use super::{load::PURPOSE, reporter::DemoReporter};

pub const FILE: &str = "send-log.csv";

const READERS: u64 = 40;
const DAYS: u64 = 60;
const FAULTY_SENDER: &str = "win-back-job";

fn address(reader: u64) -> String {
    format!("reader-{reader}@example.com")
}

/// Returns how many days ago a reader unsubscribed, which every fourth one has.
fn unsubscribed(reader: u64) -> Option<u64> {
    reader.is_multiple_of(4).then_some(reader + 10)
}

/// Imports the readers' opt-outs, writes the log to `dir` and audits it.
pub async fn audit(
    client: &Client,
    dir: &Path,
    reporter: &DemoReporter<'_>,
) -> Result<(), CommandError> {
    let task = reporter.task("auditing a send log");
    let now = SystemClock.now().0 / 1_000 * 1_000;
    let ago = |days: u64| Millis(now - days * DAY_MS).timestamp();
    let opt_outs = (0..READERS).filter_map(|reader| {
        let row = ImportRow {
            identifiers: vec![identifier::email(address(reader))],
            purposes: vec![PURPOSE.to_owned()],
            expressed_at: Some(ago(unsubscribed(reader)?)),
        };
        Some(TaggedRow { tag: reader, row })
    });
    let header = ImportHeader { list: "newsletter".to_owned(), ..Default::default() };
    client.import(header, stream::iter(opt_outs.collect::<Vec<_>>()), |_| {}).await?;

    let mut log = "sent_at,email,sender\n".to_owned();
    for (days, reader) in
        (1..DAYS).rev().step_by(2).flat_map(|days| (0..READERS).map(move |reader| (days, reader)))
    {
        let sender = match unsubscribed(reader) {
            Some(since) if days < since && (days + reader).is_multiple_of(3) => FAULTY_SENDER,
            Some(since) if days < since => continue,
            _ => "newsletter",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(log, "{},{},{sender}", ago(days), address(reader));
    }
    std::fs::write(dir.join(FILE), &log)?;

    let mapping = Mapping { purposes: vec![PURPOSE.to_owned()], ..Mapping::default() };
    let opened = LogReader::open(Input::stream(Cursor::new(log)), &mapping, Some("sender"));
    let (mut reader, mut rows) = opened.map_err(|error| CommandError::other(error.to_string()))?;
    let mut findings = Findings::new(reader.people.row_format(), 0);
    while let Some(mut batch) = reader.next()? {
        let (purpose, subjects) = (PURPOSE.to_owned(), mem::take(&mut batch.subjects));
        let request = ListOptOutPeriodsRequest { purpose, subjects, ..Default::default() };
        findings.add(batch, client.opt_out_periods(request).await?, &mut rows);
    }
    let [(FAULTY_SENDER, _)] = findings.worst_groups(2)[..] else {
        return Err(CommandError::other("the audit did not single out the faulty sender"));
    };
    task.done(
        format!("in a send log, {}", findings.headline()),
        format!("all from {FAULTY_SENDER}"),
    )
}
