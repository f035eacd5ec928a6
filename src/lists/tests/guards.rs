//! Tests for the questions about columns that the mapping does not read.

use std::io::Cursor;

use super::*;

const PHONE: &str = "marketing.phone";

/// Returns the first letter of each imported row, and the questions with their flags.
#[track_caller]
fn outcome(text: &str, mapping: &Mapping) -> (String, String) {
    let (lines, questions) = examine(input(text), mapping);
    let initial = |line: &Line| match line {
        Line::Row(_, row, _) => text_of(&row.identifiers[0]).chars().next(),
        _ => None,
    };
    let describe = |question: &Question| format!("{question}\n{}\n", question.flags().join("\n"));
    (
        lines.iter().filter_map(initial).collect(),
        questions.iter().map(describe).collect(),
    )
}

#[track_caller]
fn assert_asks(text: &str, mapping: &Mapping, imported: &str, parts: &[&str]) {
    let (found, questions) = outcome(text, mapping);
    assert_eq!(found, imported, "{text}{questions}");
    for part in parts {
        assert!(questions.contains(part), "no `{part}`:\n{text}{questions}");
    }
}

#[track_caller]
fn assert_silent(text: &str, mapping: &Mapping, imported: &str) {
    assert_eq!(
        outcome(text, mapping),
        (imported.to_owned(), String::new()),
        "{text}"
    );
}

fn with_rules(purpose: &str, rules: &[&str]) -> Mapping {
    let mut mapping = options(&[purpose]);
    mapping.set_rules(
        rules
            .iter()
            .map(|rule| Rule::opted_out_if(rule).unwrap())
            .collect(),
    );
    mapping
}

fn scrub_question(text: &str, mapping: &Mapping) -> Option<String> {
    ScrubReader::open(input(text), mapping)
        .err()
        .map(|error| error.to_string())
}

#[test]
fn list_for_calls_needs_a_phone_number() {
    for (name, number) in [
        ("Business Phone", "+1 202 555 0101"),
        ("Direct line", "(202) 555-0101"),
        ("Kontakt", "2025550101"),
        ("Office phone", "202-555-0101 x12"),
    ] {
        let text = list(
            &format!("{name},Do Not Call"),
            &[&format!("{number},yes"), ",no"],
        );
        assert_asks(
            &text,
            &options(&[PHONE]),
            "a",
            &["needs phone numbers", name, "phone="],
        );
        let answer = mapping(
            PHONE,
            &format!("region = 'US'\ncolumns = {{ '{name}' = 'phone' }}"),
        );
        assert_eq!(opted_out(&text, &answer), ["a@example.com +12025550101"]);
        assert_silent(
            &text,
            &mapping(PHONE, &format!("columns = {{ '{name}' = 'ignore' }}")),
            "a",
        );
        assert_silent(&text, &options(&[EMAIL]), "ab");
    }
    let text = list("name", &["Ann"]);
    assert_asks(&text, &options(&[SMS]), "a", &["seems to have none"]);
    assert_silent(&text, &mapping(SMS, BY_EMAIL), "a");
    assert_silent("a@example.com\nb@example.com\n", &options(&[SMS]), "ab");
}

#[test]
fn scrub_for_calls_checks_every_number() {
    let national = list("Direct line", &["(202) 555-0101"]);
    assert!(
        scrub_question(&national, &options(&[PHONE]))
            .unwrap()
            .contains("`Direct line`")
    );
    assert_eq!(scrub_question(&national, &options(&[EMAIL])), None);
    assert_eq!(
        scrubbed(&national, &mapping(PHONE, "region = 'US'")),
        [["a@example.com", "+12025550101"]]
    );
    // Neither a later row nor a JSON object raises the question, so the row is rejected.
    let mixed = list("Direct line", &["+12025550101", "(202) 555-0102"]);
    assert_eq!(scrubbed(mixed, &options(&[PHONE])).len(), 1);
    let blank = list("phone,Kontakt", &[",2025550143"]);
    assert!(
        scrub_question(&blank, &options(&[SMS]))
            .unwrap()
            .contains("`Kontakt`")
    );
    assert!(
        scrubbed(
            r#"{"email": "a@example.com", "Kontakt": "2025550143"}"#,
            &options(&[SMS])
        )
        .is_empty()
    );
    let object = r#"{"email": "a@example.com", "desk_phone": "2025550101"}"#;
    assert!(scrubbed(object, &options(&[SMS])).is_empty());
    assert_eq!(scrubbed(object, &options(&[EMAIL])).len(), 1);
}

#[test]
fn unread_identifiers_raise_a_question() {
    let text = list("Backup", &["x@example.org", "y@example.org"]);
    assert_asks(
        &text,
        &options(&[EMAIL]),
        "ab",
        &["--column email=Backup", "ignore=Backup"],
    );
    let text = list("Durchwahl", &["030 901820", "030 901821"]);
    assert_asks(
        &text,
        &options(&["marketing"]),
        "ab",
        &["--column phone=Durchwahl"],
    );
    for (header, rows) in [
        ("Account owner", ["x@example.org", "y@example.org"]),
        ("Sender", ["x@example.org", "y@example.org"]),
        ("Mailbox", ["x@example.org", "x@example.org"]),
        ("Order", ["5550123401", "5550123402"]),
        ("IP", ["192.168.100.200", "192.168.100.201"]),
        ("ZIP", ["12345-6789", "22345-6789"]),
        ("created", ["1740906842", "1740906843"]),
    ] {
        assert_silent(
            &list(header, &rows),
            &mapping("marketing", "region = 'US'"),
            "ab",
        );
    }
}

#[test]
fn skipped_row_with_a_hint_is_held_back() {
    for (column, value, answer) in [
        ("Stage", "Do Not Contact", "Do Not Contact"),
        ("Tags", "\"vip, unsubscribed\"", "unsubscribed"),
        (
            "Labels",
            "\"[\"\"vip\"\",\"\"do_not_email\"\"]\"",
            "do_not_email",
        ),
        (
            "Notes",
            "asked us to remove me; polite",
            "asked us to remove me",
        ),
        ("Last Name", "Smith (DNC)", "Smith (DNC)"),
        ("Phase", "Nicht kontaktieren", "Nicht kontaktieren"),
        ("DND", "true", "true"),
        ("Robinson", "ja", "ja"),
    ] {
        let rows = [&*format!("false,{value}"), "false,", "true,"];
        let text = list(&format!("Unsubscribed,{column}"), &rows);
        assert_asks(
            &text,
            &options(&[EMAIL]),
            "c",
            &["suggests an opt-out", &format!("{column}={answer}")],
        );
        assert_silent(
            &text,
            &with_rules(EMAIL, &[&format!("{column}={answer}")]),
            "ac",
        );
        assert_silent(
            &text,
            &mapping(EMAIL, &format!("columns = {{ '{column}' = 'ignore' }}")),
            "c",
        );
    }
    for (column, value) in [
        ("Tags", "Do Not Call"),
        ("Tags", "not unsubscribed"),
        ("Notes", "do not leave at the door"),
        ("Stage", "No contact yet"),
        ("Old stage", "Do Not Contact"),
        ("Link", "https://example.com/unsubscribe"),
        ("Order status", "cancelled"),
        ("SMS DND", "true"),
        ("VIP", "true"),
    ] {
        let text = list(
            &format!("Unsubscribed,{column}"),
            &[&format!("false,{value}"), "true,"],
        );
        assert_silent(&text, &options(&[EMAIL]), "b");
    }
}

#[test]
fn varying_flag_holds_back_a_list_of_unknown_contents() {
    for values in [
        &["true", "false"][..],
        &["x", ""],
        &["0", "1", "1"],
        &["Tak", "Nie"],
        &["はい", "いいえ"],
        &["Kyllä", "Ei", "Odottaa"],
        &["ndiyo", "hapana", "ndiyo", "ndiyo"],
    ] {
        let text = list("Zgoda", values);
        assert_asks(
            &text,
            &options(&[EMAIL]),
            "",
            &["every row", "--opted-out-if", "--all-rows"],
        );
        let all = &"abcd"[..values.len()];
        assert_silent(&text, &mapping(EMAIL, "all_rows = true"), all);
        assert_silent(
            &format!("Unsubscribed contacts\n{text}"),
            &options(&[EMAIL]),
            all,
        );
    }
    assert_asks(
        &list("DND", &["no", "no"]),
        &options(&[EMAIL]),
        "",
        &["`DND`"],
    );
    for (header, rows) in [
        ("VIP,reason", &["yes,too many", "no,moved"][..]),
        ("VIP,status", &["yes,unsubscribed", "no,unsubscribed"]),
        ("VIP,source", &["yes,Spam Complaint", "no,Manually Added"]),
        ("VIP", &["yes", "yes"]),
        ("Do Not Call", &["yes", "no"]),
        ("Gender", &["f", "m", "f", "m"]),
        ("Orders", &["0", "1", "2"]),
        ("Notes", &["asked to unsubscribe", ""]),
    ] {
        assert_silent(
            &list(header, rows),
            &options(&[EMAIL]),
            &"abcd"[..rows.len()],
        );
    }
}

#[test]
fn stream_is_examined_beyond_its_beginning() {
    let rows = |value: &str| {
        let rows = (0..4_000).map(|number| format!("p{number}@example.com,{value}\n"));
        rows.collect::<String>()
    };
    let text = format!("email,zork\n{}{}", rows("yes"), rows("no"));
    let (lines, questions) = examine(Input::stream(Cursor::new(text)), &options(&[EMAIL]));
    assert_eq!(questions[0].column(), Some("zork"));
    assert_eq!(lines.last(), Some(&Line::Remark(8_001, Remark::Held)));
    let text = format!(
        "email,unsubscribed,stage\n{}a@example.com,no,DNC\n",
        rows("no,new")
    );
    let (_, questions) = examine(Input::stream(Cursor::new(text)), &options(&[EMAIL]));
    assert_eq!(questions[0].column(), Some("stage"));
}

#[test]
fn all_questions_are_asked_at_once_and_certain_rows_are_imported() {
    let text = list(
        "status,Stage,Backup,unsubscribed_at",
        &[
            "unsubscribed,,x@example.org,03/04/2026",
            "paused,,y@example.org,",
            "subscribed,Do Not Contact,,",
        ],
    );
    let parts = ["`paused`", "`Stage`", "`Backup`", "--date-format"];
    assert_asks(&text, &options(&[EMAIL]), "a", &parts);
    let (lines, _) = examine(input(&text), &options(&[EMAIL]));
    let Line::Row(_, row, _) = &lines[0] else {
        panic!("{lines:?}");
    };
    // March is the reading that revokes no consent wrongly.
    assert!(
        row.expressed_at
            .unwrap()
            .to_string()
            .starts_with("2026-03-05")
    );

    let text = list(
        "active_subscription,email_disabled",
        &["false,true", "false,false", "true,false"],
    );
    assert_asks(
        &text,
        &options(&[EMAIL]),
        "a",
        &["active_subscription=", "email_disabled=true"],
    );
    assert_silent(&text, &with_rules(EMAIL, &["email_disabled=true"]), "a");
}

#[test]
fn uncertain_inference_never_overrides_an_explicit_rule() {
    let text = list(
        "(Do Not Modify) Modified On,Do not allow Emails",
        &["46083.4,Do Not Allow", "46084.4,Allow"],
    );
    assert_silent(&text, &options(&[EMAIL]), "a");
    let text = list(
        "tier,Opt-out form sent on",
        &["gone,2026-03-02", "here,2026-03-02"],
    );
    assert_asks(
        &text,
        &with_rules(EMAIL, &["tier=gone"]),
        "a",
        &["`Opt-out form sent on`"],
    );
    let text = list(
        "status,Opt-out form sent on",
        &["unsubscribed,2026-03-02", "subscribed,2026-03-02"],
    );
    assert_asks(&text, &options(&[EMAIL]), "a", &["`Opt-out form sent on`"]);
}

#[test]
fn unread_dates_are_offered() {
    let offered = |header: &str, value: &str, settings: &str| {
        let table = open(list(header, &[value]), &mapping(EMAIL, settings)).unwrap();
        table.date_question().is_some()
    };
    for (header, value) in [
        ("Date", "2026-07-01"),
        ("Quand", "1/7/2026"),
        ("created", "1740906842"),
    ] {
        assert!(offered(header, value, ""), "{header}");
        assert!(!offered(
            header,
            value,
            &format!("time_column = '{header}'")
        ));
        assert!(!offered(
            header,
            value,
            &format!("columns = {{ {header} = 'ignore' }}")
        ));
    }
    assert!(offered("Email Opt Out Date", "2026-07-01", "") && offered("Date", "2026. 1. 15.", ""));
    for (header, value) in [
        ("Birthday", "1990-07-01"),
        ("ZIP", "45718"),
        ("Date", "1900-01-01"),
    ] {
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
    ] {
        let text = list(
            "status,unsubscribed_at",
            &[
                &format!("subscribed,{date}"),
                &format!("unsubscribed,{date}"),
            ],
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
fn number_in_a_new_range_is_accepted_with_a_note() {
    let text = "phone\n(287) 555-0142\n0491 570 156\n06 39 98 01 23\n";
    let settings = mapping(SMS, "region = 'US'");
    let lines = read_all(open(text, &settings).unwrap());
    assert!(
        matches!(&lines[..], [Line::Row(_, row, remarks), Line::Rejected(_), Line::Rejected(_)]
            if text_of(&row.identifiers[0]) == "+12875550142" && remarks.len() == 1),
        "{lines:?}"
    );
    assert_eq!(scrubbed(text, &settings), [["+12875550142"]]);
    let implied = Mapping {
        is_region_implied: true,
        ..settings
    };
    assert_eq!(
        scrubbed("phone\n287-555-0142\n7911123456\n", &implied),
        [["+12875550142"]]
    );
}

#[test]
fn unusable_lists_point_to_the_local_filter() {
    let md5 = "9f528ceb410182ebd9d490172948f11f";
    for text in [format!("{md5}\n"), format!("md5\n{md5}\n")] {
        assert!(error(text, &options(&[EMAIL])).contains("scrub --suppress"));
    }
    let lines = read(
        format!("email\n{md5}\n*@example.com\n").as_bytes(),
        &[EMAIL],
    );
    let points = |line: &Line| matches!(line, Line::Rejected(row) if row.message.contains("scrub --suppress"));
    assert!(lines.len() == 2 && lines.iter().all(points), "{lines:?}");
}

#[test]
fn line_that_is_sent_as_two_rows_counts_once() {
    let mut tally = Tally::default();
    let result = |changed, kept_consent| refrain_proto::v1::ImportRowResult {
        changed,
        kept_consent,
        ..Default::default()
    };
    for (line, changed, kept) in [
        (2, true, false),
        (2, true, false),
        (3, true, true),
        (4, false, false),
    ] {
        tally.add(line, &result(changed, kept));
    }
    assert_eq!((tally.new, tally.changed, tally.unchanged), (1, 2, 1));
    assert_eq!(
        tally.remarks(),
        [
            "1 unchanged: already opted out",
            "1 row kept a newer consent (line 3)"
        ]
    );
}

#[test]
fn answer_about_a_tag_leaves_other_questions_open() {
    let text = list(
        "status,Tags",
        &[
            "subscribed,Do Not Contact",
            "unsubscribed,",
            "paused,",
            "subscribed,",
        ],
    );
    assert_asks(
        &text,
        &with_rules(EMAIL, &["Tags=Do Not Contact"]),
        "ab",
        &["`paused`"],
    );
}

#[test]
fn end_of_time_is_a_date_in_an_expiry_column() {
    let text = list("Suppressed until", &["9999-12-31", "2030-01-05", ""]);
    assert_silent(&text, &with_rules(EMAIL, &["Suppressed until=*"]), "ab");
}

#[test]
fn weak_evidence_does_not_make_a_suppression_list() {
    let texts = [
        list("Lupa,Signup reason", &["yes,friend", "no,offer"]),
        list("Lupa,unsubscribe_id", &["yes,k1", "no,k2"]),
        format!(
            "Subscribed and unsubscribed contacts\n{}",
            list("Lupa", &["yes", "no"])
        ),
        list("Lupa", &["ndiyo", "", "ndiyo"]),
    ];
    for text in texts {
        assert_asks(&text, &options(&[EMAIL]), "", &["`Lupa`"]);
    }
}

#[test]
fn request_in_a_longer_note_is_found() {
    for note in [
        "Do not contact - see https://example.com/1",
        "Do not contact b@example.org",
        "Do not contact - she said no",
    ] {
        let text = list("status,Notes", &[&format!("subscribed,{note}")]);
        assert_asks(&text, &options(&[EMAIL]), "", &["`Notes`"]);
    }
    let text = list("status,Fields", &["subscribed,opt_out: false"]);
    assert_silent(&text, &options(&[EMAIL]), "");
}

#[test]
fn name_that_reverses_a_consent_word_is_not_a_consent() {
    for name in [
        "Werbewiderspruch",
        "Werbeverbot",
        "Newsletterabmeldung",
        "MARKETINGOPTOUT",
    ] {
        assert_silent(&list(name, &["ja", "nein"]), &options(&[EMAIL]), "a");
    }
    for name in ["Not Opted Out", "Werbeblockade", "consentrevoked"] {
        assert_asks(
            &list(name, &["ja", "nein"]),
            &options(&[EMAIL]),
            "",
            &[name],
        );
    }
    for name in [
        "Ne pas contacter",
        "Marketing Objection",
        "Einwilligung widerrufen",
    ] {
        let text = list(
            &format!("status,{name}"),
            &["subscribed,oui", "unsubscribed,non"],
        );
        assert_asks(&text, &options(&[EMAIL]), "b", &[name]);
    }
}

#[test]
fn list_of_everyone_is_not_opted_out_by_default() {
    let sparse = ["unsubscribed", "", "", "", "", ""];
    for (text, imported) in [
        (
            list(
                "Email Status,Stage",
                &["Verified,Do Not Contact", "Verified,Cold"],
            ),
            "a",
        ),
        (list("Email Opt Out", &[""; 5]), ""),
        (list("Status", &sparse), "a"),
        (list("Newsletter", &["×", "○"]), ""),
        (list("Newsletter", &["-", "+"]), ""),
    ] {
        assert_asks(&text, &options(&[EMAIL]), imported, &["every row"]);
    }
    let text = list(
        "Purpose Name,Status",
        &["Email Marketing,ACTIVE", "Analytics,WITHDRAWN"],
    );
    assert_asks(
        &text,
        &options(&[EMAIL]),
        "",
        &["--only-if 'Purpose Name=Email Marketing'"],
    );
}

#[test]
fn flag_in_a_nested_array_is_read_by_its_channel() {
    let person = |name: &str, first: &str, second: &str| {
        format!(
            r#"{{"email": "{name}@example.com", "subscriptions": [
                {{"channel": "{first}", "subscribed": false}}, {{"channel": "{second}", "subscribed": true}}]}}"#
        )
    };
    let text = format!(
        "[{}, {}]",
        person("a", "email", "sms"),
        person("b", "sms", "email")
    );
    assert_silent(&text, &options(&[EMAIL]), "a");
}

#[test]
fn saved_answer_asks_about_new_opt_out_values() {
    for (rule, first, later) in [
        (
            "status=unsubscribed",
            ["unsubscribed", "cleaned"],
            ["complained", "cleaned", "paused"],
        ),
        (
            "status=STOP",
            ["STOP", "Thanks!"],
            ["QUIT", "Thanks!", "Hello"],
        ),
        ("status=1,2", ["2", "0"], ["3", "0", ""]),
        ("status=true", ["true", "false"], ["Yes", "false", "0"]),
    ] {
        let (text, answer) = (list("status", &first), with_rules(EMAIL, &[rule]));
        assert_silent(&text, &answer, "a");
        let saved = Mapping::parse(&open(&text, &answer).unwrap().mapping().to_string()).unwrap();
        assert_silent(&text, &saved, "a");
        let values = format!("values: `{}` (1 row)\n", later[0]);
        assert_asks(&list("status", &later), &saved, "", &[&values]);
    }
}

#[test]
fn different_header_in_the_middle_is_rejected() {
    let text = b"email,unsubscribed\na@example.com,true\nemail,subscribed\nb@example.com,false\n";
    assert_eq!(
        rejections(&read(text, &[EMAIL])),
        [(3, "ROW_WITHOUT_IDENTIFIER")]
    );
}

#[test]
fn dialing_code_column_is_the_country() {
    let text = "phone_code,phone_number\n44,2079460123\n";
    assert_eq!(
        opted_out(text, &mapping(PHONE, "region = 'US'")),
        ["+442079460123"]
    );
}

#[test]
fn hint_is_an_opt_out_under_every_answer_about_a_whole_list() {
    let text = list("Tags", &["\"vip, unsubscribed\"", "vip"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["every row", "`Tags`"]);
}

#[test]
fn status_of_another_kind_raises_a_question() {
    for (text, imported) in [
        (
            list("Status", &["Completed", "Active", "Unsubscribed"]),
            "c",
        ),
        (
            list("Situação", &["Ativo", "Descadastrado", "Pendente"]),
            "",
        ),
        (list("Статус", &["Подписан", "Отписался"]), ""),
    ] {
        assert_asks(&text, &options(&[EMAIL]), imported, &["every row"]);
    }
    assert_silent(
        &list("Status", &["Completed", "Processing"]),
        &options(&[EMAIL]),
        "ab",
    );
    assert_silent(
        &list("Added By", &["ann", "bob", "ann", "bob"]),
        &options(&[EMAIL]),
        "abcd",
    );
}

#[test]
fn dialer_columns_are_not_mistaken_for_the_person_or_the_choice() {
    let calls = mapping(PHONE, "region = 'US'");
    let text = "Phone,DNC Clear\n2025550101,Y\n2025550102,N\n";
    assert_asks(text, &calls, "", &["'DNC Clear=VALUE'"]);
    let text =
        "Phone,User,DNC Checked,DNC\n2025550101,x@example.org,Y,N\n2025550102,x@example.org,Y,Y\n";
    assert_eq!(opted_out(text, &calls), ["+12025550102"]);
    let text = "AGENT,ANI,DNIS\nx@example.org,2025550101,2025550102\n";
    assert_asks(text, &calls, "", &["--column phone=ANI"]);
}

#[test]
fn scrub_for_calls_reads_labeled_numbers_in_any_column() {
    for cell in [
        "202-555-0102 x12",
        "(202) 555-0102 (cell)",
        "202-555-0103 / 202-555-0102",
    ] {
        let text = format!("Phone,Other\n+12025550101,{cell}\n");
        let checked = scrubbed(&text, &mapping(PHONE, "region = 'US'"));
        assert!(checked[0].contains(&"+12025550102".to_owned()), "{cell}");
        assert!(scrubbed(&text, &options(&[PHONE])).is_empty(), "{cell}");
    }
    assert!(scrubbed("Phone,Home\n+12025550101,2025550102\n", &options(&[PHONE])).is_empty());
    assert_eq!(
        scrubbed(
            "Phone,Seen\n+12025550101,2026-03-02 09:14\n",
            &options(&[PHONE])
        )
        .len(),
        1
    );
}

#[test]
fn unsubscribe_time_does_not_date_another_choice() {
    let text = list("Unsubscribed At,Do Not Sell", &["2026-01-01,yes"]);
    let time_column = |purpose| {
        open(&text, &options(&[purpose]))
            .unwrap()
            .mapping()
            .time_column
            .clone()
    };
    assert!(time_column("sale").is_none() && time_column(EMAIL).is_some());
}

#[test]
fn latest_opt_out_time_of_a_row_counts() {
    let text = list(
        "unsubscribed_at,complained_at",
        &["2026-01-05,2026-07-01", "2026-07-01,2026-01-05"],
    );
    for line in read(text.as_bytes(), &[EMAIL]) {
        let is_july = |row: &refrain_proto::v1::ImportRow| {
            row.expressed_at.unwrap().to_string().starts_with("2026-07")
        };
        assert!(
            matches!(&line, Line::Row(_, row, _) if is_july(row)),
            "{line:?}"
        );
    }
}

#[test]
fn complaints_select_rows_however_many_there_are() {
    let text = list(
        "status,Complaints",
        &["subscribed,1", "subscribed,2", "subscribed,0"],
    );
    assert_silent(&text, &options(&[EMAIL]), "ab");
    let text = list(
        "Complained",
        &["true", "false", "false", "false", "false", "false"],
    );
    assert_asks(
        &text,
        &options(&[EMAIL]),
        "a",
        &["every row", "Complained=true"],
    );
}

#[test]
fn misplaced_address_must_be_corrected() {
    for text in [
        "Name,Email,Phone\nb@example.com,,+12025550112\nAnn,a@example.com,\nCy,c@example.com,\n",
        "Name,Phone,Email\nSmith, Bob,+12025550112,b@example.com\n",
    ] {
        let lines = read(text.as_bytes(), &[EMAIL]);
        let is_missed = |remark: &Remark| matches!(remark, Remark::MissedIdentifier(_));
        assert!(
            matches!(&lines[0], Line::Row(_, _, remarks) if remarks.iter().any(is_missed)),
            "{lines:?}"
        );
    }
}

#[test]
fn flag_that_is_named_after_a_channel_is_not_an_identifier() {
    let text = "Email Address,Email,SMS\na@example.com,No,Yes\nb@example.com,Yes,No\n";
    assert_asks(text, &options(&[EMAIL]), "", &["Email=VALUE"]);
    assert_eq!(scrubbed(text, &options(&[EMAIL])).len(), 2);
    assert_silent(&list("No Email", &["1", "0"]), &options(&[EMAIL]), "a");
}

#[test]
fn status_deep_in_an_array_is_read() {
    let person = |name: &str, status: &str| {
        let channels = format!(r#"{{"channels": {{"email": {{"status": "{status}"}}}}}}"#);
        format!(r#"{{"email": "{name}@example.com", "identifiers": [{channels}]}}"#)
    };
    let text = [person("a", "unsubscribed"), person("b", "subscribed")].join("\n");
    assert_silent(&text, &options(&[EMAIL]), "a");
}
