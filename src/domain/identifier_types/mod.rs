//! A namespace's identifier types: those that it declares, their aliases, and those that have been
//! written. Nodes and gates use them to detect mistakes in requests.

mod groups;
mod label;
mod listed;
mod mistake;
mod rules;
mod settings;
mod similarity;

pub use label::TypeLabel;
pub use mistake::{Mistake, MistakeKind};
pub(crate) use rules::NamespaceTypes;
pub use rules::TypeRules;
pub use settings::{TypeAlias, TypeSettings};
pub(crate) use settings::{format_list, parse_list};
pub use similarity::is_similar;

/// The types that need not be written or configured to be known.
pub(crate) const BUILT_IN: [&str; 5] = ["email", "phone", "account", "device", "ctv"];

/// Returns `email` for `sha256_email` or `email_sha256`, and `None` for a type that is no hash.
pub fn hashed_type(name: &str) -> Option<&str> {
    name.strip_prefix("sha256_").or_else(|| name.strip_suffix("_sha256"))
}
