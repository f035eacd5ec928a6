//! Evaluates a browser signal without recording it.

use crate::state::State;
use crate::{
    ids::{Millis, Revision},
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
        let namespace = self.namespaces.id(namespace)?;
        let mut purposes = self.signal_purposes(namespace);
        if tokens.is_empty() {
            return Ok(purposes);
        }
        let mut recorded = self.signal_settings(namespace);
        for (tokens, merged) in self.merge_subject(namespace, tokens).identifiers() {
            let view = self.identifier_view(namespace, tokens, merged, Millis(0));
            recorded.retain(|id| {
                let signal = view.own.signal_at(*id);
                signal.is_some_and(|record| record.opts_out() && record.revision() <= revision)
            });
        }
        let recorded = self.names(&recorded);
        purposes.retain(|name| !recorded.contains(name));
        Ok(purposes)
    }
}
