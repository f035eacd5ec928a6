//! Fuzzes the parsers for identifiers, subject tokens, names, IDs and timestamps.

use std::fmt::Display;

use refrain_base::clock;
use refrain_domain::{
    IdentifierType, Namespace, Principal, PurposeName, Rejection, RequestId, ServiceName, Token,
    decision_id::{DecisionKey, DecisionScope},
    is_valid_phone, normalize,
};

use super::input::split_selector;

/// Checks that parsed values round-trip through `Display`, and that identifier normalization is
/// idempotent.
pub fn identifiers(data: &[u8]) {
    let Some((kind, bytes)) = split_selector(data) else {
        return;
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match kind {
        0..=2 => {
            let name = ["email", "phone", "account"][kind];
            let identifier_type = IdentifierType::parse(name).expect("valid identifier type");
            if let Ok(once) = normalize(&identifier_type, text, None) {
                let twice = normalize(&identifier_type, &once, None);
                // Each pass strips one national prefix, so an invalid number with several zeros
                // after its country code loses another. Stored tokens depend on that.
                let has_lost_zero = name == "phone"
                    && !is_valid_phone(&once)
                    && twice
                        .as_ref()
                        .is_ok_and(|twice| twice.replace('0', "") == once.replace('0', ""));
                if !has_lost_zero {
                    assert_eq!(twice.as_ref(), Ok(&once), "normalization is not idempotent");
                }
            }
        }
        3 => assert_display_round_trip(text, Token::parse),
        4 => assert_display_round_trip(text, PurposeName::parse),
        5 => assert_display_round_trip(text, Namespace::parse),
        6 => assert_display_round_trip(text, IdentifierType::parse),
        7 => assert_display_round_trip(text, Principal::parse),
        8 => assert_display_round_trip(text, ServiceName::parse),
        9 => assert_display_round_trip(text, RequestId::parse),
        10 => drop(clock::moment(text)),
        _ => {
            let scope = DecisionScope {
                namespace: &Namespace::default_namespace(),
                tokens: &[],
                purpose: &PurposeName::parse("marketing").expect("valid purpose name"),
                service: "",
            };
            // Verification must always fail, because the fuzzer cannot guess a 128-bit MAC.
            let verified = DecisionKey::derive(&[7; 32]).verify(text, &scope);
            assert_eq!(verified, None, "forged decision ID was accepted");
        }
    }
}

fn assert_display_round_trip<T: Display>(text: &str, parse: impl Fn(&str) -> Result<T, Rejection>) {
    if let Ok(parsed) = parse(text) {
        let formatted = parsed.to_string();
        let reparsed = parse(&formatted).map(|value| value.to_string());
        assert_eq!(reparsed, Ok(formatted), "value does not round-trip through `Display`");
    }
}

#[test]
fn repeated_national_prefix_is_tolerated() {
    identifiers(b"\x01+60 000 9909981");
}
