//! Tests for consent loads and comparisons, which share the mapping of an import.

use std::collections::BTreeSet;

use proptest::sample::{select, subsequence};

use super::{
    guards::{assert_asks, assert_silent, with_rules},
    *,
};
use crate::migration::{Consents, Decisions, Row, Rows, Status};

const CONSENT: &str =
    "subscribers = true\n[consent]\ntime_column = 'at'\nevidence_columns = ['source']";

fn rows<R: Rows>(mut reader: R) -> Vec<Row<R::Statement>> {
    std::iter::from_fn(|| reader.next().unwrap()).collect()
}

/// Returns `+` for each consent, `-` for each rejected row and `.` for each skipped one.
fn loaded(text: &str, mapping: Mapping) -> String {
    let consents = Consents::open(input(text), mapping).unwrap_or_else(|error| panic!("{error}"));
    let sign = |row: &Row<_>| match row.statement {
        Ok(Some(_)) => '+',
        Ok(None) => '.',
        Err(_) => '-',
    };
    rows(consents).iter().map(sign).collect()
}

#[test]
fn only_a_later_row_of_the_same_scope_withdraws() {
    for (column, other, expected) in [
        ("group", "2026-03-02 08:59:00,pending,news", "+."),
        ("group", "2026-03-02 09:01:00,pending,news", "-."),
        ("group", "2026-03-02,pending,news", "-."),
        ("group", "2026-03-02 08:00:00Z,pending,news", "-."),
        ("group", "2026-04-01,subscribed,events", "+."),
        ("group", "2026-04-01,subscribed,all", "+."),
        ("group", "2026-04-01,unsubscribed,events", "+."),
        ("group", "2026-04-01,unsubscribed,all", "-."),
        ("Verteiler", "2026-04-01,subscribed,events", "+."),
        ("Verteiler", "2026-04-01,unsubscribed,events", "-."),
        ("Vorgang", "2026-04-01,subscribed,withdraw", "-."),
    ] {
        let text = format!(
            "email,source,at,status,{column}\na@example.com,form,2026-03-02 09:00:00,subscribed,news\n\
             a@example.com,form,{other}\n"
        );
        let filters = format!("only_if = {{ status = ['subscribed'], {column} = ['news'] }}");
        assert_eq!(
            loaded(&text, mapping(EMAIL, &format!("{CONSENT}\n{filters}"))),
            expected,
            "{other}"
        );
    }
}

#[test]
fn common_filter_on_a_status_hides_no_withdrawal() {
    let text = "email,source,at,status\na@example.com,form,2026-03-02,subscribed\n\
        a@example.com,form,2026-04-02,unsubscribed\n";
    let file = format!("only_if = {{ status = ['subscribed'] }}\n{CONSENT}");
    assert_eq!(loaded(text, mapping(EMAIL, &file)), "-.");
}

#[test]
fn filter_on_a_subscription_is_not_a_scope() {
    let text = "email,source,at,subscription\na@example.com,form,2026-03-02,active\n\
        a@example.com,form,2026-04-02,paused\n";
    let file = format!("{CONSENT}\nonly_if = {{ subscription = ['active'] }}");
    assert_eq!(loaded(text, mapping(EMAIL, &file)), "-.");
}

#[test]
fn confirmation_is_required_even_if_it_is_evidence() {
    for (name, confirmed) in [("doi_completed_at", "2026-03-03"), ("confirmation", "Clicked")] {
        let rows = [&format!("2026-03-02,form,{confirmed}"), "2026-03-02,form,"];
        let file = CONSENT.replace("'source'", &format!("'source', '{name}'"));
        assert_eq!(loaded(&list(&format!("at,source,{name}"), &rows), mapping(EMAIL, &file)), "+-");
    }
}

#[test]
fn mapping_of_an_import_keeps_the_conditions_of_a_known_format() {
    let text =
        list("Email status,Email permission status,at,source", &["Active,Implied,2026-03-02,form"])
            .replacen("email", "Email address", 1);
    let mut saved = open(&text, &options(&[EMAIL])).unwrap().saved_mapping();
    assert_eq!(saved.columns["Email permission status"], "ignore");
    saved.consent = mapping(EMAIL, CONSENT).consent;
    saved.consent.only_if.insert("Email status".to_owned(), vec!["Active".to_owned()]);
    assert_eq!(loaded(&text, saved.clone()), "-");
    saved.consent.named_columns.push("Email permission status".to_owned());
    assert_eq!(loaded(&text, saved), "+");
}

#[test]
fn address_in_the_evidence_is_not_linked() {
    let text = "account,at,source\n1,2026-03-02,desk@example.com\n";
    let file = format!("columns = {{ account = 'account' }}\n{CONSENT}");
    let row = rows(Consents::open(input(text), mapping(EMAIL, &file)).unwrap()).remove(0);
    assert_eq!(row.identifiers.len(), 1);
}

#[test]
fn only_a_plain_name_is_detected_as_the_time_of_consent() {
    for (name, is_detected) in [("Email Opt-In Date", true), ("consent_request_sent_at", false)] {
        let text = list(&format!("{name},source"), &["2026-03-02,form"]);
        let file = CONSENT.replace("time_column = 'at'", "");
        assert_eq!(Consents::open(input(&text), mapping(EMAIL, &file)).is_ok(), is_detected);
    }
}

#[test]
fn withdrawal_is_dated_by_the_time_of_the_opt_out() {
    let text = "email,source,at,Gone\na@example.com,form,2026-01-02,2026-04-02\n\
        a@example.com,form,2026-03-02,\n";
    let file = format!("{CONSENT}\n[[rule]]\ncolumn = 'Gone'\nopted_out = ['*']");
    assert_eq!(loaded(text, mapping(EMAIL, &file)), "--");
}

#[test]
fn other_channel_is_used_only_if_it_is_named() {
    let text = list("phone,at,source", &["+12025550100,2026-03-02,form"]);
    for (named, used, ignored) in [("", 1, &[1][..]), ("named_columns = ['phone']", 2, &[])] {
        let mapping = mapping(EMAIL, &format!("{CONSENT}\n{named}"));
        let row = rows(Consents::open(input(&text), mapping).unwrap()).remove(0);
        assert_eq!((row.identifiers.len(), &row.ignored[..]), (used, ignored));
    }
}

#[test]
fn evidence_may_mention_unsubscribing() {
    for name in ["source", "consent_statement", "confirmation_page", "unsubscribe_notice_url"] {
        let rows = ["2026-03-02,Send me news and offers. I can unsubscribe at any time."];
        let file = CONSENT.replace("source", name);
        assert_eq!(
            loaded(&list(&format!("at,{name}"), &rows), mapping(EMAIL, &file)),
            "+",
            "{name}"
        );
    }
}

#[test]
fn mapping_of_a_load_answers_no_question_of_a_comparison() {
    let text = list("at,source,Stage", &["2026-03-02,form,member", "2026-03-02,form,gone"]);
    let file = format!("{CONSENT}\nonly_if = {{ Stage = ['member'] }}");
    let saved = Consents::open(input(&text), mapping(EMAIL, &file)).unwrap().mapping;
    assert!(matches!(Decisions::open(input(&text), saved), Err(TableError::Ambiguous(_))));
}

#[test]
fn comparison_of_all_marketing_recommends_one_for_each_channel() {
    let text = list("status", &["unsubscribed", "subscribed"]);
    for (purpose, has_note) in [("marketing", true), (EMAIL, false)] {
        let notes = Decisions::open(input(&text), options(&[purpose])).unwrap().notes();
        assert_eq!(notes.concat().contains("compare each channel"), has_note, "{notes:?}");
    }
}

#[test]
fn comparison_asks_about_numbers_that_it_does_not_read() {
    let text = list("Reach at,sms_opt_out", &["2025550100,1", "2025550101,0"]);
    let error = Decisions::open(input(&text), options(&[SMS])).err().unwrap();
    assert!(error.to_string().contains("`Reach at`"), "{error}");
}

#[test]
fn mapping_of_opt_outs_loads_no_consent_and_the_reverse() {
    let text = list("at,source", &["2026-03-02,form"]);
    let for_opt_outs = Mapping { subscribers: false, ..mapping(EMAIL, CONSENT) };
    assert_eq!(loaded(&text, for_opt_outs), "-");

    let saved = Consents::open(input(&text), mapping(EMAIL, CONSENT)).unwrap().mapping;
    let saved = Mapping::parse(&saved.to_string()).unwrap();
    assert_eq!(loaded(&text, saved.clone()), "+");
    let (lines, questions) = examine(input(&text), &saved);
    assert_eq!((&lines[..], questions.len()), (&[Line::Remark(2, Remark::NotOptedOut)][..], 1));
}

#[test]
fn saved_mapping_rejects_a_new_column() {
    let saved = open(list("Name", &["Ada"]), &options(&[EMAIL])).unwrap().saved_mapping();
    let mut saved = Mapping::parse(&saved.to_string()).unwrap();
    let text = list("name,Tier", &["Ada,gold"]);
    let errors = [
        open(&text, &saved).err(),
        Decisions::open(input(&text), saved.clone()).err(),
        Consents::open(input(&text), saved.clone()).err(),
        ScrubReader::open(input(&text), &saved).err(),
    ];
    for error in errors {
        assert!(error.unwrap().to_string().contains("does not know `Tier`;"));
    }
    let object = r#"{"email":"a@example.com","Tier":"gold"}"#;
    let error = ScrubReader::open(input(object), &saved).unwrap().next().unwrap_err();
    assert!(error.to_string().contains("`Tier`"), "{error}");
    saved.set_column("Tier", "ignore");
    assert_eq!(initials(&text, &saved), "a");
}

#[test]
fn scrub_saves_the_identifiers_that_it_detects() {
    let text = "Contact,Tier\na@example.com,gold\n";
    let saved = ScrubReader::open(input(text), &options(&[EMAIL])).unwrap().saved_mapping.unwrap();
    assert_eq!(saved.columns, [("Contact".to_owned(), "email".to_owned())].into());
}

#[test]
fn scrub_names_the_status_that_it_does_not_apply() {
    let notes = |text| ScrubReader::open(input(text), &options(&[EMAIL])).unwrap().notes().concat();
    assert!(notes(list("Do Not Email", &["yes", "no"])).contains("opt-outs in `Do Not Email`"));
    assert!(!notes(list("Do Not Call,Notes", &["yes,", "no,"])).contains("opt-outs"));
}

#[test]
fn mapping_saved_for_another_purpose_selects_the_same_rows() {
    let rows = ["+12025550100,yes,no", "+12025550101,no,yes", "+12025550102,no,no"];
    let text = list("phone,email_opt_out,sms_opt_out", &rows);
    let saved = open(&text, &options(&[EMAIL])).unwrap().saved_mapping();
    assert_eq!(initials(&text, &Mapping { purposes: vec![SMS.to_owned()], ..saved }), "b");
}

#[test]
fn filter_keeps_opt_outs_of_several_or_all_lists() {
    let lists = [
        "News",
        "\"Events, News\"",
        "",
        "All Subscribers",
        "Events",
        "Global News",
        "Events / News",
        "Events & News",
        "Events And News",
        "All marketing emails",
        "Unsubscribed from all",
        "Both brands",
        "Do Not Email",
        "Master Suppression List",
    ];
    let rows = lists.map(|name| format!("{name},unsubscribed"));
    let text = list("list,status", &rows.each_ref().map(String::as_str));
    let news = mapping(EMAIL, "only_if = { list = ['News'] }");
    assert_eq!(initials(&text, &news), "abcdghijklmn");
    let notes = open(&text, &news).unwrap().notes().join("\n");
    assert!(notes.contains("skipping the rows with `Events`, `Global News` in `list`"), "{notes}");
    assert!(notes.contains("also reading the opt-outs with `All Subscribers`"), "{notes}");
}

#[test]
fn filter_on_the_list_keeps_the_time_of_a_log() {
    let text = list(
        "list,action,timestamp",
        &["News,unsubscribe,2026-03-02", "News,subscribe,2026-03-03"],
    );
    let table = open(text, &mapping(EMAIL, "only_if = { list = ['News'] }")).unwrap();
    assert_eq!(table.mapping().time_column.as_deref(), Some("timestamp"));
}

#[test]
fn choice_about_another_channel_selects_no_row() {
    for (name, value) in
        [("newsletter", "no"), ("email_status", "subscribed"), ("email_opt_out", "no")]
    {
        let text = list(
            &format!("phone,at,source,{name}"),
            &[&format!("+12025550100,2026-03-02,form,{value}")],
        );
        let error = Consents::open(input(&text), mapping(SMS, CONSENT)).err().unwrap();
        assert!(error.to_string().contains(&format!("could limit a consent: `{name}`")), "{error}");
    }
    let text =
        list("phone,email_status", &["+12025550100,subscribed", "+12025550101,unsubscribed"]);
    assert_asks(&text, &options(&[SMS]), "", &["`email_status`", "--all-rows"]);
}

#[test]
fn saved_answer_applies_only_to_the_channel_of_its_column() {
    let text = list("phone,email_opt_out,sms_opt_out", &["+12025550100,true,false"]);
    let saved = open(&text, &with_rules(EMAIL, &["email_opt_out=true"])).unwrap().saved_mapping();
    assert_silent(&text, &Mapping { purposes: vec![SMS.to_owned()], ..saved }, "");
}

#[test]
fn filter_on_the_list_is_no_status() {
    let news = mapping(EMAIL, "only_if = { list = ['News'] }");
    assert_asks(&list("list,is_active", &["News,true", "News,false"]), &news, "", &["is_active"]);
    let text = list(
        "list,date",
        &["News,2026-03-02", "NULL,2026-03-02", "All emails,2026-03-02", "Events,2026-03-02"],
    );
    assert_silent(&text, &news, "abc");
    assert_eq!(open(text, &news).unwrap().mapping().time_column.as_deref(), Some("date"));
}

#[test]
fn status_is_recognized_by_its_values() {
    let text = list("at,PrivacyConsentStatus", &["2026-03-02,OptIn", "2026-03-02,NotSeen"]);
    let file = CONSENT.replace("source", "PrivacyConsentStatus");
    assert_eq!(loaded(&text, mapping(EMAIL, &file)), "+-");
    assert_asks(&text, &options(&[EMAIL]), "", &["PrivacyConsentStatus", "NotSeen"]);
}

#[test]
fn refused_permission_of_a_subscriber_raises_a_question() {
    let member = |name: &str, enabled: bool| {
        format!(
            r#"{{"email_address":"{name}@example.com","unique_email_id":"x","status":"subscribed",
            "marketing_permissions":[{{"text":"Email","enabled":{enabled}}},
            {{"text":"Online Advertising","enabled":{enabled}}}]}}"#
        )
    };
    let text = format!("[{},{}]", member("a", true), member("b", false));
    assert_asks(&text, &options(&[EMAIL]), "", &["marketing_permissions.Email.enabled"]);
    assert_asks(&text, &options(&["advertising"]), "", &["Online Advertising.enabled"]);
}

#[test]
fn resubscriber_is_subscribed_for_every_command() {
    let rows = [
        "f,2023-01-02,2024-01-02,form",
        "t,2025-01-02,2024-01-02,form",
        ",2023-01-02,2024-01-02,form",
    ];
    let text = list("unsubscribed,unsubscribed_at,consented_at,source", &rows);
    assert_silent(&text, &options(&[EMAIL]), "b");
    assert_silent(&text, &with_rules(EMAIL, &["unsubscribed=t"]), "b");
    assert_eq!(loaded(&text, mapping(EMAIL, &CONSENT.replace("'at'", "'consented_at'"))), "+-+");
}

#[test]
fn filter_matches_full_width_letters() {
    let text = list("at,source,status", &["2026-03-02,form,ｓｕｂｓｃｒｉｂｅｄ"]);
    let file = format!("{CONSENT}\nonly_if = {{ status = ['subscribed'] }}");
    assert_eq!(loaded(&text, mapping(EMAIL, &file)), "+");
}

#[test]
fn consent_without_an_end_is_loaded() {
    let text = list("at,source,expires_at", &["2026-03-02,form,infinity", "2026-03-02,form,soon"]);
    assert_eq!(loaded(&text, mapping(EMAIL, CONSENT)), "+-");
}

const STATUSES: &[(&str, &[&str])] = &[
    ("Status", &["subscribed", "unsubscribed", "cleaned", "Active", "paused", ""]),
    ("Accepts Email Marketing", &["yes", "no", ""]),
    ("Accepts SMS Marketing", &["yes", "no"]),
    ("Do Not Email", &["1", "0", ""]),
    ("Phone Blacklisted", &["True", "False"]),
    ("opt_out", &["t", "f"]),
    ("Abgemeldet", &["ja", "nein"]),
    ("complained", &["true", "false"]),
    ("unsubscribed_at", &["2026-04-02", ""]),
    ("Company", &["North", "South", "do not contact"]),
];

fn export() -> impl Strategy<Value = String> {
    subsequence(STATUSES, 1..=3).prop_flat_map(|columns| {
        let row: Vec<_> = columns.iter().map(|column| select(column.1)).collect();
        let names: Vec<&str> = columns.iter().map(|column| column.0).collect();
        let header = format!("email,phone,at,source,{}\n", names.join(","));
        vec(row, 1..12).prop_map(move |rows| {
            let lines = (10..).zip(rows).map(|(n, cells): (u32, _)| {
                format!("p{n}@example.com,+120255501{n},2026-03-02,form,{}\n", cells.join(","))
            });
            std::iter::once(header.clone()).chain(lines).collect()
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(2048)))]

    #[test]
    fn commands_agree_on_the_opted_out_rows(text in export(), purpose in select(&[EMAIL, SMS][..]), is_saved: bool) {
        let table = open(&text, &options(&[purpose])).unwrap();
        let has_status = table.reader.selection.can_skip();
        let (lines, questions) = examine(input(&text), &options(&[purpose]));
        let line = |line: &Line| if let Line::Row(number, ..) = line { Some(*number) } else { None };
        let imported: BTreeSet<u64> = lines.iter().filter_map(line).collect();

        // The other commands may also use the mapping that the import has saved.
        let shared = if is_saved && questions.is_empty() { table.saved_mapping() } else { options(&[purpose]) };
        match Decisions::open(input(&text), shared.clone()) {
            Ok(decisions) => {
                let rows = rows(decisions).into_iter();
                let compared = rows.filter(|row| matches!(row.statement, Ok(Some(Status::OptedOut | Status::Bounced))));
                prop_assert_eq!(compared.map(|row| row.line).collect::<BTreeSet<_>>(), imported.clone(), "{}", text);
            }
            Err(_) => prop_assert!(!questions.is_empty(), "{}", text),
        }
        // A load may first ask about a column. Without a status, it takes each row for a consent.
        let consent = mapping(purpose, CONSENT).consent;
        if has_status && let Ok(consents) = Consents::open(input(&text), Mapping { consent, subscribers: true, ..shared }) {
            for row in rows(consents) {
                prop_assert!(row.statement.is_err() || !imported.contains(&row.line), "line {}: {}", row.line, text);
            }
        }
    }
}

#[test]
fn export_of_email_subscribers_loads_no_consent_to_texts() {
    let text = "Email Address,Phone Number,MEMBER_RATING,OPTIN_TIME,OPTIN_IP,CONFIRM_TIME,CONFIRM_IP,\
        LAST_CHANGED,LEID,EUID\n\
        a@example.com,+12025550100,2,2024-03-05 14:22:01,192.0.2.1,2024-03-05 14:25:01,192.0.2.1,,1,b\n";
    let file = "subscribers = true\n[consent]\nevidence_columns = ['OPTIN_IP']";
    assert_eq!(loaded(text, mapping(EMAIL, file)), "+");
    let error = Consents::open(input(text), mapping(SMS, file)).err().unwrap();
    assert!(error.to_string().contains("records consent to email"), "{error}");
}

#[test]
fn plain_status_beside_a_subscription_to_texts_raises_a_question() {
    let rows = [
        "+12025550100,unsubscribed,subscribed",
        "+12025550101,subscribed,unsubscribed",
        "+12025550102,cleaned,subscribed",
    ];
    let text = list("phone,status,sms_status", &rows);
    assert_asks(&text, &options(&[SMS]), "b", &["`status`", "ignore=status"]);
    assert_silent(&text, &options(&[EMAIL]), "ac");
}

#[test]
fn blank_status_of_a_channel_without_an_address_raises_no_question() {
    let text = "email,phone,email_status\na@example.com,,unsubscribed\nb@example.com,,subscribed\n\
        ,+12025550100,\n";
    assert_silent(text, &options(&[EMAIL]), "a");
    assert_asks(&format!("{text}c@example.com,,\n"), &options(&[EMAIL]), "a", &["email_status"]);
}
