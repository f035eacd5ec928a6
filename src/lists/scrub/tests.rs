//! Tests that scrubbing preserves rows byte for byte and finds every identifier in a row.

use encoding_rs::{Encoding, SHIFT_JIS, WINDOWS_1251, WINDOWS_1252};
use refrain_proto::v1::{Identifier, identifier::Form as Named};

use super::*;
use crate::records::RECORD_BYTES_MAX;

fn open(text: &[u8]) -> ScrubReader {
    ScrubReader::open(Input::stream(Cursor::new(text.to_vec())), &Mapping::default()).unwrap()
}

fn rows(reader: &mut ScrubReader) -> Vec<ScrubRow> {
    std::iter::from_fn(|| reader.next().unwrap()).collect()
}

fn persons(text: &[u8]) -> Vec<Person> {
    let person = |row| match row {
        ScrubRow::Person(person) => person,
        other => panic!("{other:?}"),
    };
    rows(&mut open(text)).into_iter().map(person).collect()
}

/// Returns a row's identifier values, and whether the row has an identifier error.
fn identifier_values(person: &Person) -> (Vec<String>, bool) {
    let value = |identifier: &Identifier| match &identifier.form {
        Some(Named::Value(value)) => value.clone(),
        other => panic!("{other:?}"),
    };
    let values = person.identifiers.iter().map(value).collect();
    (values, person.identifier_error.is_some())
}

/// Encodes `text` as UTF-16 with the given byte order and its mark.
fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(order).collect()
}

/// Returns two outputs: one with every row allowed, and one with every row denied.
fn scrub_outputs(text: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let mut reader = open(text);
    let form = reader.row_format();
    let preamble = reader.preamble();
    assert_eq!(preamble.rows, []);
    let (mut allowed, mut denied) = (preamble.original, preamble.with_added_columns);
    for row in rows(&mut reader) {
        let ScrubRow::Person(person) = row else {
            panic!("{row:?}");
        };
        allowed.extend(&person.raw.bytes);
        denied.extend(form.denied(&person.raw, "WHY", "when"));
    }
    (allowed, denied)
}

#[test]
fn delimited_formats_round_trip_byte_for_byte() {
    let text = "Name,E-Mail,Note\n\
         Jörg €,a@example.com,\"two\n\
         lines, and \"\"more\"\"\"\n\
         Bob,b@example.com,=1+1";
    let annotated = "Name,E-Mail,Note,refrain_reason,refrain_decided\n\
         Jörg €,a@example.com,\"two\n\
         lines, and \"\"more\"\"\",WHY,when\n\
         Bob,b@example.com,=1+1,WHY,when";
    for separator in [",", ";", "\t", "|"] {
        for end in ["\n", "\r", "\r\n"] {
            for preamble in ["", "Customers of March\n\n"] {
                let render = |text: &str| {
                    let text = format!("{preamble}{text}").replace("lines, ", "lines ");
                    text.replace(',', separator).replace('\n', end)
                };
                let (text, annotated) = (render(text), render(annotated));
                for bom in ["", "\u{feff}"] {
                    let (text, annotated) = (format!("{bom}{text}"), format!("{bom}{annotated}"));
                    assert_eq!(
                        scrub_outputs(text.as_bytes()),
                        (text.clone().into_bytes(), annotated.clone().into_bytes()),
                        "{text:?}"
                    );
                }
                for order in [u16::to_le_bytes, u16::to_be_bytes] {
                    let (text, annotated) = (utf16(&text, order), utf16(&annotated, order));
                    assert_eq!(scrub_outputs(&text), (text, annotated));
                }
                let encoded = |text: &str| WINDOWS_1252.encode(text).0.into_owned();
                assert_eq!(scrub_outputs(&encoded(&text)), (encoded(&text), encoded(&annotated)));
            }
        }
    }
}

#[test]
fn legacy_encodings_and_mixed_line_endings_are_preserved() {
    let list = |encoding: &'static Encoding, name: &str| {
        let text = format!(
            "sep=;\r\nname;email\r{name};a@example.com\n{name};b@example.com\r\n\
             {name};c@example.com;\n"
        );
        encoding.encode(&text).0.into_owned()
    };
    for text in [list(SHIFT_JIS, "山田太郎"), list(WINDOWS_1251, "Иван")] {
        let (allowed, denied) = scrub_outputs(&text);
        assert_eq!(allowed, text);
        let ends = |line: &&[u8]| line.ends_with(b";WHY;when");
        let denied: Vec<&[u8]> = denied.split(|byte| matches!(byte, b'\r' | b'\n')).collect();
        assert_eq!(denied.iter().filter(|line| ends(line)).count(), 3);
    }
    // Includes a surrogate pair, an unpaired surrogate, and a truncated character at the end.
    let mut malformed = utf16("name,email\n\u{1f600},a@example.com\n", u16::to_le_bytes);
    malformed.extend([0x3d, 0xd8]);
    malformed.extend(",b@example.com\nx,c@example.com,".encode_utf16().flat_map(u16::to_le_bytes));
    malformed.extend([0x3d, 0xd8, 0x41]);
    assert_eq!(scrub_outputs(&malformed).0, malformed);
}

#[test]
fn added_cells_pad_short_rows_and_follow_long_rows() {
    let text = b"email,name,town\na@example.com\nb@example.com,,,\n";
    let annotated = "email,name,town,refrain_reason,refrain_decided\n\
        a@example.com,,,WHY,when\nb@example.com,,,,WHY,when\n";
    assert_eq!(String::from_utf8(scrub_outputs(text).1).unwrap(), annotated);
    let form = RowFormat::Delimited { separator: b' ', width: 1, utf_16: None };
    let row = RawRow { bytes: b"a\n".to_vec(), fields: 1 };
    assert_eq!(form.denied(&row, "b c", "d"), b"a \"b c\" d\n");
}

#[test]
fn json_lines_are_preserved_and_gain_two_fields() {
    let text = "\u{feff}{\"email\": \"a@example.com\", \"n\": 1.0 }\r\n\n\
         {\"who\":{\"email\":\"b@example.com\"}}";
    let (allowed, denied) = scrub_outputs(text.as_bytes());
    assert_eq!(allowed, text.replace("\n\n", "\n").into_bytes());
    let denied = String::from_utf8(denied).unwrap();
    let annotated = r#","refrain_reason":"WHY","refrain_decided":"when"}"#;
    let expected = format!(
        "\u{feff}{{\"email\": \"a@example.com\", \"n\": 1.0 {annotated}\r\n\
         {{\"who\":{{\"email\":\"b@example.com\"}}{annotated}"
    );
    assert_eq!(denied, expected);
}

#[test]
fn possible_identifiers_are_extracted_or_flagged() {
    for (text, expected, has_error) in [
        // Two spellings of the same address are deduplicated.
        ("email,email2\na@x.org, A@X.org\n", &["a@x.org"][..], false),
        ("email,phone\na@x.org,n/a\n", &["a@x.org"], false),
        ("email,phone\na@x.org,0171 1234567\n", &["a@x.org"], true),
        ("email,phone\nada at x.org,+4930123\n", &["+4930123"], true),
        // An `id` value without a `TYPE:` prefix is not an identifier.
        ("id,email\n4711,a@x.org\n", &["a@x.org"], false),
        ("id,email\nb@x.org,a@x.org\n", &["a@x.org", "b@x.org"], false),
        ("email,status\na@x.org,subscribed\n", &["a@x.org"], false),
        // Addresses in unrecognized columns are checked too, because the tool that sends the
        // messages might read any column.
        ("email,rep\na@x.org,b@x.org\n", &["a@x.org", "b@x.org"], false),
        ("{\"id\":7,\"phone\":\"\",\"who\":\"a@x.org\"}\n", &["a@x.org"], false),
        // A stray quotation mark makes one cell span several lines, which other parsers may read as
        // separate rows.
        (
            "email,name\na@x.org,\"Ada\nb@x.org,Bob\nc@x.org,Cara\"\n",
            &["a@x.org", "b@x.org", "c@x.org"],
            false,
        ),
        // An unquoted comma in a name shifts the later fields.
        ("name,email\nDoe, Ada,a@x.org\n", &["a@x.org"], true),
        ("email,name,phone\na@x.org,Doe,,+4930123\n", &["a@x.org", "+4930123"], false),
        ("email,name,phone\na@x.org,Doe,,0171 1234567\n", &["a@x.org"], true),
        ("email,phone\n# a@x.org,+4930123\n", &["+4930123"], true),
        (
            "{\"email\":\"a@x.org\",\"cc\":[\"b@x.org\",{\"to\":\"+4930123\"}]}\n",
            &["a@x.org", "b@x.org", "+4930123"],
            false,
        ),
    ] {
        let found = persons(text.as_bytes());
        assert_eq!(
            identifier_values(&found[0]),
            (expected.iter().map(ToString::to_string).collect(), has_error),
            "{text}"
        );
    }
}

#[test]
fn address_with_guessed_encoding_is_flagged() {
    for (text, has_error) in [
        (&b"name,email\nJ\xf6rg,jorg@example.com\n"[..], false),
        ("name,email\nJörg,jörg@example.com\n".as_bytes(), false),
        (b"name,email\nJorg,j\xf6rg@example.com\n", true),
    ] {
        assert_eq!(persons(text)[0].identifier_error.is_some(), has_error, "{text:?}");
    }
}

#[test]
fn invalid_rows_are_rejected_with_line_numbers() {
    let long = "x".repeat(RECORD_BYTES_MAX + 10);
    let table = format!(
        "email,name\n\"a@example.com,b\nnobody,\n,Ada\n{long}\n# a comment\nb@example.com,Bob\n"
    );
    let lines = format!(
        "{{\"email\":\"\"}}\n[]\n{{\"email\":\n{{\"email\":\"{long}\"}}\n\"a@example.com\"\n\
         {{\"email\":\"b@example.com\"}}\n"
    );
    for (text, reasons) in [
        // A row with an empty identifier column is rejected, even if another column contains an
        // address.
        ("email,rep\n,b@example.com\n".to_owned(), ["2 ROW_WITHOUT_IDENTIFIER"].to_vec()),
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
            ScrubRow::Rejected(rejected, _) => format!("{} {}", rejected.line, rejected.reason),
            ScrubRow::Comment => "comment".to_owned(),
            ScrubRow::Person(person) => identifier_values(person).0.concat(),
        });
        assert_eq!(found.collect::<Vec<_>>(), reasons);
    }
}

#[test]
fn preamble_lines_with_identifiers_are_omitted_from_output() {
    let text = b"Ada;0171 1234567\n# by eve@example.com\nBob;bob@example.com\n";
    let mut reader = open(text);
    let preamble = reader.preamble();
    assert_eq!((preamble.original, preamble.with_added_columns), (Vec::new(), Vec::new()));
    assert!(
        matches!(
            &preamble.rows[..],
            [ScrubRow::Rejected(rejected, _), ScrubRow::Comment] if rejected.line == 1
        ),
        "{:?}",
        preamble.rows
    );
    assert_eq!(rows(&mut reader).len(), 1);
    // A JSON line after a comment must not be mistaken for a header row, even though it contains
    // field names.
    let line = "{\"name\":\"Ada\",\"email\":\"ada@example.com\",\"phone\":\"\"}\n";
    let text = format!("# a comment\n{line}{line}");
    let mut reader = open(text.as_bytes());
    assert_eq!(reader.preamble().original, b"# a comment\n");
    let is_rejected = |row: &ScrubRow| matches!(row, ScrubRow::Rejected(..));
    assert!(rows(&mut reader).iter().all(is_rejected));
    // Dates and counts in the preamble are not identifiers.
    let text = b"Date;2026-12-22;22.12.2026 10:00\nRows;1\nwho;why\nada@example.com;spam\n";
    assert_eq!(scrub_outputs(text).0, text);
}

#[test]
fn json_document_error_suggests_jq() {
    for text in ["[{\"email\":\"a@example.com\"}]", "{\n\"email\":\"a@example.com\"\n}"] {
        let error = open(text.as_bytes()).next().unwrap_err();
        assert!(error.to_string().contains("jq"), "{error}");
    }
}

#[test]
fn columns_can_be_mapped_and_ignored() {
    let open = |text: &'static str, columns: &[(&str, &str)]| {
        let mut mapping = Mapping::default();
        for (kind, name) in columns {
            mapping.set_column(name, kind);
        }
        ScrubReader::open(Input::stream(text.as_bytes()), &mapping)
    };
    let table = "Phone,Rep,Kunde\n+4930123,rep@example.com,7\n";
    let object = "{\"Phone\":\"+4930123\",\"Rep\":\"rep@example.com\",\"Kunde\":7}\n";
    for text in [table, object] {
        let count_identifiers = |columns: &[(&str, &str)]| {
            let row = open(text, columns).unwrap().next().unwrap();
            match row {
                Some(ScrubRow::Person(person)) => person.identifiers.len(),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(count_identifiers(&[]), 2);
        assert_eq!(count_identifiers(&[("ignore", "rep")]), 1);
        assert_eq!(count_identifiers(&[("ignore", "rep"), ("account", "Kunde")]), 2);
    }
    assert!(open(table, &[("email", "Mail")]).is_err());
    let row = open(object, &[("email", "Mail")]).unwrap().next().unwrap();
    assert!(
        matches!(row, Some(ScrubRow::Rejected(rejected, _)) if rejected.reason == "ROW_WITHOUT_COLUMN")
    );
}

#[test]
fn identifiers_in_free_text_are_extracted() {
    for (cell, expected) in [
        ("bob@example.com (work)", "bob@example.com"),
        ("write to bob@example.com", "bob@example.com"),
        ("tel:+41791234567", "tel:+41791234567"),
        ("Mobile +41 79 123 45 67 (home)", "+41 79 123 45 67"),
    ] {
        let text = format!("email,note\nada@example.com,{cell}\n");
        let (identifier_values, has_error) = identifier_values(&persons(text.as_bytes())[0]);
        assert_eq!(identifier_values, ["ada@example.com", expected], "{cell}");
        assert!(!has_error, "{cell}");
    }
    for cell in ["met @ the fair", "1+1", "A+", "@ada"] {
        let text = format!("email,note\nada@example.com,{cell}\n");
        assert_eq!(identifier_values(&persons(text.as_bytes())[0]).0.len(), 1, "{cell}");
    }
}

/// Returns the first person in a list for `purpose`, and the names of the skipped columns.
fn first_person(text: &str, purpose: &str, settings: &str) -> (Person, Vec<String>) {
    let mapping = Mapping::parse(&format!("purposes = ['{purpose}']\n{settings}")).unwrap();
    let input = Input::stream(Cursor::new(text.to_owned()));
    let mut reader = ScrubReader::open(input, &mapping).unwrap();
    let Some(ScrubRow::Person(person)) = reader.next().unwrap() else {
        panic!("{text}");
    };
    let skipped = reader.unchecked_columns().iter().filter(|column| column.is_third_party);
    (person, skipped.map(|column| column.name.clone()).collect())
}

#[test]
fn third_party_column_is_skipped_and_named_unless_mapped() {
    for (text, name) in [
        ("Email,Contact Owner\na@x.org,b@x.org\n", "Contact Owner"),
        ("Guest Email,CreatedBy\na@x.org,b@x.org\n", "CreatedBy"),
        ("email,store_phone\na@x.org,+13125550142\n", "store_phone"),
        ("To,From\na@x.org,b@x.org\nc@x.org,b@x.org\n", "From"),
        (r#"{"email":"a@x.org","rep":{"email":"b@x.org"}}"#, "rep.email"),
    ] {
        let (person, skipped) = first_person(text, "marketing.email", "");
        assert_eq!(identifier_values(&person).0, ["a@x.org"], "{text}");
        assert_eq!(skipped, [name]);
        let settings = format!("columns = {{ '{name}' = 'email' }}");
        let (person, skipped) = first_person(text, "marketing.email", &settings);
        assert_eq!((person.identifiers.len(), skipped.len()), (2, 0), "{text}");
    }
}

#[test]
fn column_that_could_be_the_recipient_is_checked() {
    let (sold, _) = first_person("email,spouse_email\na@x.org,b@x.org\n", "sale", "");
    assert_eq!(sold.identifiers.len(), 2);
    for (text, purpose) in [
        ("Email,Backup\na@x.org,b@x.org\n", "email"),
        ("Email,Company Email\na@x.org,b@x.org\n", "email"),
        ("Email,Agent Notes\na@x.org,b@x.org\n", "email"),
        ("Vet Email,Owner Email\na@x.org,b@x.org\n", "email"),
        ("Personal Email,Staff Email\na@x.org,b@x.org\n", "email"),
        ("Email,Phone,Owner\n,+12025550142,b@x.org\n", "email"),
        ("Email,Owner\na@x.org,b@x.org,\n", "email"),
        ("To,From\na@x.org,b@x.org\nb@x.org,a@x.org\n", "email"),
        ("Email,Owner Phone\na@x.org,+12025550142\n", "sms"),
        ("Phone,Owner Mobile\n+12025550141,+12025550142\n", "sms"),
    ] {
        let (person, skipped) = first_person(text, &format!("marketing.{purpose}"), "");
        assert_eq!((person.identifiers.len(), skipped.len()), (2, 0), "{text}");
    }
}

#[test]
fn unreadable_phone_is_tolerated_only_beside_an_address_for_email() {
    for (cells, purpose, is_withheld) in [
        ("a@x.org,555-0142", "marketing.email", false),
        ("a@x.org,ask Kim", "marketing.email.weekly", false),
        ("a@x.org,555-0142", "marketing", true),
        ("a@x.org,555-0142", "marketing.sms.newsletter", true),
        ("a@x.org,555-0142", "sale.email", true),
        ("a@x.org;b@,555-0142", "marketing.email", true),
        ("+12025550142,555-0142", "marketing.email", true),
    ] {
        let (person, _) = first_person(&format!("email,phone\n{cells}\n"), purpose, "");
        assert!(person.has_unreadable_phone, "{cells}");
        assert_eq!(person.identifier_error.is_some(), is_withheld, "{cells} {purpose}");
    }
}

#[test]
fn country_column_is_used_without_region() {
    for text in [
        "Phone,Country\n020 7946 0142,GB\n",
        "Phone,Country/Region Name\n020 7946 0142,United Kingdom\n",
        r#"{"phone":"020 7946 0142","address":{"country_code":"GB"}}"#,
    ] {
        let (person, _) = first_person(text, "marketing.sms", "");
        let expected = (vec!["+442079460142".to_owned()], false);
        assert_eq!(identifier_values(&person), expected, "{text}");
    }
    let (person, _) = first_person("email,order,country\na@x.org,2025550142,US\n", "sale", "");
    assert_eq!(person.identifiers.len(), 1);
}
