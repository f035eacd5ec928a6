//! Tests for requests in tags and notes, and for the answers about them.

use std::io::Cursor;

use super::*;

fn noted(note: &str) -> String {
    list("phone,opt_out,Notes", &[&format!("+12025550101,no,{note}")])
}

/// Returns a list with more combinations of tags than the survey records, followed by `last`.
fn many_tags(count: usize, last: &[&str]) -> String {
    let rows = (0..count).map(|number| format!("p{number}@example.com,subscribed,tier{number}\n"));
    let last = ('a'..).zip(last).map(|(name, row)| format!("{name}@example.com,{row}\n"));
    std::iter::once("email,status,Tags\n".to_owned()).chain(rows).chain(last).collect()
}

fn saved(input: Input, rule: &str) -> Mapping {
    let table = Table::open(input, &with_rules(EMAIL, &[rule])).unwrap();
    Mapping::parse(&table.saved_mapping().to_string()).unwrap()
}

#[test]
fn request_in_plain_words_raises_a_question() {
    for (purpose, note) in [
        (EMAIL, "asked not to be contacted"),
        (EMAIL, "stop sending emails"),
        (EMAIL, "Please stop sending me your newsletter"),
        (EMAIL, "no more emails"),
        (EMAIL, "No further contact"),
        (EMAIL, "Doesn't want any marketing e-mails"),
        (EMAIL, "does not wish to receive offers"),
        (EMAIL, "no longer wants to hear from us"),
        (EMAIL, "should not be emailed"),
        (EMAIL, "never contact again"),
        (EMAIL, "asked to be removed from the mailing list"),
        (EMAIL, "take her off the list"),
        (EMAIL, "Customer requested no emails"),
        (EMAIL, "no calls or emails"),
        (EMAIL, "please stop"),
        (EMAIL, "Asked to unsubscribe during a phone call"),
        (EMAIL, "Moved. No marketing. Phone is wrong"),
        (SMS, "No SMS please"),
        (SMS, "Do not contact. Email bounced"),
        (SMS, "Do not contact because the email was rude"),
    ] {
        assert_asks(&noted(note), &options(&[purpose]), "", &["`Notes`"]);
    }
}

#[test]
fn note_that_requests_nothing_raises_no_question() {
    for note in [
        "Open - Not Contacted",
        "never contacted",
        "has no email",
        "no email on file",
        "No contact since March",
        "did not receive the email",
        "stop by the office",
        "next to the bus stop",
        "no more stock",
        "does not want a refund",
        "do not remove from mailing list",
        "remove the discount",
        "10% off newsletter",
        "No SMS please",
        "no more calls",
        "asked not to be contacted by phone",
    ] {
        assert_silent(&noted(note), &options(&[EMAIL]), "");
    }
}

#[test]
fn bounce_flag_beside_an_opt_out_flag_raises_a_question() {
    let text = list("email_opt_out,bounced", &["0,1", "1,0", "0,0"]);
    assert_asks(&text, &options(&[EMAIL]), "b", &["--opted-out-if bounced=1"]);
    assert_silent(&text, &with_rules(EMAIL, &["bounced=1"]), "ab");
}

#[test]
fn suggested_flag_names_every_refusal_among_many_tags() {
    let last = ["unsubscribed,vip;no emails", "subscribed,do not contact;dnc"];
    let flag = "'Tags=dnc,no emails,do not contact'";
    assert_asks(&many_tags(100, &last), &options(&[EMAIL]), "a", &[flag]);

    let first = "email,status,Tags\nz@example.com,unsubscribed,no emails\n";
    let text = many_tags(4_000, &["subscribed,dnc"]).replace("email,status,Tags\n", first);
    let (_, questions) = examine(Input::stream(Cursor::new(text)), &options(&[EMAIL]));
    assert!(questions[0].flags().concat().contains("'Tags=no emails,dnc'"), "{questions:?}");
}

#[test]
fn saved_answer_asks_about_a_new_refusal_among_many_tags() {
    let first = many_tags(100, &["subscribed,vip;dnc", "subscribed,new;stop"]);
    let mapping = saved(input(&first), "Tags=dnc");
    assert_silent(&first, &mapping, "a");
    assert_silent(&many_tags(100, &["subscribed,stop;gold"]), &mapping, "");
    let later = many_tags(100, &["subscribed,stop;do not email", "unsubscribed,no emails"]);
    assert_asks(&later, &mapping, "b", &["'Tags=dnc,no emails,do not email'"]);
}

#[test]
fn answer_for_a_pipe_does_not_dismiss_the_refusals_beyond_its_beginning() {
    let text = many_tags(4_000, &["subscribed,dnc", "subscribed,do not email"]);
    let mapping = saved(Input::stream(Cursor::new(text.clone())), "Tags=dnc");
    assert_asks(&text, &mapping, "a", &["`do not email`", "`not_opted_out`"]);
    // Without the column, the saved opt-outs would be lost.
    assert!(!question(&text, &mapping).contains("ignore="));
}

#[test]
fn suggested_flag_selects_a_request_in_a_note_that_cannot_be_shown() {
    let long = "Phoned about the late delivery of the blue sofa and then asked not to be contacted \
                again";
    for (note, shown) in [
        (long, "not to be contacted again"),
        ("Wrote from z@example.org on 2026-03-02. Stop sending emails", "stop sending emails"),
        ("vip;unsubscribed 2026-03-02", "unsubscribed"),
    ] {
        let text = list("opt_out,Notes", &[&format!("no,{note}"), "no,called 2026-03-02"]);
        let rule = format!("Notes={shown}");
        assert_asks(&text, &options(&[EMAIL]), "", &[&rule, &format!("`{shown}` (1 row)")]);
        assert_silent(&text, &with_rules(EMAIL, &[&rule]), "a");
        let notes = open(&text, &with_rules(EMAIL, &[&rule])).unwrap().notes().concat();
        assert!(!notes.contains("no row has"), "{notes}");
        assert_silent(&text, &saved(input(&text), "Notes=dnc"), "");
    }
}

#[test]
fn answer_does_not_dismiss_more_requests_than_a_question_can_list() {
    let rows = (0..100).map(|number| format!("p{number}@example.com,no,dnc since week {number}\n"));
    let text = format!("email,opt_out,Notes\n{}", rows.collect::<String>());
    let answer = with_rules(EMAIL, &["Notes=dnc since week 0"]);
    assert_asks(&text, &answer, "p", &["dnc since week 64,"]);
}
