//! Keeps a person's writes from changing their groups.

use std::borrow::Cow;

use crate::state::{State, registry::NamespaceId};
use crate::{
    AppendRows, Body, Command, EraseEvidence, ImportChunk, ImportRow, LinkIdentifiers, Namespace,
    Rejection, ReportSignal, SetPreference, SubjectToken, TokensByNamespace,
};

impl State {
    /// Returns a command without the groups that it names beside a person, if its namespace has
    /// group types. A node omits them too, but a link or a spooled write can be older than a group.
    pub fn without_groups(&self, command: &Command) -> Option<Command> {
        let id = self.namespaces.id(command.body.subject_namespace()?).ok()?;
        let rules = self.namespaces.group_rules(id)?;
        let drop_groups = |tokens: &mut Vec<SubjectToken>, others: &mut TokensByNamespace| {
            rules.drop_groups(tokens);
            let is_group = |one: &SubjectToken| rules.is_group(one.identifier_type.as_str());
            let names_person = !tokens.first().is_some_and(is_group);
            others.retain_mut(|(_, tokens)| {
                rules.drop_groups(tokens);
                !(names_person && tokens.first().is_some_and(is_group))
            });
        };
        let mut command = command.clone();
        match &mut command.body {
            Body::SetPreference(SetPreference { tokens, children, .. })
            | Body::ReportSignal(ReportSignal { tokens, children, .. })
            | Body::LinkIdentifiers(LinkIdentifiers { tokens, children, .. }) => {
                drop_groups(tokens, children);
            }
            Body::ImportChunk(ImportChunk { rows, .. })
            | Body::AppendRows(AppendRows { rows, .. }) => {
                for row in rows {
                    if let ImportRow::OptOut { tokens, children, .. } = row {
                        drop_groups(tokens, children);
                    }
                }
            }
            Body::ErasePerson(erase) => {
                drop_groups(&mut erase.tokens, &mut erase.children);
                drop_groups(&mut erase.tokens, &mut erase.related);
            }
            Body::EraseEvidence(EraseEvidence { tokens, .. }) => rules.drop_groups(tokens),
            _ => return None,
        }
        Some(command)
    }

    /// Returns the tokens of a check that a write with the same identifiers would change.
    pub fn written_tokens<'t>(
        &self,
        namespace: &Namespace,
        tokens: &'t [SubjectToken],
    ) -> Cow<'t, [SubjectToken]> {
        let mut tokens = Cow::Borrowed(tokens);
        if let Ok(id) = self.namespaces.id(namespace)
            && let Some(rules) = self.namespaces.group_rules(id)
        {
            rules.drop_groups(tokens.to_mut());
        }
        tokens
    }

    /// Rejects an opt-in that names several groups, because one's admin cannot speak for another.
    pub(super) fn check_groups(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        if SubjectToken::identifiers(tokens).count() > 1
            && self.namespaces.is_group(id, &tokens[0].identifier_type)
        {
            let why = "an opt-in can name only one group; send a request for each";
            return Err(Rejection::IdentifierInvalid { why });
        }
        Ok(())
    }
}
