//! Evaluates stored preferences for an export, so that its readers need no precedence rules.

use super::decide::Gathered;
use super::decide::{DecisionQuery, Reason};
use super::query::StoredPreference;
use crate::decision::Origin;
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{Change, IdentifierType, Millis, PurposeName, ServiceName, SubjectToken, Token};

/// The effect of a stored preference at one time. See `Standing` in `watch.proto`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreferenceEffect {
    pub opted_out_at: Option<Millis>,
    pub ended: bool,
    pub denies: Vec<PurposeName>,
    pub allows: Vec<PurposeName>,
}

impl State {
    /// Returns [`Self::active_records`], and the consents that accounts have given for their
    /// addresses and numbers (rule 5).
    pub fn exported_records(&self) -> impl Iterator<Item = StoredPreference> + '_ {
        self.records.iter_with_lifted().filter_map(|(key, record)| {
            if record.is_lifted() {
                return self.consent_from_account(&key, &record);
            }
            self.records
                .get(&key)
                .is_visible(&record)
                .then(|| self.resolve_record(&key, &record))?
        })
    }

    fn consent_from_account(&self, key: &Key, notice: &Statement) -> Option<StoredPreference> {
        let web = self.web(key.namespace(), &[self.untyped(key.namespace(), key.token())]);
        let spoken = web.people[web.named[0]].choices.iter().filter(|one| {
            one.is_from_account()
                && one.origin == Origin::Here
                && self.registry.covers(one.purpose(), notice.purpose())
        });
        let consent = spoken.max_by_key(|one| one.at)?.record;
        Some(StoredPreference {
            change: Change::OptIn,
            stated_at: consent.stated_at(),
            valid_until: consent.valid_until(),
            inherited: true,
            ..self.resolve_record(key, notice)?
        })
    }

    /// Only links store the identifier type, and without links it affects no decision of a person.
    fn untyped(&self, namespace: NamespaceId, token: Token) -> SubjectToken {
        self.extended(namespace, SubjectToken::new(IdentifierType::PHONE, token))
    }

    /// Checks `purposes` for the token of a preference, ignoring overrides and defaults. Returns
    /// `None` if the preference is not from this state's [`Self::exported_records`].
    pub fn effect_of(
        &self,
        stored: &StoredPreference,
        purposes: &[PurposeName],
        at: Millis,
    ) -> Option<PreferenceEffect> {
        let namespace = self.namespaces.id(&stored.namespace).ok()?;
        let id = self.registry.id(&stored.purpose)?;
        let tokens = [self.untyped(namespace, stored.token)];
        let subject = self.gather(namespace, &tokens);
        let mut effect = PreferenceEffect::default();
        if stored.list.is_some() {
            effect.opted_out_at = Some(stored.stated_at);
        } else {
            let records = self.records.get(&Key::new(namespace, stored.token));
            let opt_outs = records.opt_outs(id, stored.from_signal);
            effect.opted_out_at = opt_outs.map(Statement::last_stated).max();
        }
        if stored.change == Change::OptIn {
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
