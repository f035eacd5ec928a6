//! Tests for dates that are not read, and for placeholder dates.

use super::*;

#[test]
fn unread_dates_are_offered() {
    let offered = |header: &str, value: &str, settings: &str| {
        let table = open(list(header, &[value]), &mapping(EMAIL, settings)).unwrap();
        table.date_question().is_some()
    };
    for (header, value) in [("Date", "1/7/2026"), ("Quand", "1/7/2026"), ("left_at", "1740906842")]
    {
        assert!(offered(header, value, ""), "{header}");
        assert!(!offered(header, value, &format!("time_column = '{header}'")));
        assert!(!offered(header, value, &format!("columns = {{ {header} = 'ignore' }}")));
    }
    assert!(offered("Date", "15 sty 2026", ""));
    for (header, value) in [("Birthday", "1990-07-01"), ("ZIP", "45718"), ("Date", "1900-01-01")] {
        assert!(!offered(header, value, ""), "{header}");
    }
}

#[test]
fn placeholder_dates_are_empty() {
    for date in [
        "1900-01-01",
        "1900-01-01 00:00:00.000",
        "01/01/1900",
        "30.12.1899",
        "0001-01-01T00:00:00Z",
        "1753-01-01",
        "1970-01-01T01:00:00+01:00",
        "9999-12-31",
        "19000101",
        "NaT",
        "<NA>",
    ] {
        let text = list(
            "status,unsubscribed_at",
            &[&format!("subscribed,{date}"), &format!("unsubscribed,{date}")],
        );
        let lines = read(text.as_bytes(), &[EMAIL]);
        assert!(
            matches!(&lines[..], [Line::Remark(..), Line::Row(_, row, remarks)]
                if row.expressed_at.is_none() && remarks.is_empty()),
            "{date}: {lines:?}"
        );
    }
    for date in ["2026-01-01 19:00", "1970-05-17", "12/01/2026 1900"] {
        assert!(!time::is_missing(date), "{date}");
    }
}

#[test]
fn end_of_time_is_a_date_in_an_expiry_column() {
    let text = list("Suppressed until", &["9999-12-31", "2030-01-05", ""]);
    assert_silent(&text, &with_rules(EMAIL, &["Suppressed until=*"]), "ab");
}

#[test]
fn unsubscribe_time_does_not_date_another_choice() {
    let text = list("Unsubscribed At,Do Not Sell", &["2026-01-01,yes"]);
    let time_column =
        |purpose| open(&text, &options(&[purpose])).unwrap().mapping().time_column.clone();
    assert!(time_column("sale").is_none() && time_column(EMAIL).is_some());
}

#[test]
fn latest_opt_out_time_of_a_row_counts() {
    let text =
        list("unsubscribed_at,complained_at", &["2026-01-05,2026-07-01", "2026-07-01,2026-01-05"]);
    for line in read(text.as_bytes(), &[EMAIL]) {
        let is_july = |row: &refrain_proto::v1::ImportRow| {
            row.expressed_at.unwrap().to_string().starts_with("2026-07")
        };
        assert!(matches!(&line, Line::Row(_, row, _) if is_july(row)), "{line:?}");
    }
}

#[test]
fn general_opt_out_date_belongs_to_the_only_flag() {
    let table =
        open("phone,SMS Opt Out,Opt Out Date\n+12025550101,yes,2024-01-01\n", &options(&[SMS]));
    assert!(table.unwrap().mapping().time_column.is_some());
}

#[test]
fn only_dates_of_the_opt_out_are_read_or_suggested() {
    for (header, row, expected) in [
        ("Unsubscribed Time", "@", Some(0)),
        ("Date Opted Out", "@", Some(0)),
        ("Date de désinscription", "@", Some(0)),
        ("Fecha de baja", "@", Some(0)),
        ("Data di disiscrizione", "@", Some(0)),
        ("Afmelddatum", "@", Some(0)),
        ("Consent withdrawn at", "@", Some(0)),
        ("consented_at,revoked_at", "@,@", Some(1)),
        ("withdrawn_at", "@", Some(0)),
        ("event,timestamp,newsletter", "unsubscribe,@,daily", Some(1)),
        ("Subscribed,Unsubscribed", "@,@", Some(1)),
        ("Email Opt Out Date,SMS Opt Out Date", "@,@", Some(0)),
        ("created", "1740906842", Some(0)),
        ("created,updated", "@,@", Some(1)),
        ("event,timestamp", "unsubscribe,@", Some(1)),
        ("Status,Date Added,Date Status Changed", "unsubscribed,@,@", Some(2)),
        ("Email Opt Out,SMS Opt Out Date", "yes,@", None),
        ("subscribed,created_at,updated_at", "false,@,@", None),
        ("status,Last Visit,Utworzono", "unsubscribed,@,@", None),
        ("Email Opt Out,Status Changed", "yes,@", None),
        ("name,created_at,unsubscribed", "A,@,true", None),
        ("name,created_at", "A,@", None),
        ("plan,created_at", "pro,@", None),
        ("consented_at", "@", None),
        ("Consent,Consent Timestamp", "no,@", None),
        ("Consent,Consent Timestamp,Suppressed", "unsubscribed,@,yes", None),
        ("created_at,last_login", "@,@", None),
    ] {
        let text = list(header, &[&row.replace('@', "2026-03-02")]);
        let table = open(text, &options(&[EMAIL])).unwrap();
        let expected = expected.and_then(|index| header.split(',').nth(index));
        assert_eq!(
            (table.mapping().time_column.as_deref(), table.date_question()),
            (expected, None),
            "{header}"
        );
    }
}

#[test]
fn dates_of_several_channels_need_separate_imports() {
    let text = list(
        "Email Opt Out,Email Opt Out Date,SMS Opt Out,SMS Opt Out Date",
        &["true,2026-03-02,false,", "true,2026-03-02,true,2026-11-02"],
    );
    let requested = |purposes: &[&str], settings: &str| Mapping {
        purposes: options(purposes).purposes,
        ..mapping(SMS, &format!("{BY_EMAIL}\n{settings}"))
    };
    for settings in ["", "time_column = 'SMS Opt Out Date'"] {
        for purposes in [&["marketing"][..], &[EMAIL, SMS]] {
            let question = question(&text, &requested(purposes, settings));
            assert!(question.contains("only --purpose marketing."), "{question}");
        }
    }
    for (purpose, column) in [(EMAIL, "Email Opt Out Date"), (SMS, "SMS Opt Out Date")] {
        let table = open(&text, &requested(&[purpose], "")).unwrap();
        assert_eq!(table.mapping().time_column.as_deref(), Some(column));
        assert_eq!(read_all(table).len(), 2);
    }
}

#[test]
fn creation_time_next_to_an_id_needs_an_answer() {
    let table = open(list("id,created_at", &["7,2026-03-02"]), &options(&[EMAIL])).unwrap();
    assert!(table.date_question().is_some());
}
