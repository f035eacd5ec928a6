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
        (EMAIL, "Do not call. Same for email"),
        (EMAIL, "Do not call Mr. Smith or email him"),
        (EMAIL, "do not call or contact"),
        (EMAIL, "Called to unsubscribe"),
        (EMAIL, "call to opt out"),
        (SMS, "Emailed to opt out"),
        (EMAIL, "\"no email, call or text only\""),
        (EMAIL, "\"unsubscribed, calls and texts ok\""),
        (SMS, "\"STOP, email or call me\""),
        (EMAIL, "asked to be removed"),
        (EMAIL, "take off mailing list"),
        (EMAIL, "Withdrew consent"),
        (EMAIL, "Complained about spam"),
        (EMAIL, "exclude-from-marketing"),
        (EMAIL, "DNE"),
        (EMAIL, "No marketing - per sales"),
        (EMAIL, "Do not contact (told us on the phone)"),
        (EMAIL, "Unsubscribed. No calls"),
        (EMAIL, "\"do not call, text or email\""),
        (EMAIL, "\"Angry, no calls, texts, or emails\""),
        (EMAIL, "\"Please stop calling, emailing or texting\""),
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
        "asked not to be called",
        "asked not to be phoned",
        "Does not want to be called",
        "please stop texting",
        "One Stop Marketing",
        "asked to be removed from the waitlist",
        "\"no sms, newsletter\"",
        "\"do not call, prefers email or text\"",
    ] {
        assert_silent(&noted(note), &options(&[EMAIL]), "");
    }
}

#[test]
fn bounce_flag_beside_an_opt_out_flag_raises_a_question() {
    let text = list("email_opt_out,bounced", &["0,1", "1,0", "0,0"]);
    assert_asks(&text, &options(&[EMAIL]), "b", &["--opted-out-if bounced=1"]);
    assert_silent(&text, &with_rules(EMAIL, &["bounced=1"]), "ab");
    let text = list("email_opt_out,Email Bounced", &["0,1", "1,0"]);
    assert_asks(&text, &options(&[EMAIL]), "b", &["'Email Bounced=1'"]);
    let rows = ["+12025550101,0,1", "+12025550102,1,0"];
    assert_silent(&list("phone,sms_opt_out,bounced", &rows), &options(&[SMS]), "b");
    assert_silent(&list("opt_out,cheque_bounced", &["0,1", "1,0"]), &options(&[EMAIL]), "b");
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
fn suggested_flag_selects_a_note_without_showing_its_numbers_and_addresses() {
    let long = "Phoned about the late delivery of the blue sofa and then asked not to be contacted \
                again";
    for (note, shown) in [
        (long, long),
        ("Wrote from z@example.org. Stop sending emails", "Wrote from # Stop sending emails"),
        ("vip;unsubscribed 2026-03-02", "unsubscribed ####-##-##"),
        ("\"vip, do not call, text or email\"", "do not call  text or email"),
    ] {
        let text = list("opt_out,Notes", &[&format!("no,{note}"), "no,called 2026-03-02"]);
        let rule = format!("Notes={shown}");
        assert_asks(&text, &options(&[EMAIL]), "", &[&rule]);
        assert_silent(&text, &with_rules(EMAIL, &[&rule]), "a");
        let notes = open(&text, &with_rules(EMAIL, &[&rule])).unwrap().notes().concat();
        assert!(!notes.contains("no row has"), "{notes}");
        assert_silent(&text, &saved(input(&text), "Notes=dnc"), "");
    }
}

#[test]
fn answer_about_one_note_does_not_decide_another_with_the_same_request() {
    let rows = ["no,unsubscribed 2026-03-02", "no,Back on 2026-04-01 after she unsubscribed"];
    let text = list("opt_out,Notes", &rows);
    assert_silent(&text, &with_rules(EMAIL, &["Notes=unsubscribed"]), "a");
    let mapping = saved(input(list("opt_out,Notes", &rows[1..])), "Notes=dnc");
    assert_asks(&text, &mapping, "", &["`unsubscribed ####-##-##` (1 row)"]);
}

#[test]
fn answer_about_a_combination_of_tags_does_not_dismiss_its_parts() {
    let text = list("Tags", &["dnc;do not email;no sms", "vip", "never email;ticket 123456"]);
    assert_asks(&text, &options(&[EMAIL]), "ac", &["'Tags=dnc,do not email,never email'"]);
    let mapping = saved(input(&text), "Tags=dnc;do not email;no sms,never email");
    assert_asks(&list("Tags", &["vip;dnc"]), &mapping, "", &["`dnc` (1 row)"]);
}

#[test]
fn answer_names_the_requests_that_it_dismisses() {
    let text = list("Tags", &["dnc", "vip;do not email", "no sms"]);
    let notes = open(&text, &with_rules(EMAIL, &["Tags=dnc"])).unwrap().notes().concat();
    assert!(notes.contains("the rule for `Tags` omits `do not email`;"), "{notes}");
}

#[test]
fn answer_does_not_dismiss_more_requests_than_a_question_can_list() {
    let rows = (0..100).map(|number| format!("p{number}@example.com,no,dnc since week {number}\n"));
    let text = format!("email,opt_out,Notes\n{}", rows.collect::<String>());
    let answer = with_rules(EMAIL, &["Notes=dnc since week 0"]);
    assert_asks(&text, &answer, "p", &["dnc since week 64,"]);
}

#[test]
fn suggested_flag_includes_a_reply_that_is_a_request() {
    let text = "phone,Body\n+12025550101,STOP\n+12025550102,Stop texting me\n+12025550103,Hi\n\
                +12025550104,Sale! To opt out reply STOP\n+12025550105,Do not call just text me\n";
    assert_asks(text, &options(&[SMS]), "+", &["'Body=STOP,Stop texting me'"]);
}
