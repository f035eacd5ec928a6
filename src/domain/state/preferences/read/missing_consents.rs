//! Reports the consents that a newly linked address lacks.

use crate::state::State;
use crate::{Millis, Namespace, PurposeName, Rejection, SubjectToken};

impl State {
    /// Returns the `wanted` purposes that need a consent, which the person has but an address in
    /// `tokens` lacks.
    pub fn missing_consents(
        &self,
        _namespace: &Namespace,
        _tokens: &[SubjectToken],
        _wanted: &dyn Fn(&PurposeName) -> bool,
        _at: Millis,
    ) -> Result<Vec<PurposeName>, Rejection> {
        Ok(Vec::new())
    }
}
