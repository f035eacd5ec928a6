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

/// Returns the forms of `text` that the cluster hashes, starting with that of the primary token.
/// An invalid value has none.
pub fn spellings(kind: &str, text: &str) -> impl Iterator<Item = String> + use<> {
    let kind = IdentifierType::parse(kind);
    let all = kind.and_then(|kind| refrain_domain::spellings(&kind, text, None));
    all.into_iter()
        .flat_map(|all| std::iter::once(all.value).chain(all.alternates))
        .map(|mut spelling| std::mem::take(&mut *spelling))
}
