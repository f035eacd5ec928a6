//! Evaluates stored preferences for an export, so that its readers need no precedence rules.

use super::decide::Gathered;
use super::decide::{DecisionQuery, Reason};
use super::query::StoredPreference;
use crate::state::State;
use crate::state::preferences::store::record::{Key, Statement};
use crate::{IdentifierType, Millis, PurposeName, ServiceName, SubjectToken};

/// The effect of a stored preference at one time. See `Standing` in `watch.proto`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreferenceEffect {
    pub opted_out_at: Option<Millis>,
    pub ended: bool,
    pub denies: Vec<PurposeName>,
    pub allows: Vec<PurposeName>,
}

impl State {
    /// Checks `purposes` for the token of a preference, ignoring overrides and defaults. Returns
    /// `None` if the preference is not from this state's [`Self::active_records`].
    pub fn effect_of(
        &self,
        stored: &StoredPreference,
        purposes: &[PurposeName],
        at: Millis,
    ) -> Option<PreferenceEffect> {
        let namespace = self.namespaces.id(&stored.namespace).ok()?;
        let id = self.registry.id(&stored.purpose)?;
        // Only links store the identifier type, and without links it affects no decision.
        let token = SubjectToken::new(IdentifierType::PHONE, stored.token);
        let tokens = [self.extended(namespace, token)];
        let subject = self.gather(namespace, &tokens);
        let mut effect = PreferenceEffect::default();
        if stored.list.is_some() {
            effect.opted_out_at = Some(stored.stated_at);
        } else {
            let records = self.records.get(&Key::new(namespace, stored.token));
            let opt_outs = records.opt_outs(id, stored.from_signal);
            effect.opted_out_at = opt_outs.map(Statement::last_stated).max();
        }
        if stored.change == crate::Change::OptIn {
            let now = self.evaluation_time(at);
            effect.ended = stored.valid_until.is_some_and(|end| end <= now)
                || self.registry.outdates(id, stored.revision)
                || match &subject {
                    Gathered::Current { web, .. } => {
                        !web.check(self, &web.named, now).direct_denials(id).is_empty()
                    }
                    Gathered::Legacy(merged) => {
                        let view = self.identifier_view(
                            namespace,
                            &tokens,
                            &merged.first.as_ref()?.1,
                            now,
                        );
                        self.denial_at(view, id, &|_| true).is_some()
                    }
                };
        }
        let service = ServiceName::parse("").ok()?;
        for purpose in purposes {
            let query = DecisionQuery {
                namespace: &stored.namespace,
                tokens: &tokens,
                purpose,
                service: &service,
                schema_version: 0,
                min_revision: 0,
                at,
                region: None,
            };
            let verdict = self.verdict_of(&query, &subject, self.purpose(purpose).ok()?);
            match verdict.reason {
                Reason::OptedOut
                | Reason::Bounced
                | Reason::ConsentEnded
                | Reason::Unconfirmed
                | Reason::Overridden => effect.denies.push(purpose.clone()),
                Reason::OptedIn => effect.allows.push(purpose.clone()),
                Reason::DefaultDeny | Reason::DefaultAllow | Reason::Essential => {}
            }
        }
        Some(effect)
    }
}
