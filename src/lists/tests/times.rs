//! Tests for the time of an opt-out.

use super::*;

/// Returns the time of each row, and whether it has a warning.
fn times(text: &str, settings: &str) -> Vec<(Option<String>, bool)> {
    let time = |line| match line {
        Line::Row(_, row, remarks) => {
            (row.expressed_at.map(|time| time.to_string()), !remarks.is_empty())
        }
        other => panic!("{other:?}"),
    };
    let table = open(text, &mapping(EMAIL, settings)).unwrap();
    read_all(table).into_iter().map(time).collect()
}

fn exact(time: &str) -> (Option<String>, bool) {
    (Some(time.to_owned()), false)
}

#[test]
fn time_column_is_detected_by_name() {
    let march = "2026-03-02T09:14:02Z";
    for name in ["unsubscribed_at", "UNSUB_TIME", "OptOut_Date", "Unsubscribe Date"] {
        assert_eq!(times(&format!("email,{name}\na@example.com,{march}\n"), ""), [exact(march)]);
    }
    let text = "address,created_at\na@example.com,\"Mon, 02 Mar 2026 09:14:02 UTC\"\n";
    assert_eq!(times(text, ""), [exact(march)]);
    assert_eq!(times(text, "time_column = 'Created_At'"), [exact(march)]);
    assert!(error(text, &mapping(EMAIL, "time_column = 'when'")).contains("`when`"));
    let two = format!("email,unsub_time,optout_date\na@example.com,{march},{march}\n");
    assert_eq!(times(&two, ""), [exact(march)]);
}

#[test]
fn invalid_time_warns_and_missing_time_does_not() {
    let text = "email,unsub_time\na@example.com,\na@example.com,soon\na@example.com,9999-01-01\n\
                a@example.com,2026-03-02\n";
    let found = times(text, "all_rows = true");
    assert_eq!(found[0], (None, false));
    assert!(found[1..3].iter().all(|(time, warns)| time.is_some() && *warns), "{found:?}");
    let unreadable = "email,unsub_time\na@example.com,week 9\n";
    assert!(question(unreadable, &options(&[EMAIL])).contains("--column ignore=unsub_time"));
    assert_eq!(times(unreadable, "columns = { unsub_time = 'ignore' }"), [(None, false)]);
}

#[test]
fn date_order_comes_from_the_whole_column() {
    let ambiguous = "email,unsub_time\na@example.com,02/03/2026 09:00 UTC\n";
    let (march, february) = (exact("2026-03-02T09:00:59Z"), exact("2026-02-03T09:00:59Z"));
    let (day_first, month_first) = ("b@example.com,13/01/2026\n", "b@example.com,1/13/2026\n");
    assert_eq!(times(&format!("{ambiguous}{day_first}"), "")[0], march);
    assert_eq!(times(&format!("{ambiguous}{month_first}"), "")[0], february);
    assert!(question(ambiguous, &options(&[EMAIL])).contains("--date-format day-first"));
    assert_eq!(times(ambiguous, "date_format = 'DD/MM/YYYY'"), [march]);
    assert_eq!(times(ambiguous, "date_format = 'month-first'"), [february]);
    let mixed = format!("{ambiguous}{day_first}{month_first}");
    assert!(question(mixed, &options(&[EMAIL])).contains("inconsistent"));
    let contradicted = format!("{ambiguous}{day_first}");
    question(contradicted, &mapping(EMAIL, "date_format = 'month-first'"));
}

#[test]
fn afternoon_marker_is_read() {
    for time in [
        "09:14 p. m. -06:00",
        "09:14\u{a0}p.\u{a0}m. -06:00",
        "9:14p.m. CST",
        "9:14p -0600",
        "09:14 (PM) -06:00",
        "09:14 -06:00 (PM)",
        "下午 09:14 -06:00",
        "오후 9:14 -06:00",
        "午後9:14 -06:00",
        "21:14 GMT -0600",
    ] {
        let text = format!("email,unsub_time\na@example.com,2026-03-02 {time}\n");
        assert_eq!(times(&text, ""), [exact("2026-03-03T03:14:59Z")], "{time}");
    }
}

#[test]
fn known_words_around_time_are_accepted() {
    for time in [
        "2026-03-02 09:14 a. m.",
        "2026年3月2日 上午9:14",
        "Montag 2. März 2026 um 09:14 Uhr",
        "lunes 2 de marzo de 2026 a las 9:14",
        "lundi 2 mars 2026 à 9:14",
        "2026-03-02 09:14 America/New_York",
        "2026-03-02 09:14 (Pacific Standard Time)",
        "2026-03-02 09:14 GMT-6",
    ] {
        let text = format!("email,unsub_time\na@example.com,{time}\n");
        assert_eq!(times(&text, ""), [exact("2026-03-02T21:14:59.999Z")], "{time}");
    }
}

#[test]
fn unknown_text_gives_the_latest_possible_time() {
    let end_of_day = "2026-03-03T11:59:59Z";
    for (time, expected) in [
        ("09:14 banana", end_of_day),
        ("09:14 at night", end_of_day),
        ("09:14 (abends)", end_of_day),
        ("du. 9:14", end_of_day),
        ("晚上9:14", end_of_day),
        ("09:14 UTC ch", "2026-03-02T23:59:59.999Z"),
        ("09:14 +01:00 -06:00 CET", "2026-03-02T21:14:59.999Z"),
        ("09:14 AM India Standard Time", "2026-03-02T21:14:59.999Z"),
        ("21:14 +0800 WITA", "2026-03-02T13:14:59Z"),
    ] {
        let text = format!("email,unsub_time\na@example.com,2026-03-02 {time}\n");
        assert_eq!(times(&text, ""), [exact(expected)], "{time}");
    }
}
