//! Tests for cells with several, doubtful or made-up identifiers.

use super::*;

fn messages(text: &str, mapping: &Mapping) -> Vec<(u64, String)> {
    let message = |line| match line {
        Line::Rejected(rejected) => Some((rejected.line, rejected.message)),
        _ => None,
    };
    read_all(open(text, mapping).unwrap()).into_iter().filter_map(message).collect()
}

#[test]
fn every_identifier_in_a_cell_counts() {
    let (addresses, numbers) = ("a@example.com b@example.org", "+12025550101 +12025550102");
    for (name, cell, expected) in [
        ("Email", "a@example.com, b@example.org", addresses),
        ("Email", "a@example.com ::: b@example.org", addresses),
        ("Email", "a@example.com\nb@example.org", addresses),
        ("Email", "a@example.com or b@example.org", addresses),
        ("Email", "a@example.com (work); b@example.org (home)", addresses),
        ("Email", "Ann <a@example.com> Bob <b@example.org>", addresses),
        ("Email", "a@example.com (+12025550101)", "a@example.com +12025550101"),
        ("Who", "a@example.com, b@example.org", addresses),
        ("Email", "#1fan@example.com", "#1fan@example.com"),
        ("Phone", "+12025550101 ::: +12025550102", numbers),
        ("Phone", "+12025550101 +12025550102", numbers),
        ("Phone", "+12025550101 / +12025550102", numbers),
    ] {
        let text = format!("{name},x\n\"{cell}\",y\n");
        assert_eq!(opted_out(&text, &options(&[EMAIL])), [expected], "{cell}");
        assert_eq!(scrubbed(&text, &Mapping::default()).concat().join(" "), expected, "{cell}");
    }
}

#[test]
fn scientific_notation_is_exact_or_rejected() {
    let text =
        "Phone\n4.42079E+11\n4.42079460958E11\n442079460959.0\n4.42079000000E+11\n\"4,42E+11\"\n";
    let mapping = mapping(SMS, "region = 'GB'");
    assert_eq!(opted_out(text, &mapping), ["+442079460958", "+442079460959"]);
    assert_eq!(scrubbed(text, &mapping).concat(), ["+442079460958", "+442079460959"]);
    for mapping in [mapping, options(&[SMS])] {
        let rejected = messages(text, &mapping);
        assert!(
            rejected.len() == 3 && rejected.iter().all(|row| row.1.contains("spreadsheet")),
            "{rejected:?}"
        );
    }
    let accounts = super::mapping(SMS, "columns = { Customer = 'account' }");
    assert_eq!(opted_out("Customer\n1.2E+15\n12E5\n", &accounts), ["12E5"]);
}

#[test]
fn national_number_must_be_valid_in_its_country() {
    let us = mapping(SMS, "region = 'US'");
    let text = "Phone,Country\n(202) 555-0101,US\n01 99 00 12 34,France\n0491 570 156,+61\n\
                (202) 555-0102,DE\n0491 570 157,\n+1 099 555 0101,US\n";
    let imported = opted_out(text, &us);
    assert_eq!(imported[..3], ["+12025550101", "+33199001234", "+61491570156"]);
    assert_eq!(
        imported[4..],
        ["+10995550101"],
        "a number with a country code needs only a possible length"
    );
    assert!(matches!(&messages(text, &us)[..], [(6, message)] if message.contains("country")));
    let checked = scrubbed(text, &us);
    assert_eq!(checked.len(), 5, "the doubtful number must not be allowed");
    assert!(checked[3].contains(&"+12025550102".to_owned()), "{checked:?}");
    // Without a region, ten-digit numbers match in every country.
    assert_eq!(opted_out(text, &options(&[SMS]))[0], "(202) 555-0101");
    let by_column = mapping(SMS, "country_column = 'Country'");
    assert_eq!(opted_out(text, &by_column)[..2], ["+12025550101", "+33199001234"]);
}

#[test]
fn placeholders_never_link_people() {
    for filler in
        ["000-000-0000", "999-999-9999", "123-456-7890", "+1 555 555 5555", "+10000000000"]
    {
        let text = format!("email,phone\na@example.com,{filler}\nb@example.com,{filler}\n");
        for settings in ["", "region = 'US'"] {
            assert_eq!(
                opted_out(&text, &mapping(EMAIL, settings)),
                ["a@example.com", "b@example.com"]
            );
        }
    }
    for filler in ["noemail@example.com", "No-Email2@example.org"] {
        let text = format!("email,phone\n{filler},+12025550101\n{filler},\n");
        assert_eq!(opted_out(&text, &options(&[SMS])), ["+12025550101"]);
        assert!(messages(&text, &options(&[SMS]))[0].1.contains("placeholder"));
    }
    // These could be real, so they are imported and checked, but on their own.
    for doubtful in ["unknown@example.com", "ann@noemail.com", "+81330000000", "+12125551212"] {
        let text = format!("email,email2\na@example.com,{doubtful}\n");
        assert_eq!(opted_out(&text, &options(&[EMAIL])), ["a@example.com", doubtful]);
        assert_eq!(scrubbed(&text, &Mapping::default()), [["a@example.com", doubtful]]);
    }
    let national = "email,phone\na@example.com,020 7000 0000\n";
    assert_eq!(scrubbed(national, &Mapping::default()), [[""; 0]; 0]);
}

#[test]
fn whole_domains_are_rejected_line_by_line() {
    let mut lines = ["a@example.com", "*@one.example.org", "@two.example.org", "three.example.org"];
    for _ in 0..lines.len() {
        lines.rotate_left(1);
        let text = lines.join("\n");
        assert_eq!(initials(&text, &options(&[EMAIL])), "a");
        let rejected = messages(&text, &options(&[EMAIL]));
        assert!(
            rejected.len() == 3 && rejected.iter().all(|row| row.1.contains("whole domain")),
            "{text}: {rejected:?}"
        );
    }
}
