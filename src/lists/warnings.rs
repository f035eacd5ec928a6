//! Collects the warnings about the identifiers in a list.

use std::sync::LazyLock;

use refrain_domain::{Access, Namespace, Region, TokenKey, Tokenizer, TypeRules};
use refrain_proto::v1::{IdentifierWarning, ImportRow};

/// Maximum number of types that are reported for one reason. Each cell of an `id` column can name
/// another.
const TYPES_MAX: usize = 8;

/// One warning for each reason and identifier type.
#[derive(Default)]
pub struct Warnings(Vec<IdentifierWarning>);

impl Warnings {
    pub fn as_slice(&self) -> &[IdentifierWarning] {
        &self.0
    }

    pub fn add(&mut self, warnings: &[IdentifierWarning]) {
        for warning in warnings {
            if self.accepts(&warning.reason, &warning.identifier_type) {
                self.0.push(warning.clone());
            }
        }
    }

    /// Adds the warnings that importing `row` would cause. Unlike a trial check, this sends no
    /// identifier and raises no alert in the cluster.
    pub fn predict(&mut self, row: &ImportRow, types: &TypeRules, country: Option<Region>) {
        // A review derives no tokens, so the key and the namespace are irrelevant.
        static KEY: LazyLock<TokenKey> = LazyLock::new(|| TokenKey::new([0; 32]));
        let tokenizer = Tokenizer {
            key: &KEY,
            namespace: &Namespace::default_namespace(),
            parent: None,
            country,
            types,
        };
        for mistake in tokenizer.review(&row.identifiers, Access::Write) {
            self.add(&[types.warning(mistake.kind, mistake.identifier_type.as_str())]);
        }
    }

    fn accepts(&self, reason: &str, name: &str) -> bool {
        let alike = || self.0.iter().filter(|known| known.reason == reason);
        alike().count() < TYPES_MAX && alike().all(|known| known.identifier_type != name)
    }
}
