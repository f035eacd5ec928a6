//! Whom the rows of good, odd and broken files name.

mod choices;
mod forms;

use proptest::{collection::vec, prelude::*};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{records::RECORD_BYTES_MAX, *};

fn asked(purposes: &[&str]) -> Asked {
    Asked {
        purposes: purposes.iter().map(ToString::to_string).collect(),
        ..Asked::default()
    }
}

fn all(mut table: Table<'_>) -> Vec<Line> {
    std::iter::from_fn(|| table.next().unwrap()).collect()
}

fn read(text: &[u8], purposes: &[&str]) -> Vec<Line> {
    all(Table::open(text, asked(purposes)).unwrap())
}

/// Whom a table opts out, by line: the values of each row, separated by spaces.
fn people(text: impl AsRef<[u8]>) -> Vec<(u64, String)> {
    let of = |line| match line {
        Line::Row(line, row, _) => {
            let named = row.identifiers.into_iter().map(|it| match it.form {
                Some(Form::Value(value)) => value,
                other => format!("{other:?}"),
            });
            Some((line, named.collect::<Vec<_>>().join(" ")))
        }
        _ => None,
    };
    let lines = read(text.as_ref(), &["sale"]);
    lines.into_iter().filter_map(of).collect()
}

fn refusals(lines: &[Line]) -> Vec<(u64, &str)> {
    let refused = |it: &Line| matches!(it, Line::Refused(_));
    assert!(lines.iter().any(refused));
    lines
        .iter()
        .filter_map(|it| match it {
            Line::Refused(it) => Some((it.line, it.reason.as_str())),
            _ => None,
        })
        .collect()
}

fn value(kind: &str, value: &str) -> Identifier {
    columns::by_value(kind, value)
}

#[test]
fn all_columns_are_understood_in_any_order_and_others_ignored() {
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
        [value("email", "ada@example.com"), value("account", "a:b")]
    );
    assert_eq!(row.identifiers[2].form, Some(Form::Sha256(vec![0x0f; 32])));
    let table = Table::open(text.as_bytes(), asked(&[])).unwrap();
    assert_eq!(table.ignored(), ["Source"]);
}

#[test]
fn bad_lines_cost_themselves_and_no_person_who_can_be_told() {
    let long = "x".repeat(RECORD_BYTES_MAX + 10);
    let mut text = b"email,purposes\n".to_vec();
    text.extend(b"a@example.com,sale\n"); // 2
    text.extend(b"a@example.com\n"); // 3: too few
    text.extend(b"Doe, Ada,b@example.com,sale\n"); // 4: too many
    text.extend(b"\"c@example.com,sale\n"); // 5: an open quotation mark
    text.extend(b"\xff\xfe@,sale\n"); // 6: no address
    text.extend(format!("{long}\n").into_bytes()); // 7: too long
    text.extend(b",sale\n"); // 8: nobody
    text.extend(b"a@example.com,\n"); // 9: nothing
    text.extend(b"# a@example.com,sale\n"); // 10: a comment
    text.extend(b"\"d@example.com\",\"sale\""); // 11, and no end of line
    let lines = read(&text, &[]);
    let expected = [
        (3, "ROW_WITHOUT_PURPOSE"),
        (4, "ROW_WITHOUT_PURPOSE"),
        (6, "IDENTIFIER_INVALID"),
        (7, "ROW_TOO_LONG"),
        (8, "ROW_WITHOUT_IDENTIFIER"),
        (9, "ROW_WITHOUT_PURPOSE"),
    ];
    assert_eq!(refusals(&lines), expected);
    assert!(lines.contains(&Line::Remark(10, Remark::Comment)));
    let rows: Vec<_> = people(&text).into_iter().map(|it| it.0).collect();
    assert_eq!(rows, [2, 3, 4, 5, 9, 11], "with a purpose for all");
}

#[test]
fn every_column_that_names_the_person_is_used_and_a_bad_cell_costs_itself() {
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
        assert_eq!(
            (ada.identifiers.len(), bob.identifiers.len()),
            (2, 1),
            "{name}"
        );
        assert_eq!((one.len(), two.len()), (1, 2), "the id, and the number");
    }
    let asked = Asked {
        columns: vec![("account".to_owned(), "Kunde".to_owned())],
        ..asked(&["sale"])
    };
    let lines = all(Table::open(&b"Kunde;x\n41;y\n"[..], asked.clone()).unwrap());
    let [Line::Row(2, row, _)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert_eq!(row.identifiers, [value("account", "41")]);
    let missing = Table::open(&b"email\na@example.com\n"[..], asked);
    assert!(missing.is_err_and(|why| why.contains("Kunde")));
}

#[test]
fn each_of_the_persons_own_addresses_and_numbers_is_read() {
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
        found.sort_by_key(|it| it.starts_with('+'));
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
    for name in [
        "Phone Type",
        "Customer No.",
        "Owner Email",
        "Email Marketing",
    ] {
        assert_eq!(Holds::by_name(name), None, "{name}");
    }
    let served = "Kunde,Betreuer\na@example.com,z@example.com\nb@example.com,z@example.com\n";
    assert_eq!(people(served)[1].1, "b@example.com", "not who serves both");
}

#[test]
fn an_address_behind_the_last_column_is_remarked() {
    let lines = read(
        b"name,email\nAnn,a@example.com,b@example.com\nBob,c@example.com,x\n",
        &["sale"],
    );
    let [Line::Row(2, ann, remarks), Line::Row(3, _, none)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert_eq!(ann.identifiers, [value("email", "a@example.com")]);
    assert!(matches!(remarks[..], [Remark::Unusable(_)]), "{remarks:?}");
    assert!(none.is_empty(), "{none:?}");
}

#[test]
fn hashes_are_read_below_the_names_of_what_they_hash() {
    let text = format!("Email,Phone\n{},{}\n", "0f".repeat(32), "1A".repeat(32));
    let lines = read(text.as_bytes(), &["sale"]);
    let [Line::Row(2, row, remarks)] = &lines[..] else {
        panic!("{lines:?}");
    };
    let hashed = [("email", [0x0f; 32]), ("phone", [0x1a; 32])];
    let hashed = hashed.map(|(kind, hash)| columns::by_hash(kind, hash));
    assert_eq!(row.identifiers, hashed);
    assert!(remarks.is_empty(), "{remarks:?}");
}

#[test]
fn no_address_goes_beyond_its_field() {
    // Two columns of addresses without names: neither is known to be the one.
    let text = b"a@example.com|b@example.com\nc@example.com|\n";
    assert!(Table::open(&text[..], asked(&["sale"])).is_err());
    let text = b"email\n\t\"ada@example.com\"\nada@example.com)\n'ada@example.com'\n<mailto:ada@example.com?subject=Stop>\n";
    let lines = read(text, &["sale"]);
    let rows = lines.iter().filter(|it| matches!(it, Line::Row(..)));
    assert_eq!(rows.count(), 4, "{lines:?}");
}

#[test]
fn an_address_behind_all_names_is_in_a_column_of_its_own() {
    let text = b"sms\n+12025550101,ada@example.com\n";
    let table = Table::open(&text[..], asked(&["sale"])).unwrap();
    let used = ["phone from `sms`", "email from `column 2`"];
    assert_eq!(table.used(), used);
}

#[test]
fn who_is_named_twice_by_the_same_address_is_named_once() {
    let text = "Email,Email 2\nada@example.com, Ada@Example.com\n";
    assert_eq!(people(text), [(2, "ada@example.com".to_owned())]);
}

#[test]
fn rows_that_begin_with_a_hash_are_people_if_they_name_any() {
    let text = "Name,Email\n#1001,ada@example.com\n# a remark\n";
    assert_eq!(people(text), [(2, "ada@example.com".to_owned())]);
    let lines = read(text.as_bytes(), &["sale"]);
    assert_eq!(lines[1], Line::Remark(3, Remark::Comment));
    // The error of a formula is none.
    let lines = read(b"email,name\n#N/A,Ada\n#REF!,Bob\n", &["sale"]);
    assert_eq!(refusals(&lines).len(), 2);
}

#[test]
fn numbers_that_a_spreadsheet_wrapped_are_read() {
    let text = "phone\n\"=\"\"+12025550101\"\"\"\n'+12025550102\n";
    let numbers: Vec<_> = people(text).into_iter().map(|it| it.1).collect();
    assert_eq!(numbers, ["+12025550101", "+12025550102"]);
}

#[test]
fn bad_identifiers_are_refused_and_not_repeated() {
    let text = b"id,sha256_email,purposes\nsecret,,sale\n,abc,sale\n,zz,sale\n";
    let lines = read(text, &[]);
    assert_eq!(refusals(&lines).len(), 3);
    assert!(!format!("{lines:?}").contains("secret"));
}

#[test]
fn a_file_that_names_nobody_says_so_without_repeating_it() {
    let files: [&[u8]; 5] = [
        b"",
        b"# only a comment\n",
        b"ada@example.com,sale\n",
        b"name,town\nAda,London\n",
        b"email\n",
    ];
    for file in files {
        let Err(error) = Table::open(file, asked(&[])) else {
            panic!("{file:?} was taken");
        };
        assert!(!error.contains("ada@example.com"), "{error}");
    }
    let long = "x".repeat(RECORD_BYTES_MAX * 2);
    assert!(Table::open(long.as_bytes(), asked(&[])).is_err());
}

proptest! {
    #[test]
    fn every_row_that_holds_anything_is_sent_refused_or_remarked(
        rows in vec(("[a-z]{0,9}|#[0-9]{1,3}|\"[a-z,;\t\r\n]{1,5}\"", "[a-z]{1,5}@example\\.com|n/a|"), 0..30),
        separator in "[,;\t|]",
        end in "\n|\r|\r\n",
    ) {
        let held = |row: &(String, String)| {
            let name = row
                .0
                .trim_matches(|it: char| it == '"' || it.is_whitespace());
            !name.is_empty() || !row.1.is_empty()
        };
        let count = rows.iter().filter(|row| held(row)).count();
        let rows = rows.iter().map(|(name, email)| format!("{name}{separator}{email}{end}"));
        let text = format!("name{separator}email{end}{}", rows.collect::<String>());
        prop_assert_eq!(read(text.as_bytes(), &["sale"]).len(), count, "{:?}", text);
    }
}
