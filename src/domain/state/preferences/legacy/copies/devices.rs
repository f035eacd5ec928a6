//! Devices that inherit opt-outs in one direction.
//!
//! A device is *attached* to each identifier with which a write has named it, its *owners*.

use std::collections::BTreeSet;

use super::sources::Inheritance;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::Key;
use crate::state::{State, registry::NamespaceId};
use crate::{Event, IdentifierType, Mark, SubjectToken, Token, TokenRole};

fn is_device(subject: &SubjectToken) -> bool {
    subject.identifier_type.is_device()
}

impl State {
    /// Returns the pairs of an owner and a device among the tokens of a write.
    fn attachments_of(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Vec<(Key, SubjectToken)> {
        let attaches =
            |one: &&SubjectToken| self.namespaces.attaches(partition, &one.identifier_type);
        if !tokens.iter().any(|one| attaches(&one)) {
            return Vec::new();
        }
        let tokens = self.personal(partition, tokens);
        // The spellings of a linked type are linked to each other, so one of them is enough.
        let is_owner = |one: &&SubjectToken| {
            ![IdentifierType::PLACEHOLDER, IdentifierType::PADDED].contains(&one.identifier_type)
                && (one.role == TokenRole::Primary
                    || self.namespaces.identifier(partition, one).is_none())
        };
        let people = SubjectToken::identifiers(&tokens).filter(|all| !all.iter().any(is_device));
        let owners = people.flatten().filter(is_owner).map(|one| Key::new(partition, one.token));
        let devices = || tokens.iter().filter(attaches);
        owners.flat_map(|owner| devices().map(move |device| (owner, device.clone()))).collect()
    }

    pub(crate) fn attach_devices(&mut self, partition: NamespaceId, tokens: &[SubjectToken]) {
        for (owner, device) in self.attachments_of(partition, tokens) {
            self.records.attach(owner, &device);
        }
    }

    /// Returns whether a write needs an event to attach a device, or to renew its attachment.
    pub(crate) fn would_attach(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let mut all = self.attachments_of(partition, tokens).into_iter();
        all.any(|(owner, device)| !self.records.is_recently_attached(owner, &device))
    }

    /// Returns the primary tokens of a person's attached devices, except those in `tokens`.
    pub(crate) fn other_devices(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Vec<SubjectToken> {
        if !self.may_inherit(id, tokens) {
            return Vec::new();
        }
        let graph = Graph::new(self, id, tokens, &[]).with_devices(self);
        let person = graph.linked_to(self, Some(id), &graph.named);
        let own = graph.attachments.iter().filter(|(owner, _)| person.contains(owner));
        let devices: BTreeSet<usize> = own.map(|(_, device)| *device).collect();
        let others = devices.into_iter().filter(|at| !graph.named.contains(at));
        let subjects =
            others.filter_map(|at| graph.members[at].subjects(self, id).into_iter().next());
        subjects
            .filter(|one| one.role == TokenRole::Primary)
            .map(|one| self.extended(id, one))
            .collect()
    }

    /// Returns the keys of a token's attachments in a namespace and its lists.
    fn attached_keys(&self, id: NamespaceId, token: Token) -> Vec<Key> {
        let keys = self.records.attachments(token).map(|(key, _)| key);
        keys.filter(|key| self.namespaces.owner(key.namespace()) == id).collect()
    }

    pub(crate) fn detach(&mut self, id: NamespaceId, token: Token) {
        for key in self.attached_keys(id, token) {
            self.records.detach(key);
        }
    }

    /// Returns whether an unlink removes attachments of a token. An owner keeps its devices unless
    /// it is marked, because they were named with it, whomever it was linked to.
    pub(crate) fn unlink_detaches(&self, id: NamespaceId, subject: &SubjectToken) -> bool {
        !self.attached_keys(id, subject.token).is_empty()
            && (is_device(subject)
                || self.mark(id, std::slice::from_ref(subject)) != Mark::Personal)
    }

    /// Removes a list's attachments of the devices that an event has taken off the list.
    pub(crate) fn detach_unlisted(&mut self, list: NamespaceId, event: &Event) {
        for device in event.subjects().filter(|one| is_device(one)) {
            let key = Key::new(list, device.token);
            if !self.records.get(&key).iter().any(|record| record.kind().is_entry()) {
                self.records.detach(key);
            }
        }
    }
}

impl Graph {
    /// Gives each device what its owners have or inherit in a namespace, for its GPC purposes.
    pub(crate) fn pass_to_devices(
        &self,
        state: &State,
        id: NamespaceId,
        persons: &[usize],
        found: &mut [Inheritance],
    ) {
        if self.attachments.is_empty() {
            return;
        }
        let purposes = state.nonessential(&state.signal_settings(id));
        let members = self.members.iter().zip(persons);
        // A device that is also linked to someone would pass the opt-outs on.
        let linked: BTreeSet<usize> =
            members.filter(|(one, _)| !is_device(&one.subject)).map(|(_, at)| *at).collect();
        let mut pairs = BTreeSet::new();
        for &(owner, device) in &self.attachments {
            if state.namespaces.attaches(id, &self.members[device].subject.identifier_type)
                && !linked.contains(&persons[device])
            {
                pairs.insert((persons[owner], persons[device]));
            }
        }
        for (owner, device) in pairs {
            let sources = found[owner].sources.iter();
            let sources: Vec<_> = sources.flat_map(|one| one.narrowed(state, &purposes)).collect();
            found[device].sources.extend(sources);
        }
    }
}
