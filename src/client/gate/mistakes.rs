//! The mistakes in the checks that a gate answers, which it reports with each lease renewal.

use std::{collections::BTreeMap, sync::Mutex};

use refrain_base::ignore_poison;
use refrain_base::limits::{MAX_IDENTIFIER_WARNINGS, MAX_MISTAKES_PER_CALL};
use refrain_domain::{Access, Mistake, MistakeKind, Namespace, ServiceName, Tokenizer};
use refrain_proto::v1::{Identifier, IdentifierMistake, IdentifierWarning};

use crate::Client;

/// The warning for the caller and the report for the cluster, by mistake.
type Unreported =
    BTreeMap<(Namespace, ServiceName, Mistake), (IdentifierWarning, IdentifierMistake)>;

#[derive(Default)]
pub struct Mistakes(Mutex<Unreported>);

impl Mistakes {
    /// Counts and returns the warnings for a check. Returns `None` if a node may reject it.
    #[inline]
    pub(super) fn review(
        &self,
        client: &Client,
        naming: &Tokenizer<'_>,
        service: &ServiceName,
        identifiers: &[Identifier],
    ) -> Option<Vec<IdentifierWarning>> {
        let mistakes = naming.review(identifiers, Access::Read);
        let Some(worst) = mistakes.first().map(|mistake| mistake.kind) else {
            return Some(Vec::new());
        };
        let mistakes = mistakes.into_iter().take(MAX_IDENTIFIER_WARNINGS);
        let warnings: Vec<_> = mistakes.map(|one| self.count(naming, service, one)).collect();
        client.warn_once(&warnings);
        let is_accepted = worst != MistakeKind::TypeUndeclared;
        (is_accepted && naming.types.knows_any(identifiers)).then_some(warnings)
    }

    #[cold]
    fn count(
        &self,
        naming: &Tokenizer<'_>,
        service: &ServiceName,
        mistake: Mistake,
    ) -> IdentifierWarning {
        let key = (naming.namespace.clone(), service.clone(), mistake);
        let mut unreported = ignore_poison(self.0.lock());
        if let Some((warning, report)) = unreported.get_mut(&key) {
            report.calls += 1;
            return warning.clone();
        }
        let Mistake { kind, identifier_type } = &key.2;
        let warning = naming.types.warning(*kind, identifier_type.as_str());
        if unreported.len() < MAX_MISTAKES_PER_CALL {
            let label = naming.types.label(identifier_type);
            let report = IdentifierMistake {
                namespace: naming.namespace.to_string(),
                service: service.to_string(),
                warning: Some(naming.types.warning(*kind, label.as_str())),
                calls: 1,
                last_seen: None,
            };
            unreported.insert(key, (warning.clone(), report));
        }
        warning
    }

    pub(super) fn take(&self) -> Vec<IdentifierMistake> {
        let unreported = std::mem::take(&mut *ignore_poison(self.0.lock()));
        unreported.into_values().map(|(_, report)| report).collect()
    }
}
