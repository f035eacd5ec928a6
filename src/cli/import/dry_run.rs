//! `refrain import --dry-run`: shows what a table would come to, and sends nothing.

use std::io;

use refrain::proto::v1::{Identifier, ImportRow, identifier::Form};
use refrain_table::Table;
use serde_json::json;

use super::report::Report;
use crate::cli::program::{Ended, Output, counted, exit, grouped};

/// How many rows are shown.
const SHOWN: usize = 5;

/// What was read.
#[derive(Default)]
pub struct Found {
    usable: u64,
    /// Of the first usable ones: the line, whom they name, and out of what.
    shown: Vec<(u64, Vec<String>, String)>,
}

pub fn read(mut table: Table<'_>, report: &mut Report) -> io::Result<Found> {
    let mut found = Found::default();
    while let Some(line) = table.next()? {
        if let Some((line, row)) = report.see(line) {
            found.usable += 1;
            if found.shown.len() < SHOWN {
                let purposes = row.purposes.join(", ");
                found.shown.push((line, whom(&row), purposes));
            }
        }
    }
    Ok(found)
}

pub fn show(found: &Found, report: &Report, output: &Output) -> Ended {
    let shown = found.shown.iter();
    let shown = shown.map(
        |(line, whom, purposes)| json!({ "line": line, "identifiers": whom, "purposes": purposes }),
    );
    let mut json = json!({
        "rows": report.rows(),
        "usable": found.usable,
        "shown": shown.collect::<Vec<_>>(),
        "refused": report.count(),
        "refusals": report.json(),
    });
    for (name, count) in report.remarked() {
        json[name] = count.into();
    }
    let (usable, rows) = (grouped(found.usable), counted(report.rows(), "row"));
    let mut text = vec![format!("would send {usable} of {rows}; nothing was sent")];
    for (line, whom, purposes) in &found.shown {
        let whom = whom.join(", ");
        text.push(format!("  line {line}: {whom} out of {purposes}"));
    }
    text.extend(report.remarks());
    if report.count() > 0 {
        text.push(format!("refused {}", counted(report.count(), "row")));
        text.push(report.text());
    }
    output.show(text.join("\n"), json)?;
    Ok(if report.count() == 0 {
        exit::OK
    } else {
        exit::DATA
    })
}

/// Whom a row names, by type, with the values masked.
fn whom(row: &ImportRow) -> Vec<String> {
    let of = |it: &Identifier| match &it.form {
        Some(Form::Value(value)) => format!("{} {}", it.r#type, masked(value)),
        _ => format!("{} by its hash", it.r#type),
    };
    row.identifiers.iter().map(of).collect()
}

/// The first letter or digit, and what separates the others.
fn masked(value: &str) -> String {
    let mut first = true;
    let letter = |it: char| {
        let keeps = !it.is_alphanumeric() || std::mem::take(&mut first);
        if keeps { it } else { '*' }
    };
    value.chars().map(letter).collect()
}
