//! Tests for deciding which rows are opt-outs, and of which purposes.

use std::io::Cursor;

use super::*;

#[test]
fn unambiguous_columns_select_rows() {
    let cases: &[(&str, &[&str], &str)] = &[
        ("status", &["unsubscribed", "subscribed"], "a"),
        ("status", &["blocklisted", "enabled"], "a"),
        ("status", &["cancelled", "active"], "a"),
        ("Status", &["Abgemeldet", "Aktiv"], "a"),
        ("status,reason", &["active,unsubscribe", "active,manual"], "ab"),
        ("Subscriber Key,Status", &["7,Active"], ""),
        ("Accepts Marketing", &["no", "yes"], "a"),
        ("subscribed_to_emails", &["true"], ""),
        ("newsletter_opt_in", &["0", "1"], "a"),
        ("unsubscribed", &["2026-03-02", "false", ""], "a"),
        ("Opt-Out", &["FALSCH", "Nein", "Non", "WAHR", "✓", "1.0", "0.0"], "def"),
        ("HasOptedOutOfEmail", &["true", "false"], "a"),
        ("Do Not Contact", &["x", ""], "a"),
        ("Email Marketing Consent", &["UNSUBSCRIBED", "SUBSCRIBED", "NEVER_SUBSCRIBED"], "a"),
        (
            "Do Not Email,Do Not Phone,No Bulk Emails (User Opt Out)",
            &["1,0,0", "0,0,1", "0,1,0"],
            "ab",
        ),
        ("emailBlacklisted,smsBlacklisted", &["true,false", "false,true"], "a"),
        (
            "event",
            &["delivered", "open", "unsubscribe", "spamreport", "group_resubscribe", "bounce"],
            "cd",
        ),
        ("Stand", &["unsubscribed", "subscribed"], "a"),
        ("State", &["Unsubscribed", "Active"], "a"),
        ("Last Known Status", &["unsubscribed", "subscribed"], "a"),
        ("Event Name", &["Unsubscribed", "Opened Email"], "a"),
        ("donotemail,donotphone,donotpostalmail", &["True,False,False", "False,True,True"], "a"),
        ("Do Not Email,Do Not Mail", &["yes,no", "no,yes"], "a"),
        ("Do Not Call/Email", &["yes", "no"], "a"),
        ("Unsubscribed,Status", &["true,Customer", "false,Lead"], "a"),
        ("Body", &["STOP", "HELP", ""], "a"),
        // An opt-out marker wins over a subscription in another cell.
        ("status,optout", &["subscribed,true", "subscribed,no"], "a"),
        (
            "Email Marketing Consent,Email Suppressions",
            &["SUBSCRIBED,[SPAM_COMPLAINT]", "SUBSCRIBED,[]"],
            "a",
        ),
        ("Suppression Reason,Status", &["HARD_BOUNCE,SUBSCRIBED", ",SUBSCRIBED"], "a"),
        ("UNSUB_TIME,Status", &["2026-03-02,subscribed", ",subscribed"], "a"),
        ("status,Tags", &["subscribed,unsubscribed", "subscribed,vip"], "a"),
        ("status,complained", &["subscribed,true", "subscribed,false"], "a"),
        ("status,unsubscribed", &["archived,true"], "a"),
        ("unsub,spam", &["0,1", "0,0"], "a"),
        ("Accepts Marketing,Last Order Status,Notes", &["yes,cancelled,do not call before 5"], ""),
        // Columns about the past, about other channels or about something else have no effect.
        ("previous_status,TAGS", &["subscribed,subscribed"], "a"),
        ("status,previous_status", &["subscribed,unsubscribed"], ""),
        (
            "email_subscribe,push_subscribe",
            &["opted_in,unsubscribed", "unsubscribed,opted_in"],
            "b",
        ),
        ("Accepts SMS Marketing", &["no", "no"], "ab"),
        ("SMS Opt In,reason", &["yes,unsubscribe", "no,complaint"], "ab"),
        ("Financial Status,State,Order Status", &["paid,CA,cancelled", "refunded,NY,active"], "ab"),
        ("Reason,Message", &["too many,Please remove me", "never signed up,"], "ab"),
        ("Accepted Terms,Subscription Plan,CONFIRM_TIME", &["yes,pro,2020-01-01"], "a"),
    ];
    for (header, rows, expected) in cases {
        let text = list(header, rows);
        assert_eq!(initials(&text, &options(&[EMAIL])), *expected, "{text}");
        let all = initials(&text, &mapping(EMAIL, "all_rows = true"));
        assert_eq!(all.len(), rows.len(), "{text}");
        let saved = open(&text, &options(&[EMAIL])).unwrap().mapping().to_string();
        assert_eq!(initials(&text, &Mapping::parse(&saved).unwrap()), *expected, "{saved}");
    }
}

#[test]
fn ambiguous_columns_raise_a_question() {
    let cases: &[(&str, &[&str], &str)] = &[
        ("status", &["unsubscribed", "paused", "paused"], "not understood: `paused` (2 rows)"),
        (
            "status",
            &["unsubscribed", "cleaned", "paused"],
            "--opted-out-if 'status=cleaned,unsubscribed'",
        ),
        ("status", &["0", "1"], "--opted-out-if status=VALUE"),
        ("Status", &["Active"], "`Active`"),
        ("status", &["processed"], "`processed`"),
        ("event", &["unsubscribe", "purchase"], "`purchase`"),
        ("Body", &["STOP", "who is this?"], "`who is this?`"),
        ("unsubscribed", &["ei", "kyllä"], "`kyllä`"),
        ("Body", &["STOP", "Reply STOP to unsubscribe"], "--opted-out-if Body=STOP "),
        ("GDPR Opt Out", &["yes", "requested"], "`requested`"),
        ("complained", &["true", "false"], "complained=true"),
        ("unsubscribed", &["", ""], "blank (2 rows)"),
        ("Consent withdrawn", &["yes", "no"], "'Consent withdrawn=yes'"),
        ("action", &["open", "click"], "action=VALUE"),
        ("consent", &["yes", "yes"], "`consent`"),
        ("GDPR consent", &["yes", "no"], "`GDPR consent`"),
        ("unsubscribed_at", &["2026-03-02", "", ""], "--opted-out-if 'unsubscribed_at=*'"),
    ];
    for (header, rows, expected) in cases {
        let text = list(header, rows);
        let message = question(&text, &options(&[EMAIL]));
        assert!(message.contains(expected) && message.contains("--all-rows"), "{message}");
        for settings in
            ["all_rows = true".to_owned(), format!("columns = {{ '{header}' = 'ignore' }}")]
        {
            assert_eq!(initials(&text, &mapping(EMAIL, &settings)).len(), rows.len());
        }
    }
}

#[test]
fn question_never_shows_identifiers() {
    let text = list("Body", &["STOP", "write to eve@example.com", "call 202 555 0101", "hi"]);
    let message = question(text, &options(&[EMAIL]));
    assert!(
        message.contains("`hi`") && !message.contains('@') && !message.contains("555"),
        "{message}"
    );
}

/// Returns the purposes that each row opts out of.
fn row_purposes(text: &str, requested: &[&str]) -> Vec<String> {
    let mapping = Mapping { purposes: options(requested).purposes, ..mapping(SMS, BY_EMAIL) };
    purposes_of(read_all(open(text, &mapping).unwrap()))
}

#[test]
fn channel_that_everyone_accepts_is_kept_next_to_another_channel() {
    let subscribers = list("email_opt_in,sms_opt_in", &["yes,no", "yes,yes"]);
    assert_eq!(row_purposes(&subscribers, &["marketing"]), [SMS, ""]);
    assert_eq!(row_purposes(&subscribers, &[EMAIL, SMS]), [SMS, ""]);
    // Without the other channel, this could be a list of former subscribers.
    assert!(question(&subscribers, &options(&[EMAIL])).contains("--all-rows"));
    // So could a list in which nobody accepts the other channel.
    let ambiguous = list("email_opt_in,sms_opt_in", &["yes,no", "yes,no"]);
    for purposes in [&["marketing"][..], &[EMAIL, SMS]] {
        let mapping = Mapping { purposes: options(purposes).purposes, ..mapping(SMS, BY_EMAIL) };
        let question = question(&ambiguous, &mapping);
        assert!(question.contains("`email_opt_in`") && question.contains(SMS), "{question}");
    }
}

#[test]
fn column_about_texts_does_not_silently_decide_about_other_channels() {
    for (header, rows, last, named) in [
        ("marketing_opt_in,sms_opt_in", ["yes,no", "yes,no"], SMS, "`marketing_opt_in`"),
        ("gdpr_consent,sms_opt_in", ["t,f", "f,t"], "", "`gdpr_consent`"),
        ("status,sms_opt_in", ["active,0", "active,0"], SMS, "`active`"),
    ] {
        let text = list(header, &rows);
        for purposes in [&["marketing"][..], &[EMAIL, SMS]] {
            let mapping =
                Mapping { purposes: options(purposes).purposes, ..mapping(SMS, BY_EMAIL) };
            assert_eq!(purposes_of(examine(input(&text), &mapping).0), [SMS, last], "{header}");
            let question = question(&text, &mapping);
            assert!(question.contains(named) && question.contains("--opted-out-if"), "{question}");
        }
    }
    let text = list("marketing_opt_in,sms_opt_in", &["yes,no"]);
    let purposes = options(&[SMS, "marketing.phone"]).purposes;
    assert!(question(text, &Mapping { purposes, ..mapping(SMS, BY_EMAIL) }).contains("`yes`"));
}

#[test]
fn opt_out_of_texts_raises_a_question_if_no_column_is_about_email() {
    for (header, rows) in [
        ("sms_opt_in", ["no", "yes"]),
        ("mailing_list,sms_opt_in", ["t,f", "t,t"]),
        ("email_opt_in,sms_opt_in", [",no", ",yes"]),
    ] {
        let text = list(header, &rows);
        let (lines, questions) = examine(input(&text), &mapping("marketing", BY_EMAIL));
        assert_eq!(purposes_of(lines), [SMS, ""], "{header}");
        assert!(matches!(questions[..], [Question::OtherChannels { .. }]), "{questions:?}");
        for (answer, first) in [("keep", SMS), ("opt-out", "marketing")] {
            let answered = mapping("marketing", &format!("other_channels = '{answer}'"));
            let saved = open(&text, &answered).unwrap().saved_mapping();
            assert_eq!(purposes_of(read_all(open(&text, &saved).unwrap())), [first, ""]);
        }
    }
    let declined = list("sms_opt_in", &["no", "no"]);
    assert!(
        question(declined, &options(&["marketing"])).contains("no column has a choice about email")
    );
}

#[test]
fn kept_channel_loses_no_refusal_that_a_tag_shows() {
    let keep = mapping("marketing", "other_channels = 'keep'");
    for other in ["accepts_marketing", "email_opt_in", "vip"] {
        let tagged = |tag| {
            let first = format!("no,yes,{tag}");
            list(&format!("sms_opt_in,{other},tags"), &[&first, "no,yes,new", "yes,yes,new"])
        };
        for tag in ["do not email", "do not call", "do not fax"] {
            assert!(question(tagged(tag), &keep).contains(&format!("tags={tag}")), "{other}");
        }
        let lines = read_all(open(tagged("do not text"), &keep).unwrap());
        assert_eq!(purposes_of(lines), [SMS, SMS, ""], "{other}");
    }
    let notes = list("sms_opt_in,email_opt_in,note_text", &["no,yes,do not email", "yes,no,"]);
    assert!(question(notes, &keep).contains("`note_text`"));
}

#[test]
fn tag_about_one_channel_keeps_the_channel_that_the_person_stayed_in() {
    let tags = "tags=sms-unsubscribed,do-not-email,do not mail,dnc,opted out via sms,\
                do not call,unsubscribed on call,no calls and unsubscribe email";
    let answered = guards::with_rules("marketing", &[tags]);
    for (row, expected) in [
        ("yes,yes,sms-unsubscribed", SMS),
        ("yes,yes,vip;do-not-email", EMAIL),
        ("yes,yes,sms-unsubscribed;do-not-email", "marketing"),
        ("yes,no,do-not-email", "marketing"),
        ("yes,yes,do not mail", "marketing"),
        ("yes,yes,dnc", "marketing"),
        ("yes,yes,\"do not call, text or email\"", "marketing"),
        ("yes,yes,sms-unsubscribed;do not contact", "marketing"),
        ("yes,yes,unsubscribed on call", "marketing"),
        ("yes,yes,no calls and unsubscribe email", "marketing"),
        ("yes,yes,opted out via sms", "marketing"),
    ] {
        let text = list("email_opt_in,sms_opt_in,tags", &[row, "no,yes,", "yes,no,"]);
        let lines = read_all(open(&text, &answered).unwrap());
        assert_eq!(purposes_of(lines), [expected, EMAIL, SMS], "{row}");
    }
}

#[test]
fn tag_about_texts_does_not_silently_stop_email() {
    let answered = guards::with_rules("marketing", &["tags=sms opt out,do not email"]);
    for (header, status) in [("name,tags", "A"), ("status,tags", "subscribed")] {
        let rows = ["sms opt out", "do not email", "vip"].map(|tag| format!("{status},{tag}"));
        let text = list(header, &rows.each_ref().map(String::as_str));
        let (lines, questions) = examine(input(&text), &answered);
        assert_eq!(purposes_of(lines), [SMS, "marketing", ""], "{header}");
        let asked = questions[0].to_string();
        assert!(asked.contains("marketing.sms in the column `tags`"), "{asked}");
        for (answer, first) in [(OtherChannels::Keep, SMS), (OtherChannels::OptOut, "marketing")] {
            let answered = Mapping { other_channels: Some(answer), ..answered.clone() };
            let lines = read_all(open(&text, &answered).unwrap());
            assert_eq!(purposes_of(lines), [first, "marketing", ""], "{header}");
        }
    }
}

#[test]
fn note_about_one_channel_keeps_email() {
    let text = list("email_opt_in,notes", &["yes,No SMS please", "yes,no more calls", "no,"]);
    let answered = guards::with_rules("marketing", &["notes=No SMS please,no more calls"]);
    let lines = read_all(open(text, &answered).unwrap());
    assert_eq!(purposes_of(lines)[..2], [SMS, "marketing.phone"]);
}

#[test]
fn answer_about_tags_does_not_change_a_row_without_them() {
    let text = list("email_opt_in,sms_opt_in,tags", &["no,no,vip", "yes,yes,dnc", "yes,no,"]);
    let lines = read_all(open(text, &guards::with_rules("marketing", &["tags=dnc"])).unwrap());
    assert_eq!(purposes_of(lines), ["marketing", "marketing", SMS]);
}

#[test]
fn uncertain_column_about_the_channel_that_a_row_left_raises_no_question() {
    let text = list("sms_opt_in,email_opt_in,sms_opt_out_date", &["no,yes,2026-03-02", "yes,yes,"]);
    let mut answered = mapping("marketing", "other_channels = 'keep'");
    answered.set_rules(vec![Rule::opted_out_if("email_opt_in=no").unwrap()]);
    let (lines, questions) = examine(input(text), &answered);
    assert_eq!(purposes_of(lines), [SMS, ""]);
    assert!(questions.iter().all(Question::is_about_details), "{questions:?}");

    for (name, value) in [
        ("last_sms_keyword", "STOP"),
        ("sms_dnd", "yes"),
        ("last_sms_event", "unsubscribe"),
        ("consent_method", "one-click unsubscribe"),
    ] {
        let header = format!("email_opt_in,sms_opt_in,{name}");
        let text = list(&header, &[&format!("yes,no,{value}"), "yes,yes,", "no,yes,"]);
        assert_eq!(row_purposes(&text, &["marketing"]), [SMS, "", EMAIL], "{name}");
    }
}

#[test]
fn suppression_list_needs_no_status_for_email() {
    let reasons = list("sms_opt_in,reason", &["no,hard bounce", "no,user request"]);
    let titled = format!("Global suppression list\n{}", list("sms_opt_in", &["no", "no"]));
    for text in [reasons, titled] {
        let purposes = purposes_of(read_all(open(&text, &options(&["marketing"])).unwrap()));
        assert!(purposes.ends_with(&["marketing".to_owned(), "marketing".to_owned()]), "{text}");
    }
}

#[test]
fn misaligned_row_is_not_narrowed_to_the_channel_that_was_read() {
    let text = list("sms_opt_in,name,email_opt_in", &["yes,Al,no", "no,Bo,yes", "no,Doe, Jane,no"]);
    let lines = read_all(open(text, &options(&["marketing"])).unwrap());
    assert!(matches!(lines[..], [_, _, Line::Rejected(..)]), "{lines:?}");
}

#[test]
fn answer_about_a_general_column_applies_to_every_channel() {
    let text = list("gdpr_consent,sms_opt_in", &["t,f", "t,t", "f,f", "f,t"]);
    let mut answered = mapping("marketing", "other_channels = 'keep'");
    answered.set_rules(vec![Rule::opted_out_if("gdpr_consent=f").unwrap()]);
    let lines = read_all(open(&text, &answered).unwrap());
    assert_eq!(purposes_of(lines), [SMS, "", "marketing", "marketing"]);
}

#[test]
fn past_general_consent_raises_no_question_in_a_list_of_opt_outs() {
    for header in ["opt_in,email_opt_out", "opt_in,unsubscribed"] {
        let text = list(header, &["yes,yes", "yes,yes"]);
        assert_eq!(initials(text, &options(&["marketing"])), "ab", "{header}");
    }
    let text = list("opt_in,sms_opt_out", &["yes,yes", "yes,yes"]);
    assert_eq!(row_purposes(&text, &[SMS]), [SMS, SMS]);
}

#[test]
fn opt_out_of_one_channel_does_not_silently_override_a_general_column() {
    for (header, rows, last) in [
        ("Accepts Marketing,Accepts SMS Marketing", ["yes,no", "no,no"], "marketing"),
        ("Accepts Marketing,Accepts SMS Marketing", ["yes,no,stray", "no,yes"], "marketing"),
        ("status,sms_opt_out", ["subscribed,true", "unsubscribed,true"], "marketing"),
        ("Do Not Contact,sms_opt_out", [",true", "x,true"], "marketing"),
        ("do_not_contact,sms_opt_in,email_opt_in", ["false,no,yes", "true,no,yes"], "marketing"),
        ("do_not_contact,sms_opt_out,email_status", ["0,1,", "0,1,subscribed"], SMS),
        ("marketing_opt_in,sms_opt_in", ["yes,no", "yes,yes"], ""),
    ] {
        let text = list(header, &rows);
        let (lines, questions) = examine(input(&text), &mapping("marketing", BY_EMAIL));
        assert_eq!(purposes_of(lines), [SMS, last], "{header}");
        let [question] = &questions[..] else { panic!("{header}: {questions:?}") };
        for name in header.split(',').take(2).chain([SMS]) {
            assert!(question.to_string().contains(name), "{question}");
        }
        for (answer, first) in [("keep", SMS), ("opt-out", "marketing")] {
            assert!(question.flags().concat().contains(&format!("--other-channels {answer}")));
            let answered = mapping("marketing", &format!("other_channels = '{answer}'"));
            let saved = open(&text, &answered).unwrap().saved_mapping().to_string();
            let lines = read_all(open(&text, &Mapping::parse(&saved).unwrap()).unwrap());
            assert_eq!(purposes_of(lines), [first, last], "{saved}");
        }
    }
}

#[test]
fn general_consent_of_everyone_counts_only_for_channels_without_a_column() {
    let text = list("marketing_opt_in,sms_opt_in", &["yes,no", "yes,yes"]);
    assert_eq!(row_purposes(&text, &[EMAIL, SMS]), [SMS, ""]);
    let text = list("opt_in,email_status", &["yes,subscribed", "yes,unsubscribed", "yes,"]);
    assert!(question(text, &options(&[EMAIL])).contains("blank"));
}

#[test]
fn uncertain_flag_of_a_channel_is_not_ignored_next_to_another_channel() {
    let text = list("Newsletter,SMS Opt In", &["yes,no", "no,yes"]);
    let question = question(text, &mapping("marketing", BY_EMAIL));
    assert!(question.contains("`Newsletter`") && question.contains(EMAIL), "{question}");
}

#[test]
fn calls_are_kept_next_to_an_opt_out_of_texts() {
    let text = list("Do Not Text,Do Not Call", &["1,0", "0,1", "0,0"]);
    assert_eq!(row_purposes(&text, &["marketing"]), [SMS, "marketing.phone", ""]);
}

#[test]
fn channels_are_recognized_by_their_usual_names() {
    for (name, rows, channel) in [
        ("Direct Mail Opt Out", ["0,1", "0,0"], "marketing.post"),
        ("Direct Mail Opt In", ["0,no", "0,yes"], "marketing.post"),
        ("WhatsApp Opt Out", ["0,1", "0,0"], "marketing.whatsapp"),
        ("Accepts WhatsApp Marketing", ["0,no", "0,yes"], "marketing.whatsapp"),
    ] {
        let text = list(&format!("Do Not Email,{name}"), &rows);
        assert_eq!(row_purposes(&text, &["marketing"]), [channel, ""], "{name}");
    }
    let text = list("Status,Phone/WhatsApp Opt Out", &["subscribed,1", "subscribed,0"]);
    assert_eq!(row_purposes(&text, &[SMS]), [SMS, ""]);
}

#[test]
fn flags_for_other_channels_do_not_opt_out_everyone() {
    for (header, rows) in [
        ("Do Not Call", ["true", "false"]),
        ("Do Not Call,Postal Opt Out", ["x,", ","]),
        ("Push Opt In", ["no", "yes"]),
    ] {
        let text = list(header, &rows);
        let (lines, questions) = examine(input(&text), &options(&["marketing"]));
        assert!(matches!(lines[..], [Line::Row(..), Line::Remark(_, Remark::Held)]), "{header}");
        assert!(questions[0].flags().concat().contains("--all-rows"), "{questions:?}");
        assert!(question(&text, &mapping(SMS, BY_EMAIL)).contains("--all-rows"));
    }
    let text = list("WhatsApp Opt In", &["yes", "no"]);
    assert!(question(&text, &options(&[EMAIL])).contains("no column about marketing.email"));
    // A scheduled import keeps working.
    assert_eq!(
        initials(text, &mapping(EMAIL, "known_columns = ['email', 'WhatsApp Opt In']")),
        "ab"
    );
    let text = list("SMS Opt In", &["yes", "no"]);
    let both = Mapping { purposes: options(&[EMAIL, SMS]).purposes, ..mapping(SMS, BY_EMAIL) };
    assert!(question(text, &both).contains("not about marketing.email, change --purpose"));
    let text = list("Do Not Call,reason", &["true,unsubscribe", "false,complaint"]);
    assert_eq!(initials(text, &options(&["marketing"])), "ab");
}

#[test]
fn unknown_general_status_is_not_ignored_next_to_a_kept_channel() {
    let text = list("status,email_opt_out,sms_opt_out", &["frozen,no,yes", "subscribed,no,no"]);
    assert!(question(text, &mapping("marketing", BY_EMAIL)).contains("`frozen`"));
}

#[test]
fn channel_that_may_not_be_registered_has_a_row_of_its_own() {
    let text = list("Email Opt Out,Postal Opt Out,SMS Opt Out", &["yes,yes,no", "no,yes,no"]);
    assert_eq!(row_purposes(&text, &["marketing"]), [EMAIL, "marketing.post", "marketing.post"]);
    let requested = row_purposes(&text, &[EMAIL, "marketing.post"]);
    assert_eq!(requested, ["marketing.email marketing.post", "marketing.post"]);
}

#[test]
fn columns_apply_only_to_their_own_purpose() {
    let shop = list(
        "Accepts Email Marketing,Accepts SMS Marketing",
        &["yes,no", "no,yes", "yes,yes", "no,no"],
    );
    for (purpose, expected) in [(SMS, "ad"), (EMAIL, "bd"), ("newsletter", "bd"), ("sale", "abcd")]
    {
        assert_eq!(initials(&shop, &mapping(purpose, BY_EMAIL)), expected, "{purpose}");
    }
    assert_eq!(row_purposes(&shop, &["marketing"]), [SMS, EMAIL, "", "marketing"]);
    assert_eq!(row_purposes(&shop, &["sale", SMS])[..2], ["sale marketing.sms", "sale"]);
    assert!(question(&shop, &options(&["*"])).contains("--all-rows"));

    for header in ["Opt In", "Do Not Contact", "Blacklisted"] {
        assert_eq!(initials(list(header, &["yes", "no"]), &options(&["sale"])), "ab", "{header}");
    }
    assert_eq!(initials(list("Opted Out", &["yes", "no"]), &options(&["sale"])), "a");
    let channels = list("Channel,Status", &["sms,unsubscribed", "email,unsubscribed"]);
    assert!(question(&channels, &options(&[EMAIL])).contains("--only-if Channel=email"));
    assert_eq!(initials(&channels, &mapping(EMAIL, "only_if = { Channel = ['email'] }")), "b");

    let text = list("status,Do Not Sell", &["subscribed,true", "unsubscribed,false"]);
    assert_eq!(initials(&text, &options(&["sale"])), "a");
    assert_eq!(initials(&text, &options(&[EMAIL])), "b");
}

#[test]
fn user_rules_override_inference_but_markers_still_count() {
    let text = list(
        "tier,status,optout,list",
        &[
            "gone,odd,,news",
            "here,odd,,news",
            "here,subscribed,yes,news",
            "GONE,subscribed,no,news",
            "gone,,,other",
        ],
    );
    let mut mapping = options(&[EMAIL]);
    mapping.set_rules(vec![Rule::opted_out_if("tier=gone,lft").unwrap()]);
    assert_eq!(initials(&text, &mapping), "acde");
    let notes = open(&text, &mapping).unwrap().notes().join("\n");
    assert!(notes.contains("no row has the value `lft` in `tier`"), "{notes}");
    mapping.only_if.insert("list".to_owned(), vec!["news".to_owned()]);
    mapping.set_column("optout", "ignore");
    assert_eq!(initials(&text, &mapping), "ad");
    mapping.set_rules(vec![Rule::opted_out_if("Teir=gone").unwrap()]);
    assert!(error(&text, &mapping).contains("no column named `Teir`"));
}

#[test]
fn several_possible_people_raise_a_question() {
    let text = "id,to,from,reason,status\nb1,a@example.com,x@example.org,unsubscribe,active\n\
                b2,a@example.com,y@example.org,unsubscribe,active\n";
    assert!(
        question(text, &options(&[EMAIL])).contains("--column email=to or --column email=from")
    );
    let selected = mapping(EMAIL, "columns = { to = 'email' }");
    assert_eq!(opted_out(text, &selected), ["a@example.com"; 2]);
    let text = "From,To,Body\n+12025550101,+12025550190,STOP\n+12025550101,+12025550191,Stop\n";
    assert!(question(text, &options(&[SMS])).contains("--column phone=From"));
    assert_eq!(scrubbed(text, &Mapping::default())[0], ["+12025550101", "+12025550190"]);
}

#[test]
fn whole_file_is_examined_before_the_first_row() {
    let rows = (0..4_000).map(|number| format!("p{number}@example.com,Active\n"));
    let head = std::iter::once("email,status\n".to_owned()).chain(rows).collect::<String>();
    let text = format!("{head}a@example.com,Unsubscribed\n");
    assert_eq!(initials(&text, &options(&[EMAIL])), "a");
    assert!(question(format!("{text}b@example.com,odd\n"), &options(&[EMAIL])).contains("`odd`"));
    // A stream offers only its beginning, in which `Active` could mean either.
    let (_, questions) = examine(Input::stream(Cursor::new(text)), &options(&[EMAIL]));
    assert!(questions[0].to_string().contains("`Active`"));
}

#[test]
fn stream_holds_back_only_the_rows_outside_the_mapping() {
    let rows = (0..4_000).map(|number| format!("p{number}@example.com,subscribed\n"));
    let text = format!(
        "email,status\n{}a@example.com,cleaned\nb@example.com,odd\nc@example.com,cleaned\n",
        rows.collect::<String>()
    );
    let (lines, questions) = examine(Input::stream(Cursor::new(text)), &options(&[EMAIL]));
    assert!(matches!(
        lines[4_000..],
        [Line::Row(..), Line::Remark(_, Remark::Held), Line::Row(..)]
    ));
    assert!(questions[0].to_string().contains("`odd`"), "{questions:?}");
}

#[test]
fn row_with_shifted_status_is_never_skipped_silently() {
    let text =
        list("name,status", &["Doe, Ann,unsubscribed", "Doe, Bob,subscribed", "Cy,subscribed"]);
    assert_eq!(initials(&text, &options(&[EMAIL])), "a");
    assert_eq!(rejections(&read(text.as_bytes(), &[EMAIL])), [(3, "ROW_FIELD_COUNT")]);
}

#[test]
fn notes_list_every_column_that_matters() {
    let text =
        list("id,Name,status,Tags,Accepts SMS Marketing", &["1,Ann,subscribed,unsubscribed,no"]);
    assert_eq!(
        open(text, &options(&[EMAIL])).unwrap().notes(),
        [
            "reading email from `email`, opt-out status from `status`, opt-out status from `Tags`",
            "`Accepts SMS Marketing` is about marketing.sms, so it has no effect",
            "ignored columns: id, Name, Accepts SMS Marketing",
        ]
    );
}

#[test]
fn invalid_mapping_names_the_line_without_quoting_it() {
    let error = Mapping::parse("purposes = ['sale']\nada@example.com,Ada\n").unwrap_err();
    assert!(error.starts_with("line 2: ") && !error.contains("ada@"), "{error}");
    assert!(Mapping::parse("shet = 'x'").unwrap_err().contains("unknown field `shet`"));
}

#[test]
fn default_purpose_applies_to_rows_without_one() {
    let lines = read(b"email\na@example.com\n", &["sale"]);
    assert!(matches!(&lines[..], [Line::Row(2, row, _)] if row.purposes == ["sale"]));
    let lines = read(b"email,purposes\na@example.com,\nb@example.com,sharing\n", &["sale"]);
    let purposes: Vec<&str> = lines
        .iter()
        .map(|line| match line {
            Line::Row(_, row, _) => row.purposes[0].as_str(),
            _ => "refused",
        })
        .collect();
    assert_eq!(purposes, ["sale", "sharing"]);
}
