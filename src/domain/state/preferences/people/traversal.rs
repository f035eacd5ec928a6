//! The part of a [`Search`] that reads and follows links.

use smallvec::SmallVec;

use super::search::{Depth, Search};
use super::web::{Edge, Spelling, Trust};
use crate::decision::{Author, ChoiceKind, Id, Kind, Role};
use crate::state::preferences::Key;
use crate::state::preferences::store::records::Tied;
use crate::state::registry::NamespaceId;
use crate::{IdentifierType, SubjectToken, TokenRole};

impl Search<'_> {
    pub(super) fn read_ties(
        &mut self,
        index: usize,
        (key, owner): (Key, NamespaceId),
        of: Tied<'_>,
    ) {
        let (from, trust) = self.adopt_type(index, &of.subject(key.token()));
        for tie in of.ties {
            let to = SubjectToken::new(IdentifierType::NONE, tie.key(key).token());
            match tie.kind {
                None => self.spell(from, &to, owner, trust),
                Some(kind) => self.web.edges.push(Edge {
                    from,
                    to,
                    kind,
                    namespace: owner,
                    is_imported: owner != key.namespace(),
                    revision: Some(tie.revision()),
                }),
            }
        }
    }

    /// Reads the rings and the attached devices from before feature level 20. A ring does not
    /// record its requests, so each member is linked to every other.
    pub(super) fn read_earlier_links(&mut self, index: usize) {
        let (namespaces, records) = (&self.state.namespaces, self.records);
        let Spelling { identifier: from, ref subject, .. } = self.web.spellings[index];
        let token = subject.token;
        let edge = |key: Key, namespace, to: SubjectToken| Edge {
            from,
            kind: Kind::of(&to.identifier_type),
            to,
            namespace,
            is_imported: namespace != key.namespace(),
            revision: None,
        };
        let mut keys: SmallVec<_, 2> =
            records.linked_in(token).map(|partition| Key::new(partition, token)).collect();
        keys.sort_unstable();
        for key in keys {
            let Some((owner, _)) = self.locate(key.namespace()) else { continue };
            let members = records.linked(key).into_iter().flat_map(|one| records.person(one));
            let ring: SmallVec<_, 4> = members.filter_map(|one| namespaces.subject(one)).collect();
            let Some((own, others)) = ring.split_first() else { continue };
            let (_, trust) = self.adopt_type(index, own);
            let is_alike = |one: &&SubjectToken| one.identifier_type == own.identifier_type;
            let primaries =
                ring.iter().filter(is_alike).filter(|one| one.role == TokenRole::Primary);
            let is_only_one = primaries.count() == 1;
            for other in others {
                if is_only_one && is_alike(&other) {
                    self.spell(from, other, owner, trust);
                } else {
                    self.web.edges.push(edge(key, owner, other.clone()));
                }
            }
        }
        let mut attachments: SmallVec<_, 2> = records.attachments(token).collect();
        attachments.sort_unstable_by_key(|(key, _)| *key);
        if !attachments.is_empty()
            && let Some(device) = records.attached_device(token)
        {
            self.adopt_type(index, &device);
        }

        for (key, ends) in attachments {
            if let Some((owner, _)) = self.locate(key.namespace()) {
                self.web.edges.extend(ends.iter().map(|end| edge(key, owner, end.subject(key))));
            }
        }
    }

    /// Gives a spelling its stored type, because a caller can send a token with any type.
    fn adopt_type(&mut self, index: usize, stored: &SubjectToken) -> (Id, Trust) {
        let spellings = &mut self.web.spellings;
        let Spelling { identifier, trust, ref subject, .. } = spellings[index];
        let sent = subject.identifier_type.clone();
        self.web.people.identifiers[identifier].is_primary |= stored.role == TokenRole::Primary;
        if sent == IdentifierType::NONE {
            spellings[index].subject.role = stored.role;
            spellings[index].subject.identifier_type.clone_from(&stored.identifier_type);
        } else if sent != stored.identifier_type {
            // The family's other tokens for the identifier have taken the sent type too.
            let own = spellings.iter_mut().filter(|one| one.identifier == identifier);
            for one in own.filter(|one| one.subject.identifier_type == sent) {
                one.subject.identifier_type.clone_from(&stored.identifier_type);
            }
        }
        (identifier, trust)
    }

    /// Follows links through the named persons, and then from their attached identifiers to the
    /// other users.
    pub(super) fn follow_links(&mut self) {
        let mut followed: SmallVec<bool, 16> = SmallVec::new();
        let rounds = if self.depth == Depth::Write { 2 } else { 1 };
        for round in 0..=rounds {
            let known = self.web.people.identifiers.len();
            let mut id = 0;
            while id < self.web.people.identifiers.len() && !self.web.is_truncated {
                followed.resize(self.web.people.identifiers.len(), false);
                let one = &self.web.people[id];
                let leads_on = one.reaches_users() || self.web.named.contains(&id);
                // An author's opt-in counts for a neighboring number only if their link is known.
                let is_spoken_for = || {
                    self.consents_of(id).any(|own| own.is_from_account || one.reaches_users())
                        && self.web.people.linked(id).any(|other| self.web.named.contains(&other))
                };
                if !followed[id]
                    && (one.is_personal()
                        || round > 0 && (id < known && leads_on || is_spoken_for()))
                {
                    followed[id] = true;
                    self.follow(id);
                }
                id += 1;
            }
        }
    }

    fn follow(&mut self, id: Id) {
        // A write that shares a child's placeholder ends the links that relatives have given it.
        let role = self.web.people[id].role;
        if role == Role::Group || role == Role::Placeholder && self.depth != Depth::Write {
            return;
        }
        for index in 0..self.web.edges.len() {
            let Edge { from, ref to, namespace, .. } = self.web.edges[index];
            if from != id {
                continue;
            }
            let tokens = [to.clone()];
            let known = self.web.find(tokens[0].token);
            let other = known.unwrap_or_else(|| self.identify(namespace, &tokens, false));
            if other != id && self.counts(id, namespace) && self.counts(other, namespace) {
                for (one, other) in [(id, other), (other, id)] {
                    let links = &mut self.web.people.identifiers[one].links;
                    if !links.contains(&(other, namespace)) {
                        links.push((other, namespace));
                    }
                }
            }
        }
    }

    /// Returns whether the web's namespace follows the links that `maker` has given an identifier.
    fn counts(&self, id: Id, maker: NamespaceId) -> bool {
        let (here, one) = (self.web.namespace, &self.web.people[id]);
        !matches!(one.role, Role::Placeholder | Role::Group)
            && (maker == here && one.kind != Kind::Device
                || self.state.links_type(here, &one.identifier_type))
    }

    /// Guesses the authors of an attached identifier's statements from before feature level 20.
    pub(super) fn attribute_earlier_statements(&mut self) {
        for id in 0..self.web.people.identifiers.len() {
            for index in 0..self.web.people[id].choices.len() {
                let web = &self.web;
                if web.people[id].is_personal() {
                    break;
                }
                let choice = web.people[id].choices[index];
                // The search may not have followed the edge.
                let has_same_event = |edge: &Edge| {
                    let mut others =
                        self.records.of_token(edge.to.token).flat_map(|(_, all)| all.iter());
                    !matches!(edge.kind, Kind::Phone | Kind::Device)
                        && others.any(|one| one.event_id() == choice.record.event_id())
                };
                let in_ring = web.edges_of(id).filter(|edge| {
                    edge.revision.is_none()
                        && !edge.is_imported
                        && edge.namespace == choice.key.namespace()
                });
                let in_ring = in_ring
                    .filter_map(|edge| web.find(edge.to.token))
                    .find(|other| web.people[*other].is_personal());
                let author = match choice.kind {
                    ChoiceKind::OptOut
                        if choice.record.companions().is_none()
                            && !choice.record.is_notice()
                            && (web.people[id].kind == Kind::Device
                                || !web.edges_of(id).any(has_same_event)) =>
                    {
                        Author::Anonymous
                    }
                    ChoiceKind::OptIn
                        if choice.author == Author::Unknown
                            && choice.record.companions().is_some()
                            && web.people[id].kind != Kind::Device
                            && !self.has_stored_author(id, &choice.record)
                            && let Some(member) = in_ring
                            && !web.people[member].is_household =>
                    {
                        Author::Named(member)
                    }
                    _ => continue,
                };
                self.web.people.identifiers[id].choices.set_author(index, author);
            }
        }
    }
}
