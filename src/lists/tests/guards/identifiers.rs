//! Tests for identifiers that are missing, misplaced or not read.

use super::*;

#[test]
fn list_for_calls_needs_a_phone_number() {
    for (name, number) in [
        ("Business Phone", "+1 202 555 0101"),
        ("Direct line", "(202) 555-0101"),
        ("Kontakt", "2025550101"),
        ("Office phone", "202-555-0101 x12"),
    ] {
        let text = list(&format!("{name},Do Not Call"), &[&format!("{number},yes"), ",no"]);
        assert_asks(&text, &options(&[PHONE]), "a", &["needs phone numbers", name, "phone="]);
        let answer = mapping(PHONE, &format!("region = 'US'\ncolumns = {{ '{name}' = 'phone' }}"));
        assert_eq!(opted_out(&text, &answer), ["a@example.com +12025550101"]);
        assert_silent(&text, &mapping(PHONE, &format!("columns = {{ '{name}' = 'ignore' }}")), "a");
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
    assert!(scrub_question(&national, &options(&[PHONE])).unwrap().contains("`Direct line`"));
    assert_eq!(scrub_question(&national, &options(&[EMAIL])), None);
    assert_eq!(
        scrubbed(&national, &mapping(PHONE, "region = 'US'")),
        [["a@example.com", "+12025550101"]]
    );
    // Neither a later row nor a JSON object raises the question, so the row is rejected.
    let mixed = list("Direct line", &["+12025550101", "(202) 555-0102"]);
    assert_eq!(scrubbed(mixed, &options(&[PHONE])).len(), 1);
    let blank = list("phone,Kontakt", &[",2025550143"]);
    assert!(scrub_question(&blank, &options(&[SMS])).unwrap().contains("`Kontakt`"));
    assert_eq!(
        scrubbed(r#"{"email": "a@example.com", "Kontakt": "2025550143"}"#, &options(&[SMS])),
        [[""; 0]; 0]
    );
    let object = r#"{"email": "a@example.com", "desk_phone": "2025550101"}"#;
    assert_eq!(scrubbed(object, &options(&[SMS])), [[""; 0]; 0]);
    assert_eq!(scrubbed(object, &options(&[EMAIL])).len(), 1);
}

#[test]
fn unread_identifiers_raise_a_question() {
    let text = list("Backup", &["x@example.org", "y@example.org"]);
    assert_asks(&text, &options(&[EMAIL]), "ab", &["--column email=Backup", "ignore=Backup"]);
    let text = list("Durchwahl", &["030 901820", "030 901821"]);
    assert_asks(&text, &options(&["marketing"]), "ab", &["--column phone=Durchwahl"]);
    for (header, rows) in [
        ("Account owner", ["x@example.org", "y@example.org"]),
        ("Sender", ["x@example.org", "y@example.org"]),
        ("Mailbox", ["x@example.org", "x@example.org"]),
        ("Order", ["5550123401", "5550123402"]),
        ("IP", ["192.168.100.200", "192.168.100.201"]),
        ("ZIP", ["12345-6789", "22345-6789"]),
        ("created", ["1740906842", "1740906843"]),
    ] {
        assert_silent(&list(header, &rows), &mapping("marketing", "region = 'US'"), "ab");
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
    let implied = Mapping { is_region_implied: true, ..settings };
    assert_eq!(scrubbed("phone\n287-555-0142\n7911123456\n", &implied), [["+12875550142"]]);
}

#[test]
fn unusable_lists_point_to_the_local_filter() {
    let md5 = "9f528ceb410182ebd9d490172948f11f";
    for text in [format!("{md5}\n"), format!("md5\n{md5}\n")] {
        assert!(error(text, &options(&[EMAIL])).contains("scrub --suppress"));
    }
    let lines = read(format!("email\n{md5}\n*@example.com\n").as_bytes(), &[EMAIL]);
    let points = |line: &Line| matches!(line, Line::Rejected(row) if row.message.contains("scrub --suppress"));
    assert!(lines.len() == 2 && lines.iter().all(points), "{lines:?}");
}

#[test]
fn dialing_code_column_is_the_country() {
    let text = "phone_code,phone_number\n44,2079460123\n";
    assert_eq!(opted_out(text, &mapping(PHONE, "region = 'US'")), ["+442079460123"]);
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
    for cell in ["202-555-0102 x12", "(202) 555-0102 (cell)", "202-555-0103 / 202-555-0102"] {
        let text = format!("Phone,Other\n+12025550101,{cell}\n");
        let checked = scrubbed(&text, &mapping(PHONE, "region = 'US'"));
        assert!(checked[0].contains(&"+12025550102".to_owned()), "{cell}");
        assert!(scrubbed(&text, &options(&[PHONE])).is_empty(), "{cell}");
    }
    let others = "Phone,Fax,phone_id\n+12025550101,202-555-0199,1234567890123\n";
    assert_eq!(scrubbed(others, &options(&[PHONE])).len(), 1);
    assert_eq!(scrubbed("Phone,Home\n+12025550101,2025550102\n", &options(&[PHONE])), [[""; 0]; 0]);
    assert_eq!(
        scrubbed("Phone,Seen\n+12025550101,2026-03-02 09:14\n", &options(&[PHONE])).len(),
        1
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
fn fragment_of_json_is_not_an_address() {
    let text = "// export\n[{\"email\":\"a@example.com\",\"status\":\"unsubscribed\"}]\n";
    assert!(
        open(text, &options(&[EMAIL])).is_err() || opted_out(text, &options(&[EMAIL])).is_empty()
    );
}

#[test]
fn invalid_identifier_of_the_channel_is_missed() {
    for (purpose, row, is_missed) in [
        (SMS, "a@example.com,07911 123456", true),
        (EMAIL, "a@example.com,07911 123456", false),
        (EMAIL, "a.example.com,", true),
        (SMS, "a@example.com,n/a", false),
    ] {
        let mapping = mapping(purpose, "region = 'US'\ncolumns = { id = 'account' }");
        let (lines, _) = examine(input(format!("id,email,phone\n7,{row}\n")), &mapping);
        let Line::Row(_, _, remarks) = &lines[0] else { panic!("{lines:?}") };
        assert_eq!(
            matches!(remarks[..], [Remark::MissedIdentifier(_)]),
            is_missed,
            "{purpose} {row}"
        );
    }
}

#[test]
fn number_that_colleagues_share_is_pointed_out() {
    let notes = |text: &str, mapping: &Mapping| open(text, mapping).unwrap().notes().concat();
    let text = list("Phone,opt_out", &["+12025550101,1", "+12025550101,0"]);
    let mut mapping = options(&[EMAIL]);
    assert!(notes(&text, &mapping).contains("pass --column ignore=Phone"));
    assert!(!notes(&text.replace("b@", "A@"), &mapping).contains("share"));
    assert!(notes(&text.replacen("+1202", "202", 1), &mapping).contains("share"));
    assert!(!notes(&text.replace("+12025550101", "000-000-0000"), &mapping).contains("share"));
    assert!(!notes(&text, &options(&[SMS])).contains("share"));
    mapping.set_column("Phone", "ignore");
    assert!(!notes(&text, &mapping).contains("share"));
}
