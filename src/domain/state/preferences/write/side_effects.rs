//! Detects the effects of a write that its caller may not expect: two accounts that become one
//! person, and consents that an imported row revokes or fails to revoke.

use refrain_proto::v1::ImportRowResult;

use crate::Feature;
use crate::state::State;
use crate::state::preferences::lists::rows::ListRow;
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::registry::NamespaceId;
use crate::{outcome::Recorded, registry::PurposeId, token::SubjectToken};

/// An opt-in that allows a purpose.
pub struct Consent {
    namespace: NamespaceId,
    subject: SubjectToken,
    purpose: PurposeId,
}

impl State {
    /// Returns the consents that `row` could revoke, including those of linked identifiers and
    /// those in child namespaces.
    pub fn consents_at_stake(&self, row: &ListRow<'_>) -> Vec<Consent> {
        let mut consents = Vec::new();
        let owner = self.namespaces.owner(row.partition);
        let children = row
            .children
            .iter()
            .filter_map(|(name, tokens)| Some((self.child(owner, name)?, &tokens[..])));
        for (namespace, tokens) in std::iter::once((owner, row.tokens)).chain(children) {
            let mut linked = Vec::new();
            if !row.is_bounce
                && self.may_have_links(namespace, tokens)
                && self.supports(Feature::LatestWish)
            {
                let web = self.web(namespace, tokens);
                let persons =
                    web.named.iter().flat_map(|id| web.person(*id, |one| web.is_exclusive(one)));
                let consenting = persons
                    .filter(|id| web.people[*id].choices.iter().any(|one| one.record.opts_in()));
                linked.extend(consenting.flat_map(|id| web.tokens(self, id)));
            } else if !row.is_bounce && self.may_have_links(namespace, tokens) {
                let members = self
                    .persons(namespace, tokens)
                    .into_iter()
                    .flatten()
                    .filter(|member| self.has_opt_in(&member.key));
                linked.extend(members.filter_map(|member| self.namespaces.subject(member)));
            }
            for subject in tokens.iter().chain(&linked) {
                let records = self.records.get(&Key::new(namespace, subject.token));
                for record in records.iter().filter(|record| record.opts_in()) {
                    let overlaps = row
                        .purposes
                        .iter()
                        .filter_map(|listed| self.narrower(record.purpose(), *listed));
                    let found = overlaps.map(|purpose| Consent {
                        namespace,
                        subject: subject.clone(),
                        purpose,
                    });
                    consents.extend(found.filter(|consent| self.is_in_effect(consent)));
                }
            }
        }
        consents
    }

    /// Describes an applied row. `consents` are those that were at stake before it.
    pub fn row_result(
        &self,
        row: u64,
        recorded: &Recorded,
        consents: &[Consent],
    ) -> ImportRowResult {
        let kept = consents.iter().filter(|consent| self.is_in_effect(consent)).count();
        ImportRowResult {
            row,
            changed: recorded.changed,
            kept_consent: kept > 0,
            revoked_consent: kept < consents.len(),
            joined_accounts: recorded.joined_accounts,
        }
    }

    pub(crate) fn has_opt_in(&self, key: &Key) -> bool {
        self.records.get(key).iter().any(Statement::opts_in)
    }

    /// Returns the more specific of two purposes, or `None` if neither covers the other.
    pub(crate) fn narrower(&self, one: PurposeId, other: PurposeId) -> Option<PurposeId> {
        if one == other || self.registry.is_descendant(one, other) {
            Some(one)
        } else {
            self.registry.is_descendant(other, one).then_some(other)
        }
    }

    fn is_in_effect(&self, consent: &Consent) -> bool {
        let tokens = std::slice::from_ref(&consent.subject);
        if self.supports(Feature::LatestWish) {
            let web = self.web(consent.namespace, tokens);
            let check = web.check(self, &web.named, self.log_time);
            return check.consent(web.named[0], consent.purpose, &[]).is_some()
                && check.direct_denials(consent.purpose).is_empty();
        }
        let merged = self.merge_records(consent.namespace, tokens);
        let view = self.identifier_view(consent.namespace, tokens, &merged, self.log_time);
        let mut is_denied = false;
        let opt_in =
            view.for_each_denying_record(&self.registry, consent.purpose, |_| is_denied = true);
        opt_in.is_some() && !is_denied
    }
}
