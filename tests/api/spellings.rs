//! Different spellings and hashes of an identifier resolve to the same person.

use refrain::{
    node::domain::value_sha256,
    proto::v1::{
        CheckRequest, CheckResponse, Decision, GetPreferencesRequest, GetTokensRequest, Identifier,
        SetOptInRequest, SetOptOutRequest, identifier::Form,
    },
};
use test_support::builders::{check_request, evidence, value};

use super::{parent_namespace::add_company_and_brand, stamp::verify, support::Node};

const NUMBER: &str = "+1 202 555 0101";
/// A number in another country with the same last ten digits as `NUMBER`.
const SAME_SUFFIX: &str = "+44 2025550101";

fn request_for(identifier: Identifier, purpose: &str) -> CheckRequest {
    CheckRequest { identifiers: vec![identifier], ..check_request("", purpose) }
}

async fn check(node: &Node, identifier: Identifier, purpose: &str) -> CheckResponse {
    let response = node.decisions().check(request_for(identifier, purpose)).await;
    response.expect("check").into_inner()
}

async fn decision(node: &Node, identifier: Identifier, purpose: &str) -> Decision {
    check(node, identifier, purpose).await.decision()
}

async fn opt_out(node: &Node, identifier: Identifier, purpose: &str) {
    let request = SetOptOutRequest {
        identifiers: vec![identifier],
        purposes: vec![purpose.to_owned()],
        ..SetOptOutRequest::default()
    };
    let response = node.preferences().set_opt_out(request).await;
    response.expect("opt out");
}

async fn consent(node: &Node, identifier: Identifier, purpose: &str) {
    let request = SetOptInRequest {
        identifiers: vec![identifier],
        purposes: vec![purpose.to_owned()],
        evidence: Some(evidence("said so")),
        ..SetOptInRequest::default()
    };
    let response = node.preferences().set_opt_in(request).await;
    response.expect("opt in");
}

fn hashed(kind: &str, text: &str) -> Identifier {
    Identifier { r#type: kind.to_owned(), form: Some(Form::Sha256(value_sha256(text).to_vec())) }
}

#[tokio::test]
async fn opt_out_applies_to_all_spellings() {
    let node = Node::start().await;
    for (kind, recorded, checked) in [
        ("phone", "+44 (0)20 7946 0958", "+442079460958"),
        ("phone", "+442079460959", "tel:+44-20-7946-0959"),
        ("email", "Ada@b\u{fc}cher.example", "ada@xn--bcher-kva.example"),
        ("email", "bea@xn--bcher-kva.example", "'bea@b\u{fc}cher.example'"),
        ("device", "A3F1C2D4-5678-90AB-CDEF-1234567890AB", "a3f1c2d4567890abcdef1234567890ab"),
    ] {
        assert_eq!(decision(&node, value(kind, checked), "sale").await, Decision::Allow);
        opt_out(&node, value(kind, recorded), "sale").await;
        assert_eq!(
            decision(&node, value(kind, checked), "sale").await,
            Decision::Deny,
            "{checked}"
        );
    }
}

#[tokio::test]
async fn phone_number_matches_alternative_hashes() {
    let node = Node::start().await;
    for (purpose, digits) in
        [("sale", "+12025550101"), ("sharing", "12025550101"), ("analytics", "2025550101")]
    {
        opt_out(&node, hashed("phone", digits), purpose).await;
        assert_eq!(
            decision(&node, value("phone", NUMBER), purpose).await,
            Decision::Deny,
            "{digits}"
        );
    }
    // A check by hash finds an opt-out that was recorded with the plain number.
    opt_out(&node, value("phone", NUMBER), "marketing").await;
    for digits in ["+12025550101", "12025550101"] {
        let hash = hashed("phone", digits);
        assert_eq!(decision(&node, hash, "marketing.email").await, Decision::Deny, "{digits}");
    }
}

#[tokio::test]
async fn consent_overrides_suffix_opt_out_for_one_number() {
    let node = Node::start().await;
    opt_out(&node, hashed("phone", "2025550101"), "sale").await;
    for number in [NUMBER, SAME_SUFFIX] {
        assert_eq!(decision(&node, value("phone", number), "sale").await, Decision::Deny);
    }
    consent(&node, value("phone", NUMBER), "sale").await;
    assert_eq!(decision(&node, value("phone", NUMBER), "sale").await, Decision::Allow);
    assert_eq!(decision(&node, value("phone", SAME_SUFFIX), "sale").await, Decision::Deny);
    let request = GetPreferencesRequest {
        identifiers: vec![value("phone", SAME_SUFFIX)],
        ..GetPreferencesRequest::default()
    };
    let preferences = node.preferences().get_preferences(request).await;
    let preferences = preferences.expect("preferences").into_inner();
    let sale = preferences.decisions.iter().find(|entry| entry.purpose == "sale");
    assert_eq!(sale.expect("sale").decision(), Decision::Deny);
}

#[tokio::test]
async fn consent_under_number_hash_overrides_default_deny() {
    let node = Node::start().await;
    let number = || value("phone", NUMBER);
    assert_eq!(decision(&node, number(), "ai_training").await, Decision::Deny);
    // Record the consent only under the full number's hash, as earlier versions did.
    consent(&node, hashed("phone", "+12025550101"), "ai_training").await;
    assert_eq!(decision(&node, number(), "ai_training").await, Decision::Allow);
}

#[tokio::test]
async fn tokens_and_stamps_cover_alternative_hashes() {
    let node = Node::start().await;
    let request = GetTokensRequest {
        identifiers: vec![value("phone", NUMBER), value("email", "ada@example.com")],
        ..GetTokensRequest::default()
    };
    let tokens = node.preferences().get_tokens(request).await;
    let tokens = tokens.expect("tokens").into_inner().tokens;
    assert_eq!(tokens.len(), 2, "one token per identifier");
    consent(&node, value("phone", NUMBER), "ai_training").await;
    let mut stamp = String::new();
    while stamp.is_empty() {
        let stamp_request =
            CheckRequest { want_stamp: true, ..request_for(value("phone", NUMBER), "ai_training") };
        let response = node.decisions().check(stamp_request).await.expect("check");
        stamp = response.into_inner().stamp;
    }
    let before = verify(&node, &stamp, "ai_training").await.expect("verified");
    assert_eq!(before.decision(), Decision::Allow);
    assert!(before.tokens.len() > 2, "{:?}", before.tokens);
    assert_eq!(decision(&node, tokens[0].clone(), "ai_training").await, Decision::Allow);

    opt_out(&node, hashed("phone", "2025550101"), "ai_training").await;
    let after = verify(&node, &stamp, "ai_training").await.expect("verified");
    assert_eq!(after.decision(), Decision::Deny);
    assert_eq!(decision(&node, tokens[0].clone(), "ai_training").await, Decision::Deny);
}

#[tokio::test]
async fn stamp_is_issued_in_child_namespace() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let mut stamp = String::new();
    for _ in 0..100 {
        let stamp_request = CheckRequest {
            namespace: "brand".to_owned(),
            want_stamp: true,
            ..check_request("ada@example.com", "sale")
        };
        let response = node.decisions().check(stamp_request).await.expect("check");
        stamp = response.into_inner().stamp;
        if !stamp.is_empty() {
            return;
        }
    }
    panic!("no stamp was issued: {stamp}");
}
