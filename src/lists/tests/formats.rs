//! Tests for file formats, separators and encodings.

use super::*;

#[test]
fn accented_status_is_decoded_after_stray_byte_or_long_ascii_start() {
    let filler = "ada@example.com,actif,\n".repeat(RECORD_BYTES_MAX / 4);
    for (start, status) in [
        (&b"ada@example.com,actif,Ren\xe9\n"[..], "désabonné".as_bytes()),
        (filler.as_bytes(), b"d\xe9sabonn\xe9"),
    ] {
        let text = [start, b"bob@example.com,", status, b",\n"].concat();
        let mut records = records::Records::new(&text[..]).unwrap();
        let last = std::iter::from_fn(|| records.next().unwrap()).last().unwrap();
        assert_eq!(last.fields[1], "désabonné");
    }
}

#[test]
fn common_separators_encodings_and_titles_are_supported() {
    let ada = |line| vec![(line, "ada@example.com".to_owned())];
    let both = |line: u64| {
        vec![(line, "ada@example.com".to_owned()), (line + 1, "bob@example.com".to_owned())]
    };
    let text = "Name,E-Mail\nAda,ada@example.com\nBob,bob@example.com\n";
    for separator in [",", ";", "\t", "|"] {
        for end in ["\n", "\r", "\r\n"] {
            let text = text.replace(',', separator).replace('\n', end);
            assert_eq!(people(&text), both(2), "{text:?}");
            let utf16 = |order: fn(u16) -> [u8; 2], bom: &str| {
                let text = format!("{bom}{text}");
                text.encode_utf16().flat_map(order).collect::<Vec<u8>>()
            };
            for bom in ["", "\u{feff}"] {
                assert_eq!(people(format!("{bom}{text}")), both(2));
            }
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(people(utf16(order, "\u{feff}")), both(2));
                let message = error(utf16(order, ""), &options(&[EMAIL]));
                assert!(message.contains("UTF-16 without a byte order mark"), "{message}");
            }
        }
    }
    for (text, line) in [
        ("sep=;\nemail;name\nada@example.com;Ada\n", 3),
        ("Unsubscribed in March\n\nname;email\nAda;ada@example.com\n", 4),
        ("Everybody,,\n,,\nname,email,\nAda,ada@example.com,\n", 4),
        ("ada@example.com\n", 1),
        ("who;why\nada@example.com;spam\n", 2),
        ("email,reason\nada@example.com,\"Too many.\nPlease stop.\"\n\n", 2),
        ("reason,email\n\"a \"\"b\"\"\r\nc\",ada@example.com", 2),
    ] {
        assert_eq!(people(text), ada(line), "{text}");
    }
    let later = "reason,email\n\"a\nb\",a@example.com\nc,b@example.com";
    assert_eq!(people(later)[1].0, 4, "line breaks inside quoted fields must be counted");
}

#[test]
fn leading_data_rows_are_not_mistaken_for_titles() {
    let lines = |text: &str, country: Option<&str>| {
        let options = Mapping {
            region: country.map(|code| Region::parse(code).unwrap()),
            ..options(&["sale"])
        };
        let summarize = |line| match line {
            Line::Row(line, row, _) => (line, row.identifiers.len()),
            Line::Rejected(rejected) => (rejected.line, 0),
            Line::Remark(..) => panic!("{text}: {line:?}"),
        };
        let lines = read_all(open(text.as_bytes(), &options).unwrap());
        lines.into_iter().map(summarize).collect::<Vec<_>>()
    };
    for name in ["Rufnummer", "Wer"] {
        let text = format!("Name;{name}\nAnn;0151 12345678\nBob;+49 151 12345679\n");
        assert_eq!(lines(&text, Some("DE")), [(2, 1), (3, 1)], "{name}");
    }
    let numbers = "2025550101\n2025550102\n+12025550103\n";
    for country in [None, Some("US")] {
        assert_eq!(lines(numbers, country), [(1, 1), (2, 1), (3, 1)]);
    }
    for two in ["eve@example.com / cat@example.com", "eve@example.com, cat@example.com"] {
        let text = format!("\"{two}\"\ndan@example.com\nfay@example.com\n");
        assert_eq!(lines(&text, None), [(1, 2), (2, 1), (3, 1)], "{two}");
    }
    let unquoted = "eve@example.com,cat@example.com\ndan@example.com\nfay@example.com\n";
    assert!(question(unquoted, &options(&["sale"])).contains("`column 2`"));
    let customers = "Kunde;Wer\n1234567890;0151 12345678\n1234567891;+49 151 12345679\n";
    assert_eq!(lines(customers, Some("DE")), [(2, 1), (3, 1)]);
    let titled = "Left by 12.03.2026\n2025550101\nPhone\n+12025550102\n";
    assert_eq!(lines(titled, None), [(2, 0), (4, 1)]);
    let json = r#"[{"who":"nobody"},{"who":"ann@example.com"}]"#;
    assert_eq!(lines(json, None), [(1, 0), (2, 1)]);
}

#[test]
fn xlsx_rows_are_read() {
    let mut book = rust_xlsxwriter::Workbook::new();
    let sheet = book.add_worksheet();
    sheet.write(0, 0, "Everybody who left").unwrap();
    sheet.write_row(2, 0, ["name", "E-Mail", "Mobile", "Unsubscribed at"]).unwrap();
    sheet.write_row(3, 0, ["Ada\nExample", "ada@example.com"]).unwrap();
    sheet.write(5, 1, "bob@example.com").unwrap();
    sheet.write(5, 2, 12_025_550_101_u64).unwrap();
    let date = rust_xlsxwriter::ExcelDateTime::from_ymd(2026, 3, 2).unwrap();
    let date = date.and_hms(9, 14, 2).unwrap();
    let format = rust_xlsxwriter::Format::new().set_num_format("yyyy-mm-dd hh:mm:ss");
    sheet.write_with_format(5, 3, &date, &format).unwrap();
    book.add_worksheet();
    let bytes = book.save_to_buffer().unwrap();
    let rows = [(4, "ada@example.com".to_owned()), (6, "bob@example.com 12025550101".to_owned())];
    assert_eq!(people(&bytes), rows);
    let lines = read(&bytes, &["sale"]);
    let Some(Line::Row(6, bob, remarks)) = lines.last() else {
        panic!("{lines:?}");
    };
    assert!(bob.expressed_at.is_some());
    assert!(remarks.is_empty(), "{remarks:?}");

    book.add_worksheet().write(0, 0, "email").unwrap();
    let bytes = book.save_to_buffer().unwrap();
    assert_eq!(people(&bytes), rows, "a sheet with only a header must be skipped");
    let old = open(&b"\xd0\xcf\x11\xe0\xa1\xb1"[..], &options(&["sale"]));
    assert!(old.is_err_and(|error| error.to_string().contains(".xlsx")));
}

#[test]
fn json_objects_and_arrays_are_read() {
    let ada = |line| (line, "ada@example.com".to_owned());
    let lines = concat!(
        "{\"email\":\"ada@example.com\",\"purposes\":[\"sale\",\"sharing\"]}\n\n{\"email\":\n",
        "{\"id\":7,\"channels\":{\"email\":{\"address\":\"bob@example.com\"}}}\n"
    );
    assert_eq!(people(lines), [ada(1), (4, "bob@example.com".to_owned())]);
    let found = read(lines.as_bytes(), &["analytics"]);
    assert!(matches!(&found[0], Line::Row(1, row, _) if row.purposes == ["sale", "sharing"]));
    assert!(matches!(&found[1], Line::Rejected(rejected) if rejected.line == 3));
    let suppressed = r#"{
      "SuppressedDestinationSummaries": [
        { "EmailAddress": "ada@example.com", "Reason": "COMPLAINT", "LastUpdateTime": "2026-03-02T09:14:02Z" }
      ],
      "NextToken": "x"
    }"#;
    assert_eq!(people(suppressed), [ada(1)]);
    assert_eq!(people(r#"["ada@example.com"]"#), [ada(1)]);
    assert_eq!(
        people("[Shop] left\nemail\nada@example.com\n"),
        [ada(3)],
        "a title in brackets must not be parsed as JSON"
    );
}

#[test]
fn nested_json_arrays_lose_no_identifiers() {
    let found = |text: &str| {
        let people = people(text).into_iter();
        people.map(|person| person.1).collect::<Vec<_>>()
    };
    let ann = r#"{"id":2,"email":"ann@example.com","phone":"+12025550101",
        "addresses":[{"id":1,"phone":"+12025550199"},{"id":2,"phone":"+12025550198"}]}"#;
    let [ann] = &found(ann)[..] else {
        panic!("expected exactly one person");
    };
    let mut ann: Vec<_> = ann.split(' ').collect();
    ann.sort_unstable();
    let numbers = ["+12025550101", "+12025550198", "+12025550199"];
    assert_eq!(ann, [&numbers[..], &["ann@example.com"]].concat());

    let two =
        r#"{"bounces":[{"email":"a@example.com"}],"unsubscribes":[{"email":"b@example.com"}]}"#;
    assert_eq!(found(two), ["a@example.com", "b@example.com"]);
    let by = r#"{"user":{"email":"a@example.com"},"unsubscribes":[{"email":"b@example.com"}]}"#;
    assert_eq!(found(by), ["a@example.com", "b@example.com"]);
    let related = r#"[{"rel":"self","href":"https://example.com/lists"}]"#;
    let members = format!(
        r#"{{"_links":{related},"list_id":"x","members":[{{"id":"y","email_address":"a@example.com","_links":{related}}}]}}"#
    );
    let lines = read(members.as_bytes(), &["sale"]);
    assert!(matches!(&lines[..], [Line::Row(1, ..)]), "{lines:?}");
    assert_eq!(found(&members), ["a@example.com"]);
}

#[test]
fn non_utf8_fields_do_not_drop_rows() {
    let text =
        b"name,email\nJ\xf6rg,ada@example.com\n\xd0\x98\xd0\xb2\xd0\xb0\xd0\xbd,bob@example.com\n";
    assert_eq!(people(text).len(), 2);
    // A non-UTF-8 address is decoded too.
    let text = b"email\nj\xf6rg@example.com\n";
    assert_eq!(people(text), [(2, "j\u{f6}rg@example.com".to_owned())]);
}

#[test]
fn address_with_guessed_encoding_warns() {
    let lines = read(b"email\nj\xfcrgen@example.com\nann@example.com\n", &["sale"]);
    let [Line::Row(2, _, remarks), Line::Row(3, _, none)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert!(matches!(remarks[..], [Remark::UnusableIdentifier(_)]), "{remarks:?}");
    assert!(none.is_empty(), "{none:?}");
}

#[test]
fn unsupported_format_is_named_in_error() {
    let document = b"PK\x03\x04\x14\0mimetypeapplication/vnd.oasis.opendocument.spreadsheet";
    for (text, expected) in [
        (&b"BZh61AY&SY"[..], "compressed"),
        (b"list.csv\0\0\0\0\0\0\0\0\0\0", "tar archive"),
        (b"%PDF-1.7\n", "PDF"),
        (document, "OpenDocument"),
        (b"\xef\xbb\xbf\n<HTML><table>", "HTML or XML"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1", "legacy Excel"),
    ] {
        let message = error(text, &options(&["sale"]));
        assert!(message.contains(expected), "{message}");
    }
    let copied = "<ann@example.com>\n<bob@example.com>\n";
    assert_eq!(
        people(copied).len(),
        2,
        "addresses in angle brackets must not be mistaken for HTML"
    );
}

#[test]
fn line_at_size_limit_is_accepted() {
    let mut text = b"email,note,purposes\n".to_vec();
    let (head, tail) = (b"a@example.com,", b",sale\n");
    text.extend(head);
    text.extend(vec![b'x'; RECORD_BYTES_MAX + 1 - head.len() - tail.len()]);
    text.extend(tail);
    assert!(matches!(&read(&text, &[])[..], [Line::Row(2, ..)]));
}

#[test]
fn json_by_column_is_rejected() {
    let text = r#"{"email":{"0":"a@example.com","1":"b@example.com"},"unsub":{"0":1,"1":0}}"#;
    let mapping = options(&[EMAIL]);
    assert!(error(text, &mapping).contains("orient='records'"));
    let row = ScrubReader::open(input(text), &mapping).unwrap().next();
    assert!(row.is_err_and(|error| error.to_string().contains("orient='records'")));
}
