//! Lists the identifiers that belong to a person.

use crate::decision::Kind;
use crate::state::preferences::people::search::Depth;
use crate::state::{State, registry::NamespaceId};
use crate::{Feature, Namespace, Rejection, SubjectToken, TokenRole, limits};

impl State {
    /// Returns the linked identifiers of the given tokens, grouped by person. An identifier without
    /// links is returned as a group of one.
    pub fn identifiers(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Result<Vec<Vec<SubjectToken>>, Rejection> {
        let id = self.namespaces.id(namespace)?;
        if !self.supports(Feature::LatestWish) {
            return Ok(self.legacy_identifiers(id, tokens));
        }
        let web = self.web(id, tokens);
        // Staff must see a number that others use too, but a shared ID's history is not the
        // person's.
        let is_listed = |one| web.is_exclusive(one) || web.people[one].kind == Kind::Phone;
        // A relative can still have the links of an identifier that was erased here.
        let is_hidden = |one: &SubjectToken| {
            self.is_forgotten(id, one.token) && !self.has_links_in(id, one.token)
        };
        let mut seen = Vec::new();
        let mut persons = Vec::new();
        let mut named: Vec<_> = SubjectToken::identifiers(tokens).zip(&web.named).collect();
        named.sort_by_key(|(_, one)| !web.people[**one].is_personal());
        for (sent, named) in named {
            if seen.contains(named) {
                continue;
            }
            let mut members = web.person(*named, is_listed);
            members.retain(|one| !seen.contains(one) && (one == named || !is_hidden(&sent[0])));
            let mut person: Vec<_> =
                members.iter().flat_map(|one| web.tokens(self, *one)).collect();
            person.retain(|one| {
                let is_sent = sent.iter().any(|own| own.token == one.token);
                // Omit a spelling that only the request has supplied.
                one.token == sent[0].token
                    || !is_hidden(one)
                        && (!is_sent || self.is_stored(one) && one.role != TokenRole::Alias)
            });
            // An extended token stands for both of its parts.
            for own in sent.iter().filter(|own| own.parent_token.is_some()) {
                if let Some(at) = person.iter().position(|one| one.token == own.token) {
                    person[at].parent_token = own.parent_token;
                    person.retain(|one| own.parts().skip(1).all(|part| part != one.token));
                }
            }
            person.truncate(limits::MAX_LINKED_TOKENS);
            seen.extend(members);
            persons.push(person);
        }
        Ok(persons)
    }

    /// Returns the tokens that only the person of a token uses, starting with its own identifier.
    pub fn own_tokens(&self, id: NamespaceId, subject: &SubjectToken) -> Vec<SubjectToken> {
        let web = self.web_around(id, &vec![(id, vec![subject.clone()])], Depth::Stored);
        let person = web.person(web.named[0], |one| web.is_exclusive(one));
        person.into_iter().flat_map(|one| web.tokens(self, one)).collect()
    }
}
