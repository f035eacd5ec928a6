//! Tests for histories, footers and merged cells.

use super::*;

#[test]
fn opt_out_is_skipped_only_for_a_later_opt_in_to_the_same_list() {
    for (other, expected) in [
        ("subscribe,2026-03-03 09:00,news", Some(Remark::Superseded)),
        (
            "subscribe,2026-03-03 09:00,offers",
            Some(Remark::Contradicted),
        ),
        (
            "subscribe,2026-03-02 09:00,news",
            Some(Remark::Contradicted),
        ),
        ("subscribe,2026-03-02,news", Some(Remark::Contradicted)),
        ("subscribe,,news", Some(Remark::Contradicted)),
        ("subscribe,2026-03-01 09:00,news", None),
        ("open,2026-03-03 09:00,news", None),
    ] {
        let text = format!(
            "email,event,time,list\na@example.com,unsubscribe,2026-03-02 09:00,news\n\
             A@example.com,{other}\n"
        );
        assert_eq!(first_remark(&text), expected, "{other}");
    }
    for text in [
        list(
            "unsubscribed_at,resubscribed_at",
            &["2026-03-02,2026-04-02"],
        ),
        list("unsubscribed_at,status", &["2026-03-02,subscribed"]),
        list("unsub,created", &["1,2026-03-02", "0,2026-04-02"]).replace("b@", "a@"),
    ] {
        assert_eq!(first_remark(&text), Some(Remark::Contradicted), "{text}");
    }
}

fn first_remark(text: &str) -> Option<Remark> {
    match &read(text.as_bytes(), &[EMAIL])[0] {
        Line::Row(_, _, remarks) => remarks.first().copied(),
        Line::Remark(_, remark) => Some(*remark),
        Line::Rejected(row) => panic!("{row:?}"),
    }
}

#[test]
fn footer_is_skipped_unless_it_may_have_a_person() {
    for (footer, is_skipped) in [
        (
            "\nContacts\nCopyright 2000-2026 Example\nRun on 2026-03-02 08:15\n",
            true,
        ),
        ("Grand Total,1\n", true),
        ("(1 row)", true),
        (",\nNur für den internen Gebrauch,\n", true),
        ("ada at example.com,\n", false),
        ("\nada.example.com\n", false),
        ("\nAlso remove 202 555 0101\n", false),
        ("\nSecond page\nb@example.com,cleaned\n", false),
    ] {
        let text = list("status", &["cleaned"]) + footer;
        let lines = read(text.as_bytes(), &[EMAIL]);
        let is_rejected = lines.iter().any(|line| matches!(line, Line::Rejected(_)));
        assert_eq!(!is_rejected, is_skipped, "{footer}");
    }
}

#[test]
fn merged_cell_applies_to_each_of_its_rows() {
    let mut book = rust_xlsxwriter::Workbook::new();
    let (sheet, format) = (book.add_worksheet(), rust_xlsxwriter::Format::new());
    sheet.merge_range(0, 0, 0, 1, "Members", &format).unwrap();
    sheet.write_row(1, 0, ["email", "Do Not Email"]).unwrap();
    sheet
        .write_column(2, 0, ["a@example.com", "b@example.com", "c@example.com"])
        .unwrap();
    sheet.merge_range(2, 1, 3, 1, "yes", &format).unwrap();
    assert_eq!(
        initials(book.save_to_buffer().unwrap(), &options(&[EMAIL])),
        "ab"
    );
}
