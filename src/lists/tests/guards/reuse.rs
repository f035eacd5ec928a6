//! Tests for answers and saved mappings in lists with several channels.

use super::*;

fn purposes(text: &str, mapping: &Mapping) -> Vec<String> {
    purposes_of(read_all(open(text, mapping).unwrap()))
}

fn reused_for_texts(text: &str) -> Mapping {
    let saved = open(text, &options(&[EMAIL])).unwrap().saved_mapping();
    let mut mapping = Mapping::parse(&saved.to_string()).unwrap();
    mapping.set_purposes(vec![SMS.to_owned()]);
    mapping
}

#[test]
fn answer_about_one_channel_keeps_the_other() {
    let rows = [
        "+12025550101,Subscribed,Unsubscribed",
        "+12025550102,Subscribed,Pending",
        "+12025550103,Unsubscribed,Subscribed",
    ];
    let text = list("Mobile,Email Status,SMS Status", &rows);
    let (sms, email) = ("SMS Status=Unsubscribed", "Email Status=Unsubscribed");
    for rules in [&[sms][..], &[sms, email]] {
        let mut mapping = with_rules("marketing", rules);
        assert_eq!(purposes(&text, &mapping), [SMS, "", EMAIL]);
        mapping.purposes = options(&[EMAIL, SMS]).purposes;
        assert_eq!(purposes(&text, &mapping), [SMS, "", EMAIL]);
        // No other column decides about sales, so the answer does.
        mapping.purposes.push("sale".to_owned());
        assert_eq!(purposes(&text, &mapping)[1], "");
    }
}

#[test]
fn answer_about_one_channel_leaves_the_others_to_a_general_column() {
    let rows = ["+12025550101,Subscribed,Unsubscribed", "+12025550102,Subscribed,Paused"];
    for (header, column) in [("Status,SMS Status", "SMS Status"), ("Status,Texts", "Texts")] {
        let mut mapping = with_rules("marketing", &[&format!("{column}=Unsubscribed")]);
        mapping.other_channels = Some(OtherChannels::Keep);
        assert_eq!(purposes(&list(&format!("Mobile,{header}"), &rows), &mapping), [SMS, ""]);
    }
    let rows = ["+12025550101,Subscribed,Unsubscribed,yes", "+12025550102,Verified,Subscribed,yes"];
    let text = list("Mobile,Email Status,SMS Status,Accepts Marketing", &rows);
    let mut mapping = with_rules(EMAIL, &["SMS Status=Unsubscribed"]);
    mapping.purposes.push(SMS.to_owned());
    assert_eq!(purposes(&text, &mapping), [SMS, ""]);
}

#[test]
fn reused_mapping_with_an_uncertain_rule_still_skips_subscribers() {
    let header = "Unsubscribed from all email,Opted out of email: Marketing Information";
    let text = list(header, &["true,", ",true", ","]);
    let mut mapping = open(&text, &options(&[EMAIL])).unwrap().saved_mapping();
    mapping.set_purposes(vec!["marketing".to_owned()]);
    assert_silent(&text, &mapping, "ab");
}

#[test]
fn mapping_for_email_reads_the_dates_of_texts() {
    let rows = ["+12025550101,false,,true,2025-04-01T10:00:00Z", ",true,2025-03-01,false,"];
    let text = list("Mobile,Email Opt Out,Email Opt Out Date,SMS Opt Out,SMS Opt Out Date", &rows);
    let table = open(&text, &reused_for_texts(&text)).unwrap();
    assert_eq!(table.mapping().time_column.as_deref(), Some("SMS Opt Out Date"));
}

#[test]
fn mapping_for_email_does_not_date_an_opt_out_of_texts() {
    let rows = ["+12025550101,true,2024-03-01T10:00:00Z,true", "+12025550102,false,,false"];
    let text = list("Mobile,Email Opt Out,Email Opt Out Date,SMS Opt Out", &rows);
    let lines = read_all(open(&text, &reused_for_texts(&text)).unwrap());
    assert!(matches!(&lines[0], Line::Row(_, row, _) if row.expressed_at.is_none()), "{lines:?}");
}

#[test]
fn mapping_for_email_raises_the_same_questions_about_texts_as_none() {
    for (header, rows) in [
        ("Email Opt Out,Spam Complaint", ["TRUE,no", "FALSE,yes", "FALSE,no"]),
        ("Email Opt Out,Name", ["TRUE,A", "FALSE,B", "FALSE,C"]),
        (
            "Status,SMS Status",
            ["unsubscribed,subscribed", "cleaned,subscribed", "subscribed,unsubscribed"],
        ),
    ] {
        let rows = (1..).zip(rows).map(|(number, row)| format!("+1202555010{number},{row}"));
        let rows: Vec<String> = rows.collect();
        let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
        let text = list(&format!("Mobile,{header}"), &rows);
        let expected = outcome(&text, &options(&[SMS]));
        assert_ne!(expected.1, "", "{header}");
        assert_eq!(outcome(&text, &reused_for_texts(&text)), expected, "{header}");
    }
}

#[test]
fn reused_mapping_keeps_the_values_that_the_user_added() {
    for (effect, status, imported) in [("opted_out", "paused", "a"), ("not_opted_out", "valid", "")]
    {
        let text = list("Mobile,Status", &[&format!("+12025550101,{status}"), ",subscribed"]);
        let rule = "column = 'Status'\npurpose = 'marketing'\nwords = 'status'";
        let settings = format!(
            "known_columns = ['email', 'Mobile']\n[[rule]]\n{rule}\n{effect} = ['{status}']"
        );
        let mut mapping = mapping(EMAIL, &settings);
        mapping.set_purposes(vec![SMS.to_owned()]);
        assert_silent(&text, &mapping, imported);
    }
}

#[test]
fn status_decides_again_without_the_rule_that_replaced_it() {
    let text = list("Status,Group", &["subscribed,Leavers", "unsubscribed,A", "subscribed,B"]);
    let mut saved = open(&text, &with_rules(EMAIL, &["Group=Leavers"])).unwrap().saved_mapping();
    assert_silent(&text, &saved, "ab");
    saved.set_column("Group", "ignore");
    assert_silent(&text, &saved, "b");
}

#[test]
fn mapping_for_email_keeps_a_general_opt_out_for_texts() {
    let rows = ["+12025550101,true,false,no", "+12025550102,false,false,yes"];
    let text = list("Mobile,Email Opt Out,SMS Opt Out,Do Not Contact", &rows);
    assert_silent(&text, &reused_for_texts(&text), "b");
}

#[test]
fn flag_that_is_named_after_a_channel_raises_a_question() {
    let rows = ["+12025550101,true,yes", "+12025550102,false,no", "+12025550103,false,yes"];
    for name in ["Texts", "SMS", "Text Messages", "Calls"] {
        let text = list(&format!("Mobile,Email Opt Out,{name}"), &rows);
        let rule = format!("{name}=no");
        assert_asks(&text, &options(&["marketing"]), "a", &[&rule]);
        assert_silent(&text, &options(&[EMAIL]), "a");
        let channel = if name == "Calls" { PHONE } else { SMS };
        assert_eq!(purposes(&text, &with_rules("marketing", &[&rule])), [EMAIL, channel, ""]);
    }
    let rows = ["+12025550101,no,no,no", "+12025550102,yes,yes,no"];
    let text = list("Mobile,Newsletter,SMS Opt In,Do Not Call", &rows);
    assert_asks(&text, &with_rules("marketing", &["SMS Opt In=no"]), "a", &["Newsletter=no"]);
}

#[test]
fn answer_about_tags_does_not_override_the_one_about_other_channels() {
    let text = list("Email Opt Out,Tags", &["true,vip", "false,do not contact"]);
    let mut mapping = with_rules("marketing", &["Tags=do not contact"]);
    mapping.other_channels = Some(OtherChannels::Keep);
    assert_eq!(purposes(&text, &mapping), [EMAIL, "marketing"]);
}

#[test]
fn general_flag_decides_about_texts_after_an_answer_about_email() {
    let rows = ["+12025550101,yes,no", "+12025550102,no,no", "+12025550103,yes,yes"];
    let text = list("Mobile,Newsletter,Do Not Contact", &rows);
    let mut mapping = open(&text, &with_rules(EMAIL, &["Newsletter=no"])).unwrap().saved_mapping();
    mapping.set_purposes(vec![SMS.to_owned()]);
    assert_silent(&text, &mapping, "c");

    let rows = ["+12025550101,unsubscribed,subscribed,no", "+12025550102,active,unsubscribed,no"];
    let text = list("Mobile,Email Status,SMS Status,Do Not Contact", &rows);
    let answered = with_rules(EMAIL, &["Email Status=unsubscribed"]);
    let mut mapping = open(&text, &answered).unwrap().saved_mapping();
    mapping.set_purposes(vec![SMS.to_owned()]);
    assert_silent(&text, &mapping, "b");
}
