//! Follows the flags that each question suggests.

use super::{super::packed::zip, *};

/// Checks that a question suggests `flag`, and returns the people that the flag selects.
#[track_caller]
fn follow(text: impl AsRef<[u8]>, mut mapping: Mapping, flag: &str) -> String {
    let dates = open(&text, &mapping).ok().and_then(|table| table.date_question());
    let questions = examine(input(&text), &mapping).1.into_iter().chain(dates);
    let advice: Vec<String> = questions.flat_map(|question| question.flags()).collect();
    let advice = advice.join(" ").replace(", ", " ").replace(';', " ") + " ";
    assert!(advice.contains(&format!("{flag} ")), "{flag}: {advice}");
    let (name, value) = flag.split_once(' ').unwrap_or((flag, ""));
    let value = value.trim_matches('\'').to_owned();
    match name {
        "--all-rows" => mapping.all_rows = true,
        "--opted-out-if" => mapping.set_rules(vec![Rule::opted_out_if(&value).unwrap()]),
        "--only-if" => mapping.only_if.extend([parse_condition(&value).unwrap()]),
        "--time-column" => mapping.time_column = Some(value),
        "--date-format" => mapping.date_format = Some(value.try_into().unwrap()),
        "--member" => mapping.member = Some(value),
        _ => {
            let (kind, column) = value.split_once('=').unwrap();
            mapping.set_column(column, kind);
        }
    }
    let identifiers = opted_out(text, &mapping).join(" ");
    identifiers.split_whitespace().map(|value| &value[..1]).collect()
}

#[test]
fn suggested_flags_select_the_right_people() {
    for (header, rows, flag, expected) in [
        ("status", "cleaned|paused|subscribed", "--opted-out-if status=cleaned", "a"),
        ("GDPR unsub", "2026-03-02|false|", "--opted-out-if 'GDPR unsub=*'", "a"),
        ("unsub_time", "1740906842|0", "--opted-out-if 'unsub_time=*'", "a"),
        ("unsub_time", "|", "--opted-out-if 'unsub_time=*'", ""),
        ("unsub_time", "2026-03-02|", "--all-rows", "ab"),
        ("state", "active|cancelled|bounced", "--opted-out-if 'state=bounced,cancelled'", "bc"),
        ("state", "active", "--all-rows", "a"),
        ("action", "grant|withdraw", "--opted-out-if action=withdraw", "b"),
        ("consented_at", "2026-03-02", "--all-rows", "a"),
        (
            "consented_at,revoked_at",
            "2026-03-02,|2026-03-02,2026-04-02",
            "--opted-out-if 'revoked_at=*'",
            "b",
        ),
        (
            "Email Consent,Email Consent Timestamp",
            "UNSUBSCRIBED,2026-03-02",
            "--time-column 'Email Consent Timestamp'",
            "a",
        ),
        ("name,revoked_at", "A,|B,", "--opted-out-if 'revoked_at=*'", ""),
        ("revoked_at", "2026-03-02|NaT|<NA>", "--opted-out-if 'revoked_at=*'", "a"),
        ("Stage", "DNC|new", "--opted-out-if Stage=DNC", "a"),
        ("VIP", "yes|no", "--all-rows", "ab"),
        ("VIP", "yes|no", "--column ignore=VIP", "ab"),
        ("unsub,DND", "1,0|0,1|0,0", "--opted-out-if DND=1", "ab"),
        ("unsub,DND", "1,0|0,1|0,0", "--column ignore=DND", "a"),
        ("channel", "email|sms|", "--only-if 'channel=email,'", "ac"),
        ("channel", "email|sms|", "--column ignore=channel", "abc"),
        ("Backup", "x@example.org", "--column email=Backup", "ax"),
        ("Backup", "x@example.org", "--column ignore=Backup", "a"),
        ("Quand", "2026-03-02", "--time-column Quand", "a"),
        ("Quand", "2026-03-02", "--column ignore=Quand", "a"),
        ("unsub_time", "3/4/2026", "--date-format day-first", "a"),
        ("unsub_time", "week 9", "--column ignore=unsub_time", "a"),
        ("MEMBER_RATING,LAST_CHANGED,LEID,EUID", "2,,1,e", "--all-rows", "a"),
    ] {
        let text = list(header, &rows.split('|').collect::<Vec<_>>());
        assert_eq!(follow(&text, options(&[EMAIL]), flag), expected, "{text}");
    }
    let text = "to,from\na@example.com,x@example.org\n";
    assert_eq!(follow(text, options(&[EMAIL]), "--column email=to"), "a");
    let text = list("Line", &["+12025550101"]);
    assert_eq!(follow(text, options(&[SMS]), "--column phone=Line"), "a+");
    let file = zip(&[("1.csv", b"email\na@example.com\n"), ("2.csv", b"email\nb@example.com\n")]);
    assert_eq!(follow(file, options(&[EMAIL]), "--member 2.csv"), "b");
}

#[test]
fn answer_about_a_new_value_keeps_the_saved_ones() {
    let first = open(list("status", &["left"]), &with_rules(EMAIL, &["status=left"]));
    let saved = first.unwrap().mapping().clone();
    let text = list("status", &["left", "complained", "member"]);
    assert_eq!(follow(text, saved, "--opted-out-if 'status=left,complained'"), "ab");
}

#[test]
fn flags_that_would_opt_out_subscribers_are_not_suggested() {
    for (text, mapping) in [
        (list("status", &["subscribed", "paused"]), options(&[EMAIL])),
        (list("unsub_time", &["week 9", ""]), with_rules(EMAIL, &["unsub_time=*"])),
    ] {
        let advice = question(text, &mapping);
        assert!(!advice.contains("--all-rows") && !advice.contains("ignore="), "{advice}");
    }
}

#[test]
fn blank_deciding_cell_is_held_back_at_any_size() {
    for (column, value) in [
        ("status", "unsubscribed"),
        ("Accepts Marketing", "no"),
        ("unsubscribed_at", "2026-03-02"),
        ("Fecha de baja", "2026-03-02"),
        ("Unsubscribe Reason", "moved"),
    ] {
        for (marked, blank, null) in [(0, 1, ""), (1, 1, r"\N"), (200, 1, "NULL"), (1, 200, "")] {
            let text = format!(
                "email,{column}\n{}{}",
                format!("a@example.com,{value}\n").repeat(marked),
                format!("b@example.com,{null}\n").repeat(blank)
            );
            assert_asks(&text, &options(&[EMAIL]), &"a".repeat(marked), &[column]);
        }
    }
}

#[test]
fn country_flags_make_national_numbers_checkable() {
    let (text, advice) = ("phone,Market\n020 7946 0142,GB\n", Question::Country.flags().concat());
    assert!(!scrubbed(text, &options(&[SMS])).concat().concat().contains('+'));
    for (flag, setting) in
        [("--region", "region = 'GB'"), ("--country-column", "country_column = 'Market'")]
    {
        assert!(advice.contains(flag), "{advice}");
        assert_eq!(scrubbed(text, &mapping(SMS, setting)), [["+442079460142"]]);
    }
}

#[test]
fn list_of_consents_is_held_back() {
    for column in ["consented_at", "OPTIN_TIME", "Consent Date", "granted_at"] {
        let text = list(column, &["2026-03-02"]);
        assert_asks(&text, &options(&[EMAIL]), "", &["migrate consents"]);
    }
}

#[test]
fn newsletter_is_a_consent_flag_in_an_export_of_contacts() {
    let text = list("Newsletter,Abgemeldet am", &["ja,", "nein,13.01.2026", "nein,"]);
    assert_silent(&text, &options(&[EMAIL]), "bc");
}

#[test]
fn bare_dnc_needs_an_answer_for_email() {
    let text = list("name,dnc", &["A,1", "B,0"]);
    assert_asks(&text, &options(&[EMAIL]), "", &["--opted-out-if", "dnc="]);
    assert_silent(&text, &with_rules(EMAIL, &["dnc=1"]), "a");
}

#[test]
fn flag_in_a_list_of_objects_is_named_after_its_label() {
    let person = |name: &str, list: &str| format!(r#"{{"email":"{name}@example.com",{list}}}"#);
    let field = |value: &str| {
        let fields = format!(r#"[{{"name":"Do Not Email","value":"{value}"}}]"#);
        format!(r#""status":"subscribed","custom_fields":{fields}"#)
    };
    let text = [person("a", &field("No")), person("b", &field("Yes"))].join("\n");
    assert_silent(&text, &options(&[EMAIL]), "b");

    let consents = |first: &str, second: &str| {
        format!(
            r#""consents":[{{"id":"{first}","enabled":false}},{{"id":"{second}","enabled":true}}]"#
        )
    };
    let [refuses, accepts] =
        [consents("newsletter", "analytics"), consents("analytics", "newsletter")];
    let text = [person("a", &refuses), person("b", &accepts)].join("\n");
    assert_silent(&text, &with_rules(EMAIL, &["consents.newsletter.enabled=false"]), "a");
}

#[test]
fn flag_about_the_number_covers_texts() {
    for (header, expected) in [
        ("Phone Blacklisted,Accepts SMS", "a"),
        ("phone_unsubscribed,Accepts SMS", "a"),
        ("phone_opt_out,Accepts Email", "a"),
        ("phone_opt_out,Accepts SMS", ""),
        ("Do Not Phone,Accepts SMS", ""),
    ] {
        let text = list(header, &["True,yes", "False,yes"]);
        assert_silent(&text, &mapping(SMS, BY_EMAIL), expected);
    }
}
