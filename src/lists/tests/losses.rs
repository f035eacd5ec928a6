//! Tests for input that could lose an opt-out without a warning.

use std::collections::HashSet;

use super::{packed::zip, *};

fn remarks(text: &str, mapping: &Mapping) -> Vec<(u64, Remark)> {
    let remarks = |line| match line {
        Line::Row(line, _, remarks) => remarks.into_iter().map(|remark| (line, remark)).collect(),
        _ => Vec::new(),
    };
    let lines = read_all(open(text, mapping).unwrap());
    lines.into_iter().flat_map(remarks).collect()
}

fn notes(text: &str, settings: &str) -> String {
    let table = open(text, &mapping(EMAIL, settings)).unwrap();
    table.notes().join("\n")
}

#[test]
fn unknown_country_warns_and_is_not_allowed() {
    let text = "phone,country\n2025550101,Mexiko\n2025550102,826\n2025550103,\n2025550104,null\n\
                +12025550105,Mexiko\n011442079460958,Mexiko\n";
    for settings in ["region = 'US'", "region = 'US'\ncountry_column = 'country'"] {
        let mapping = mapping(SMS, settings);
        let found = remarks(text, &mapping);
        assert!(matches!(found[..], [(2, Remark::MissedIdentifier(_)), (3, _)]), "{found:?}");
        assert_eq!(opted_out(text, &mapping).len(), 6);
        assert_eq!(scrubbed(text, &mapping).len(), 4);
    }
    let ignored = mapping(SMS, "region = 'US'\ncolumns = { country = 'ignore' }");
    assert_eq!(remarks(text, &ignored), []);
    assert_eq!(scrubbed(text, &ignored).len(), 6);
}

#[test]
fn number_with_unknown_country_is_not_linked() {
    let us = mapping(SMS, "region = 'US'");
    let text = "email,phone,country\na@example.com,2025550101,Mexiko\nb@example.com,,Mexiko\n";
    let expected = ["a@example.com", "+12025550101", "b@example.com"];
    assert_eq!(opted_out(text, &us), expected);
    for text in [text, &text.replace("phone", "other")] {
        assert_eq!(scrubbed(text, &us), [["b@example.com"]]);
    }
}

#[test]
fn order_number_with_unknown_country_is_allowed() {
    let text = "email,order,country\na@example.com,1002345678,Other\n";
    assert_eq!(scrubbed(text, &mapping(EMAIL, "region = 'US'")).len(), 1);
}

#[test]
fn uncalculated_cell_is_no_identifier_of_any_type() {
    let text = "email,Customer\na@example.com,#UNCALCULATED!\n#UNCALCULATED!,7\n";
    let mapping = mapping(EMAIL, "columns = { Customer = 'account' }");
    assert_eq!(opted_out(text, &mapping), ["a@example.com", "7"]);
    let found = remarks(text, &mapping);
    assert!(
        matches!(found[..], [(2, Remark::MissedIdentifier(_)), (3, Remark::MissedIdentifier(_))]),
        "{found:?}"
    );
}

#[test]
fn commented_identifier_is_rejected() {
    let text = b"email,name\na@example.com,A\n# b@example.com,B\n# +1 202 555 0101\n# 2026-03-02\n";
    let lines = read(text, &["sale"]);
    let invalid = "IDENTIFIER_INVALID";
    assert_eq!(rejections(&lines), [(3, invalid), (4, invalid)]);
    assert_eq!(lines[3], Line::Remark(5, Remark::Comment));
}

#[test]
fn rows_inside_quoted_field_are_rejected() {
    for text in [
        "email,name\na@example.com,\"Ann\nb@example.com,Bob\nc@example.com,Cy\"\n",
        "name;email\n\"Ann;a@example.com\nBob\";b@example.com\n",
    ] {
        let lines = read(text.as_bytes(), &["sale"]);
        assert!(matches!(lines[0], Line::Row(2, ..)), "{lines:?}");
        assert_eq!(rejections(&lines), [(3, "ROW_QUOTE_OPEN")]);
    }
    let signature = b"email,note\na@example.com,\"Thanks, Ann\na@example.com\"\n";
    assert_eq!(read(signature, &["sale"]).len(), 1);
}

#[test]
fn archive_with_duplicate_member_name_fails() {
    let mut file =
        zip(&[("1.csv", b"email\na@example.com\n"), ("2.csv", b"email\nb@example.com\n")]);
    while let Some(at) = file.windows(5).position(|name| name == b"2.csv") {
        file[at] = b'1';
    }
    assert!(error(file, &options(&[EMAIL])).contains("same name"));
}

#[test]
fn part_with_late_identifier_is_not_skipped() {
    let names = format!("name,contact\n{}", "Ada Lovelace,\n".repeat(20_000));
    let archive =
        |second: &str| zip(&[("1.csv", b"email\na@example.com\n"), ("2.csv", second.as_bytes())]);
    assert_eq!(initials(archive(&names), &options(&[EMAIL])), "a");
    let late = archive(&format!("{names}Bob,b@example.com\n"));
    assert!(question(late, &options(&[EMAIL])).contains("--member"));
}

#[test]
fn duplicate_json_key_is_rejected() {
    let object = r#"{"email":"a@example.com","email":"b@example.com"}"#;
    for text in [
        object.to_owned(),
        format!("[{object}]"),
        format!(r#"{{"unsubscribes":[{{"user":{object}}}]}}"#),
    ] {
        assert!(error(text, &options(&[EMAIL])).contains("duplicate key"));
    }
    assert_eq!(scrubbed(object, &Mapping::default()), [[""; 0]; 0]);
    let repeated = object.replace("b@", "a@");
    assert_eq!(initials(repeated, &options(&[EMAIL])), "a");
}

#[test]
fn condition_value_without_rows_warns() {
    let text = "email,Brand\na@example.com,acme\n";
    for settings in ["", "all_rows = true\n"] {
        let notes = notes(text, &format!("{settings}only_if = {{ Brand = ['acmee'] }}"));
        assert!(notes.contains("no row has the value `acmee`"), "{notes}");
    }
    assert!(!notes(text, "only_if = { Brand = ['ACME', '*'] }").contains("no row"));
}

#[test]
fn addresses_under_custom_type_are_noticed() {
    let (text, settings) = ("login\na@example.com\n", "columns = { login = 'emial' }");
    assert!(notes(text, settings).contains("--column 'email=login'"));
    assert!(!notes("login\n41\n", settings).contains("--column"));
    let mut reader = ScrubReader::open(input(text), &mapping(EMAIL, settings)).unwrap();
    let Some(ScrubRow::Person(person)) = reader.next().unwrap() else {
        panic!("the row must be checked");
    };
    let expected = ["emial", "email"].map(|kind| by_value(kind, "a@example.com"));
    assert_eq!(person.identifiers, expected);
    let numeric = mapping(EMAIL, &format!("region = 'US'\n{settings}"));
    assert_eq!(scrubbed("login\n2025550101\n", &numeric), [["2025550101"]]);
}

#[test]
fn non_latin_file_names_get_distinct_list_names() {
    let files = ["отписки", "жалобы", "配信停止", "苦情", "crm-苦情", "crm"];
    let names = files.map(|file| list_name("", file));
    assert_eq!(names.iter().collect::<HashSet<_>>().len(), files.len());
    assert_eq!(list_name("", "отписки 2026-03"), "list-f14222b9");
    assert_eq!(list_name("ex", "\u{439}"), list_name("ex", "и\u{306}"));
    assert_eq!(list_name(&"x".repeat(200), "苦情").len(), 128);
    assert_eq!(list_name("Загрузки", "opt_outs 2026"), "opt-outs");
    assert_eq!(list_name("crm", "München"), "crm-M-nchen");
}

#[test]
fn formula_without_result_is_rejected() {
    let sheet = |cell: &str| {
        let mut book = rust_xlsxwriter::Workbook::new();
        book.add_worksheet().write(0, 0, "email").unwrap();
        let file = std::io::Cursor::new(book.save_to_buffer().unwrap());
        let mut archive = ::zip::ZipArchive::new(file).unwrap();
        let parts = (0..archive.len()).map(|index| {
            let part = archive.by_index(index).unwrap();
            let name = part.name().unwrap().into_owned();
            let text = std::io::read_to_string(part).unwrap();
            (name, text.replace("</row>", &format!("</row><row>{cell}</row>")))
        });
        let parts: Vec<_> = parts.collect();
        let parts = parts.iter().map(|(name, text)| (&**name, text.as_bytes()));
        read(&zip(&parts.collect::<Vec<_>>()), &["sale"])
    };
    for cell in ["<c><f>B1</f></c>", "<c><f>B1</f><v></v></c>"] {
        assert_eq!(rejections(&sheet(cell)), [(2, "IDENTIFIER_INVALID")]);
    }
    assert_eq!(sheet(r#"<c t="str"><f>B1</f><v></v></c>"#), []);
}
