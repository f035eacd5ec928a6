//! Tests for extracting identifiers from valid, unusual and malformed tables.

mod bounces;
mod exports;
mod formats;
mod guards;
mod identifiers;
mod limits;
mod losses;
mod migration;
mod mistakes;
mod packed;
mod properties;
mod selection;
mod suppress;
mod times;

use proptest::{collection::vec, prelude::*};
use refrain_domain::Region;
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{
    columns::ColumnKind,
    identifiers::{by_hash, by_value},
    records::RECORD_BYTES_MAX,
    *,
};

const EMAIL: &str = "marketing.email";
const SMS: &str = "marketing.sms";

/// Confirms that a list for texts identifies people by email address.
const BY_EMAIL: &str = "columns = { email = 'email' }";

fn options(purposes: &[&str]) -> Mapping {
    Mapping { purposes: purposes.iter().map(ToString::to_string).collect(), ..Mapping::default() }
}

/// Returns a mapping for one purpose with additional settings in TOML.
fn mapping(purpose: &str, settings: &str) -> Mapping {
    Mapping::parse(&format!("purposes = ['{purpose}']\n{settings}")).unwrap()
}

fn input(text: impl AsRef<[u8]>) -> Input {
    Input::memory(text.as_ref().to_vec(), 64 << 20)
}

fn open(text: impl AsRef<[u8]>, mapping: &Mapping) -> Result<Table, TableError> {
    Table::open(input(text), mapping)
}

fn error(text: impl AsRef<[u8]>, mapping: &Mapping) -> String {
    open(text, mapping).err().expect("the file must fail").to_string()
}

/// Returns the lines of a list, and the questions that it raises.
#[track_caller]
fn examine(input: Input, mapping: &Mapping) -> (Vec<Line>, Vec<Question>) {
    let mut lines = Vec::new();
    let result = Table::open(input, mapping).and_then(|mut table| {
        while let Some(line) = table.next()? {
            lines.push(line);
        }
        Ok(())
    });
    match result {
        Ok(()) => (lines, Vec::new()),
        Err(TableError::Ambiguous(questions)) => (lines, questions),
        Err(error) => panic!("{error}"),
    }
}

/// Returns the questions about a file, each followed by the flags that answer it.
#[track_caller]
fn question(text: impl AsRef<[u8]>, mapping: &Mapping) -> String {
    let (_, questions) = examine(input(&text), mapping);
    assert!(!questions.is_empty(), "no question:\n{}", String::from_utf8_lossy(text.as_ref()));
    let describe = |question: &Question| format!("{question}\n{}\n", question.flags().join("\n"));
    questions.iter().map(describe).collect()
}

/// Builds a list from a header and rows without their first column, which holds `a@example.com`,
/// `b@example.com` and so on.
fn list(header: &str, rows: &[&str]) -> String {
    let rows = ('a'..).zip(rows).map(|(name, row)| format!("{name}@example.com,{row}\n"));
    std::iter::once(format!("email,{header}\n")).chain(rows).collect()
}

fn read_all(mut table: Table) -> Vec<Line> {
    std::iter::from_fn(|| table.next().unwrap_or_else(|error| panic!("{error}"))).collect()
}

fn read(text: &[u8], purposes: &[&str]) -> Vec<Line> {
    read_all(open(text, &options(purposes)).unwrap())
}

fn purposes_of(lines: Vec<Line>) -> Vec<String> {
    let of_row = |line| match line {
        Line::Row(_, row, _) => row.purposes.join(" "),
        _ => String::new(),
    };
    lines.into_iter().map(of_row).collect()
}

fn text_of(identifier: &Identifier) -> String {
    match &identifier.form {
        Some(Form::Value(value)) => value.clone(),
        other => format!("{other:?}"),
    }
}

/// Returns the identifiers of each imported row, separated by spaces.
#[track_caller]
fn opted_out(text: impl AsRef<[u8]>, mapping: &Mapping) -> Vec<String> {
    let table = open(&text, mapping)
        .unwrap_or_else(|error| panic!("{error}\n{}", String::from_utf8_lossy(text.as_ref())));
    let values = |line| match line {
        Line::Row(_, row, _) => {
            Some(row.identifiers.iter().map(text_of).collect::<Vec<_>>().join(" "))
        }
        _ => None,
    };
    read_all(table).into_iter().filter_map(values).collect()
}

/// Returns the first letter of each imported row.
#[track_caller]
fn initials(text: impl AsRef<[u8]>, mapping: &Mapping) -> String {
    opted_out(text, mapping).iter().map(|row| &row[..1]).collect()
}

/// Returns the identifiers that scrubbing checks in each row that it could allow.
fn scrubbed(text: impl AsRef<[u8]>, mapping: &Mapping) -> Vec<Vec<String>> {
    let mut reader = ScrubReader::open(input(text), mapping).unwrap();
    let checked = |row| match row {
        ScrubRow::Person(person) if person.identifier_error.is_none() => {
            Some(person.identifiers.iter().map(text_of).collect())
        }
        _ => None,
    };
    std::iter::from_fn(|| reader.next().unwrap()).filter_map(checked).collect()
}

/// Returns the line number and space-separated identifier values of each imported row.
fn people(text: impl AsRef<[u8]>) -> Vec<(u64, String)> {
    let summarize = |line| match line {
        Line::Row(line, row, _) => {
            let values = row.identifiers.iter().map(text_of);
            Some((line, values.collect::<Vec<_>>().join(" ")))
        }
        _ => None,
    };
    let lines = read(text.as_ref(), &["sale"]);
    lines.into_iter().filter_map(summarize).collect()
}

fn rejections(lines: &[Line]) -> Vec<(u64, &str)> {
    let is_rejected = |line: &Line| matches!(line, Line::Rejected(_));
    assert!(lines.iter().any(is_rejected));
    lines
        .iter()
        .filter_map(|line| match line {
            Line::Rejected(rejected) => Some((rejected.line, rejected.reason.as_str())),
            _ => None,
        })
        .collect()
}

#[test]
fn known_columns_are_read_in_any_order() {
    let digits = "0f".repeat(32);
    let text = format!(
        "\u{feff}# made by hand\r\n\r\npurposes, Source ,email,ID,sha256_phone\r\n\
         marketing.email;sale  sale,crm,ada@example.com,account:a:b,{digits}\r\n"
    );
    let lines = read(text.as_bytes(), &[]);
    let [Line::Row(4, row, remarks)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert!(remarks.is_empty(), "{remarks:?}");
    assert_eq!(row.purposes, ["marketing.email", "sale"]);
    assert_eq!(
        row.identifiers[..2],
        [by_value("email", "ada@example.com"), by_value("account", "a:b")]
    );
    assert_eq!(row.identifiers[2].form, Some(Form::Sha256(vec![0x0f; 32])));
    let table = open(text.as_bytes(), &options(&[])).unwrap();
    assert_eq!(table.notes().last().unwrap(), "ignored columns: Source");
}

#[test]
fn malformed_lines_do_not_affect_other_rows() {
    let long = "x".repeat(RECORD_BYTES_MAX + 10);
    let mut text = b"email,purposes\n".to_vec();
    text.extend(b"a@example.com,sale\n"); // line 2: valid
    text.extend(b"a@example.com\n"); // line 3: too few fields
    text.extend(b"Doe, Ada,b@example.com,sale\n"); // line 4: too many fields
    text.extend(b"\"c@example.com,sale\n"); // line 5: unclosed quote
    text.extend(b"\xff\xfe@,sale\n"); // line 6: invalid address
    text.extend(format!("{long}\n").into_bytes()); // line 7: too long
    text.extend(b",sale\n"); // line 8: no identifier
    text.extend(b"a@example.com,\n"); // line 9: no purpose
    text.extend(b"# ask a@example.com,sale\n"); // line 10: comment
    text.extend(b"\"d@example.com\",\"sale\""); // line 11: no line ending
    let lines = read(&text, &[]);
    let expected = [
        (3, "ROW_WITHOUT_PURPOSE"),
        (4, "ROW_WITHOUT_PURPOSE"),
        (6, "IDENTIFIER_INVALID"),
        (7, "ROW_TOO_LONG"),
        (8, "ROW_WITHOUT_IDENTIFIER"),
        (9, "ROW_WITHOUT_PURPOSE"),
    ];
    assert_eq!(rejections(&lines), expected);
    assert!(lines.contains(&Line::Remark(10, Remark::Comment)));
    let rows: Vec<_> = people(&text).into_iter().map(|person| person.0).collect();
    assert_eq!(rows, [2, 3, 4, 5, 9, 11], "rows imported with a default purpose");
}

#[test]
fn identifier_columns_are_read_and_invalid_cells_skipped() {
    for name in [
        "Email Address",
        "EmailAddress",
        "E-mail address",
        "mail",
        "channels.email.address",
        "EMAIL",
    ] {
        let text = format!(
            "{name},Phone,id\nada@example.com,+1 202 555 0101,41\nbob@example.com,n/a,42\n"
        );
        let lines = read(text.as_bytes(), &["sale"]);
        let [Line::Row(2, ada, one), Line::Row(3, bob, two)] = &lines[..] else {
            panic!("{name}: {lines:?}");
        };
        assert_eq!((ada.identifiers.len(), bob.identifiers.len()), (2, 1), "{name}");
        assert_eq!(
            (one.len(), two.len()),
            (0, 1),
            "expected a warning only for the missing phone number"
        );
    }
    let options = Mapping {
        columns: [("Kunde".to_owned(), "account".to_owned())].into(),
        ..options(&["sale"])
    };
    let lines = read_all(open(&b"Kunde;x\n41;y\n"[..], &options).unwrap());
    let [Line::Row(2, row, _)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert_eq!(row.identifiers, [by_value("account", "41")]);
    let missing = open(&b"email\na@example.com\n"[..], &options);
    assert!(missing.is_err_and(|error| error.to_string().contains("Kunde")));
}

#[test]
fn qualified_and_localized_column_names_are_recognized() {
    let address = "a@example.com,b@example.com";
    for names in [
        "E-mail 1 - Value,E-mail 2 - Value,Phone 1 - Value",
        "Billing Email,Shipping Email,Phone",
        "Work Email,Home Email,Phone",
        "Kontakt,Zweitkontakt,Phone",
    ] {
        let text = format!("{names}\n{address},+12025550101\n");
        let expected = "a@example.com b@example.com +12025550101";
        let mut found: Vec<_> = people(&text)[0].1.split(' ').map(str::to_owned).collect();
        found.sort_by_key(|value| value.starts_with('+'));
        assert_eq!(found.join(" "), expected, "{names}");
    }
    for name in [
        "Téléphone",
        "Te\u{301}le\u{301}phone",
        "Teléfono",
        "Telefono",
        "Móvil",
        "Celular",
        "Handynummer",
        "Mobilnummer",
        "Телефон",
        "Мобильный",
        "Phone (mobile)",
        "Phone No.",
        "Work Phone",
    ] {
        let text = format!("Email,{name}\na@example.com,2025550101\n");
        assert_eq!(people(&text)[0].1, "a@example.com 2025550101", "{name}");
    }
    for name in ["Phone Type", "Customer No.", "Owner Email", "Email Marketing"] {
        assert_eq!(ColumnKind::by_name(name), None, "{name}");
    }
    let with_account_manager =
        "Kunde,Betreuer\na@example.com,z@example.com\nb@example.com,z@example.com\n";
    assert_eq!(
        people(with_account_manager)[1].1,
        "b@example.com",
        "the shared account manager address must be ignored"
    );
}

#[test]
fn address_after_last_column_warns() {
    let lines =
        read(b"name,email\nAnn,a@example.com,b@example.com\nBob,c@example.com,x\n", &["sale"]);
    let [Line::Row(2, ann, remarks), Line::Row(3, _, none)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert_eq!(ann.identifiers, [by_value("email", "a@example.com")]);
    assert!(matches!(remarks[..], [Remark::UnusableIdentifier(_)]), "{remarks:?}");
    assert!(none.is_empty(), "{none:?}");
}

#[test]
fn hashes_in_email_and_phone_columns_are_recognized() {
    let text = format!("Email,Phone\n{},{}\n", "0f".repeat(32), "1A".repeat(32));
    let lines = read(text.as_bytes(), &["sale"]);
    let [Line::Row(2, row, remarks)] = &lines[..] else {
        panic!("{lines:?}");
    };
    let hashed = [("email", [0x0f; 32]), ("phone", [0x1a; 32])];
    let hashed = hashed.map(|(kind, hash)| by_hash(kind, hash));
    assert_eq!(row.identifiers, hashed);
    assert!(remarks.is_empty(), "{remarks:?}");
}

#[test]
fn addresses_exclude_surrounding_punctuation() {
    // With two email columns and no header, the identifier column is ambiguous.
    let text = b"a@example.com|b@example.com\nc@example.com|\n";
    assert!(open(&text[..], &options(&["sale"])).is_err());
    let text = b"email\n\t\"ada@example.com\"\nada@example.com)\n'ada@example.com'\n\
        <mailto:ada@example.com?subject=Stop>\n";
    let lines = read(text, &["sale"]);
    let rows = lines.iter().filter(|line| matches!(line, Line::Row(..)));
    assert_eq!(rows.count(), 4, "{lines:?}");
}

#[test]
fn address_column_without_header_name_is_inferred() {
    let text = b"sms\n+12025550101,ada@example.com\n";
    let table = open(&text[..], &options(&["sale"])).unwrap();
    assert_eq!(table.notes(), ["reading phone from `sms`, email from `column 2`"]);
}

#[test]
fn duplicate_address_in_row_is_deduplicated() {
    let text = "Email,Email 2\nada@example.com, Ada@Example.com\n";
    assert_eq!(people(text), [(2, "ada@example.com".to_owned())]);
}

#[test]
fn hash_prefixed_row_with_identifier_is_imported() {
    let text = "Name,Email\n#1001,ada@example.com\n# a remark\n";
    assert_eq!(people(text), [(2, "ada@example.com".to_owned())]);
    let lines = read(text.as_bytes(), &["sale"]);
    assert_eq!(lines[1], Line::Remark(3, Remark::Comment));
    // Spreadsheet error values are not comments.
    let lines = read(b"email,name\n#N/A,Ada\n#REF!,Bob\n", &["sale"]);
    assert_eq!(rejections(&lines).len(), 2);
}

#[test]
fn spreadsheet_wrapped_numbers_are_unwrapped() {
    let text = "phone\n\"=\"\"+12025550101\"\"\"\n'+12025550102\n";
    let numbers: Vec<_> = people(text).into_iter().map(|person| person.1).collect();
    assert_eq!(numbers, ["+12025550101", "+12025550102"]);
}

#[test]
fn invalid_identifiers_are_rejected_without_echoing_them() {
    let text = b"id,sha256_email,purposes\nsecret,,sale\n,abc,sale\n,zz,sale\n";
    let lines = read(text, &[]);
    assert_eq!(rejections(&lines).len(), 3);
    assert!(!format!("{lines:?}").contains("secret"));
}

#[test]
fn unusable_file_fails_without_echoing_contents() {
    let files: [&[u8]; 5] = [
        b"",
        b"# only a comment\n",
        b"ada@example.com,sale\n",
        b"name,town\nAda,London\n",
        b"email\n",
    ];
    for file in files {
        let Err(error) = open(file, &options(&[])) else {
            panic!("{file:?} was accepted");
        };
        assert!(!error.to_string().contains("ada@example.com"), "{error}");
    }
    let long = "x".repeat(RECORD_BYTES_MAX * 2);
    assert!(open(long.as_bytes(), &options(&[])).is_err());
}

/// Returns the number of property test cases: `full` if `TEST_ALL_CASES` is set, or else an eighth.
fn cases(full: u32) -> u32 {
    std::env::var_os("TEST_ALL_CASES").map_or(full.div_ceil(8), |_| full)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(256)))]

    #[test]
    fn every_non_empty_row_yields_one_line(
        rows in vec(
            // These letters spell no subscription status, which would raise a question.
            ("[qwz]{0,9}|#[2-9]{1,3}|\"[qwz,;\t\r\n]{1,5}\"", "[a-z]{1,5}@example\\.com|n/a|"),
            0..30
        ),
        separator in "[,;\t|]",
        end in "\n|\r|\r\n",
    ) {
        let is_non_empty = |row: &(String, String)| {
            let name = row
                .0
                .trim_matches(|c: char| c == '"' || c.is_whitespace());
            !name.is_empty() || !row.1.is_empty()
        };
        let count = rows.iter().filter(|row| is_non_empty(row)).count();
        let rows = rows.iter().map(|(name, email)| format!("{name}{separator}{email}{end}"));
        let text = format!("name{separator}email{end}{}", rows.collect::<String>());
        prop_assert_eq!(read(text.as_bytes(), &["sale"]).len(), count, "{:?}", text);
    }
}
