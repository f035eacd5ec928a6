//! Tests for unchecked columns, placeholders and the spellings of an identifier.

use refrain_domain::value_sha256;
use refrain_proto::v1::IdentifierWarning;

use super::*;

/// Returns the flag that a scrub suggests for each unchecked column.
fn suggested_flags(text: &str, settings: &str) -> Vec<String> {
    let mut reader = ScrubReader::open(input(text), &mapping(EMAIL, settings)).unwrap();
    while reader.next().unwrap().is_some() {}
    let columns = reader.unchecked_columns().iter();
    columns.map(|column| column.flag(column.kind)).collect()
}

#[test]
fn id_column_without_type_is_reported() {
    for (kind, names) in [
        ("account", "id account account_id USERID shopifyCustomerId member_no user.id username"),
        ("device", "device_id idfa ios_idfa GAID adid context.device.advertisingId"),
        ("sha256_email", "hashed_email"),
    ] {
        for name in names.split(' ') {
            let text = list(name, &["7"]);
            assert_eq!(suggested_flags(&text, ""), [format!("--column {kind}={name}")]);
            for chosen in [kind, "ignore"] {
                let settings = format!("columns = {{ '{name}' = '{chosen}' }}");
                assert!(suggested_flags(&text, &settings).is_empty(), "{name}");
            }
        }
    }
    assert_eq!(
        suggested_flags(&list("Customer ID", &["7"]), ""),
        ["--column 'account=Customer ID'"]
    );
}

#[test]
fn ordinary_column_is_not_reported() {
    let names = "order_id customer_order_id ad_id campaign_id account_status has_account \
        customer device_type user_agent owner_user_id paid 2026";
    for name in names.split(' ') {
        assert!(suggested_flags(&list(name, &["7"]), "").is_empty(), "{name}");
    }
}

#[test]
fn late_json_field_is_reported_once() {
    let early = (0..5_000).map(|n| format!(r#"{{"email":"a@example.com","k{n}":1}}"#));
    let late = r#"{"email":"a@example.com","user":{"id":7},"b@example.com":{"idfa":1}}"#;
    let lines: Vec<_> = early.chain([late.to_owned(), late.to_owned()]).collect();
    assert_eq!(suggested_flags(&lines.join("\n"), ""), ["--column account=user.id"]);
}

#[test]
fn checked_id_column_is_not_reported() {
    let text = list("id", &["account:7", "b@example.com", ""]);
    assert_eq!(suggested_flags(&text, ""), [""; 0]);
}

#[test]
fn json_key_that_could_be_an_identifier_is_masked() {
    let text = r#"{"data":{"+14155559317":{"user_id":1},"ada":{"user_id":2}},"idfa":{"42":1}}"#;
    assert_eq!(
        suggested_flags(text, ""),
        ["--column 'account=data.*.user_id'", "--column 'device=idfa.*'"]
    );
}

#[test]
fn row_keeps_each_spelling_and_prefers_value_to_hash() {
    let uuid = "0A1b2C3d-0000-4000-8000-00000000000f";
    let lower = uuid.to_lowercase();
    let hash = format!("\\x{}", hex::encode(value_sha256("o'h@example.com")));
    for (kinds, cells, kept) in [
        (["account"; 2], [&*lower, uuid], 0..2),
        (["email"; 2], ["o'h@example.com", "o‘h@example.com"], 0..2),
        (["email"; 2], ["o’h@example.com", "O’H@example.com"], 0..1),
        (["sha256_email", "email"], [&*hash, "o'h@example.com"], 1..2),
    ] {
        let mapping =
            mapping(EMAIL, &format!("columns = {{ a = '{}', b = '{}' }}", kinds[0], kinds[1]));
        let text = format!("a,b\n{}\n", cells.join(","));
        assert_eq!(scrubbed(&text, &mapping), [&cells[kept.clone()]]);
        assert_eq!(opted_out(&text, &mapping), [cells[kept].join(" ")]);
    }
}

#[test]
fn id_with_zero_fraction_is_also_read_as_integer() {
    let mapping = mapping(EMAIL, "columns = { user = 'account' }");
    let (text, all) = ("user\n7.0\n7.5\nv1.0\n", ["7.0", "7", "7.5", "v1.0"]);
    assert_eq!(scrubbed(text, &mapping).concat(), all);
    assert_eq!(opted_out(text, &mapping), all);
    assert_eq!(scrubbed(r#"{"user":7.0}"#, &mapping), [["7.0", "7"]]);
}

#[test]
fn import_never_links_placeholder() {
    let mapping = mapping(EMAIL, "columns = { user = 'account' }");
    for (value, _) in refrain_domain::Placeholder::VALUES {
        assert_eq!(opted_out(list("user", &[value]), &mapping)[0], "a@example.com");
    }
}

#[test]
fn suppression_file_matches_either_apostrophe() {
    let both = ["o'hara@example.com", "o’hara@example.com"];
    for (listed, row) in both.into_iter().flat_map(|one| both.map(|other| (one, other))) {
        for (entry, identifier) in [
            (listed.to_owned(), by_value("email", row)),
            (listed.to_owned(), by_hash("email", value_sha256(row))),
            (hex::encode(value_sha256(listed)), by_value("email", row)),
        ] {
            let mut list = SuppressionList::default();
            list.read(input(&entry), None).unwrap();
            assert_eq!(list.contains(&[identifier]), Ok(true), "{entry} {row}");
        }
    }
}

#[test]
fn warnings_are_distinct_and_bounded_per_reason() {
    let mut warnings = Warnings::default();
    for (reason, count) in [("TYPE_UNKNOWN", 100), ("VALUE_PLACEHOLDER", 2)] {
        for number in 0..count {
            warnings.add(&[IdentifierWarning {
                reason: reason.to_owned(),
                identifier_type: format!("type{}", number / 2),
                ..IdentifierWarning::default()
            }]);
        }
    }
    assert_eq!(warnings.as_slice().len(), 9);
}
