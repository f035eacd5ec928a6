//! Normalizes identifiers by the cluster's rules.

use refrain_domain::{IdentifierType, Region, Rejection, normalize};

/// Returns the canonical form of `text`, or the reason that it is invalid.
pub fn normalized(kind: &str, text: &str, country: Option<Region>) -> Result<String, &'static str> {
    let kind = IdentifierType::parse(kind).map_err(|_| "invalid identifier type")?;
    match normalize(&kind, text, country) {
        Ok(mut value) => Ok(std::mem::take(&mut *value)),
        Err(Rejection::IdentifierInvalid { why }) => Err(why),
        Err(_) => Err("invalid identifier"),
    }
}
