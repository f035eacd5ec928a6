//! Tests for the limits on the work that one file can cause. The large inputs take minutes if a
//! step is quadratic.

use std::fmt::Write as _;

use super::{
    packed::{gzip, zip},
    *,
};

const TOO_LARGE: &str = "expands to more than 1 MiB";

fn error_within(file: Vec<u8>, limit: usize) -> String {
    let table = Table::open(Input::memory(file, limit), &options(&[EMAIL]));
    table.err().expect("the file must fail").to_string()
}

fn joined(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// Returns a workbook in the directory `media`, all of whose sheets refer to one part.
fn workbook(sheets: usize, rows: &str, strings: &str) -> Vec<u8> {
    let link = |kind: &str, target: &str| {
        format!(
            r#"<Relationships><Relationship Id="r" Type="x/relationships/{kind}" Target="{target}"/>
            </Relationships>"#
        )
    };
    let mut book = "<workbook><sheets>".to_owned();
    for number in 0..sheets {
        write!(book, r#"<sheet name="s{number}" r:id="r"/>"#).unwrap();
    }
    let parts = [
        ("[Content_Types].xml", "<Types/>".to_owned()),
        ("_rels/.rels", link("officeDocument", "media/workbook.xml")),
        ("media/workbook.xml", book + "</sheets></workbook>"),
        ("media/_rels/workbook.xml.rels", link("worksheet", "a.png")),
        ("media/a.png", format!("<worksheet><sheetData>{rows}</sheetData></worksheet>")),
        ("media/sharedStrings.xml", format!("<sst>{strings}</sst>")),
    ];
    zip(&parts.each_ref().map(|(name, text)| (*name, text.as_bytes())))
}

const ROW: &str = r#"<row><c t="inlineStr"><is><t>a@example.com</t></is></c></row>"#;

#[test]
fn parts_and_nested_archives_share_one_budget() {
    let (list, filler) = (&b"email\na@example.com\n"[..], vec![b'x'; 600 << 10]);
    let packed = zip(&[("c.csv", &filler)]);
    for other in [&filler, &packed, &gzip(&packed)] {
        let file = zip(&[("list.csv", list), ("a.csv", other), ("b.csv", other)]);
        assert!(error_within(file, 1 << 20).contains(TOO_LARGE));
    }
    // A compressed list is read several times, but counts once.
    let file = gzip(&[list, &filler].concat());
    let table = Table::open(Input::memory(file, 1 << 20), &options(&[EMAIL]));
    assert_eq!(read_all(table.unwrap()).len(), 2);
}

#[test]
fn workbook_limits_do_not_depend_on_part_names() {
    let options = options(&[EMAIL]);
    assert_eq!(initials(workbook(1, ROW, ""), &options), "a");
    assert!(error(workbook(2, ROW, ""), &options).contains("refer to the same part"));
    assert!(question(workbook(300, ROW, ""), &options).contains("--sheet s0"));
    let long = format!("<si><t>{}</t></si>", "x".repeat(2 << 20));
    let runs = format!("<c><is>{}</is></c>", "<r><t>x</t></r>".repeat(100_000));
    for file in [workbook(1, ROW, &long), workbook(1, &runs, "")] {
        assert!(error(file, &options).contains("a cell or row expands"));
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn repeated_shared_string_cannot_multiply_the_size() {
    let string = format!("<si><t>{}</t></si>", "x".repeat(30_000));
    let rows = r#"<row><c t="s"><v>0</v></c></row>"#.repeat(5_000);
    let error = error_within(workbook(1, &rows, &string), 1 << 30);
    assert!(error.contains("more than 64 times"), "{error}");
}

#[test]
fn cancellation_stops_every_stage() {
    let (cancellation, options) = (Cancellation::default(), options(&[EMAIL]));
    let input = |file: &[u8]| input(file).with_cancellation(&cancellation);
    let list = b"email\na@example.com\n";
    let mut table = Table::open(input(list), &options).unwrap();
    let mut scrub = ScrubReader::open(input(list), &options).unwrap();
    cancellation.cancel();
    assert!(table.next().is_err() && scrub.next().is_err());
    for file in [list.to_vec(), gzip(list), workbook(1, ROW, "")] {
        let error = Table::open(input(&file), &options).err().unwrap();
        assert!(error.to_string().contains("canceled"), "{error}");
    }
}

#[test]
fn json_with_long_keys_or_many_fields_is_bounded() {
    let options = options(&[EMAIL]);
    let fields = joined(20_000, |n| format!(r#""f{n}":"v""#));
    let key = "k".repeat(1 << 20);
    let long_key = format!(r#"{{"email":"a@example.com","{key}":{{{fields}}}}}"#);
    assert_eq!(initials(long_key, &options), "a");
    let wide = format!(r#"[{{"email":"a@example.com",{fields}}}]"#);
    assert!(error(wide, &options).contains("distinct fields"));

    let (key, items) = ("k".repeat(30_000), joined(10_000, |_| "1".to_owned()));
    let line = format!(r#"{{"email":"a@example.com","{key}":[{items}]}}"#);
    let row = ScrubReader::open(input(line), &options).unwrap().next();
    assert!(matches!(row, Ok(Some(ScrubRow::Rejected(..)))));
}

#[test]
fn json_outside_the_lists_is_limited_as_a_whole() {
    let people = joined(100, |n| format!(r#"{{"email":"p{n}@example.com"}}"#));
    let text = "x".repeat(1 << 20);
    let members = joined(5, |n| format!(r#""note{n}":"{text}","bounces":[{people}]"#));
    assert!(error(format!("{{{members}}}"), &options(&[EMAIL])).contains("over 4 MiB"));
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn wide_header_does_not_slow_down_short_rows() {
    let rows = "a@example.com\n".repeat(10_000);
    let list = format!("email{}\n{rows}", ",x".repeat(16_000));
    assert_eq!(read(list.as_bytes(), &[EMAIL]).len(), 10_000);
}

#[test]
fn too_many_columns_or_rules_are_rejected() {
    let header = |name: &str, count| {
        let names = joined(count, |n| format!("{name}{n}"));
        format!("email,{names}\na@example.com,{}\n", "yes,".repeat(count))
    };
    let options = options(&[EMAIL]);
    assert!(error(format!("email{}\n", ",".repeat(20_000)), &options).contains("16,384 columns"));
    assert!(error(header("phone", 1_100), &options).contains("1024 typed columns"));
    assert!(error(header("optout", 1_100), &options).contains("1024 rules"));
    let rules = mapping(EMAIL, &"[[rule]]\ncolumn = 'email'\n".repeat(1_100));
    assert!(error("email\n", &rules).contains("1024 rules"));
    let comment = format!("#{}", "x".repeat(1 << 20));
    assert!(Mapping::parse(&comment).unwrap_err().contains("1 MiB"));
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn crowded_cells_are_bounded() {
    let addresses = joined(3_000, |n| format!("p{n}@example.com"));
    let purposes = joined(5_000, |n| format!("p{n}")).replace(',', " ");
    let (digits, words) = ("1 ".repeat(30_000), "a ".repeat(20_000));
    let list = format!(
        "email,phone,purposes,{words}\n\"{addresses}\",,\na@example.com,,{purposes}\n,{digits},\n"
    );
    let lines = read(list.as_bytes(), &[EMAIL]);
    assert!(matches!(&lines[0], Line::Row(_, row, _) if row.identifiers.len() == 17));
    assert!(matches!(&lines[1], Line::Rejected(row) if row.reason == "TOO_MANY_PURPOSES"));
    assert!(matches!(&lines[2], Line::Rejected(row) if row.reason == "IDENTIFIER_INVALID"));
}

#[test]
fn chain_of_stray_quotes_is_not_rescanned_for_each_line() {
    let list = format!("email\na@example.com\n{}", "a\",\"b\n".repeat(15_000));
    assert_eq!(read(list.as_bytes(), &[EMAIL]).len(), 15_001);
}
