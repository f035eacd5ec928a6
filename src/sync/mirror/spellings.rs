//! Checks a UUID in both lowercase and uppercase.
//!
//! Identifiers are case-sensitive, but applications and databases print the same UUID differently.

use refrain_client::{Error, identifier};
use refrain_proto::v1::{CheckAudienceRequest, CheckAudienceResponse, Reason};

use super::Settings;
use crate::target::Key;

/// Maximum number of spellings of one identifier.
pub const MAX: usize = 3;

pub fn is_uuid(text: &str) -> bool {
    let is_expected = |(position, byte): (usize, u8)| match position {
        8 | 13 | 18 | 23 => byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    text.len() == 36 && text.bytes().enumerate().all(is_expected)
}

/// Returns one result per key. An opt-out of any spelling denies the key.
pub async fn check(
    settings: &Settings<'_>,
    keys: Vec<Key>,
) -> Result<CheckAudienceResponse, Error> {
    let (mut owners, mut others) = (Vec::new(), Vec::new());
    for (position, Key { kind, value }) in keys.iter().enumerate() {
        let cases = is_uuid(value).then(|| [value.to_lowercase(), value.to_uppercase()]);
        for other in cases.into_iter().flatten().filter(|other| other != value) {
            owners.push(position);
            others.push(identifier::value(kind, other));
        }
    }
    let count = keys.len();
    let identifiers = keys
        .into_iter()
        .map(|key| identifier::value(key.kind, key.value));
    let response = settings.client.check_audience(CheckAudienceRequest {
        identifiers: identifiers.chain(others).collect(),
        ..settings.request.clone()
    });
    let mut response = response.await?;
    for (owner, other) in owners.into_iter().zip(response.results.split_off(count)) {
        let result = &mut response.results[owner];
        if other.reason() == Reason::OptedOut {
            (result.decision, result.reason) = (other.decision, other.reason);
        }
        // An expiring consent can bring an older opt-out back.
        let expiries = [result.valid_for_ms, other.valid_for_ms].into_iter();
        result.valid_for_ms = expiries.filter(|millis| *millis > 0).min().unwrap_or(0);
        result.tokens.extend(other.tokens);
    }
    Ok(response)
}
