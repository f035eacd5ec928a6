//! Tests for doubts about which rows are opt-outs.

use std::io::Cursor;

use super::*;

#[test]
fn skipped_row_with_a_hint_is_held_back() {
    for (column, value, answer) in [
        ("Stage", "Do Not Contact", "Do Not Contact"),
        ("Tags", "\"vip, unsubscribed\"", "unsubscribed"),
        ("Labels", "\"[\"\"vip\"\",\"\"do_not_email\"\"]\"", "do_not_email"),
        ("Notes", "asked us to remove me; polite", "asked us to remove me"),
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
        assert_silent(&text, &with_rules(EMAIL, &[&format!("{column}={answer}")]), "ac");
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
        let text = list(&format!("Unsubscribed,{column}"), &[&format!("false,{value}"), "true,"]);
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
        assert_asks(&text, &options(&[EMAIL]), "", &["every row", "--opted-out-if", "--all-rows"]);
        let all = &"abcd"[..values.len()];
        assert_silent(&text, &mapping(EMAIL, "all_rows = true"), all);
        assert_silent(&format!("Unsubscribed contacts\n{text}"), &options(&[EMAIL]), all);
    }
    assert_asks(&list("DND", &["no", "no"]), &options(&[EMAIL]), "", &["`DND`"]);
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
        assert_silent(&list(header, rows), &options(&[EMAIL]), &"abcd"[..rows.len()]);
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
    let text = format!("email,unsubscribed,stage\n{}a@example.com,no,DNC\n", rows("no,new"));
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
    assert!(row.expressed_at.unwrap().to_string().starts_with("2026-03-05"));

    let text =
        list("active_subscription,email_disabled", &["false,true", "false,false", "true,false"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["active_subscription=", "email_disabled=true"]);
    assert_silent(&text, &with_rules(EMAIL, &["email_disabled=true"]), "a");
}

#[test]
fn uncertain_inference_never_overrides_an_explicit_rule() {
    let text = list(
        "(Do Not Modify) Modified On,Do not allow Emails",
        &["46083.4,Do Not Allow", "46084.4,Allow"],
    );
    assert_silent(&text, &options(&[EMAIL]), "a");
    let text = list("tier,Opt-out form sent on", &["gone,2026-03-02", "here,2026-03-02"]);
    assert_asks(&text, &with_rules(EMAIL, &["tier=gone"]), "a", &["`Opt-out form sent on`"]);
    let text =
        list("status,Opt-out form sent on", &["unsubscribed,2026-03-02", "subscribed,2026-03-02"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["`Opt-out form sent on`"]);
}

#[test]
fn line_that_is_sent_as_two_rows_counts_once() {
    let mut tally = Tally::default();
    let result = |changed, kept_consent| refrain_proto::v1::ImportRowResult {
        changed,
        kept_consent,
        ..Default::default()
    };
    for (line, changed, kept) in
        [(2, true, false), (2, true, false), (3, true, true), (4, false, false)]
    {
        tally.add(line, &result(changed, kept));
    }
    assert_eq!((tally.new, tally.changed, tally.unchanged), (1, 2, 1));
    assert_eq!(
        tally.remarks(),
        ["1 unchanged: already opted out", "1 row kept a newer consent (line 3)"]
    );
}

#[test]
fn answer_about_a_tag_leaves_other_questions_open() {
    let text = list(
        "status,Tags",
        &["subscribed,Do Not Contact", "unsubscribed,", "paused,", "subscribed,"],
    );
    assert_asks(&text, &with_rules(EMAIL, &["Tags=Do Not Contact"]), "ab", &["`paused`"]);
}

#[test]
fn weak_evidence_does_not_make_a_suppression_list() {
    let texts = [
        list("Lupa,Signup reason", &["yes,friend", "no,offer"]),
        list("Lupa,unsubscribe_id", &["yes,k1", "no,k2"]),
        format!("Subscribed and unsubscribed contacts\n{}", list("Lupa", &["yes", "no"])),
        list("Lupa", &["ndiyo", "", "ndiyo"]),
        list("Lupa,Tags", &["yes,no sms", "no,no calls"]),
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
fn common_refusals_in_tags_and_notes_raise_a_question() {
    for (purpose, note) in [
        (EMAIL, "no-email"),
        (EMAIL, "Unsubscribed by phone 3/4"),
        (EMAIL, "Please remove from mailing list"),
        (SMS, "no sms"),
        (SMS, "replied STOP"),
        (SMS, "Unsubscribed from email via link. Do not text"),
        (SMS, "Remove from mailing list and do not contact"),
        ("sharing", "Unsubscribed via web form from data sharing"),
    ] {
        let text = list("phone,opt_out,Notes", &[&format!("+12025550101,no,{note}")]);
        assert_asks(&text, &options(&[purpose]), "", &["`Notes`"]);
    }
    for note in ["no sms", "do not contact by phone", "no email received yet"] {
        let text = list("opt_out,Notes", &[&format!("no,{note}")]);
        assert_silent(&text, &options(&[EMAIL]), "");
    }
}

#[test]
fn suggested_flag_names_the_tag_and_not_the_whole_cell() {
    let text = list("Tags", &["customer", "\"customer, unsubscribed\"", "\"vip, unsubscribed\""]);
    assert_asks(&text, &options(&[EMAIL]), "bc", &["--opted-out-if Tags=unsubscribed "]);
}

#[test]
fn suggested_flag_names_every_refusal_in_the_column() {
    for (first, flag) in [
        ("subscribed,unsubscribed", "'Tags=unsubscribed,do not contact'"),
        ("unsubscribed,vip;do not email;no sms", "'Tags=do not email,do not contact'"),
    ] {
        let text = list("status,Tags", &[first, "subscribed,do not contact", "subscribed,vip"]);
        assert_asks(&text, &options(&[EMAIL]), "a", &[flag]);
    }
}

#[test]
fn answer_about_email_does_not_dismiss_a_refusal_of_texts() {
    let rows = ["+12025550101,yes,yes,no sms", "+12025550102,yes,yes,do not email", ",no,no,"];
    let text = list("phone,email_opt_in,sms_opt_in,Tags", &rows);
    let saved = open(&text, &with_rules(EMAIL, &["Tags=do not email"])).unwrap().saved_mapping();
    let questions = question(&text, &Mapping { purposes: vec![SMS.to_owned()], ..saved });
    assert!(questions.contains("`no sms`"), "{questions}");
}

#[test]
fn name_that_reverses_a_consent_word_is_not_a_consent() {
    for name in ["Werbewiderspruch", "Werbeverbot", "Newsletterabmeldung", "MARKETINGOPTOUT"] {
        assert_silent(&list(name, &["ja", "nein"]), &options(&[EMAIL]), "a");
    }
    for name in ["Not Opted Out", "Werbeblockade", "consentrevoked"] {
        assert_asks(&list(name, &["ja", "nein"]), &options(&[EMAIL]), "", &[name]);
    }
    for name in ["Ne pas contacter", "Marketing Objection", "Einwilligung widerrufen"] {
        let text = list(&format!("status,{name}"), &["subscribed,oui", "unsubscribed,non"]);
        assert_asks(&text, &options(&[EMAIL]), "b", &[name]);
    }
}

#[test]
fn list_of_everyone_is_not_opted_out_by_default() {
    for (text, imported) in [
        (list("Email Status,Stage", &["Verified,Do Not Contact", "Verified,Cold"]), "a"),
        (list("Newsletter", &["×", "○"]), ""),
        (list("Newsletter", &["-", "+"]), ""),
    ] {
        assert_asks(&text, &options(&[EMAIL]), imported, &["every row"]);
    }
    let text = list("Purpose Name,Status", &["Email Marketing,ACTIVE", "Analytics,WITHDRAWN"]);
    assert_asks(&text, &options(&[EMAIL]), "", &["--only-if 'Purpose Name=Email Marketing'"]);
}

#[test]
fn flag_in_a_nested_array_is_read_by_its_channel() {
    let person = |name: &str, first: &str, second: &str| {
        format!(
            r#"{{"email": "{name}@example.com", "subscriptions": [
                {{"channel": "{first}", "subscribed": false}}, {{"channel": "{second}", "subscribed": true}}]}}"#
        )
    };
    let text = format!("[{}, {}]", person("a", "email", "sms"), person("b", "sms", "email"));
    assert_silent(&text, &options(&[EMAIL]), "a");
}

#[test]
fn saved_answer_asks_about_new_opt_out_values() {
    for (rule, first, later) in [
        ("status=unsubscribed", ["unsubscribed", "cleaned"], ["complained", "cleaned", "paused"]),
        ("status=STOP", ["STOP", "Thanks!"], ["QUIT", "Thanks!", "Hello"]),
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
    assert_eq!(rejections(&read(text, &[EMAIL])), [(3, "ROW_WITHOUT_IDENTIFIER")]);
}

#[test]
fn hint_is_an_opt_out_under_every_answer_about_a_whole_list() {
    let text = list("Tags", &["\"vip, unsubscribed\"", "vip"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["every row", "`Tags`"]);
}

#[test]
fn status_of_another_kind_raises_a_question() {
    for (text, imported) in [
        (list("Status", &["Completed", "Active", "Unsubscribed"]), "c"),
        (list("Situação", &["Ativo", "Descadastrado", "Pendente"]), ""),
        (list("Статус", &["Подписан", "Отписался"]), ""),
    ] {
        assert_asks(&text, &options(&[EMAIL]), imported, &["every row"]);
    }
    assert_silent(&list("Status", &["Completed", "Processing"]), &options(&[EMAIL]), "ab");
    assert_silent(&list("Added By", &["ann", "bob", "ann", "bob"]), &options(&[EMAIL]), "abcd");
}

#[test]
fn complaints_select_rows_however_many_there_are() {
    let text = list("status,Complaints", &["subscribed,1", "subscribed,2", "subscribed,0"]);
    assert_silent(&text, &options(&[EMAIL]), "ab");
    let text = list("Complained", &["true", "false", "false", "false", "false", "false"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["every row", "Complained=true"]);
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

#[test]
fn guards_leave_clear_lists_alone() {
    for name in ["Do Not Process", "Do not contact via email", "Opt Out Checked"] {
        let text = list(&format!("status,{name}"), &["subscribed,yes", "subscribed,no"]);
        assert_silent(&text, &options(&[EMAIL]), "a");
    }
    let text = list("Membership Status,Gift Aid,Do Not Email", &["Current,no,yes", "Grace,yes,no"]);
    assert_silent(&text, &options(&[EMAIL]), "a");
    for name in ["Consentimiento", "Newsletteranmeldung"] {
        assert_silent(&list(name, &["no", "yes"]), &options(&[EMAIL]), "a");
    }
    let text = list("Email Status,Weekly Digest", &["unsubscribed,subscribed", ",subscribed"]);
    assert_silent(&text, &options(&[EMAIL]), "a");
    let text = list("source,company", &["unsubscribe link,Fire Suppression Inc", "phone call,"]);
    assert_silent(&text, &options(&[EMAIL]), "ab");
    let text = list("Do Not Sell,channel", &["yes,email", "yes,web form"]);
    assert_silent(&text, &options(&["sale"]), "ab");
    let text = r#"{"email": "a@example.com", "subscriptions": [{"name": "Weekly", "subscribed": true}],
        "audit": [{"change": {"status": "subscribed"}}]}"#;
    assert_silent(text, &options(&[EMAIL]), "a");
}

#[test]
fn billing_status_does_not_make_a_list_of_contacts_a_suppression_list() {
    let text = list("Marketing contact status", &["Marketing contact", "Non-marketing contact"]);
    assert_asks(&text, &options(&[EMAIL]), "", &["every row would be opted out"]);
    let text = list("status,Spam Complaint", &["verified,true", "verified,false"]);
    assert_asks(&text, &options(&[EMAIL]), "a", &["`Spam Complaint`"]);
}

#[test]
fn merged_exports_of_subscribers_and_opt_outs_are_not_a_suppression_list() {
    for column in ["UNSUB_TIME", "CLEAN_TIME"] {
        let text = format!(
            "Email Address,MEMBER_RATING,LAST_CHANGED,LEID,EUID,{column}\n\
             a@example.com,2,2025-01-01 10:00:00,1,aa,\nb@example.com,2,,2,bb,2025-03-01 10:00:00\n"
        );
        let rule = format!("{column}=*");
        assert_asks(&text, &options(&[EMAIL]), "b", &[&rule]);
        assert_silent(&text, &with_rules(EMAIL, &[&rule]), "b");
        assert_silent(&text.replace("aa,", "aa,2025-02-01 10:00:00"), &options(&[EMAIL]), "ab");
    }
}

#[test]
fn note_is_not_imported_while_a_question_is_open() {
    let text = list("Newsletter,Notes", &["yes,Do not send substitutes", "no,"]);
    assert_asks(&text, &options(&[EMAIL]), "", &["`Newsletter`"]);
}

#[test]
fn sales_stage_of_a_known_export_can_state_an_opt_out() {
    let rows = ["Open - Not Contacted,true", "Unsubscribed,false", "Do Not Contact,false"];
    let text = list("Status,HasOptedOutOfEmail", &rows);
    assert_asks(&text, &options(&[EMAIL]), "ab", &["`Do Not Contact`"]);
    let text = list("Status,HasOptedOutOfEmail", &["Junk,false", "Working,true"]);
    assert_silent(&text, &options(&[EMAIL]), "b");
    let text = list("Phone,Status,HasOptedOutOfEmail", &["+12025550101,Open,false"]);
    assert_asks(&text, &options(&[EMAIL, SMS]), "", &["no column about marketing.sms"]);
}

#[test]
fn abbreviated_flag_beside_a_status_raises_a_question() {
    for name in ["DNC", "DNE", "Remove"] {
        let text = list(&format!("Status,{name}"), &["unsubscribed,", "subscribed,x"]);
        assert_asks(&text, &options(&[EMAIL]), "a", &[&format!("{name}=x")]);
    }
    let text = list("Status,Remove Branding", &["unsubscribed,", "subscribed,x"]);
    assert_silent(&text, &options(&[EMAIL]), "a");
}
