//! Conversions between API messages, and properties that follow from their fields.

use crate::v1::{
    ImportEntry, ImportRow, Purpose, RegionalDefault, SetOptInResponse, SetOptOutResponse,
    SetPreferencesResponse, import_entry::Kind,
};

impl ImportEntry {
    /// Wraps a row as a bounce or as an opt-out.
    pub fn new(row: ImportRow, is_bounce: bool) -> Self {
        Self { kind: Some(if is_bounce { Kind::Bounce(row) } else { Kind::OptOut(row) }) }
    }
}

/// Implements conversions from `SetPreferencesResponse`, whose fields are a superset of those in
/// `SetOptOutResponse` and `SetOptInResponse`.
macro_rules! impl_from_preferences_response {
    ($($answer:ident { $($own:ident),* }),+) => {
        $(impl From<SetPreferencesResponse> for $answer {
            fn from(set: SetPreferencesResponse) -> Self {
                Self {
                    event_id: set.event_id,
                    revision: set.revision,
                    changed: set.changed,
                    received_at: set.received_at,
                    request_id: set.request_id,
                    receipt: set.receipt,
                    receipt_missing: set.receipt_missing,
                    committed: set.committed,
                    effective: set.effective,
                    joined_accounts: set.joined_accounts,
                    warnings: set.warnings,
                    $($own: set.$own,)*
                }
            }
        })+
    };
}

impl_from_preferences_response!(
    SetOptOutResponse { outranked_purposes },
    SetOptInResponse { confirmation_path, remaining_opt_outs }
);

impl Purpose {
    /// Returns whether the purpose takes `default_deny` from its parent.
    pub fn follows_parent(&self) -> bool {
        let repeats = |own| self.inherited.as_ref().is_some_and(|of| of.default_deny == own);
        !self.essential && self.default_deny.is_none_or(repeats)
    }

    /// Returns whether an entry of `regions` comes from the parent.
    pub fn inherits(&self, entry: &RegionalDefault) -> bool {
        self.follows_parent() && self.inherited.iter().any(|of| of.regions.contains(entry))
    }
}
