//! Describes statements, as far as the caller may see them.

use refrain_proto::v1::{self, StatementKind as Shown};

use super::{Subject, Visibility};
use crate::decision::{Author, Choice, ChoiceKind, Denial, Finding, Id, Kind, Origin, Role};
use crate::registry::PurposeId;
use crate::state::preferences::people::web::Trust;
use crate::state::preferences::read::decide::Evaluation;
use crate::state::preferences::store::record::Layer;
use crate::state::{Key, NamespaceId};
use crate::{IdentifierType, Millis};

impl Subject<'_> {
    pub(super) fn denial(
        &self,
        evaluation: &Evaluation<'_>,
        of: &Denial<'_>,
    ) -> Option<v1::Statement> {
        let mut statement = self.statement(evaluation, (of.holder, of.choice), of.denied)?;
        statement.inferred = of.is_inferred;
        // A relative's opt-out, or one that reaches a device, counts only for some purposes.
        let is_device = self.web.people[of.denied].kind == Kind::Device && of.holder != of.denied;
        let people = &self.web.people;
        let shares = match of.choice.origin {
            _ if is_device => &people.gpc_purposes[..],
            Origin::Relative => &people.family_purposes[..],
            Origin::Here | Origin::Parent => &[],
        };
        let registry = &self.state.registry;
        let below = registry.path(of.purpose).take_while(|step| *step != of.choice.purpose());
        if !shares.iter().any(|share| registry.covers(*share, of.choice.purpose()))
            && let Some(share) = below.filter(|step| shares.contains(step)).last()
        {
            statement.purpose = registry.name(share)?.to_string();
        }
        Some(statement)
    }

    /// Returns the person's opt-ins that could be expected to prevent a denial of `id`.
    pub(super) fn opt_ins(
        &self,
        evaluation: &Evaluation<'_>,
        finding: Finding<'_>,
        id: Id,
    ) -> Vec<v1::Statement> {
        let (web, state) = (&self.web, self.state);
        let (purpose, deciding) = match finding {
            Finding::Denied(denial) => (denial.purpose, Some(denial.choice.record)),
            Finding::Unconfirmed(_, choice) => (evaluation.id, Some(choice.record)),
            _ => (evaluation.id, None),
        };
        let mut found = Vec::new();
        let persons =
            web.named.iter().flat_map(|named| web.person(*named, |one| web.is_exclusive(one)));
        for holder in [id].into_iter().chain(persons) {
            let spellings = web.spellings_of(holder).filter(|_| web.named.contains(&holder));
            let pending = spellings.flat_map(|one| {
                let key = Key::new(web.namespace, one.subject.token);
                state.records.get(&key).pending().map(move |record| Choice {
                    kind: ChoiceKind::Unconfirmed,
                    at: record.stated_at(),
                    origin: Origin::Here,
                    author: Author::Unknown,
                    record: *record,
                    key,
                })
            });
            let choices = web.people[holder].choices.iter().copied();
            for choice in choices.chain(pending).chain(self.opt_ins_of_relatives(holder)) {
                // A member's opt-in from before the type became a group is not this person's.
                let is_members = web.people[holder].role == Role::Group && choice.names_person();
                if matches!(choice.kind, ChoiceKind::OptIn | ChoiceKind::Unconfirmed)
                    && !is_members
                    && state.registry.covers(choice.purpose(), purpose)
                    && deciding.is_none_or(|one| one.event_id() != choice.record.event_id())
                {
                    found.extend(self.statement(evaluation, (holder, &choice), id));
                }
            }
        }
        found
    }

    /// Returns an identifier's opt-ins in the family's other children, which no check reads.
    fn opt_ins_of_relatives(&self, id: Id) -> impl Iterator<Item = Choice> {
        let (web, state) = (&self.web, self.state);
        let in_relatives = web.spellings_of(id).filter(|one| {
            one.namespace != web.namespace && state.namespaces.parent(one.namespace).is_some()
        });
        in_relatives.flat_map(|one| {
            let key = Key::new(one.namespace, one.subject.token);
            let opt_ins = state.records.get(&key).visible().filter(|record| record.opts_in());
            opt_ins.map(move |record| Choice {
                kind: ChoiceKind::OptIn,
                at: record.stated_at(),
                origin: Origin::Relative,
                author: Author::Unknown,
                record: *record,
                key,
            })
        })
    }

    /// Returns the opt-outs that would deny the purpose if nothing outranked or suspended them.
    pub(super) fn opt_outs(
        &self,
        evaluation: &Evaluation<'_>,
        suspended: &[Denial<'_>],
    ) -> Vec<v1::Statement> {
        let mut people = self.web.people.clone();
        for one in &mut people.identifiers {
            one.choices.retain(|choice| choice.kind != ChoiceKind::OptIn);
        }
        let check = self.web.check(self.state, &self.web.named, evaluation.at);
        let all = crate::decision::Check { people: &people, ..check }.direct_denials(evaluation.id);
        let own = all.iter().filter(|one| !one.is_inferred);
        own.chain(suspended).filter_map(|one| self.denial(evaluation, one)).collect()
    }

    fn visibility(&self, namespace: NamespaceId, purpose: PurposeId) -> Visibility {
        match (self.state.namespaces.name(namespace), self.state.registry.name(purpose)) {
            (Some(namespace), Some(purpose)) => (self.audience.visibility)(namespace, &purpose),
            _ => Visibility::Nothing,
        }
    }

    /// Describes a statement that applies to the identifier `subject`. Returns `None` if the caller
    /// may not see it.
    pub(super) fn statement(
        &self,
        evaluation: &Evaluation<'_>,
        (holder, choice): (Id, &Choice),
        subject: Id,
    ) -> Option<v1::Statement> {
        let (state, web, record) = (self.state, &self.web, &choice.record);
        let visibility = self.visibility(web.namespace, choice.purpose());
        if visibility == Visibility::Nothing {
            return None;
        }
        let is_opt_in = matches!(choice.kind, ChoiceKind::OptIn | ChoiceKind::Unconfirmed);
        let maker = if let Author::Account(account) = choice.author { account } else { holder };
        let is_own = if is_opt_in { web.named.contains(&maker) } else { holder == subject };
        let is_kept = record.layer() == Layer::Kept;
        let mut statement = v1::Statement {
            kind: self.kind(evaluation, choice, visibility).into(),
            purpose: state.registry.name(choice.purpose())?.to_string(),
            stated_at: Some(record.stated_at().timestamp()),
            repeated_at: (choice.at > record.stated_at()).then(|| choice.at.timestamp()),
            valid_until: record.valid_until().map(Millis::timestamp),
            identifier: self.position(if is_opt_in { maker } else { subject }),
            inherited: !is_opt_in && (!is_own || is_kept || choice.origin != Origin::Here),
            ..Default::default()
        };
        let owner = state.namespaces.owner(choice.key.namespace());
        let visibility = visibility.min(self.visibility(owner, choice.purpose()));
        if visibility < if is_own { Visibility::Preferences } else { Visibility::History } {
            // An opt-out affects the decision wherever it came from. Another opt-in is private,
            // unless it is the consent of an identifier in the check.
            if is_opt_in {
                if !choice.is_from_account() || choice.origin != Origin::Here {
                    return None;
                }
                statement.identifier = Some(self.position(holder)?);
            }
            return Some(statement);
        }
        let list = state.namespaces.list_info(choice.key.namespace());
        statement.list = list.map_or_default(|list| list.name.to_string());
        statement.dated_by_import = list.is_some() && choice.at >= record.event_id().timestamp();
        let mut spellings = web.spellings.iter().filter(|one| one.identifier == holder);
        statement.partial_match = is_own
            && spellings.any(|one| {
                one.subject.token == choice.key.token() && one.trust == Trust::Ambiguous
            });
        let linked_type = &web.people[maker].identifier_type;
        if !is_own && *linked_type != IdentifierType::NONE {
            statement.linked_type = linked_type.to_string();
            statement.several_accounts = web.people[maker].is_household;
        }
        if choice.origin != Origin::Here {
            statement.namespace = state.namespaces.name(owner)?.to_string();
        }
        if visibility == Visibility::History && !is_kept {
            statement.revision = record.revision();
        }
        Some(statement)
    }

    fn kind(&self, evaluation: &Evaluation<'_>, choice: &Choice, visibility: Visibility) -> Shown {
        let check = self.web.check(self.state, &[], evaluation.at);
        let is_valid = || {
            let covers = check.registry.covers(choice.purpose(), evaluation.id);
            check.is_valid(choice, if covers { evaluation.id } else { choice.purpose() })
        };
        match choice.kind {
            ChoiceKind::Unconfirmed => Shown::Unconfirmed,
            ChoiceKind::OptIn if is_valid() => Shown::Consent,
            ChoiceKind::OptIn => Shown::EndedConsent,
            ChoiceKind::Bounce => Shown::Bounce,
            ChoiceKind::Erasure if visibility == Visibility::History => Shown::Erasure,
            ChoiceKind::OptOut if choice.record.is_signal() => Shown::Signal,
            ChoiceKind::OptOut | ChoiceKind::Erasure => Shown::OptOut,
        }
    }
}
