//! What is read of a list comes out as it went in, and whoever may be named is asked about.

use encoding_rs::{Encoding, SHIFT_JIS, WINDOWS_1251, WINDOWS_1252};
use refrain_proto::v1::{Identifier, identifier::Form as Named};

use super::super::{records::RECORD_BYTES_MAX, row::Person};
use super::*;

fn open(text: &[u8]) -> People<'_> {
    let asked = Asked {
        purposes: vec!["sale".to_owned()],
        ..Asked::default()
    };
    People::open(text, asked).unwrap()
}

fn rows(people: &mut People<'_>) -> Vec<Row> {
    std::iter::from_fn(|| people.next().unwrap()).collect()
}

fn persons(text: &[u8]) -> Vec<Person> {
    let person = |row| match row {
        Row::Person(person) => person,
        other => panic!("{other:?}"),
    };
    rows(&mut open(text)).into_iter().map(person).collect()
}

/// Whom a row names, and whether that is in doubt.
fn named(person: &Person) -> (Vec<String>, bool) {
    let value = |it: &Identifier| match &it.form {
        Some(Named::Value(value)) => value.clone(),
        other => panic!("{other:?}"),
    };
    let values = person.identifiers.iter().map(value).collect();
    (values, person.doubt.is_some())
}

/// A list in UTF-16.
fn wide(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

/// The whole list as it is written if everybody may be used, and if nobody may.
fn written(text: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let mut people = open(text);
    let form = people.form();
    let above = people.above();
    assert_eq!(above.rows, []);
    let (mut allowed, mut denied) = (above.as_it_is, above.with_more);
    for row in rows(&mut people) {
        let Row::Person(person) = row else {
            panic!("{row:?}");
        };
        allowed.extend(&person.raw);
        denied.extend(form.with(&person.raw, person.fields, ["WHY", "when"]));
    }
    (allowed, denied)
}

#[test]
fn every_form_comes_out_byte_for_byte() {
    let text = "Name,E-Mail,Note\nJörg €,a@example.com,\"two\nlines, and \"\"more\"\"\"\nBob,b@example.com,=1+1";
    let more = "Name,E-Mail,Note,refrain_reason,refrain_decided\nJörg €,a@example.com,\"two\nlines, and \"\"more\"\"\",WHY,when\n\
                Bob,b@example.com,=1+1,WHY,when";
    for separator in [",", ";", "\t", "|"] {
        for end in ["\n", "\r", "\r\n"] {
            for above in ["", "Customers of March\n\n"] {
                let of = |text: &str| {
                    let text = format!("{above}{text}").replace("lines, ", "lines ");
                    text.replace(',', separator).replace('\n', end)
                };
                let (text, more) = (of(text), of(more));
                for mark in ["", "\u{feff}"] {
                    let (text, more) = (format!("{mark}{text}"), format!("{mark}{more}"));
                    assert_eq!(
                        written(text.as_bytes()),
                        (text.clone().into_bytes(), more.clone().into_bytes()),
                        "{text:?}"
                    );
                    for order in [u16::to_le_bytes, u16::to_be_bytes] {
                        let (text, more) = (wide(&text, order), wide(&more, order));
                        assert_eq!(written(&text), (text, more));
                    }
                }
                let encoded = |text: &str| WINDOWS_1252.encode(text).0.into_owned();
                assert_eq!(written(&encoded(&text)), (encoded(&text), encoded(&more)));
            }
        }
    }
}

#[test]
fn other_code_pages_and_mixed_line_ends_stay_as_they_are() {
    let list = |encoding: &'static Encoding, name: &str| {
        let text = format!(
            "sep=;\r\nname;email\r{name};a@example.com\n{name};b@example.com\r\n{name};c@example.com;\n"
        );
        encoding.encode(&text).0.into_owned()
    };
    for text in [list(SHIFT_JIS, "山田太郎"), list(WINDOWS_1251, "Иван")] {
        let (allowed, denied) = written(&text);
        assert_eq!(allowed, text);
        let ends = |it: &&[u8]| it.ends_with(b";WHY;when");
        let denied: Vec<&[u8]> = denied.split(|it| matches!(it, b'\r' | b'\n')).collect();
        assert_eq!(denied.iter().filter(|it| ends(it)).count(), 3);
    }
    // Half a pair, a character beyond the first 65,536, and half a character at the end.
    let mut odd = wide("name,email\n\u{1f600},a@example.com\n", u16::to_le_bytes);
    odd.extend([0x3d, 0xd8]);
    odd.extend(wide(",b@example.com\nx,c@example.com,", u16::to_le_bytes));
    odd.extend([0x3d, 0xd8, 0x41]);
    assert_eq!(written(&odd).0, odd);
}

#[test]
fn added_cells_stand_below_their_names_and_behind_rows_that_are_too_long() {
    let text = b"email,name,town\na@example.com\nb@example.com,,,\n";
    let more = "email,name,town,refrain_reason,refrain_decided\na@example.com,,,WHY,when\nb@example.com,,,,WHY,when\n";
    assert_eq!(String::from_utf8(written(text).1).unwrap(), more);
    let form = Form::Fields {
        separator: b' ',
        width: 1,
        utf_16: None,
    };
    assert_eq!(form.with(b"a\n", 1, ["b c", "d"]), b"a \"b c\" d\n");
}

#[test]
fn json_lines_come_out_byte_for_byte_and_get_two_fields() {
    let text = "\u{feff}{\"email\": \"a@example.com\", \"n\": 1.0 }\r\n\n{\"who\":{\"email\":\"b@example.com\"}}";
    let (allowed, denied) = written(text.as_bytes());
    assert_eq!(allowed, text.replace("\n\n", "\n").into_bytes());
    let denied = String::from_utf8(denied).unwrap();
    let more = r#","refrain_reason":"WHY","refrain_decided":"when"}"#;
    let expected = format!(
        "\u{feff}{{\"email\": \"a@example.com\", \"n\": 1.0 {more}\r\n{{\"who\":{{\"email\":\"b@example.com\"}}{more}"
    );
    assert_eq!(denied, expected);
}

#[test]
fn whoever_may_be_named_is_asked_about_or_leaves_a_doubt() {
    for (text, expected, doubt) in [
        // Written in two ways, once.
        ("email,email2\na@x.org, A@X.org\n", &["a@x.org"][..], false),
        ("email,phone\na@x.org,n/a\n", &["a@x.org"], false),
        ("email,phone\na@x.org,0171 1234567\n", &["a@x.org"], true),
        ("email,phone\nada at x.org,+4930123\n", &["+4930123"], true),
        // The number of a customer names nobody to Refrain.
        ("id,email\n4711,a@x.org\n", &["a@x.org"], false),
        (
            "id,email\nb@x.org,a@x.org\n",
            &["a@x.org", "b@x.org"],
            false,
        ),
        ("email,status\na@x.org,subscribed\n", &["a@x.org"], false),
        // Whatever a column is called, its address may be the one that is used.
        (
            "email,rep\na@x.org,b@x.org\n",
            &["a@x.org", "b@x.org"],
            false,
        ),
        (
            "{\"id\":7,\"phone\":\"\",\"who\":\"a@x.org\"}\n",
            &["a@x.org"],
            false,
        ),
        // A stray quotation mark has a cell go on over other rows, and not every program sees it so.
        (
            "email,name\na@x.org,\"Ada\nb@x.org,Bob\nc@x.org,Cara\"\n",
            &["a@x.org", "b@x.org", "c@x.org"],
            false,
        ),
        // A comma in a name moves what comes after it.
        ("name,email\nDoe, Ada,a@x.org\n", &["a@x.org"], true),
        (
            "email,name,phone\na@x.org,Doe,,+4930123\n",
            &["a@x.org", "+4930123"],
            false,
        ),
        (
            "email,name,phone\na@x.org,Doe,,0171 1234567\n",
            &["a@x.org"],
            true,
        ),
        ("email,phone\n#a@x.org,+4930123\n", &["+4930123"], true),
        (
            "{\"email\":\"a@x.org\",\"cc\":[\"b@x.org\",{\"to\":\"+4930123\"}]}\n",
            &["a@x.org", "b@x.org", "+4930123"],
            false,
        ),
    ] {
        let found = persons(text.as_bytes());
        assert_eq!(
            named(&found[0]),
            (expected.iter().map(ToString::to_string).collect(), doubt),
            "{text}"
        );
    }
}

#[test]
fn an_address_whose_letters_are_a_guess_leaves_a_doubt() {
    for (text, doubt) in [
        (&b"name,email\nJ\xf6rg,jorg@example.com\n"[..], false),
        ("name,email\nJörg,jörg@example.com\n".as_bytes(), false),
        (b"name,email\nJorg,j\xf6rg@example.com\n", true),
    ] {
        assert_eq!(persons(text)[0].doubt.is_some(), doubt, "{text:?}");
    }
}

#[test]
fn what_is_not_understood_is_refused_with_its_line() {
    let long = "x".repeat(RECORD_BYTES_MAX + 10);
    let table = format!(
        "email,name\n\"a@example.com,b\nnobody,\n,Ada\n{long}\n# a comment\nb@example.com,Bob\n"
    );
    let lines = format!(
        "{{\"email\":\"\"}}\n[]\n{{\"email\":\n{{\"email\":\"{long}\"}}\n\"a@example.com\"\n{{\"email\":\"b@example.com\"}}\n"
    );
    for (text, reasons) in [
        // The address of another doesn't make up for hers.
        (
            "email,rep\n,b@example.com\n".to_owned(),
            ["2 ROW_WITHOUT_IDENTIFIER"].to_vec(),
        ),
        (
            table,
            [
                "2 ROW_QUOTE_OPEN",
                "3 IDENTIFIER_INVALID",
                "4 ROW_WITHOUT_IDENTIFIER",
                "5 ROW_TOO_LONG",
                "comment",
                "b@example.com",
            ]
            .to_vec(),
        ),
        (
            lines,
            [
                "1 ROW_WITHOUT_IDENTIFIER",
                "2 ROW_NOT_JSON",
                "3 ROW_NOT_JSON",
                "4 ROW_TOO_LONG",
                "5 ROW_NOT_JSON",
                "b@example.com",
            ]
            .to_vec(),
        ),
    ] {
        let found = rows(&mut open(text.as_bytes()));
        let found = found.iter().map(|row| match row {
            Row::Refused(it) => format!("{} {}", it.line, it.reason),
            Row::Comment => "comment".to_owned(),
            Row::Person(it) => named(it).0.concat(),
        });
        assert_eq!(found.collect::<Vec<_>>(), reasons);
    }
}

#[test]
fn whoever_stands_above_the_first_row_is_in_no_list() {
    let text = b"Ada;0171 1234567\n# by eve@example.com\nBob;bob@example.com\n";
    let mut people = open(text);
    let above = people.above();
    assert_eq!((above.as_it_is, above.with_more), (Vec::new(), Vec::new()));
    assert!(
        matches!(&above.rows[..], [Row::Refused(it), Row::Comment] if it.line == 1),
        "{:?}",
        above.rows
    );
    assert_eq!(rows(&mut people).len(), 1);
    // It is no header either, although it says what it holds.
    let line = "{\"name\":\"Ada\",\"email\":\"ada@example.com\",\"phone\":\"\"}\n";
    let text = format!("# a comment\n{line}{line}");
    let mut people = open(text.as_bytes());
    assert_eq!(people.above().as_it_is, b"# a comment\n");
    let refused = |it: &Row| matches!(it, Row::Refused(_));
    assert!(rows(&mut people).iter().all(refused));
    // Dates and counts name nobody.
    let text = b"Date;2026-12-22;22.12.2026 10:00\nRows;1\nwho;why\nada@example.com;spam\n";
    assert_eq!(written(text).0, text);
}

#[test]
fn one_json_document_says_how_to_make_lines_of_it() {
    for text in [
        "[{\"email\":\"a@example.com\"}]",
        "{\n\"email\":\"a@example.com\"\n}",
    ] {
        let error = open(text.as_bytes()).next().unwrap_err();
        assert!(error.to_string().contains("jq"), "{error}");
    }
}

#[test]
fn columns_can_be_named_and_left_out() {
    let open = |text: &'static str, columns: &[(&str, &str)]| {
        let columns = columns.iter();
        let columns = columns.map(|(holds, name)| ((*holds).to_owned(), (*name).to_owned()));
        let asked = Asked {
            purposes: vec!["sale".to_owned()],
            columns: columns.collect(),
            ..Asked::default()
        };
        People::open(text.as_bytes(), asked)
    };
    let table = "Phone,Rep,Kunde\n+4930123,rep@example.com,7\n";
    let object = "{\"Phone\":\"+4930123\",\"Rep\":\"rep@example.com\",\"Kunde\":7}\n";
    for text in [table, object] {
        let of = |columns: &[(&str, &str)]| {
            let row = open(text, columns).unwrap().next().unwrap();
            match row {
                Some(Row::Person(person)) => person.identifiers.len(),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(of(&[]), 2);
        assert_eq!(of(&[("ignore", "rep")]), 1);
        assert_eq!(of(&[("ignore", "rep"), ("account", "Kunde")]), 2);
    }
    assert!(open(table, &[("email", "Mail")]).is_err());
    let row = open(object, &[("email", "Mail")]).unwrap().next().unwrap();
    assert!(matches!(row, Some(Row::Refused(it)) if it.reason == "ROW_WITHOUT_COLUMN"));
}

#[test]
fn whoever_is_named_among_other_words_is_asked_about() {
    for (cell, who) in [
        ("bob@example.com (work)", "bob@example.com"),
        ("write to bob@example.com", "bob@example.com"),
        ("tel:+41791234567", "tel:+41791234567"),
        ("Mobile +41 79 123 45 67 (home)", "+41 79 123 45 67"),
    ] {
        let text = format!("email,note\nada@example.com,{cell}\n");
        let (named, in_doubt) = named(&persons(text.as_bytes())[0]);
        assert_eq!(named, ["ada@example.com", who], "{cell}");
        assert!(!in_doubt, "{cell}");
    }
    for cell in ["met @ the fair", "1+1", "A+", "@ada"] {
        let text = format!("email,note\nada@example.com,{cell}\n");
        assert_eq!(named(&persons(text.as_bytes())[0]).0.len(), 1, "{cell}");
    }
}
