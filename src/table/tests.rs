//! The CSV reader against good, odd and broken files.

use crate::proto::v1::{Identifier, identifier::Form};

use proptest::{collection::vec, prelude::*};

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
fn tables_come_in_every_form_that_programs_save() {
    let ada = |line| vec![(line, "ada@example.com".to_owned())];
    let both = |line: u64| {
        vec![
            (line, "ada@example.com".to_owned()),
            (line + 1, "bob@example.com".to_owned()),
        ]
    };
    let text = "Name,E-Mail\nAda,ada@example.com\nBob,bob@example.com\n";
    for separator in [",", ";", "\t", "|"] {
        for end in ["\n", "\r", "\r\n"] {
            let text = text.replace(',', separator).replace('\n', end);
            assert_eq!(people(&text), both(2), "{text:?}");
            let wide = |order: fn(u16) -> [u8; 2], mark: &str| {
                let text = format!("{mark}{text}");
                text.encode_utf16().flat_map(order).collect::<Vec<u8>>()
            };
            for mark in ["", "\u{feff}"] {
                assert_eq!(people(format!("{mark}{text}")), both(2));
                assert_eq!(people(wide(u16::to_le_bytes, mark)), both(2));
                assert_eq!(people(wide(u16::to_be_bytes, mark)), both(2));
            }
        }
    }
    for (text, line) in [
        ("sep=;\nemail;name\nada@example.com;Ada\n", 3),
        (
            "Unsubscribed in March\n\nname;email\nAda;ada@example.com\n",
            4,
        ),
        ("Everybody,,\n,,\nname,email,\nAda,ada@example.com,\n", 4),
        ("ada@example.com\n", 1),
        ("who;why\nada@example.com;spam\n", 2),
        (
            "email,reason\nada@example.com,\"Too many.\nPlease stop.\"\n\n",
            2,
        ),
        ("reason,email\n\"a \"\"b\"\"\r\nc\",ada@example.com", 2),
    ] {
        assert_eq!(people(text), ada(line), "{text}");
    }
    let later = "reason,email\n\"a\nb\",a@example.com\nc,b@example.com";
    assert_eq!(people(later)[1].0, 4, "lines are counted within fields too");
}

#[test]
fn no_row_at_the_top_is_taken_for_a_title() {
    let lines = |text: &str, country: Option<&str>| {
        let asked = Asked {
            country: country.map(|it| Region::parse(it).unwrap()),
            ..asked(&["sale"])
        };
        let of = |line| match line {
            Line::Row(line, row, _) => (line, row.identifiers.len()),
            Line::Refused(it) => (it.line, 0),
            Line::Remark(..) => panic!("{text}: {line:?}"),
        };
        let lines = all(Table::open(text.as_bytes(), asked).unwrap());
        lines.into_iter().map(of).collect::<Vec<_>>()
    };
    for name in ["Rufnummer", "Wer"] {
        let text = format!("Name;{name}\nAnn;0151 12345678\nBob;+49 151 12345679\n");
        assert_eq!(lines(&text, Some("DE")), [(2, 1), (3, 1)], "{name}");
    }
    let numbers = "2025550101\n2025550102\n+12025550103\n";
    for country in [None, Some("US")] {
        assert_eq!(lines(numbers, country), [(1, 1), (2, 1), (3, 1)]);
    }
    for two in [
        "eve@example.com / cat@example.com",
        "eve@example.com,cat@example.com",
    ] {
        let text = format!("{two}\ndan@example.com\nfay@example.com\n");
        assert_eq!(lines(&text, None), [(1, 0), (2, 1), (3, 1)], "{two}");
    }
    let customers = "Kunde;Wer\n1234567890;0151 12345678\n1234567891;+49 151 12345679\n";
    assert_eq!(lines(customers, Some("DE")), [(2, 1), (3, 1)]);
    let titled = "Left by 12.03.2026\n2025550101\nPhone\n+12025550102\n";
    assert_eq!(lines(titled, None), [(2, 0), (4, 1)]);
    let json = r#"[{"who":"nobody"},{"who":"ann@example.com"}]"#;
    assert_eq!(lines(json, None), [(2, 1)]);
}

#[test]
fn a_spreadsheet_is_read_by_its_rows() {
    let mut book = rust_xlsxwriter::Workbook::new();
    let sheet = book.add_worksheet();
    sheet.write(0, 0, "Everybody who left").unwrap();
    sheet
        .write_row(2, 0, ["name", "E-Mail", "Mobile", "Unsubscribed at"])
        .unwrap();
    sheet
        .write_row(3, 0, ["Ada\nExample", "ada@example.com"])
        .unwrap();
    sheet.write(5, 1, "bob@example.com").unwrap();
    sheet.write(5, 2, 12_025_550_101_u64).unwrap();
    let date = rust_xlsxwriter::ExcelDateTime::from_ymd(2026, 3, 2).unwrap();
    let date = date.and_hms(9, 14, 2).unwrap();
    let format = rust_xlsxwriter::Format::new().set_num_format("yyyy-mm-dd hh:mm:ss");
    sheet.write_with_format(5, 3, &date, &format).unwrap();
    book.add_worksheet();
    let bytes = book.save_to_buffer().unwrap();
    let rows = [
        (4, "ada@example.com".to_owned()),
        (6, "bob@example.com 12025550101".to_owned()),
    ];
    assert_eq!(people(&bytes), rows);
    let lines = read(&bytes, &["sale"]);
    let Some(Line::Row(6, bob, remarks)) = lines.last() else {
        panic!("{lines:?}");
    };
    assert!(bob.expressed_at.is_some());
    assert!(remarks.is_empty(), "{remarks:?}");

    book.add_worksheet().write(0, 0, "email").unwrap();
    let bytes = book.save_to_buffer().unwrap();
    let several = Table::open(&bytes[..], asked(&["sale"]));
    assert!(several.is_err_and(|why| why.contains("several of its sheets")));
    let old = Table::open(&b"\xd0\xcf\x11\xe0\xa1\xb1"[..], asked(&["sale"]));
    assert!(old.is_err_and(|why| why.contains(".xlsx")));
}

#[test]
fn json_is_read_by_its_values() {
    let ada = |line| (line, "ada@example.com".to_owned());
    let lines = concat!(
        "{\"email\":\"ada@example.com\",\"purposes\":[\"sale\",\"sharing\"]}\n\n{\"email\":\n",
        "{\"id\":7,\"channels\":{\"email\":{\"address\":\"bob@example.com\"}}}\n"
    );
    assert_eq!(people(lines), [ada(1), (4, "bob@example.com".to_owned())]);
    let found = read(lines.as_bytes(), &["analytics"]);
    assert!(matches!(&found[0], Line::Row(1, row, _) if row.purposes == ["sale", "sharing"]));
    assert!(matches!(&found[1], Line::Refused(refused) if refused.line == 3));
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
        "a title"
    );
}

#[test]
fn lists_within_an_object_replace_nobody() {
    let found = |text: &str| {
        let people = people(text).into_iter();
        people.map(|it| it.1).collect::<Vec<_>>()
    };
    let ann = r#"{"id":2,"email":"ann@example.com","phone":"+12025550101",
        "addresses":[{"id":1,"phone":"+12025550199"},{"id":2,"phone":"+12025550198"}]}"#;
    let [ann] = &found(ann)[..] else {
        panic!("not one person");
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
fn a_name_in_another_encoding_costs_nobody() {
    let text =
        b"name,email\nJ\xf6rg,ada@example.com\n\xd0\x98\xd0\xb2\xd0\xb0\xd0\xbd,bob@example.com\n";
    assert_eq!(people(text).len(), 2);
    // The address itself too.
    let text = b"email\nj\xf6rg@example.com\n";
    assert_eq!(people(text), [(2, "j\u{f6}rg@example.com".to_owned())]);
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
fn an_address_whose_letters_are_a_guess_is_remarked() {
    let lines = read(
        b"email\nj\xfcrgen@example.com\nann@example.com\n",
        &["sale"],
    );
    let [Line::Row(2, _, remarks), Line::Row(3, _, none)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert!(matches!(remarks[..], [Remark::Unusable(_)]), "{remarks:?}");
    assert!(none.is_empty(), "{none:?}");
}

#[test]
fn files_that_are_no_tables_are_refused_by_what_they_are() {
    let document = b"PK\x03\x04\x14\0mimetypeapplication/vnd.oasis.opendocument.spreadsheet";
    for (text, wanted) in [
        (&b"\x1f\x8b\x08\0\0\0\0\0"[..], "compressed"),
        (b"%PDF-1.7\n", "PDF"),
        (document, "OpenDocument"),
        (b"\xef\xbb\xbf\n<HTML><table>", "web page"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1", "old form"),
    ] {
        let refused = Table::open(text, asked(&["sale"])).err().unwrap();
        assert!(refused.contains(wanted), "{refused}");
    }
    let copied = "<ann@example.com>\n<bob@example.com>\n";
    assert_eq!(people(copied).len(), 2, "addresses as they are copied");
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
fn whom_the_table_calls_subscribed_is_skipped_unless_it_says_otherwise_too() {
    for (text, left) in [
        (
            "email,status\na@example.com,unsubscribed\nb@example.com,subscribed\nc@example.com,\n",
            "ac",
        ),
        (
            "email,Accepts Marketing\na@example.com,no\nb@example.com,yes\nc@example.com,\n",
            "ac",
        ),
        (
            "email,unsubscribed\na@example.com,2026-03-02\nb@example.com,false\nc@example.com,\n",
            "ac",
        ),
        (
            "Email,Portal Unsubscribe,Invitations\na@example.com,TRUE,\nb@example.com,,TRUE\n",
            "a",
        ),
        (
            "email,Email Marketing Consent\na@example.com,UNSUBSCRIBED\nb@example.com,SUBSCRIBED\nc@example.com,NEVER_SUBSCRIBED\n",
            "ac",
        ),
        (
            "email,status,optout\na@example.com,subscribed,true\nb@example.com,subscribed,no\n",
            "a",
        ),
    ] {
        let found: String = people(text).iter().map(|it| &it.1[..1]).collect();
        assert_eq!(found, left, "{text}");
        let everybody = Asked {
            all_rows: true,
            ..asked(&["sale"])
        };
        let rows = all(Table::open(text.as_bytes(), everybody).unwrap());
        assert_eq!(rows.len(), text.lines().count() - 1);
        assert!(rows.iter().all(|it| matches!(it, Line::Row(..))));
    }
}

#[test]
fn subscribed_counts_only_where_it_is_about_the_purpose_now() {
    let left = |text: &str, purpose: &str| {
        let rows = read(text.as_bytes(), &[purpose]);
        let of = |it: &Line| match it {
            Line::Row(..) => true,
            Line::Remark(_, Remark::Subscribed) => false,
            other => panic!("{text}: {other:?}"),
        };
        rows.iter().map(of).collect::<Vec<_>>()
    };
    for (names, cells) in [
        (
            "Suppression Reason,Email Marketing Consent",
            "HARD_BOUNCE,SUBSCRIBED",
        ),
        ("previous_status,reason", "subscribed,unsubscribe link"),
        ("UNSUB_TIME,TAGS", "2026-03-02 09:14:02,subscribed"),
        ("UNSUB_TIME,Status", "2026-03-02 09:14:02,subscribed"),
        ("TAGS,x", "subscribed,"),
        ("Status,x", "Active,"),
    ] {
        let text = format!("email,{names}\na@example.com,{cells}\n");
        assert_eq!(left(&text, "marketing"), [true], "{text}");
    }
    for (names, cells) in [
        ("Opt-Out", "FALSCH"),
        ("Opt-Out", "Nein"),
        ("Opt-Out", "Non"),
        ("Subscriber Key,Status", "7,Active"),
        ("subscribed_to_emails", "true"),
        ("UnsubscribeAll", "false"),
        ("SMS Marketing Consent,Suppression Reason", "SUBSCRIBED,"),
    ] {
        let text = format!("email,{names}\na@example.com,{cells}\n");
        assert_eq!(left(&text, "marketing"), [false], "{text}");
    }
    let salesforce = "email,Status\na@example.com,Active\nb@example.com,Unsubscribed\n";
    assert_eq!(left(salesforce, "marketing"), [false, true]);
    let shop = "Email,Accepts Email Marketing,Accepts SMS Marketing\n\
                a@example.com,yes,no\nb@example.com,no,yes\nc@example.com,yes,yes\n";
    assert_eq!(left(shop, "marketing.sms"), [true, false, false]);
    assert_eq!(left(shop, "marketing.email"), [false, true, false]);
    assert_eq!(left(shop, "marketing"), [true, true, false]);
    let ses = r#"{"Contacts":[
        {"EmailAddress":"a@example.com","UnsubscribeAll":false,"TopicPreferences":[{"TopicName":"x","SubscriptionStatus":"OPT_OUT"}]},
        {"EmailAddress":"b@example.com","UnsubscribeAll":false},
        {"EmailAddress":"c@example.com","UnsubscribeAll":true}]}"#;
    assert_eq!(left(ses, "marketing"), [true, false, true]);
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
fn the_default_purpose_fills_what_is_missing() {
    let lines = read(b"email\na@example.com\n", &["sale"]);
    assert!(matches!(&lines[..], [Line::Row(2, row, _)] if row.purposes == ["sale"]));
    let lines = read(
        b"email,purposes\na@example.com,\nb@example.com,sharing\n",
        &["sale"],
    );
    let purposes: Vec<&str> = lines
        .iter()
        .map(|it| match it {
            Line::Row(_, row, _) => row.purposes[0].as_str(),
            _ => "refused",
        })
        .collect();
    assert_eq!(purposes, ["sale", "sharing"]);
}

#[test]
fn the_time_of_the_unsubscription_is_read_and_a_bad_one_costs_no_row() {
    let times = |table| {
        let time = |line| match line {
            Line::Row(_, row, remarks) => (
                row.expressed_at.map(|it| it.to_string()),
                remarks.first().copied(),
            ),
            other => panic!("{other:?}"),
        };
        all(table).into_iter().map(time).collect::<Vec<_>>()
    };
    let open = |text: &'static str| Table::open(text.as_bytes(), asked(&["sale"])).unwrap();
    let march = Some("2026-03-02T09:14:02Z".to_owned());
    for name in [
        "unsubscribed_at",
        "UNSUB_TIME",
        "OptOut_Date",
        "Unsubscribe Date",
    ] {
        let text = format!("email,{name}\na@example.com,2026-03-02T09:14:02Z\n");
        let table = open(text.leak());
        assert!(table.ignored().is_empty(), "{name}");
        assert_eq!(times(table), [(march.clone(), None)], "{name}");
    }
    let odd =
        open("email,unsub_time\na@example.com,\na@example.com,soon\na@example.com,9999-01-01\n");
    let odd = times(odd);
    assert_eq!(odd[0], (None, None));
    assert!(
        odd[1..]
            .iter()
            .all(|(at, why)| at.is_some() && why.is_some()),
        "{odd:?}"
    );

    // What may be another time is taken only where it is named.
    for text in [
        "email,created_at\na@example.com,2026-03-02T09:14:02Z\n",
        "email,unsub_time,created_at,optout_date\na@example.com,,2026-03-02T09:14:02Z,\n",
    ] {
        assert_eq!(times(open(text)), [(None, None)]);
        let by = |name: &str| {
            let time_column = Some(name.to_owned());
            let asked = Asked {
                time_column,
                ..asked(&["sale"])
            };
            Table::open(text.as_bytes(), asked)
        };
        assert_eq!(times(by("Created_At").unwrap()), [(march.clone(), None)]);
        assert!(by("when").is_err());
    }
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

#[test]
fn a_line_of_exactly_the_limit_is_read() {
    let mut text = b"email,note,purposes\n".to_vec();
    let (head, tail) = (b"a@example.com,", b",sale\n");
    text.extend(head);
    text.extend(vec![b'x'; RECORD_BYTES_MAX + 1 - head.len() - tail.len()]);
    text.extend(tail);
    assert!(matches!(&read(&text, &[])[..], [Line::Row(2, ..)]));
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
