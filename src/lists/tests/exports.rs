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
                let found: Vec<_> =
                    rows.iter().zip(expected).filter(|(row, value)| row.contains(*value)).collect();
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
    let export =
        EXPORTS.iter().find(|export| export.name.starts_with("Shopify customers")).unwrap();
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

/// Renames a column in the sample of an export. In JSON, it renames the last part of the path.
fn renamed(sample: &str, column: &str, word: &str) -> String {
    if sample.starts_with(['[', '{']) {
        let field = column.rsplit('.').next().unwrap();
        return sample.replace(&format!("\"{field}\":"), &format!("\"{word}\":"));
    }
    let (header, rows) = sample.split_once('\n').unwrap();
    let names = header.split(',').map(|name| if name == column { word } else { name });
    format!("{}\n{rows}", names.collect::<Vec<_>>().join(","))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(8)))]

    #[test]
    fn renamed_deciding_column_gives_the_same_people_or_a_question(word in "[Qq][xz][a-z]{2,8}") {
        let mut faults = Vec::new();
        for export in &*EXPORTS {
            let rules = export.mapping.rules.iter().map(|rule| &rule.column);
            for column in rules.chain(export.mapping.only_if.keys()) {
                let text = renamed(&export.sample, column, &word);
                for (purpose, expected) in &export.expect {
                    let mapping = options(&[purpose]);
                    if !examine(input(&text), &mapping).1.is_empty() {
                        continue;
                    }
                    let rows = opted_out(&text, &mapping);
                    let is_expected = |(row, value): (&String, &String)| row.contains(value);
                    if rows.len() != expected.len() || !rows.iter().zip(expected).all(is_expected) {
                        faults.push(format!("{}, {column}, {purpose}: {rows:?}", export.name));
                    }
                }
            }
        }
        prop_assert!(faults.is_empty(), "{:#?}", faults);
    }
}
