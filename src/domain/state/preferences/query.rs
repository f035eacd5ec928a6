//! What can be asked beside a decision: a subject's preferences, the way into its history, all that stands.

use std::collections::BTreeMap;
use std::iter;

use super::super::State;
use super::super::registry::NamespaceId;
use super::decide::{Question, Verdict};
use super::record::{Key, Mark, Record};
use crate::{
    command::Change,
    ids::{EventId, Millis, Revision},
    names::{IdentifierType, ListName, Namespace, PurposeName},
    refusal::Refusal,
    token::{Role, SubjectToken, Token},
};

/// A record that stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The tenant.
    pub namespace: Namespace,
    /// The token.
    pub token: Token,
    /// The purpose at which it stands; may be `*`.
    pub purpose: PurposeName,
    /// Out or in.
    pub change: Change,
    /// The event that set it.
    pub event_id: EventId,
    /// That event's revision.
    pub revision: Revision,
    /// When the leader received it.
    pub received_at: Millis,
    /// Whether it is what a signal said, kept apart from what the person said.
    pub signalled: bool,
    /// When an opt-in ends, if it does.
    pub valid_until: Option<Millis>,
    /// Whether it is an opt-in that waits to be confirmed.
    pub unconfirmed: bool,
    /// The list that says it.
    pub list: Option<ListName>,
}

/// A subject's preferences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preferences {
    /// The records that stand, by token as asked and by purpose, each with the type that was asked for.
    pub records: Vec<(IdentifierType, Standing)>,
    /// How every registered purpose is decided over all tokens, overrides left out, by name; without those whose schema floor is
    /// above the caller's version.
    pub decisions: Vec<(PurposeName, Verdict)>,
    /// From when on the person may be asked to opt in again, by purpose; without those for which that is now.
    pub ask_again_at: BTreeMap<PurposeName, Millis>,
    /// The revision at which this holds.
    pub revision: Revision,
    /// The revision of the latest event of any of the tokens; 0 where there is none.
    pub last_revision: Revision,
}

impl State {
    /// The records that stand for a subject, and how every purpose is decided for it, with no override. The question's
    /// purpose says nothing, nor does its service.
    #[cfg(test)]
    pub fn preferences(&self, question: &Question<'_>) -> Result<Preferences, Refusal> {
        self.preferences_of(question.tokens, question)
    }

    /// The records that stand for some tokens, and how every purpose is decided over all of them, with no override. They are those
    /// that the question names, or more than it can name, if it is about all identifiers of each person. Its purpose says nothing, nor
    /// does its service.
    ///
    /// # Errors
    /// As [`State::decide`], but for those about a purpose.
    pub fn preferences_of(
        &self,
        tokens: &[SubjectToken],
        asked: &Question<'_>,
    ) -> Result<Preferences, Refusal> {
        let Question {
            namespace,
            schema_version,
            min_revision,
            ..
        } = *asked;
        let namespace_id =
            self.check_question(namespace, asked.tokens, schema_version, min_revision)?;
        self.check_tokens_above(namespace_id, asked.tokens)?;
        let question = &Question { tokens, ..*asked };
        let mut records = Vec::new();
        for tokens in SubjectToken::identifiers(tokens) {
            let (subject, gathered) = (&tokens[0], self.gather(namespace_id, tokens));
            let key = Key::new(namespace_id, subject.token);
            let said = self.said_together(namespace_id, tokens, &gathered, asked.at);
            let standing = said.own.iter();
            let standing = standing.filter_map(|record| self.standing_record(&key, record));
            let mut standing: Vec<Standing> = standing.collect();
            for list in self.namespaces.lists(namespace_id) {
                let keys = tokens.iter().map(|it| Key::new(*list, it.token));
                // Under several tokens of an identifier it says the same.
                let listed = keys.map(|key| (key, self.records.get(&key)));
                let listed = { listed }.find(|(_, of)| of.iter().next().is_some());
                if let Some((key, of)) = listed {
                    let listed = of.iter().filter_map(|it| self.standing_record(&key, it));
                    standing.extend(listed);
                }
            }
            standing.sort_unstable_by(|a, b| {
                (&a.purpose, a.signalled, &a.list).cmp(&(&b.purpose, b.signalled, &b.list))
            });
            let typed = |it| (subject.identifier_type.clone(), it);
            records.extend(standing.into_iter().map(typed));
        }
        let decisions = self.registry.purposes().filter_map(|purpose| {
            let id = self.registry.id(&purpose.name)?;
            self.floors.check(&self.registry, id, schema_version).ok()?;
            // What the person chose, and not what a service may do all the same: only a decision of its own, which names the
            // override and is counted, is made under one.
            let verdict = self.verdict(question, namespace_id, id, purpose, false);
            Some((purpose.name.clone(), verdict))
        });
        let days = u64::from(self.namespaces.ask_again_after(namespace_id));
        let ask_again_at = self.registry.purposes().filter_map(|purpose| {
            let id = self.registry.id(&purpose.name)?;
            let refusals = SubjectToken::identifiers(asked.tokens).filter_map(|tokens| {
                let gathered = self.gather(namespace_id, tokens);
                let said = self.said_together(namespace_id, tokens, &gathered, asked.at);
                let by = self.refused(said, id)?.by;
                by.refuses().then(|| by.received_at().max(by.repeated_at()))
            });
            let last = refusals.max().filter(|_| !purpose.essential)?;
            let at = Millis(last.0.saturating_add(days * 86_400_000)).min(Millis::MAX);
            (at > self.judged_at(asked.at)).then(|| (purpose.name.clone(), at))
        });
        Ok(Preferences {
            ask_again_at: ask_again_at.collect(),
            decisions: decisions.collect(),
            records,
            revision: self.revision,
            last_revision: self.last_revision_of(namespace, asked.tokens),
        })
    }

    /// All identifiers of each person to whom some of these belong. One that is linked to no other stands alone.
    pub fn identifiers(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Result<Vec<Vec<SubjectToken>>, Refusal> {
        let id = self.namespaces.id(namespace)?;
        let named = |role| tokens.iter().filter(move |it| it.role == role).cloned();
        let known: Vec<SubjectToken> = named(Role::Named).chain(named(Role::Also)).collect();
        let subject = |it| self.namespaces.subject(it);
        let persons = self.persons(id, &known).into_iter();
        let persons = persons.map(|all| all.into_iter().filter_map(subject).collect());
        let persons = persons.filter(|all: &Vec<SubjectToken>| {
            // Another token of somebody who is there under the first.
            all.len() > 1 || named(Role::Named).any(|it| it.token == all[0].token)
        });
        let alone = named(Role::Named).filter(|it| self.identifier(id, it).is_none());
        Ok(persons.chain(alone.map(|it| vec![it])).collect())
    }

    /// All records that stand, in an order that is the same on every node. Meant for a clone: it takes its time.
    pub fn standing(&self) -> impl Iterator<Item = Standing> + '_ {
        let records = self.records.iter();
        records.filter_map(|(key, record)| self.standing_record(&key, &record))
    }

    fn standing_record(&self, key: &Key, record: &Record) -> Option<Standing> {
        if !record.stands() {
            return None;
        }
        Some(Standing {
            namespace: self.namespaces.name(key.namespace())?.clone(),
            token: key.token(),
            purpose: self.registry.name(record.purpose())?,
            change: record.change(),
            event_id: record.event_id(),
            revision: record.revision(),
            received_at: record.received_at(),
            signalled: record.signalled(),
            valid_until: record.valid_until(),
            unconfirmed: record.mark() == Mark::Unconfirmed,
            list: (self.namespaces.listed(key.namespace())).map(|it| it.name.clone()),
        })
    }

    /// The revision of the latest event of any of a subject's tokens; 0 where there is none.
    pub fn last_revision_of(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> Revision {
        let last = self.last_revisions(namespace, tokens).into_iter();
        last.map(|(_, revision)| revision).max().unwrap_or(0)
    }

    /// A subject's tokens, each with the revision of its latest event. What the person said in the parent of the namespace counts here too.
    pub fn last_revisions(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Vec<(Token, Revision)> {
        let Ok(id) = self.namespaces.id(namespace) else {
            return Vec::new();
        };
        let above = |subject: &SubjectToken| {
            let parent = self.namespaces.parent(id)?;
            let token = subject.in_parent(parent.0)?.token;
            Some((token, self.last_revision_at(parent, &token)))
        };
        let own = |subject: &SubjectToken| {
            let token = subject.token;
            (token, self.last_revision_at(id, &token))
        };
        // Members of earlier versions don't send the ends of numbers with a change.
        let known = self.keeps_lists_apart();
        let known = tokens.iter().filter(|it| known || it.role != Role::End);
        known
            .flat_map(|it| iter::once(own(it)).chain(above(it)))
            .collect()
    }

    /// The revision of a token's latest event, from which its history is a walk backwards; 0 where there is none.
    pub fn last_revision(&self, namespace: &Namespace, token: &Token) -> Revision {
        let id = self.namespaces.id(namespace);
        id.map_or(0, |id| self.last_revision_at(id, token))
    }

    /// The same where a namespace, or a list of it, is known by its place.
    pub fn last_revision_at(&self, id: NamespaceId, token: &Token) -> Revision {
        let places = self.namespaces.places(id);
        let last = places.map(|it| self.records.get(&Key::new(it, *token)).last_revision());
        last.max().unwrap_or(0)
    }

    /// How many requests were repeats and answered with the event that stands.
    #[cfg(test)]
    pub fn repeats(&self) -> u64 {
        self.repeats
    }

    /// How many tokens have a preference.
    pub fn subjects(&self) -> usize {
        self.records.subjects()
    }

    /// How many preferences stand.
    #[cfg(test)]
    pub fn records(&self) -> u64 {
        self.records.len()
    }
}
