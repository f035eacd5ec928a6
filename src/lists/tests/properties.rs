//! Properties that hold for any list.

use std::collections::BTreeSet;

use proptest::sample::{select, subsequence};

use super::*;

/// A column name and the values that its cells are drawn from. `{}` is the row's number.
type Column = (&'static str, &'static [&'static str]);

const IDENTIFIERS: &[Column] = &[
    (
        "Email",
        &[
            "p{}@example.com",
            "p{}@example.com; q{}@example.org",
            "#{}@example.com",
            "",
            "noemail@example.com",
        ],
    ),
    (
        "Phone",
        &[
            "+120255501{}",
            "(202) 555-01{}",
            "0491 570 1{}",
            "1.20255501{}E10",
            "1.2E+10",
            "000-000-0000",
            "",
        ],
    ),
    ("Who", &["w{}@example.com", "w{}@example.com", ""]),
];

const OTHERS: &[Column] = &[
    ("Status", &["subscribed", "unsubscribed", "cleaned", "Active", ""]),
    ("Email Status", &["Active", "Active", "Unsubscribed", "paused"]),
    ("Accepts SMS Marketing", &["yes", "no", ""]),
    ("Do Not Email", &["1", "0", ""]),
    ("consent", &["yes", "yes", "no"]),
    ("event", &["delivered", "unsubscribe", "bounce"]),
    ("unsubscribed_at", &["2026-03-02", "13/01/2026", "02/03/2026", ""]),
    ("Country", &["US", "AU", ""]),
];

const UNRELATED: &[Column] = &[
    ("Financial Status", &["paid", "cancelled", "pending"]),
    ("Comment", &["too many emails", "", "moved away"]),
    ("id", &["{}"]),
    ("Order number", &["55501234{}"]),
    ("Accepted terms", &["yes", "no"]),
    ("Account owner", &["rep@example.org"]),
    ("created_at", &["01/02/2020"]),
];

const ROWS: usize = 24;

/// A list as columns of cells, each starting with the column's name.
type Columns = Vec<Vec<String>>;

fn cells((name, values): Column) -> impl Strategy<Value = Vec<String>> {
    // Drawing from a subset makes uniform columns likely.
    let values =
        subsequence(values, 1..=values.len()).prop_flat_map(|values| vec(select(values), ROWS));
    values.prop_map(move |values| {
        let cells =
            (10..).zip(values).map(|(row, value): (u32, _)| value.replace("{}", &row.to_string()));
        std::iter::once(name.to_owned()).chain(cells).collect()
    })
}

fn list() -> impl Strategy<Value = Columns> {
    let columns = (subsequence(IDENTIFIERS, 1..=3), subsequence(OTHERS, 0..=3));
    columns.prop_flat_map(|(identifiers, others)| {
        identifiers
            .into_iter()
            .chain(others)
            .chain([("Name", &["Ann", "Bob"][..])])
            .map(cells)
            .collect::<Vec<_>>()
    })
}

fn settings() -> impl Strategy<Value = Mapping> {
    let purposes = select(&[EMAIL, SMS, "marketing", "sale"][..]);
    (purposes, select(&["", "region = 'US'"][..]))
        .prop_map(|(purpose, region)| mapping(purpose, region))
}

/// Returns whether a scrub checks an imported identifier, or counts it as unreadable for email.
fn accounts_for(
    person: &Person,
    imported: &refrain_proto::v1::Identifier,
    mapping: &Mapping,
) -> bool {
    // An opt-out without a country matches every number with the same last ten digits.
    let matches_suffix = |suffix: String| {
        let mut checked = person.identifiers.iter().map(text_of);
        checked.any(|number| number.ends_with(&suffix))
            || (person.has_unreadable_phone && mapping.purposes == [EMAIL])
    };
    person.identifiers.contains(imported)
        || refrain_domain::national_suffix(&text_of(imported)).is_some_and(matches_suffix)
}

fn render(columns: &Columns, rows: impl IntoIterator<Item = usize>) -> String {
    let line = |row: usize| {
        columns.iter().map(|column| format!("\"{}\"", column[row])).collect::<Vec<_>>().join(",")
            + "\n"
    };
    std::iter::once(0).chain(rows).map(line).collect()
}

/// Returns each identifier and purpose that is opted out, or `None` if the import does not succeed.
fn outcome(text: &str, mapping: &Mapping) -> Option<BTreeSet<(String, String)>> {
    let mut found = BTreeSet::new();
    let mut table = open(text, mapping).ok()?;
    while let Some(line) = table.next().ok()? {
        if let Line::Row(_, row, _) = line {
            for identifier in &row.identifiers {
                found.extend(
                    row.purposes.iter().map(|purpose| (text_of(identifier), purpose.clone())),
                );
            }
        }
    }
    Some(found)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(256)))]

    #[test]
    fn order_of_rows_and_columns_does_not_matter(
        (columns, shuffled) in list().prop_flat_map(|columns| (Just(columns.clone()), Just(columns).prop_shuffle())),
        rows in Just((1..=ROWS).collect::<Vec<_>>()).prop_shuffle(),
        mapping in settings(),
    ) {
        let (text, other) = (render(&columns, 1..=ROWS), render(&shuffled, rows));
        prop_assert_eq!(outcome(&text, &mapping), outcome(&other, &mapping), "{}\n{}", text, other);
    }

    #[test]
    fn unrelated_column_does_not_matter(
        mut columns in list(),
        unrelated in select(UNRELATED).prop_flat_map(cells),
        position in 0..4_usize,
        mapping in settings(),
    ) {
        let before = outcome(&render(&columns, 1..=ROWS), &mapping);
        // In a list without people, the added column is the only candidate.
        prop_assume!(columns[0][0] != "Who" || columns[0].iter().any(|cell| cell.contains('@')));
        // Beside an empty phone column, ten-digit numbers raise a question.
        let is_empty_phone = |column: &Vec<String>| column.concat() == "Phone";
        prop_assume!(unrelated[0] != "Order number" || !columns.iter().any(is_empty_phone));
        columns.insert(position.min(columns.len()), unrelated);
        let text = render(&columns, 1..=ROWS);
        prop_assert_eq!(before, outcome(&text, &mapping), "{}", text);
    }

    #[test]
    fn scrub_allows_no_row_that_was_imported(columns in list(), mut mapping in settings()) {
        let text = render(&columns, 1..=ROWS);
        mapping.all_rows = true;
        let (Ok(_), Ok(mut reader)) = (open(&text, &mapping), ScrubReader::open(input(&text), &mapping)) else {
            return Ok(());
        };
        let checked: Vec<ScrubRow> = std::iter::from_fn(|| reader.next().unwrap()).collect();
        for line in examine(input(&text), &mapping).0 {
            let Line::Row(line, row, _) = line else { continue };
            let is_allowed = |checked: &ScrubRow| {
                matches!(checked, ScrubRow::Person(person) if person.line == line
                    && person.identifier_error.is_none()
                    && !row.identifiers.iter().all(|identifier| accounts_for(person, identifier, &mapping)))
            };
            prop_assert!(!checked.iter().any(is_allowed), "line {}: {}", line, text);
        }
    }

    #[test]
    fn saved_mapping_gives_the_same_result(columns in list(), mapping in settings()) {
        let text = render(&columns, 1..=ROWS);
        if outcome(&text, &mapping).is_some() {
            let table = open(&text, &mapping).unwrap();
            let saved = Mapping::parse(&table.mapping().to_string()).unwrap();
            prop_assert_eq!(outcome(&text, &mapping), outcome(&text, &saved), "{}\n{}", text, saved);
        }
    }
}
