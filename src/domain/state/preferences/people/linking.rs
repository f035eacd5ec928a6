//! The steps around every write about a person: limits, links and notices.

use super::notices::Cause;
use super::person::Subject;
use super::search::Depth;
use super::web::{Edge, Starts, Web};
use crate::decision::{Id, Kind};
use crate::state::preferences::Key;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Feature, LinkIdentifiers, Mark, Rejection, Reply, SubjectToken, limits};

impl State {
    /// Returns the tokens of a write in its namespace and in the children.
    pub fn starts(&self, subject: &Subject<'_>) -> Starts {
        let id = self.namespaces.owner(subject.partition);
        let children = subject.children.iter();
        let children =
            children.filter_map(|(name, all)| Some((self.child(id, name)?, all.clone())));
        [(id, subject.tokens.to_vec())].into_iter().chain(children).collect()
    }

    /// Returns `starts` with the identifiers that are linked to them, which a removal can separate.
    pub fn with_neighbors(&self, mut starts: Starts) -> Starts {
        if let Some((home, _)) = starts.first() {
            let web = self.web_around(*home, &starts, Depth::Stored);
            let edges = web.edges.iter().filter(|edge| web.named.contains(&edge.from));
            starts.extend(edges.map(|edge| (edge.namespace, vec![edge.to.clone()])));
        }
        starts
    }

    /// Returns the identifier through which a write would join two accounts. A request that names
    /// both joins them deliberately, so it does not count.
    fn joining_identifier(&self, subject: &Subject<'_>) -> Option<SubjectToken> {
        let (id, tokens) = (self.namespaces.owner(subject.partition), subject.tokens);
        let ends = self.ends(subject.partition, tokens);
        if ends.len() < 2 || !self.may_have_links(id, tokens) {
            return None;
        }
        let web = self.web(id, tokens);
        let people = &web.people;
        let accounts = |one: Id| {
            let members = people[one].person.iter().copied();
            members.filter(|member| people[*member].kind == Kind::Account)
        };
        let joins = |one: Id| {
            let mut others = web.named.iter().filter(|other| !people[one].person.contains(other));
            accounts(one).next().is_some()
                && accounts(one).all(|account| !web.named.contains(&account))
                && others.any(|other| accounts(*other).next().is_some())
        };
        let mut named = SubjectToken::identifiers(tokens).zip(&web.named);
        let (found, _) = named.find(|(_, one)| joins(**one) || self.is_namesake(&web, **one))?;
        Some(found[0].without_parent())
    }

    /// Returns whether only siblings know an account ID, and with other addresses than the write's.
    /// Two brands that number their customers independently then join strangers.
    fn is_namesake(&self, web: &Web, account: Id) -> bool {
        let is_address = |kind: Kind| matches!(kind, Kind::Email | Kind::Phone);
        let known = web.edges_of(account).filter(|edge| is_address(edge.kind));
        let is_siblings =
            |maker: NamespaceId| maker != web.namespace && self.namespaces.parent(maker).is_some();
        let is_named = |token| web.find(token).is_some_and(|id| web.named.contains(&id));
        web.people[account].kind == Kind::Account
            && self.namespaces.parent(web.namespace).is_some()
            && known.clone().all(|edge| is_siblings(edge.namespace) && !is_named(edge.to.token))
            && known
                .clone()
                .any(|edge| web.named.iter().any(|id| web.people[*id].kind == edge.kind))
    }

    /// Returns whether linking a write's tokens could remove their oldest links.
    fn is_near_limit(&self, subject: &Subject<'_>) -> bool {
        let is_full = |one: &SubjectToken| {
            let tied = self.records.tied(&Key::new(subject.partition, one.token));
            tied.is_some_and(|tied| tied.ties.len() + subject.tokens.len() > limits::MAX_TIES)
        };
        subject.tokens.iter().any(is_full) && self.would_tie(subject.partition, subject.tokens)
    }
}

impl Apply<'_> {
    /// Runs a write, links its identifiers unless `links` is unset, and writes its notices. Also
    /// returns whether it has joined two accounts.
    pub fn write_about<T>(
        &mut self,
        subject: &Subject<'_>,
        links: bool,
        write: impl FnOnce(&mut Self) -> Result<T, Rejection>,
    ) -> Result<(T, bool), Rejection> {
        let id = self.state.namespaces.owner(subject.partition);
        let links = links && subject.tokens.len() > 1;
        let mut starts = self.state.starts(subject);
        let (mut joining, mut before) = (None, None);
        let was_isolated = links && self.state.is_isolated(id, subject.tokens);
        if links && !was_isolated {
            if subject.list.is_none() {
                self.make_room_in_person(id, subject.tokens)?;
            }
            joining = self.state.joining_identifier(subject);
            before = self.state.is_near_limit(subject).then(|| self.state.clone_for_reads());
        }
        let first = self.events.len();
        let written = write(self)?;
        if links {
            self.record_ties(subject)?;
        }
        for (id, tokens) in &starts {
            self.record_pointers(*id, tokens)?;
        }
        if let Some(before) = before {
            self.keep_and_extend(&before, &mut starts)?;
            starts = before.with_neighbors(starts);
        }
        // The first link of identifiers without records changes no decision.
        let has_records = |one: &SubjectToken| self.state.records.of_token(one.token).count() > 0;
        if !was_isolated || subject.tokens.iter().any(has_records) {
            let event = self.events.get(first).map_or(self.command.event_id, |(one, _)| one.id);
            let service = subject.service.map(|name| (id, name));
            self.announce(&starts, Cause { event, service })?;
        }
        if let Some(shared) = &joining {
            self.count_shared(&self.state.namespace_name(id)?, id, shared, 1);
        }
        Ok((written, joining.is_some()))
    }

    /// Records the links that a write's own event did not create. It may have had no event, or one
    /// with only some of the tokens.
    pub fn record_ties(&mut self, subject: &Subject<'_>) -> Result<(), Rejection> {
        let Subject { partition, tokens, list, .. } = *subject;
        let id = self.state.namespaces.owner(partition);
        if self.state.would_tie(partition, tokens)
            || tokens.iter().any(|one| self.state.adds_pointer(id, one))
        {
            self.record_linked(&self.state.namespace_name(id)?, list, vec![tokens.to_vec()])?;
        }
        match list {
            Some(list) => self.state.add_tie_import(partition, tokens, list.number),
            None => {
                for local in self.state.local_subjects(subject) {
                    self.record_ties(&local)?;
                }
            }
        }
        Ok(())
    }

    /// Unlinks the identifiers that were named least recently, if a person would have too many.
    fn make_room_in_person(
        &mut self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let Some(web) = self.state.oversized_web(id, tokens) else { return Ok(()) };
        let mut old = web.joined_person();
        let excess = old.len() - limits::MAX_IDENTIFIERS;
        old.retain(|one| !web.named.contains(one));
        old.sort_by_key(|one| {
            let is_end = |edge: &&Edge| edge.from == *one || web.find(edge.to.token) == Some(*one);
            let last_named = web.edges.iter().filter(is_end).map(|edge| edge.revision).max();
            (web.people[*one].kind <= Kind::Email, last_named)
        });
        old.truncate(excess);
        if old.iter().any(|one| web.people[*one].kind <= Kind::Email) {
            let namespace = self.state.namespace_name(id)?;
            self.count_shared(&namespace, id, &tokens[0], limits::MAX_IDENTIFIERS);
        }
        let starts = old.iter().flat_map(|one| web.start(*one)).collect();
        let root = self.state.family(id)[0];
        self.remove_around(starts, None, |apply| apply.unlink_within(root, &web, &old, None))
    }

    /// Handles an explicit request to link the identifiers of one person.
    pub fn link_identifiers(&mut self, link: &LinkIdentifiers) -> Reply {
        let state = &*self.state;
        if link.region.is_some() {
            state.require(Feature::LinkedRegions)?;
        }
        if !state.supports(Feature::LatestWish) {
            return self.link_into_ring(link);
        }
        let id = state.namespaces.id(&link.namespace)?;
        if state.namespaces.is_group(id, &link.tokens[0].identifier_type) {
            let why = "a group is never linked and has no region; name the person's identifiers";
            return Err(Rejection::LinkInvalid { why });
        }
        let identifiers = SubjectToken::identifiers(&link.tokens);
        let only_locates = link.region.is_some() && identifiers.clone().count() == 1;
        for (index, tokens) in identifiers.enumerate().filter(|_| !only_locates) {
            let is_placeholder = state.mark(id, tokens) == Mark::Placeholder;
            if !is_placeholder && state.ends(id, tokens).is_empty() {
                let why = "the namespace does not link this identifier type; add it to \
                           `linked_types`, or turn on `devices_inherit` for a device";
                let name = tokens[0].identifier_type.as_str();
                return Err(Rejection::LinkInvalid { why }.at_identifier(index, name));
            }
        }
        let ends = state.ends(id, &link.tokens);
        if ends.len() > 1 && ends.iter().all(|end| end.kind == Kind::Device && !end.is_personal) {
            let why = "devices are not linked to each other; link each to the person's account";
            return Err(Rejection::LinkInvalid { why });
        }
        drop(ends);
        let relocated = state.relocated_by(id, link)?;
        let subject = Subject { children: &link.children, ..Subject::new(id, &link.tokens) };
        let (first, joined_accounts) =
            self.write_about(&subject, true, |apply| Ok(apply.events.len()))?;
        self.record_region(link, &relocated)?;
        let event_id = self.events.get(first).map(|(event, _)| event.id);
        Ok(self.link_outcome(event_id, joined_accounts))
    }
}
