//! Checks the signature schemes against stored test vectors.

use aws_lc_rs::hmac::HMAC_SHA256;
use serde_json::Value;

use super::{event::text, mailchimp, mailgun, sendgrid, ses::sns, twilio};

const VECTORS: &str = include_str!("../../../tests/golden/signatures.json");

/// Asserts that `is_signed` accepts the content, and rejects it after a change.
fn assert_verifies(content: &str, is_signed: impl Fn(&str) -> bool) {
    assert!(is_signed(content));
    assert!(!is_signed(&content.replacen('e', "x", 1)));
}

fn check_sendgrid(vector: &Value) {
    let [key, time, body, signature] =
        ["public_key", "timestamp", "body", "signature"].map(|name| text(&vector[name]));
    assert_verifies(&body, |body| sendgrid::is_signed(&key, &time, body.as_bytes(), &signature));
}

#[test]
fn signatures_match_the_projects_vectors() {
    let vectors: Value = serde_json::from_str(VECTORS).unwrap();
    check_sendgrid(&vectors["sendgrid"]);
    for name in ["v2_notification", "v1_notification_with_subject", "v1_confirmation"] {
        let vector = &vectors[format!("sns_{name}")];
        let key = sns::public_key(text(&vector["certificate"]).as_bytes()).unwrap();
        assert_verifies(&text(&vector["body"]), |body| {
            sns::is_signed(&key, &serde_json::from_str(body).unwrap())
        });
    }
    let vector = &vectors["twilio"];
    let [secret, url, body] = ["secret", "url", "body"].map(|name| text(&vector[name]));
    let sha1 = twilio::twilio_signature(&secret, &url, body.as_bytes());
    assert_eq!(sha1, vector["HMAC_SHA1"]);
    let sha256 = twilio::sign(HMAC_SHA256, &secret, &url, body.as_bytes());
    assert_eq!(sha256, vector["HMAC_SHA256"]);
    let vector = &vectors["mailgun"];
    assert_verifies(&text(&vector["secret"]), |secret| mailgun::is_signed(secret, vector));
    let vector = &vectors["mailchimp"];
    let [secret, header, body] = ["secret", "header", "body"].map(|name| text(&vector[name]));
    assert_verifies(&body, |body| mailchimp::is_signed(&secret, &header, body.as_bytes()));
}
