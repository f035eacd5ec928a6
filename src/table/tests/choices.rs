//! What a row says of the person's choice: whether, for what and when.

use super::*;

#[test]
fn whom_the_table_calls_subscribed_is_skipped_unless_it_says_otherwise_too() {
    for (text, left) in [
        (
            "email,status\na@example.com,unsubscribed\nb@example.com,subscribed\nc@example.com,\n",
            "ac",
        ),
        (
            "email,Accepts Marketing\na@example.com,no\nb@example.com,yes\nc@example.com,\n",
            "ac",
        ),
        (
            "email,unsubscribed\na@example.com,2026-03-02\nb@example.com,false\nc@example.com,\n",
            "ac",
        ),
        (
            "Email,Portal Unsubscribe,Invitations\na@example.com,TRUE,\nb@example.com,,TRUE\n",
            "a",
        ),
        (
            "email,Email Marketing Consent\na@example.com,UNSUBSCRIBED\nb@example.com,SUBSCRIBED\nc@example.com,NEVER_SUBSCRIBED\n",
            "ac",
        ),
        (
            "email,status,optout\na@example.com,subscribed,true\nb@example.com,subscribed,no\n",
            "a",
        ),
    ] {
        let found: String = people(text).iter().map(|it| &it.1[..1]).collect();
        assert_eq!(found, left, "{text}");
        let everybody = Asked {
            all_rows: true,
            ..asked(&["sale"])
        };
        let rows = all(Table::open(text.as_bytes(), everybody).unwrap());
        assert_eq!(rows.len(), text.lines().count() - 1);
        assert!(rows.iter().all(|it| matches!(it, Line::Row(..))));
    }
}

#[test]
fn subscribed_counts_only_where_it_is_about_the_purpose_now() {
    let left = |text: &str, purpose: &str| {
        let rows = read(text.as_bytes(), &[purpose]);
        let of = |it: &Line| match it {
            Line::Row(..) => true,
            Line::Remark(_, Remark::Subscribed) => false,
            other => panic!("{text}: {other:?}"),
        };
        rows.iter().map(of).collect::<Vec<_>>()
    };
    for (names, cells) in [
        (
            "Suppression Reason,Email Marketing Consent",
            "HARD_BOUNCE,SUBSCRIBED",
        ),
        ("previous_status,reason", "subscribed,unsubscribe link"),
        ("UNSUB_TIME,TAGS", "2026-03-02 09:14:02,subscribed"),
        ("UNSUB_TIME,Status", "2026-03-02 09:14:02,subscribed"),
        ("TAGS,x", "subscribed,"),
        ("Status,x", "Active,"),
    ] {
        let text = format!("email,{names}\na@example.com,{cells}\n");
        assert_eq!(left(&text, "marketing"), [true], "{text}");
    }
    for (names, cells) in [
        ("Opt-Out", "FALSCH"),
        ("Opt-Out", "Nein"),
        ("Opt-Out", "Non"),
        ("Subscriber Key,Status", "7,Active"),
        ("subscribed_to_emails", "true"),
        ("UnsubscribeAll", "false"),
        ("SMS Marketing Consent,Suppression Reason", "SUBSCRIBED,"),
    ] {
        let text = format!("email,{names}\na@example.com,{cells}\n");
        assert_eq!(left(&text, "marketing"), [false], "{text}");
    }
    let salesforce = "email,Status\na@example.com,Active\nb@example.com,Unsubscribed\n";
    assert_eq!(left(salesforce, "marketing"), [false, true]);
    let shop = "Email,Accepts Email Marketing,Accepts SMS Marketing\n\
                a@example.com,yes,no\nb@example.com,no,yes\nc@example.com,yes,yes\n";
    assert_eq!(left(shop, "marketing.sms"), [true, false, false]);
    assert_eq!(left(shop, "marketing.email"), [false, true, false]);
    assert_eq!(left(shop, "marketing"), [true, true, false]);
    let ses = r#"{"Contacts":[
        {"EmailAddress":"a@example.com","UnsubscribeAll":false,"TopicPreferences":[{"TopicName":"x","SubscriptionStatus":"OPT_OUT"}]},
        {"EmailAddress":"b@example.com","UnsubscribeAll":false},
        {"EmailAddress":"c@example.com","UnsubscribeAll":true}]}"#;
    assert_eq!(left(ses, "marketing"), [true, false, true]);
}

#[test]
fn the_default_purpose_fills_what_is_missing() {
    let lines = read(b"email\na@example.com\n", &["sale"]);
    assert!(matches!(&lines[..], [Line::Row(2, row, _)] if row.purposes == ["sale"]));
    let lines = read(
        b"email,purposes\na@example.com,\nb@example.com,sharing\n",
        &["sale"],
    );
    let purposes: Vec<&str> = lines
        .iter()
        .map(|it| match it {
            Line::Row(_, row, _) => row.purposes[0].as_str(),
            _ => "refused",
        })
        .collect();
    assert_eq!(purposes, ["sale", "sharing"]);
}

#[test]
fn the_time_of_the_unsubscription_is_read_and_a_bad_one_costs_no_row() {
    let times = |table| {
        let time = |line| match line {
            Line::Row(_, row, remarks) => (
                row.expressed_at.map(|it| it.to_string()),
                remarks.first().copied(),
            ),
            other => panic!("{other:?}"),
        };
        all(table).into_iter().map(time).collect::<Vec<_>>()
    };
    let open = |text: &'static str| Table::open(text.as_bytes(), asked(&["sale"])).unwrap();
    let march = Some("2026-03-02T09:14:02Z".to_owned());
    for name in [
        "unsubscribed_at",
        "UNSUB_TIME",
        "OptOut_Date",
        "Unsubscribe Date",
    ] {
        let text = format!("email,{name}\na@example.com,2026-03-02T09:14:02Z\n");
        let table = open(text.leak());
        assert!(table.ignored().is_empty(), "{name}");
        assert_eq!(times(table), [(march.clone(), None)], "{name}");
    }
    let odd =
        open("email,unsub_time\na@example.com,\na@example.com,soon\na@example.com,9999-01-01\n");
    let odd = times(odd);
    assert_eq!(odd[0], (None, None));
    assert!(
        odd[1..]
            .iter()
            .all(|(at, why)| at.is_some() && why.is_some()),
        "{odd:?}"
    );

    // What may be another time is taken only where it is named.
    for text in [
        "email,created_at\na@example.com,2026-03-02T09:14:02Z\n",
        "email,unsub_time,created_at,optout_date\na@example.com,,2026-03-02T09:14:02Z,\n",
    ] {
        assert_eq!(times(open(text)), [(None, None)]);
        let by = |name: &str| {
            let time_column = Some(name.to_owned());
            let asked = Asked {
                time_column,
                ..asked(&["sale"])
            };
            Table::open(text.as_bytes(), asked)
        };
        assert_eq!(times(by("Created_At").unwrap()), [(march.clone(), None)]);
        assert!(by("when").is_err());
    }
}
