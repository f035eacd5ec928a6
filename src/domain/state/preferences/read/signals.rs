//! Evaluates a browser signal without recording it.

use crate::state::Key;
use crate::state::State;
use crate::{
    ids::Revision,
    names::{Namespace, PurposeName},
    rejection::Rejection,
    token::SubjectToken,
};

impl State {
    /// Returns the namespace's GPC purposes, except those for which every identifier had a signal
    /// on record at `revision`. A check at that revision already reflects such a signal.
    pub fn unrecorded_signal_purposes(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        revision: Revision,
    ) -> Result<Vec<PurposeName>, Rejection> {
        let tokens = &self.written_tokens(namespace, tokens);
        let namespace = self.namespaces.id(namespace)?;
        let mut purposes = self.signal_purposes(namespace);
        if tokens.is_empty() {
            return Ok(purposes);
        }
        let mut recorded = self.signal_settings(namespace);
        for identifier in SubjectToken::identifiers(tokens) {
            let own = identifier
                .iter()
                .filter(|one| !one.role.only_denies())
                .flat_map(SubjectToken::parts);
            let own: Vec<_> =
                own.map(|token| self.records.get(&Key::new(namespace, token))).collect();
            recorded.retain(|id| {
                let mut signals = own.iter().filter_map(|records| records.signal_at(*id));
                signals.any(|record| record.revision() <= revision)
            });
        }
        let recorded = self.names(&recorded);
        purposes.retain(|name| !recorded.contains(name));
        Ok(purposes)
    }
}
