//! Links the identifiers of a request within the limit on a person's identifiers.
//!
//! A ring lists its devices next to each other, starting with the one that an event named least
//! recently.

use std::cmp::Reverse;

use crate::state::preferences::people::graph::{Graph, Member, components};
use crate::state::preferences::people::links::{Identifier, Person};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Feature, Mark, Rejection, SubjectToken, TokenRole, limits};

/// The number of newer devices from which a repeated link is recorded, to renew its device.
const RENEWAL_DISTANCE: usize = 4;

fn fits(graph: &Graph, members: impl Iterator<Item = usize> + Clone) -> bool {
    let is_primary = |at: &usize| graph.members[*at].subject.role == TokenRole::Primary;
    members.clone().filter(is_primary).count() <= limits::MAX_IDENTIFIERS
        && members.count() <= limits::MAX_LINKED_TOKENS
}

/// Leaves each identifier in `group` one primary token in a ring. Earlier writes may have linked
/// its spellings as separate identifiers.
fn demote_spellings(ring: &mut [Identifier], group: &[Identifier]) {
    for spellings in group.chunk_by(|_, next| next.role() != TokenRole::Primary) {
        if spellings[0].role() == TokenRole::Primary && ring.contains(&spellings[0]) {
            for member in ring.iter_mut() {
                *member = *spellings.iter().find(|one| one.key == member.key).unwrap_or(member);
            }
        }
    }
}

impl Graph {
    /// Joins the persons of the named `tokens`, smallest first, as far as the members that count
    /// fit. Returns the members of each resulting person.
    fn join_persons(
        &self,
        tokens: &[SubjectToken],
        counts: impl Fn(&usize) -> bool,
    ) -> Vec<Vec<usize>> {
        let rings = self.rings.iter().map(|ring| &ring.members[..]);
        let spellings = self
            .named
            .windows(2)
            .zip(tokens.iter().skip(1))
            .filter(|(_, second)| second.role != TokenRole::Primary)
            .map(|(pair, _)| pair);
        let numbers = components(
            self.members.len(),
            rings.chain(spellings).map(|group| group.iter().copied()),
        );
        let mut persons: Vec<Vec<usize>> = Vec::new();
        for named in &self.named {
            if !persons.iter().any(|person| person.contains(named)) {
                persons.push(
                    (0..numbers.len()).filter(|at| numbers[*at] == numbers[*named]).collect(),
                );
            }
        }
        persons.sort_by_key(|person| person.iter().copied().filter(&counts).count());
        persons.dedup_by(|next, joined| {
            let has_room = fits(self, joined.iter().chain(&*next).copied().filter(&counts));
            if has_room {
                joined.append(next);
            }
            has_room
        });
        persons
    }

    /// Returns the number of persons that remain without some members.
    fn count_persons_without(&self, removed: &[usize]) -> usize {
        let remains = |at: &usize| !removed.contains(at);
        let rings = self.rings.iter().map(|ring| ring.members.iter().copied().filter(remains));
        let firsts = components(self.members.len(), rings).into_iter().enumerate();
        firsts.filter(|(at, first)| at == first && remains(at)).count()
    }

    fn is_old_device(&self, at: usize) -> bool {
        let Member { subject, .. } = &self.members[at];
        subject.identifier_type.is_device() && !self.named.contains(&at)
    }
}

impl State {
    /// Returns the tokens that can stand for one person. A list connects no token that has been
    /// erased, and nothing connects a marked identifier.
    pub(crate) fn personal(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Vec<SubjectToken> {
        let is_list = self.namespaces.list_info(partition).is_some();
        let is_known = |one: &&SubjectToken| !(is_list && self.is_forgotten(partition, one.token));
        let id = self.namespaces.owner(partition);
        let personal =
            SubjectToken::identifiers(tokens).filter(|one| self.mark(id, one) == Mark::Personal);
        personal.flatten().filter(is_known).cloned().collect()
    }

    /// Returns the tokens that a partition can link.
    fn linkable(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> Vec<SubjectToken> {
        let mut tokens = self.personal(partition, tokens);
        tokens.retain(|one| self.namespaces.identifier(partition, one).is_some());
        tokens
    }

    fn is_in_one_ring(&self, partition: NamespaceId, group: &[Identifier]) -> bool {
        group.split_first().is_none_or(|(first, others)| {
            let ring = self.records.person(first.in_partition(partition));
            others.iter().all(|one| ring.iter().any(|member| member.key.token() == one.key.token()))
        })
    }

    /// Divides a request's identifiers into the groups that can be linked, largest person last.
    fn link_groups(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> Vec<Person> {
        let tokens = self.linkable(partition, tokens);
        let all: Person =
            tokens.iter().filter_map(|one| self.namespaces.identifier(partition, one)).collect();
        if tokens.len() <= limits::MAX_LINKED_TOKENS && !self.may_have_links(partition, &tokens)
            || self.is_in_one_ring(partition, &all)
            || self.few_linked(partition, &tokens).is_some()
        {
            return vec![all];
        }
        let graph = Graph::new(self, self.namespaces.owner(partition), &tokens, &[]);
        let groups = graph.join_persons(&tokens, |_| true).into_iter().map(|person| {
            let named = all.iter().zip(&graph.named).filter(|(_, at)| person.contains(at));
            named.map(|(one, _)| *one).collect()
        });
        groups.collect()
    }

    fn is_device(&self, one: Identifier) -> bool {
        self.namespaces.subject(one).is_some_and(|one| one.identifier_type.is_device())
    }

    /// Rotates a ring to start at its oldest device, or else at a primary token.
    fn oldest_first(&self, mut ring: Person) -> Person {
        let previous = |at: usize| ring[(at + ring.len() - 1) % ring.len()];
        let oldest =
            (0..ring.len()).find(|at| self.is_device(ring[*at]) && !self.is_device(previous(*at)));
        let first = oldest.or_else(|| ring.iter().position(|one| one.role() == TokenRole::Primary));
        ring.rotate_left(first.unwrap_or(0));
        ring
    }

    /// Returns whether a request names a device that would otherwise soon count as the oldest.
    pub fn renews_device(&self, id: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let is_named = |one: &Identifier| tokens.iter().any(|named| named.token == one.key.token());
        let devices = tokens.iter().filter(|one| one.identifier_type.is_device());
        devices.filter_map(|one| self.namespaces.identifier(id, one)).any(|device| {
            let ring = self.records.person(device);
            let end = ring.iter().position(|one| !self.is_device(*one));
            let (newer, others) = ring.split_at(end.unwrap_or(0));
            let newer =
                newer.iter().filter(|one| one.role() == TokenRole::Primary && !is_named(one));
            newer.count() >= RENEWAL_DISTANCE && others.iter().any(is_named)
        })
    }

    /// Returns the ring that results from linking a group, unless it is too large or not needed.
    fn joined_ring(&self, partition: NamespaceId, group: &[Identifier]) -> Option<Vec<Identifier>> {
        let owner = self.namespaces.owner(partition);
        if group.len() < 2 || owner != partition && self.is_in_one_ring(owner, group) {
            return None;
        }
        let rings = self.records.rings(group.iter().map(|one| one.key)).into_iter();
        let mut ring: Vec<Identifier> = rings.flat_map(|ring| self.oldest_first(ring)).collect();
        for one in group {
            if ring.iter().all(|member| member.key != one.key) {
                ring.push(*one);
            }
        }
        if self.supports(Feature::IdSpellings) {
            demote_spellings(&mut ring, group);
        }
        ring.sort_by_key(|one| {
            self.is_device(*one).then(|| group.iter().position(|named| named.key == one.key))
        });
        (ring.len() <= limits::MAX_LINKED_TOKENS).then_some(ring)
    }

    /// Links the tokens, as far as their types and the limit allow, and attaches their devices.
    pub fn link(&mut self, partition: NamespaceId, tokens: &[SubjectToken]) {
        self.attach_devices(partition, tokens);
        let groups = self.link_groups(partition, tokens);
        if self.supports(Feature::Marks)
            && self.may_have_links(partition, tokens)
            && !self
                .is_in_one_ring(partition, &groups.iter().flatten().copied().collect::<Person>())
        {
            self.note_connectors(partition, &self.linkable(partition, tokens));
        }
        for group in groups {
            if let Some(ring) = self.joined_ring(partition, &group) {
                self.records.set_ring(&ring);
            }
        }
    }

    /// Returns whether [`Self::link`] would add a link, and a token that the limit would leave out.
    pub fn would_link(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> (bool, Option<SubjectToken>) {
        let groups = self.link_groups(partition, tokens);
        let is_new = |group: &Person| {
            !self.is_in_one_ring(partition, group) && self.joined_ring(partition, group).is_some()
        };
        let shared = groups[1..].last().and_then(|group| self.namespaces.subject(group[0]));
        (groups.iter().any(is_new), shared)
    }

    /// Returns whether all tokens can be linked once old devices have made room.
    pub fn fits_without_devices(&self, id: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let tokens = self.linkable(id, tokens);
        let graph = Graph::new(self, id, &tokens, &[]);
        graph.join_persons(&tokens, |at| !graph.is_old_device(*at)).len() <= 1
    }
}

impl Apply<'_> {
    /// Unlinks the oldest devices that stand in the way of linking `tokens`.
    pub fn make_room(&mut self, id: NamespaceId, tokens: &[SubjectToken]) -> Result<(), Rejection> {
        let state = &*self.state;
        if !state.may_have_links(id, tokens) || state.link_groups(id, tokens).len() < 2 {
            return Ok(());
        }
        let tokens = state.linkable(id, tokens);
        let graph = Graph::new(state, id, &tokens, &[]);
        let by_ring = graph.rings.iter().map(|ring| {
            let keys = state.oldest_first(ring.identifiers.clone()).into_iter().map(|one| one.key);
            let members = keys
                .filter_map(|key| graph.find(state.namespaces.owner(key.namespace()), key.token()));
            members.filter(|at| graph.is_old_device(*at)).collect()
        });
        // Ages are comparable only within a ring, so the ring with the most devices gives way
        // first.
        let mut by_ring: Vec<Vec<usize>> = by_ring.collect();
        by_ring.sort_by_key(|devices| Reverse(devices.len()));
        let devices = by_ring.concat();
        let mut old = Vec::new();
        let devices =
            devices.chunk_by(|_, next| graph.members[*next].subject.role != TokenRole::Primary);
        for person in graph.join_persons(&tokens, |at| !graph.is_old_device(*at)) {
            // A device that is the only connection between other identifiers gives way last.
            for may_divide in [false, true] {
                for device in devices.clone().filter(|device| person.contains(&device[0])) {
                    if fits(&graph, person.iter().copied().filter(|at| !old.contains(at))) {
                        break;
                    }
                    let more = [&old, device].concat();
                    if !old.contains(&device[0])
                        && (may_divide
                            || graph.count_persons_without(&more)
                                <= graph.count_persons_without(&old))
                    {
                        old = more;
                    }
                }
            }
        }
        if old.is_empty() {
            return Ok(());
        }
        let root = graph.namespaces[0];
        let removal = self.begin_removal(graph)?;
        self.unlink_members(&removal.graph, root, &old, None)?;
        self.finish_removal(removal, None)
    }
}
