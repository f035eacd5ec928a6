//! Extraction of the distinct identifiers to check from a proxied request.

use refrain_config::proxies::Rule;
use refrain_domain::{IdentifierType, normalize, parse_sha256, spellings, value_sha256};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{PERSON_MISSING, ProxiedRequest, ProxyDenial, UNCLEAR, readings::Readings};
use crate::{limits, status::Failure};

/// The identifiers extracted from a proxied request. The proxy rule specifies which request fields
/// to read. The number of identifiers never exceeds the limit for a single check.
#[derive(Default)]
pub struct Subjects {
    /// The complete field values. Each must be a valid identifier and must pass the check.
    pub values: Vec<Identifier>,
    /// Substrings and alternative encodings of the values. Includes only those that are valid
    /// identifiers.
    pub variants: Vec<Identifier>,
}

impl Subjects {
    /// Extracts the identifiers from a request. The result is empty only if the rule allows
    /// anonymous requests.
    pub fn of(rule: &Rule, request: &ProxiedRequest<'_>) -> Result<Self, ProxyDenial> {
        let mut subjects = Self::default();
        let mut anonymous = true;
        for (kind, source) in &rule.person {
            let readings = request.readings(source)?;
            anonymous &= readings.standard.is_none();
            subjects.add(kind, &readings)?;
        }
        // The request is anonymous if none of the configured field names contains an identifier. An
        // alternative name such as `name[]` does not count, because only some backends recognize
        // it.
        if anonymous && !rule.allow_anonymous {
            return Err(PERSON_MISSING);
        }
        if subjects.values.len() + subjects.variants.len() > limits::MAX_IDENTIFIERS {
            return Err(UNCLEAR);
        }
        Ok(subjects)
    }

    fn add(&mut self, kind: &str, readings: &Readings) -> Result<(), Failure> {
        let identifier = |value: &String| Identifier {
            r#type: kind.to_owned(),
            form: Some(Form::Value(value.clone())),
        };
        // A part of a hash, such as its leading digits, would only cause a false warning.
        let is_hash = |text: &String| parse_sha256(text).is_some();
        let is_hashed =
            refrain_domain::hashed_type(kind).is_some() && readings.values.iter().all(is_hash);
        let variants = readings.variants.difference(&readings.values);
        let variants = variants.filter(|variant| !is_hashed || is_hash(variant));
        // Fast path: a single value needs no deduplication, and the check normalizes it anyway.
        if readings.values.len() <= 1 && variants.clone().next().is_none() {
            self.values.extend(readings.values.iter().map(identifier));
            return Ok(());
        }
        let kind = IdentifierType::parse(kind)?;
        let mut seen = Vec::new();
        let values = readings.values.iter().map(|value| (value, true));
        for (reading, is_value) in values.chain(variants.map(|variant| (variant, false))) {
            // Unlike `normalize`, this keeps each spelling that can have an opt-out of its own.
            match spellings(&kind, reading, None).map(|all| all.value) {
                Ok(normalized) if seen.contains(&normalized) => continue,
                Ok(normalized) => seen.push(normalized),
                // Keep a value that fails to normalize, and let the check validate it. It may be a
                // phone number without a country code, which is valid if the namespace has a
                // default country.
                Err(_) if is_value => {}
                Err(_) => continue,
            }
            if is_value {
                self.values.push(identifier(reading));
            } else {
                let hashed = hash_of_fragment(&kind, reading, readings);
                self.variants.push(hashed.unwrap_or_else(|| identifier(reading)));
            }
        }
        Ok(())
    }
}

/// Returns the hash of a variant that is undecoded or only a part of an address. It finds the same
/// opt-outs as the value, which would cause a false warning if the type is an alias of `email`.
fn hash_of_fragment(
    kind: &IdentifierType,
    variant: &str,
    readings: &Readings,
) -> Option<Identifier> {
    let email = IdentifierType::parse("email").ok()?;
    let is_address = |text: &str| normalize(&email, text, None).is_ok();
    let is_fragment =
        variant.contains('%') || readings.values.iter().any(|value| is_address(value));
    if !is_fragment || is_address(variant) {
        return None;
    }
    let all = spellings(kind, variant, None).ok()?;
    (all.alternates.is_empty() && all.suffix.is_none())
        .then(|| refrain_client::identifier::sha256(kind.as_str(), value_sha256(&all.value)))
}

#[cfg(test)]
mod tests {
    use super::{super::readings::Syntax, *};

    #[test]
    fn uuid_keeps_its_spellings_and_hash_has_no_parts() {
        let lower = "0b7c1f6e-52a4-4d0f-9c3b-7e1a2f4d6c88";
        let mixed = lower.replace('b', "B");
        for (kind, values) in
            [("account", &[lower, &mixed][..]), ("sha256_email", &[&*"12ab".repeat(16)])]
        {
            let (mut readings, mut subjects) = (Readings::default(), Subjects::default());
            for value in values {
                readings.add_value(Syntax::Query, value).unwrap();
            }
            subjects.add(kind, &readings).unwrap();
            assert_eq!(subjects.values.len(), values.len());
            assert_eq!(subjects.variants, []);
        }
    }
}
