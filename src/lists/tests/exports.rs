//! Tests for the known export formats.

use super::*;
use crate::mapping::EXPORTS;

#[test]
fn exports_import_their_samples() {
    for export in &*EXPORTS {
        if export.expect.is_empty() {
            assert!(question(&export.sample, &options(&[EMAIL])).contains(&export.name));
        }
        for (purpose, expected) in &export.expect {
            let table = open(&export.sample, &options(&[purpose]))
                .unwrap_or_else(|error| panic!("{}: {error}", export.name));
            assert!(
                table.notes().iter().any(|note| note.contains(&export.name)),
                "{}",
                export.name
            );
            let saved = Mapping::parse(&table.mapping().to_string()).unwrap();
            for mapping in [options(&[purpose]), saved] {
                let rows = opted_out(&export.sample, &mapping);
                let found: Vec<_> = rows
                    .iter()
                    .zip(expected)
                    .filter(|(row, value)| row.contains(*value))
                    .collect();
                assert!(
                    rows.len() == expected.len() && found.len() == rows.len(),
                    "{}, {purpose}: {rows:?}\n{mapping}",
                    export.name
                );
            }
        }
    }
}

#[test]
fn full_export_without_a_column_for_the_channel_raises_a_question() {
    let export = EXPORTS
        .iter()
        .find(|export| export.name.starts_with("Shopify customers"))
        .unwrap();
    assert!(question(&export.sample, &options(&["marketing.phone"])).contains("marketing.phone"));
    let rows = export.sample.lines().count() - 1;
    assert_eq!(opted_out(&export.sample, &options(&["sale"])).len(), rows);
}

#[test]
fn selected_column_replaces_that_of_the_export() {
    let export = EXPORTS
        .iter()
        .find(|export| export.header.iter().any(|name| name == "SMS Message SID"))
        .unwrap();
    let table = open(&export.sample, &mapping(SMS, "columns = { To = 'phone' }")).unwrap();
    let columns = &table.mapping().columns;
    assert_eq!((columns.get("From"), &*columns["To"]), (None, "phone"));
}
