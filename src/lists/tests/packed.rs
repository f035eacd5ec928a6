//! Tests for archives, workbooks with several sheets and nested JSON.

use std::io::{Cursor, Write as _};

use flate2::{Compression, write::GzEncoder};
use rust_xlsxwriter::Workbook;

use super::*;

const LIST: &[u8] = b"email,status\na@example.com,unsubscribed\nb@example.com,subscribed\n";

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

pub fn zip(members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in members {
        archive.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(bytes).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn workbook(sheets: &[(&str, &[&str], bool)]) -> Vec<u8> {
    let mut book = Workbook::new();
    for (name, cells, is_hidden) in sheets {
        let sheet = book.add_worksheet().set_name(*name).unwrap().set_hidden(*is_hidden);
        sheet.write_column(0, 0, cells.iter().copied()).unwrap();
    }
    book.save_to_buffer().unwrap()
}

#[test]
fn compressed_lists_are_read() {
    let book = workbook(&[("List", &["Email", "a@example.com"], false)]);
    for file in [
        gzip(LIST),
        [gzip(&LIST[..20]), gzip(&LIST[20..])].concat(),
        gzip(br#"{"email":"a@example.com"}"#),
        zip(&[("list.csv", LIST), ("__MACOSX/._list.csv", b"\0\x05"), ("README.txt", b"Hello")]),
        zip(&[("list.xlsx", &book)]),
        gzip(&zip(&[("list.csv", LIST)])),
    ] {
        assert_eq!(initials(&file, &options(&[EMAIL])), "a");
        assert_eq!(scrubbed(&file, &Mapping::default())[0], ["a@example.com"]);
        let stream = Table::open(Input::stream(Cursor::new(file)), &options(&[EMAIL]));
        assert!(matches!(read_all(stream.unwrap())[0], Line::Row(..)));
    }
    let whole = gzip(LIST);
    assert!(error(&whole[..whole.len() - 6], &options(&[EMAIL])).contains("cannot be read"));
    assert!(error(LIST, &mapping(EMAIL, "member = 'x'")).contains("archive member"));
}

#[test]
fn archive_with_several_lists_raises_a_question() {
    let file = zip(&[
        ("subscribed.csv", b"email\nb@example.com\n"),
        ("unsubscribed.csv", b"email\na@example.com\n"),
    ]);
    assert!(question(&file, &options(&[EMAIL])).contains("--member unsubscribed.csv"));
    assert_eq!(initials(&file, &mapping(EMAIL, "member = 'unsubscribed.csv'")), "a");
    assert!(error(&file, &mapping(EMAIL, "member = 'x.csv'")).contains("`subscribed.csv`"));
}

#[test]
fn hidden_sheets_and_sheets_without_identifiers_are_skipped_by_name() {
    let summary = ("Summary", &["Email", "120"][..], false);
    let list = ("List", &["Email", "a@example.com"][..], false);
    let file = workbook(&[summary, list, ("Old", &["Email", "b@example.com"], true)]);
    assert_eq!(initials(&file, &options(&[EMAIL])), "a");
    let notes = open(&file, &options(&[EMAIL])).unwrap().notes().join("\n");
    assert!(
        notes.contains("sheet `Summary`, which has no identifiers")
            && notes.contains("hidden sheet `Old`"),
        "{notes}"
    );
    assert_eq!(initials(&file, &mapping(EMAIL, "sheet = 'old'")), "b");
    let nobody_left =
        workbook(&[("Subscribed", list.1, false), ("Unsubscribed", &["Email"], false)]);
    assert!(question(nobody_left, &options(&[EMAIL])).contains("--sheet Unsubscribed"));
    let two = workbook(&[list, ("New list", &["b@example.com"], false)]);
    assert!(question(two, &options(&[EMAIL])).contains("--sheet 'New list'"));
}

#[test]
fn oversized_content_is_rejected_by_name() {
    let lines = b"a@example.com\n".repeat(100_000);
    for file in
        [gzip(&lines), zip(&[("list.csv", &lines)]), zip(&[("xl/sharedStrings.xml", &lines)])]
    {
        let error = Table::open(Input::memory(file, 1 << 20), &options(&[EMAIL])).err().unwrap();
        assert!(error.to_string().contains("expands to more than 1 MiB; use the"), "{error}");
    }
}

#[test]
fn nested_json_lists_keep_people_apart() {
    for count in [2, 3_000] {
        let people = (0..count).map(|number| format!(r#"{{"email":"p{number}@example.com"}}"#));
        let people = people.collect::<Vec<_>>().join(",");
        for document in [
            format!("[{people}]"),
            format!(r#"{{"data":{{"results":[{people}],"total":2}}}}"#),
            format!(r#"[{{"page":1,"contacts":[{people}]}}]"#),
            format!("{{\n\"contacts\":[{people}]\n}}\n{{\n\"contacts\":[]\n}}"),
        ] {
            let lines = read(document.as_bytes(), &[EMAIL]);
            let is_one_person =
                |line: &Line| matches!(line, Line::Row(_, row, _) if row.identifiers.len() == 1);
            assert!(lines.len() == count && lines.iter().all(is_one_person), "{}", &document[..40]);
        }
    }
    let keyed = r#"{"contacts":{"0":{"email":"a@example.com"},"1":{"email":"b@example.com"}}}"#;
    assert_eq!(initials(keyed, &options(&[EMAIL])), "ab");
    let failed_page = "{\"data\":[{\"email\":\"a@example.com\"}]}\n{\"error\":\"rate limited\"}";
    assert_eq!(rejections(&read(failed_page.as_bytes(), &[EMAIL])).len(), 1);
    let addresses = r#"{"emails":["a@example.com","b@example.com"]}"#;
    assert_eq!(initials(addresses, &options(&[EMAIL])), "ab");
    assert_eq!(initials(format!("{addresses}\n{addresses}"), &options(&[EMAIL])), "aa");
}

#[test]
fn json_with_several_lists_raises_a_question() {
    let text = r#"{"lists":{"subscribed":[{"email":"b@example.com"}],"left":[{"email":"a@example.com"}]}}"#;
    assert!(question(text, &options(&[EMAIL])).contains("--json-path lists.left"));
    assert_eq!(initials(text, &mapping(EMAIL, "json_path = 'lists.left'")), "a");
    assert!(error(text, &mapping(EMAIL, "json_path = 'left'")).contains("does not lead"));
}
