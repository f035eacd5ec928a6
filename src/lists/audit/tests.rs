use std::io::Cursor;

use refrain_proto::v1::{ListOptOutPeriodsResponse, OptOutPeriod, OptOutPeriodKind as Kind};

use super::*;

fn period(kind: Kind, start: &str, end: &str) -> OptOutPeriod {
    let (start, end) = (start.parse().ok(), end.parse().ok());
    OptOutPeriod { kind: kind.into(), start, end, event_id: "e".to_owned() }
}

fn opted_out() -> Vec<OptOutPeriod> {
    vec![period(Kind::OptedOut, "2025-03-10T12:00:00Z", "2025-10-26T00:45:00Z")]
}

fn audit(
    log: &str,
    zone: &str,
    grace_ms: u64,
    periods: &[OptOutPeriod],
) -> Result<Findings, String> {
    let mapping = Mapping {
        purposes: vec!["marketing.email".to_owned()],
        time_zone: crate::Zone::parse(zone).ok(),
        ..Mapping::default()
    };
    let input = Input::stream(Cursor::new(log.to_owned()));
    let group = log.contains("from").then_some("from");
    let (mut reader, mut rows) =
        LogReader::open(input, &mapping, group).map_err(|error| error.to_string())?;
    let mut findings = Findings::new(reader.people.row_format(), grace_ms);
    while let Some(batch) = reader.next().map_err(|error| error.to_string())? {
        assert!(batch.subjects.iter().all(|subject| subject.identifiers.len() == 1));
        let result = OptOutPeriods { periods: periods.to_vec(), error: None };
        let results = vec![result; batch.subjects.len()];
        findings.add(batch, ListOptOutPeriodsResponse { results, warnings: Vec::new() }, &mut rows);
    }
    Ok(findings)
}

fn verdict(time: &str, zone: &str, grace_ms: u64, periods: &[OptOutPeriod]) -> String {
    let log = format!("email,sent_at\nada@example.com,\"{time}\"\n");
    let findings = audit(&log, zone, grace_ms, periods).unwrap();
    match [findings.clean, findings.in_grace, findings.wrongful] {
        [1, 0, 0] => "clean".to_owned(),
        [0, 1, 0] => "grace".to_owned(),
        [0, 0, 1] => "wrongful".to_owned(),
        _ => findings.problems[0].0.reason.clone(),
    }
}

#[test]
fn row_is_judged_only_if_every_reading_of_its_time_agrees() {
    for (time, zone, expected) in [
        ("2025-03-10T11:59:59Z", "", "clean"),
        ("2025-03-10T12:00:00Z", "", "TIME_UNCERTAIN"),
        ("2025-03-10T12:00:01Z", "", "wrongful"),
        ("1741608001", "Asia/Tokyo", "wrongful"),
        ("2025-10-26T00:45:00Z", "", "clean"),
        ("2025-03-10 12:30:00", "", "TIME_UNCERTAIN"),
        ("2025-03-12 12:30:00", "", "wrongful"),
        ("2025-03-10 12:30:00", "Europe/Berlin", "clean"),
        ("2025-03-10 8:30 AM", "America/New_York", "wrongful"),
        ("2025-03-10 07:30", "-05:00", "wrongful"),
        ("2025-03-10 12:30:00 IST", "UTC", "TIME_UNCERTAIN"),
        ("2025-03-10 19:30:00 CST", "Asia/Shanghai", "clean"),
        ("2025-03-10", "UTC", "TIME_UNCERTAIN"),
        ("2025-03-11", "UTC", "wrongful"),
        // The hour occurs twice, before and after the resubscription.
        ("2025-10-26 02:30:00", "Europe/Berlin", "TIME_UNCERTAIN"),
        ("", "", "TIME_INVALID"),
        ("0", "", "TIME_INVALID"),
        ("1970-01-01T00:00:00Z", "", "TIME_INVALID"),
        ("9999-12-31", "", "TIME_INVALID"),
        ("yesterday", "", "TIME_INVALID"),
    ] {
        assert_eq!(verdict(time, zone, 0, &opted_out()), expected, "{time} in {zone}");
    }
}

#[test]
fn grace_period_excuses_only_rows_after_a_dated_opt_out() {
    let (import, hour) = ("2025-03-10T12:00:00Z", 3_600_000);
    assert_eq!(verdict("2025-03-10T12:30:00Z", "", hour, &opted_out()), "grace");
    assert_eq!(verdict("2025-03-10T13:30:00Z", "", hour, &opted_out()), "wrongful");
    let undated = [period(Kind::OptedOut, import, ""), period(Kind::Undated, "", import)];
    for time in ["2024-01-01T00:00:00Z", "2025-03-10T12:30:00Z"] {
        assert_eq!(verdict(time, "", hour, &undated), "OPT_OUT_UNDATED");
    }
    assert_eq!(verdict("2025-03-10T13:30:00Z", "", hour, &undated), "wrongful");
}

#[test]
fn sender_and_time_columns_are_not_identifiers() {
    let csv = "from,to,timestamp,opened_at\nnews@example.com,ada@example.com,1745000000,\n";
    let json = r#"{"from":"news@example.com","to":"ada@example.com","timestamp":1745000000}"#;
    for log in [csv, json] {
        let findings = audit(log, "", 0, &opted_out()).unwrap();
        let counts = GroupCounts { rows: 1, wrongful: 1 };
        assert_eq!(findings.worst_groups(9), [("news@example.com", counts)]);
        assert_eq!(findings.lateness, [0, 0, 0, 0, 1]);
    }
}

#[test]
fn unclear_time_stops_the_audit() {
    for (log, flag) in [
        ("email,signup_date\nada@example.com,2025-01-01\n", "--time-column"),
        ("email,date,time\nada@example.com,2025-01-01,09:00\n", "--time-column"),
        ("email,created_at,processed\nada@example.com,2025-01-01,2025-04-01\n", "--time-column"),
        ("email,created_at,attempt\nada@example.com,2025-01-01,2025-04-01\n", "--time-column"),
        ("email,date\nada@example.com,03/04/2025\n", "--date-format"),
    ] {
        let error = audit(log, "", 0, &[]).err().unwrap();
        assert!(error.contains(flag), "{error}");
    }
}

#[test]
fn row_without_recipient_is_not_judged_by_its_sender() {
    let log = "sent_at,from,to,subject,event\n\
               2025-04-01,news@example.com,,Hello,delivered\n\
               2025-04-01,news@example.com,ada@example.com,Meet bob@example.com,open\n";
    let findings = audit(log, "", 0, &opted_out()).unwrap();
    assert_eq!([findings.unjudged, findings.wrongful], [1, 1]);
    assert!(findings.remarks()[0].contains("`event=open`"), "{:?}", findings.remarks());
}
