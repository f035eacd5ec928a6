//! Tests for telling bounces from wishes.

use super::*;
use crate::mapping::EXPORTS;

/// Returns the first letter of each row that is a bounce.
fn bounces(text: &str, mapping: &Mapping) -> String {
    let initial = |line| match line {
        Line::Row(_, mut row, remarks) => prepare_bounce(&mut row, &remarks).then(|| {
            assert_eq!(row.identifiers.len(), 1);
            text_of(&row.identifiers[0])[..1].to_owned()
        }),
        _ => None,
    };
    examine(input(text), mapping).0.into_iter().filter_map(initial).collect()
}

#[test]
fn row_is_a_bounce_only_if_it_states_no_wish() {
    for (header, rows, settings, expected) in [
        ("status", &["bounced", "unsubscribed", "cleaned", "dropped"][..], "", "ac"),
        ("status,phone", &["Hard Bounce,+12025550101", "subscribed,"], "", "a"),
        ("status,reason", &["suppressed,hard bounce", "suppressed,", "suppressed,other"], "", "a"),
        ("status,reason", &["unsubscribed,bounce", "bounced,spam complaint", "bounced,"], "", "c"),
        ("hard_bounced,unsubscribed", &["true,false", "true,true", "false,true"], "", "a"),
        ("unsubscribed,reason", &["no,bounce", "yes,bounce"], "all_rows = true", "a"),
        (
            "reason",
            &["550 5.1.1 unknown", "554 has unsubscribed", "Bounced Address"],
            "all_rows = true",
            "ac",
        ),
        (
            "reason",
            &["soft bounce", "Mailbox full", "452 4.2.2 over quota", "invalid address"],
            "",
            "abcd",
        ),
        ("reason", &["mailbox is full", "bounce or complaint", "not bounced", "invalid"], "", ""),
        ("status,reason", &["suppressed,INVALID_EMAIL", "suppressed,UNSUBSCRIBE"], "", "a"),
        (
            "suppressed_at,reason",
            &["2026-01-01 10:00:00,HARD_BOUNCE", "2026-01-01 10:00:00,UNSUBSCRIBE"],
            "",
            "a",
        ),
        ("code", &["HB", "complained"], "all_rows = true\nbounces = true", "a"),
        ("email_status,sms_status", &["bounced,unsubscribed", "subscribed,subscribed"], "", "a"),
        ("status,Unsubscribed from all (incl. SMS)", &["bounced,yes", "bounced,no"], "", "b"),
        ("email_status,sms_opt_out", &["bounced,yes", "subscribed,no"], "", "a"),
        (
            "Email Suppressions",
            &[
                r#""[{""reason"":""HARD_BOUNCE"",""timestamp"":""2025-01-01T00:00:00Z""}]""#,
                r#""[{""reason"":""HARD_BOUNCE""},{""reason"":""UNSUBSCRIBE""}]""#,
                "[]",
            ],
            "",
            "a",
        ),
        ("status,email2", &["bounced,zoe@example.com", "bounced,"], "", "b"),
    ] {
        let found = bounces(&list(header, rows), &mapping(EMAIL, settings));
        assert_eq!(found, expected, "{header}: {rows:?}");
    }
}

#[test]
fn bounce_is_about_the_address_of_its_purpose() {
    let text = "email,phone,account,status\na@example.com,+12025550101,1001,undeliverable\n\
                b@example.com,,1002,undeliverable\n,,1003,undeliverable\n";
    assert_eq!(bounces(text, &options(&[EMAIL])), "ab");
    assert_eq!(bounces(text, &options(&["marketing.sms"])), "+");
}

#[test]
fn known_exports_have_their_bounces() {
    let found =
        EXPORTS.iter().map(|export| (&*export.name, bounces(&export.sample, &options(&[EMAIL]))));
    let mut found: Vec<_> = found
        .filter(|(_, rows)| !rows.is_empty())
        .map(|(name, rows)| format!("{name}: {rows}"))
        .collect();
    found.sort();
    let expected = [
        "Amazon SES suppression list: g",
        "Brevo blocked transactional contacts (API): g",
        "HubSpot unsubscribes and bounces: g",
        "Klaviyo profiles (API): g",
        "Mailchimp cleaned contacts: ag",
        "Mailchimp list members (API): g",
        "Mailgun bounces: ag",
        "Postmark suppressions: g",
        "Salesforce Marketing Cloud subscribers: g",
        "SendGrid bounces: ag",
    ];
    assert_eq!(found, expected);
}
