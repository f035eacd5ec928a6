//! Lets the consent of a person's earlier address stand in for their new one.

use super::last_word::{Checked, Consent, OWNERS};
use super::merge::{MergedRecords, RecordView};
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{Companions, Layer, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, Millis, SubjectToken, TokenRole, registry::PurposeId};

pub(crate) struct EarlierConsent {
    /// The opt-in that allows the purpose.
    pub opt_in: Statement,
    /// The address's opt-outs, without those that may be another person's.
    revoked: Vec<Statement>,
    pub consents: Vec<Consent>,
}

impl EarlierConsent {
    /// Returns whether a record is an opt-out that was inherited after this consent had revoked it.
    pub fn has_revoked(&self, record: &Statement) -> bool {
        let is_same = |revoked: &Statement| {
            revoked.purpose() == record.purpose() && revoked.last_stated() >= record.stated_at()
        };
        is_inherited(record)
            && self.opt_in.outranks(record)
            && self.opt_in.revision() < record.revision()
            && self.revoked.iter().any(is_same)
    }
}

fn is_inherited(record: &Statement) -> bool {
    record.layer() == Layer::Inherited
}

impl State {
    /// Returns whether an identifier is denied, and would not be without its inherited opt-outs.
    pub(crate) fn is_denied_by_inheritance(
        &self,
        view: RecordView<'_>,
        purpose: PurposeId,
    ) -> bool {
        self.newest_denial(view, purpose).is_some()
            && !self.is_denied_without(view, purpose, is_inherited)
    }

    fn is_denied_without(
        &self,
        view: RecordView<'_>,
        purpose: PurposeId,
        is_omitted: impl Fn(&Statement) -> bool,
    ) -> bool {
        let remaining = MergedRecords::of(view).without(is_omitted);
        self.newest_denial(remaining.view(view.at), purpose).is_some()
    }

    /// Returns the newest consent of a linked address that had revoked everything that denies
    /// `address` before `address` inherited it.
    pub(crate) fn earlier_consent(
        &self,
        id: NamespaceId,
        address: &Checked<'_, '_>,
        purpose: PurposeId,
    ) -> Option<EarlierConsent> {
        self.earlier_consent_from(id, address, purpose, &|tokens| self.merge_records(id, tokens))
    }

    /// Like [`Self::earlier_consent`], with `records` as the source for the linked addresses.
    pub(crate) fn earlier_consent_from(
        &self,
        id: NamespaceId,
        address: &Checked<'_, '_>,
        purpose: PurposeId,
        records: &dyn Fn(&[SubjectToken]) -> MergedRecords,
    ) -> Option<EarlierConsent> {
        if !self.is_denied_by_inheritance(address.view, purpose) {
            return None;
        }
        let deciding = self.registry.deciding_type(purpose)?;
        let person = self.sole_person(id, address.tokens)?;
        let addresses = person.chunks(1).filter(|one| one[0].identifier_type == *deciding);
        let mut consenting = Vec::new();
        for tokens in addresses {
            let stored = records(tokens);
            let stored = self.identifier_view(id, tokens, &stored, address.view.at);
            // An earlier address may have bounced since.
            let wishes = MergedRecords::of(stored).without(Statement::is_bounce);
            let view = wishes.view(stored.at);
            // A consent at another address could be a partner's.
            if self.is_denied_without(view, purpose, is_inherited) {
                return None;
            }
            consenting.extend(self.lasting_consent(id, &Checked { tokens, view }, purpose));
        }
        consenting
            .into_iter()
            .filter(|earlier| {
                !self.is_denied_without(address.view, purpose, |one| earlier.has_revoked(one))
            })
            .max_by_key(|earlier| earlier.opt_in.recency())
    }

    /// Returns whether an earlier address stands in for this one, for any purpose.
    pub fn relies_on_earlier_address(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
        at: Millis,
    ) -> bool {
        let merged = self.merge_records(id, tokens);
        let address = Checked { tokens, view: self.identifier_view(id, tokens, &merged, at) };
        self.registry.ids().any(|purpose| {
            self.registry.deciding_type(purpose) == Some(&tokens[0].identifier_type)
                && self.earlier_consent(id, &address, purpose).is_some()
        })
    }

    /// Returns the identifiers that are linked to an address, unless they could be two people's.
    fn sole_person(&self, id: NamespaceId, address: &[SubjectToken]) -> Option<Vec<SubjectToken>> {
        let graph = Graph::new(self, id, address, &[]);
        let members = graph.linked_to(self, Some(id), &graph.named).into_iter();
        let person: Vec<SubjectToken> = members
            .filter_map(|at| graph.members[at].subjects(self, id).into_iter().next())
            .filter(|one| one.role == TokenRole::Primary)
            .collect();
        let accounts = person.iter().filter(|one| one.identifier_type == IdentifierType::ACCOUNT);
        let is_contested = |one| self.is_contested(id, one) || self.looks_shared(id, one);
        (accounts.count() < 2 && !person.chunks(1).any(is_contested)).then_some(person)
    }

    /// Returns an address's consent. Ignores one that can expire, and a bare START, which could be
    /// from a number's next owner.
    fn lasting_consent(
        &self,
        id: NamespaceId,
        earlier: &Checked<'_, '_>,
        purpose: PurposeId,
    ) -> Option<EarlierConsent> {
        let view = earlier.view;
        let opt_in = *view.deciding_record(&self.registry, purpose)?;
        let consents = self.consents_of(id, earlier, purpose);
        let is_anonymous = earlier.tokens[0].identifier_type == IdentifierType::PHONE
            && opt_in.companions().is_none_or(|named| !named.intersects(OWNERS));
        let can_expire = consents.iter().any(|one| one.record.valid_until().is_some());
        if !self.has_consent(view, purpose) || is_anonymous || can_expire {
            return None;
        }
        // An opt-out that arrived later through a link may be that of a partner.
        let names_account =
            opt_in.companions().is_some_and(|named| named.intersects(Companions::ACCOUNT));
        let is_own = |one: &Statement| {
            names_account || !is_inherited(one) || one.revision() < opt_in.revision()
        };
        let all = view.own.iter().chain(view.listed.iter());
        let revoked = all.filter(|one| one.opts_out() && is_own(one));
        Some(EarlierConsent { opt_in, revoked: revoked.copied().collect(), consents })
    }
}
