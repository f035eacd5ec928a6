//! Unlinks and marks identifiers, and settles the effects of any removal.

use super::graph::Graph;
use super::notices::Cause;
use super::person::Subject;
use super::search::Depth;
use super::web::{Starts, Web};
use crate::decision::{Id, Kind, Role};
use crate::state::preferences::Key;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Derivation, Event, EventId, Feature, Mark, Rejection, Reply, SubjectToken, Unlink, limits,
};

impl State {
    /// Returns the web of the identifiers in an unlink. A removal shares no token with the family.
    pub(super) fn web_of_unlink(&self, id: NamespaceId, tokens: &[SubjectToken]) -> Web {
        let tokens = tokens.iter().map(SubjectToken::without_parent).collect();
        self.web_around(id, &vec![(id, tokens)], Depth::Stored)
    }

    /// Returns whether an unlink would remove a link.
    pub(super) fn separates(&self, id: NamespaceId, unlink: &Unlink) -> Result<bool, Rejection> {
        let web = self.web_of_unlink(id, &unlink.tokens);
        let mut edges = web.edges.iter().filter(|edge| web.named.contains(&edge.from));
        let has_own_link = edges.any(|edge| self.is_within(edge.namespace, id));
        let belongs = |one: Id, to: Id| {
            one == to || web.people.is_used_by(one, to) || web.people.linked(to).any(|id| id == one)
        };
        let joins_all = |hub: Id| web.named.iter().all(|one| belongs(*one, hub));
        let why = if !has_own_link && self.namespaces.parent(id).is_some() {
            "this namespace has not linked the identifiers; if a related namespace has, unlink \
             them in the parent"
        } else if unlink.together && !(0..web.people.identifiers.len()).any(joins_all) {
            "only identifiers that are linked to each other can stay together"
        } else {
            return Ok(has_own_link);
        };
        Err(Rejection::LinkInvalid { why })
    }

    /// Returns the value of [`Unlink::shared`] for an unlink that is about to be proposed.
    pub fn connectors(&self, unlink: &Unlink) -> Vec<SubjectToken> {
        let is_wanted = unlink.together && self.supports(Feature::Marks);
        let (Ok(id), true) = (self.namespaces.id(&unlink.namespace), is_wanted) else {
            return Vec::new();
        };
        let mut tokens = self.connectors_in_ring(id, unlink);
        if self.supports(Feature::LatestWish) {
            // A number joins nobody, and the mark would keep a STOP from its users.
            tokens.retain(|one| Kind::of(&one.identifier_type) != Kind::Phone);
        }
        for address in self.common_addresses(id, unlink) {
            if tokens.iter().all(|one| one.token != address.token) {
                tokens.push(address);
            }
        }
        tokens.truncate(limits::MAX_LINKED_TOKENS);
        tokens
    }

    /// Returns the addresses that accounts on both sides of an unlink use, which their next order
    /// would link again.
    fn common_addresses(&self, id: NamespaceId, unlink: &Unlink) -> Vec<SubjectToken> {
        let web = self.web_of_unlink(id, &unlink.tokens);
        let is_common = |address: &Id| {
            let edges = web.edges_of(*address).filter(|edge| edge.revision.is_some());
            let accounts = edges
                .filter(|edge| edge.kind == Kind::Account && self.is_within(edge.namespace, id));
            let accounts = accounts.filter_map(|edge| web.find(edge.to.token));
            let real = accounts.filter(|one| web.people[*one].role != Role::Placeholder);
            let sides = real.map(|one| web.named.contains(&one));
            web.people[*address].kind == Kind::Email
                && [true, false].iter().all(|side| sides.clone().any(|found| found == *side))
        };
        let common = web.joined_person().into_iter().filter(is_common);
        // A mark on the parent's token would outlast a later mark of the address.
        let own = common.flat_map(|one| web.spellings_of(one)).filter(|one| one.namespace == id);
        own.map(|one| one.subject.without_parent()).collect()
    }
}

impl Apply<'_> {
    /// Runs a removal of links or statements around `starts`. The opt-outs that others lose end
    /// with the event `removed_by`, or are kept if there is none.
    pub fn remove_around<T>(
        &mut self,
        starts: Starts,
        removed_by: Option<EventId>,
        remove: impl FnOnce(&mut Self) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        let state = &*self.state;
        let before = removed_by.is_none().then(|| state.clone_for_reads());
        // A list's ring from before feature level 20 falls apart into its remaining rows.
        let mut rows = Vec::new();
        if let Some((home, _)) = starts.first() {
            let named = starts.iter().filter_map(|(id, tokens)| {
                Some((state.namespaces.name(*id)?.clone(), tokens.clone()))
            });
            let rings = Graph::unshared(state, *home, &[], &named.collect::<Vec<_>>()).rings;
            rows.extend(rings.iter().filter_map(|ring| state.link_rows(&ring.identifiers)));
        }
        let mut starts = state.with_neighbors(starts);
        let first = self.events.len();
        let removed = remove(self)?;
        for rows in &mut rows {
            rows.drop_undone_of_own_list(self.state);
            self.regroup(rows, removed_by)?;
        }
        if let Some(before) = before {
            self.keep_and_extend(&before, &mut starts)?;
        }
        self.update_decisions(first);
        let event = removed_by.unwrap_or(self.command.event_id);
        self.announce(&starts, Cause { event, service: None })?;
        Ok(removed)
    }

    /// Applies an approved unlink or mark. A shared identifier keeps its links, but passes nothing.
    pub(super) fn separate(&mut self, unlink: &Unlink, event: Event) -> Reply {
        let id = self.state.namespaces.id(&unlink.namespace)?;
        let web = self.state.web_of_unlink(id, &unlink.tokens);
        let tokens: Vec<_> = unlink.tokens.iter().map(SubjectToken::without_parent).collect();
        let starts = vec![(id, tokens.clone()), (id, unlink.shared.clone())];
        self.remove_around(starts, (!unlink.keep_opt_outs).then_some(event.id), |apply| {
            let derivation = unlink.together.then_some(Derivation::Split);
            let reply = apply.record_and_reply(Some(event))?;
            if matches!(unlink.mark, None | Some(Mark::Placeholder)) {
                apply.unlink_within(id, &web, &web.named, derivation)?;
            }
            if unlink.together {
                // They may have been linked only through the others.
                apply.record_ties(&Subject::new(id, &tokens))?;
            }
            if !unlink.shared.is_empty() {
                let marked = apply.mark_event(&unlink.namespace, &unlink.shared, Mark::Shared);
                apply.record(Event { id: apply.derived_id(), ..marked })?;
            }
            Ok(reply)
        })
    }

    /// Removes the remaining links of identifiers in a namespace and its children.
    pub(super) fn unlink_within(
        &mut self,
        within: NamespaceId,
        web: &Web,
        identifiers: &[Id],
        derivation: Option<Derivation>,
    ) -> Result<(), Rejection> {
        let all: Vec<_> = identifiers.iter().flat_map(|id| web.spellings_of(*id)).collect();
        for id in self.state.family(within) {
            let state = &*self.state;
            let starts = all.iter().map(|one| (one.namespace, vec![one.subject.without_parent()]));
            let now = state.web_around(id, &starts.collect(), Depth::Stored);
            let stays = |to: Id| now.named.contains(&to) || now.people[to].kind == Kind::Device;
            let has_link = now.edges.iter().any(|edge| {
                edge.namespace == id
                    && now.named.contains(&edge.from)
                    && !(derivation.is_some() && now.find(edge.to.token).is_some_and(stays))
            });
            if has_link && state.is_within(id, within) {
                let own = all.iter().filter(|one| state.is_within(id, one.namespace));
                let tokens = own.map(|one| one.subject.without_parent());
                // An account's opt-in can be stored here although a relative has the link. It
                // outlasts a split only if the event names both the account and the address.
                let is_stored = |one: &SubjectToken| {
                    state.has_links_in(id, one.token)
                        || state.records.tied(&Key::new(id, one.token)).is_some()
                        || derivation.is_some() && state.last_revision_at(id, &one.token) > 0
                };
                let tokens = tokens.filter(is_stored).collect();
                self.record_unlinked(id, tokens, derivation, None)?;
            }
        }
        Ok(())
    }

    /// Removes the links of a list's token that only undone imports have made.
    pub fn untie_undone(&mut self, key: Key, undone_by: EventId) -> Result<(), Rejection> {
        let (records, list) = (&self.state.records, key.namespace());
        let Some((tied, info)) = records.tied(&key).zip(self.state.namespaces.list_info(list))
        else {
            return Ok(());
        };
        let undone = tied.ties.iter().filter(|tie| {
            tie.imports().is_some_and(|imports| imports.are_all_undone(&info.undone))
        });
        let ends = undone
            .filter_map(|tie| Some(records.tied(&tie.key(key))?.subject(tie.key(key).token())));
        let ends: Vec<_> = ends.collect();
        let own = tied.subject(key.token());
        for others in ends.chunks(limits::MAX_IDENTIFIERS) {
            let tokens = [std::slice::from_ref(&own), others].concat();
            self.record_unlinked(list, tokens, Some(Derivation::Undone), Some(undone_by))?;
        }
        Ok(())
    }
}
