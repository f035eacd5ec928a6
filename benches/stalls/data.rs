//! The data set and the largest valid inputs.

use std::iter;

use anyhow::ensure;
use refrain::{
    client::identifier,
    node::limits::{MAX_IDENTIFIERS, MAX_IMPORT_CHUNK_ROWS, MAX_PURPOSES_PER_REQUEST},
    proto::v1::{self, import_opt_outs_request::Part},
};
use test_support::builders::{new_purpose, purpose_request, request_id};

use crate::driver::{Driver, OPERATOR, call};

const RECORDS_PER_PERSON: usize = 10;

/// The person who is on every list.
pub const LISTED: usize = 0;

/// Returns the maximum number of identifiers for a person. All of them need normalization.
pub fn person(number: usize) -> Vec<v1::Identifier> {
    let numbers = (0..MAX_IDENTIFIERS).map(|index| number * MAX_IDENTIFIERS + index);
    let identifiers = numbers.map(|number| match number % 2 {
        0 => identifier::email(format!("Person.{number}@Bücher.example")),
        _ => identifier::value("phone", format!("+1 (415) {}", 2_000_000 + number)),
    });
    identifiers.collect()
}

pub fn purposes(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("p{number}")).collect()
}

pub fn max_purposes() -> Vec<String> {
    purposes(MAX_PURPOSES_PER_REQUEST)
}

pub fn put_purpose(name: &str, default_deny: bool) -> v1::PutPurposeRequest {
    purpose_request(new_purpose(name, default_deny))
}

pub fn row(identifiers: Vec<v1::Identifier>, purposes: Vec<String>) -> v1::ImportRow {
    v1::ImportRow { identifiers, purposes, expressed_at: None }
}

/// Returns the ID and the messages of an import into the list with the given number.
pub fn import(list: usize, rows: &[v1::ImportRow]) -> (String, Vec<v1::ImportOptOutsRequest>) {
    let import_id = request_id();
    let header = Part::Header(v1::ImportHeader {
        import_id: import_id.clone(),
        list: format!("list{list}"),
        ..Default::default()
    });
    let first_rows = (0..).step_by(MAX_IMPORT_CHUNK_ROWS);
    let chunks = rows.chunks(MAX_IMPORT_CHUNK_ROWS).zip(first_rows);
    let chunks = chunks.map(|(rows, first_row)| {
        let rows = rows.to_vec();
        Part::Rows(v1::ImportRows { first_row, rows })
    });
    let parts = iter::once(header).chain(chunks);
    let messages = parts.map(|part| v1::ImportOptOutsRequest { part: Some(part) });
    (import_id, messages.collect())
}

/// Adds the purposes and imports the lists. Returns the ID of the last import.
pub async fn load(driver: &Driver) -> anyhow::Result<String> {
    let (options, channel) = (&driver.options, &driver.channel);
    for name in purposes(options.purposes) {
        let (method, put) = ("RegistryService/PutPurpose", put_purpose(&name, true));
        call::<()>(channel, method, OPERATOR, vec![put], |()| true).await?;
    }
    let people_per_list = options.records.div_ceil(RECORDS_PER_PERSON * options.lists);
    let mut last_id = String::new();
    for list in 0..options.lists {
        let people = (0..people_per_list)
            .map(|number| vec![identifier::email(format!("{list}.{number}@example.com"))]);
        let rows = people.chain([person(LISTED)]);
        let rows = rows.map(|identifiers| row(identifiers, purposes(RECORDS_PER_PERSON)));
        let (id, messages) = import(list, &rows.collect::<Vec<_>>());
        let method = "PreferenceService/ImportOptOuts";
        let report: v1::ImportOptOutsResponse =
            call(channel, method, OPERATOR, messages, |_| true).await?;
        ensure!(report.refused == 0, "rejected rows: {:?}", report.refusals);
        last_id = id;
    }
    Ok(last_id)
}
