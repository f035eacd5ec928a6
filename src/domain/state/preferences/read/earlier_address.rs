//! Lets the consent of a person's earlier address stand in for their new one. See "A new address
//! keeps a resubscription" in `docs/design/decisions.md`.

use super::last_word::{Checked, Consent};
use super::merge::{MergedRecords, RecordView};
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{Companions, Layer, Record};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, SubjectToken, TokenRole, registry::PurposeId};

/// The consent of an earlier address.
pub(super) struct EarlierConsent {
    /// The opt-in that allows the purpose.
    opt_in: Record,
    pub consents: Vec<Consent>,
}

impl EarlierConsent {
    /// Returns whether a record is an opt-out that was inherited after this consent had revoked it.
    pub fn has_revoked(&self, record: &Record) -> bool {
        is_inherited(record)
            && self.opt_in.outranks(record)
            && self.opt_in.revision() < record.revision()
    }
}

fn is_inherited(record: &Record) -> bool {
    record.layer() == Layer::Inherited
}

impl State {
    /// Returns whether an identifier is denied, and would not be without its inherited opt-outs.
    pub(super) fn is_denied_by_inheritance(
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
        is_omitted: impl Fn(&Record) -> bool,
    ) -> bool {
        let remaining = MergedRecords::of(view).without(is_omitted);
        self.newest_denial(remaining.view(view.at), purpose).is_some()
    }

    /// Returns the newest consent of a linked address that had revoked everything that denies
    /// `address` before `address` inherited it.
    pub(super) fn earlier_consent(
        &self,
        id: NamespaceId,
        address: &Checked<'_, '_>,
        purpose: PurposeId,
    ) -> Option<EarlierConsent> {
        if !self.is_denied_by_inheritance(address.view, purpose) {
            return None;
        }
        let deciding = self.registry.deciding_type(purpose)?;
        let person = self.sole_person(id, address.tokens)?;
        person
            .iter()
            .filter(|one| one.identifier_type == *deciding)
            .filter_map(|one| self.lasting_consent(id, one, address.view, purpose))
            .filter(|earlier| {
                !self.is_denied_without(address.view, purpose, |one| earlier.has_revoked(one))
            })
            .max_by_key(|earlier| earlier.opt_in.recency())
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

    /// Returns the consent of an earlier address, which may have bounced since.
    fn lasting_consent(
        &self,
        id: NamespaceId,
        earlier: &SubjectToken,
        current: RecordView<'_>,
        purpose: PurposeId,
    ) -> Option<EarlierConsent> {
        let tokens = std::slice::from_ref(earlier);
        let stored = self.merge_records(id, tokens);
        let records = MergedRecords::of(self.identifier_view(id, tokens, &stored, current.at))
            .without(Record::is_bounce);
        let view = records.view(current.at);
        let opt_in = *view.deciding_record(&self.registry, purpose)?;
        let consents = self.consents_of(id, &Checked { tokens, view }, purpose);
        // A bare START could be from the number's next owner.
        let is_anonymous = earlier.identifier_type == IdentifierType::PHONE
            && consents.iter().any(|one| one.companions == Companions::NONE);
        let can_expire = consents.iter().any(|one| one.record.valid_until().is_some());
        (self.has_consent(view, purpose) && !is_anonymous && !can_expire)
            .then_some(EarlierConsent { opt_in, consents })
    }
}
