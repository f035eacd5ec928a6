//! Reports on links for operators. They can be slow, so call them on a clone of the state.

use std::collections::{BTreeMap, BTreeSet};

use refrain_proto::v1::{EndedOptOuts, UnlinkEffect};

use super::graph::{Graph, Member};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Approve, Body, ChangeKind, Command, IdentifierType, Millis, Namespace, Pending, ProposedChange,
    Reason, RequestId, SubjectToken, TokenRole, Unlink, limits,
};

impl State {
    /// Returns the effect of a pending unlink on the visible namespaces. Returns `None` for other
    /// changes, and if the approval would fail.
    pub fn preview_unlink(
        &self,
        pending: &Pending,
        at: Millis,
        is_visible: &dyn Fn(&Namespace) -> bool,
    ) -> Option<UnlinkEffect> {
        let ProposedChange::Unlink(unlink) = &pending.change else {
            return None;
        };
        let home = self.namespaces.id(&unlink.namespace).ok()?;
        let after = self.after_unlink(pending, unlink, at)?;
        let is_current = self.supports(crate::Feature::LatestWish);
        let mut affected = Vec::new();
        if is_current {
            let web = self.web_of_unlink(home, &unlink.tokens);
            let spellings =
                web.spellings.iter().filter(|one| one.trust > super::web::Trust::Ambiguous);
            affected.extend(spellings.filter_map(|one| {
                Some((self.namespaces.name(one.namespace)?.clone(), vec![one.subject.clone()]))
            }));
        }
        let mut graph = Graph::unshared(self, home, &unlink.tokens, &affected).with_devices(self);
        graph.named.truncate(unlink.tokens.len());
        let named = named_identifiers(&graph, unlink);
        let mut changed: Vec<_> = graph.heirs().iter().enumerate().collect();
        changed.retain(|(index, member)| {
            (member.subject.role == TokenRole::Primary || named.contains(index))
                && member.records(self) != member.records(&after)
        });
        let shared = unlink.shared.iter().filter(|one| one.role == TokenRole::Primary);
        let mut effect = UnlinkEffect {
            stays_linked: after.stays_linked(home, unlink),
            unknown_types: if unlink.mark.is_none() {
                unknown_types(self, &graph, unlink)
            } else {
                Vec::new()
            },
            shared_types: shared.map(|one| one.identifier_type.to_string()).collect(),
            ..UnlinkEffect::default()
        };
        let mut remaining = limits::MAX_PREVIEWED_OPT_OUTS;
        for &id in &graph.namespaces {
            let Some(namespace) = self.namespaces.name(id).filter(|name| is_visible(name)) else {
                // This must not depend on the preferences in that namespace.
                effect.omits_namespaces = true;
                continue;
            };
            effect.denies_new_address |= graph.members.iter().enumerate().any(|(index, member)| {
                let tokens = member.subjects(self, id);
                !graph.named.contains(&index)
                    && !tokens.is_empty()
                    && if is_current {
                        !after
                            .opt_outs_of(member, id, at)
                            .is_subset(&self.opt_outs_of(member, id, at))
                    } else {
                        self.relies_on_earlier_address(id, &tokens, at)
                            && !after.relies_on_earlier_address(id, &tokens, at)
                            && !after.opt_outs_of(member, id, at).is_empty()
                    }
            });
            for (index, member) in &changed {
                if effect.truncated {
                    break;
                }
                let ended = &self.opt_outs_of(member, id, at) - &after.opt_outs_of(member, id, at);
                effect.truncated = ended.len() > remaining;
                let purposes: Vec<_> =
                    ended.into_iter().take(remaining).map(String::from).collect();
                remaining -= purposes.len();
                if !purposes.is_empty() {
                    effect.ended.push(EndedOptOuts {
                        namespace: namespace.to_string(),
                        identifier_type: member.subject.identifier_type.to_string(),
                        named: graph.named.contains(index),
                        purposes,
                    });
                }
            }
        }
        Some(effect)
    }

    fn after_unlink(&self, pending: &Pending, unlink: &Unlink, at: Millis) -> Option<Self> {
        let mut state = self.has_effect(unlink).ok()?.then(|| self.clone())?;
        state.log_time = state.log_time.max(at);
        let command = Command {
            received_at: at,
            event_id: pending.id,
            principal: pending.proposed_by.clone(),
            body: Body::Approve(Approve {
                request_id: RequestId::parse(&pending.id.to_string()).ok()?,
                change_id: pending.id,
                kind: ChangeKind::Registry,
                max_minutes: None,
                credential: None,
            }),
            settings_digest: None,
        };
        let mut apply = Apply { state: &mut state, command: &command, events: Vec::new() };
        apply.unlink(unlink, apply.unlinked_event(unlink)).ok()?;
        Some(state)
    }

    /// Returns the purposes that an opt-out denies for a member.
    fn opt_outs_of(&self, member: &Member, id: NamespaceId, at: Millis) -> BTreeSet<&str> {
        let tokens: Vec<_> =
            member.subjects(self, id).into_iter().map(|one| self.extended(id, one)).collect();
        let reasons = self.reasons(id, &tokens, at).into_iter();
        let denied = reasons.filter(|(_, reason)| *reason == Reason::OptedOut);
        denied.map(|(purpose, _)| purpose.as_str()).collect()
    }

    /// Returns whether identifiers that an applied unlink was to separate are still one person.
    fn stays_linked(&self, id: NamespaceId, unlink: &Unlink) -> bool {
        if unlink.mark == Some(crate::Mark::Shared) && self.supports(crate::Feature::LatestWish) {
            return false;
        }
        let graph = Graph::unshared(self, id, &unlink.tokens, &[]).with_ties(self);
        named_identifiers(&graph, unlink).into_iter().any(|one| {
            graph.linked_to(self, Some(id), &[one]).iter().any(|other| {
                *other != one
                    && graph.members[*other].subject.role == TokenRole::Primary
                    && !(unlink.together && graph.named.contains(other))
            })
        })
    }

    /// Returns the children with an opt-out of a family purpose that their relatives cannot find.
    pub fn children_with_unshared_opt_outs(&self) -> BTreeSet<&Namespace> {
        let mut unshared = BTreeSet::new();
        for (key, record) in self.records.iter() {
            let id = self.namespaces.owner(key.namespace());
            let subject = || SubjectToken::new(IdentifierType::NONE, key.token());
            let overlaps = |listed| self.registry.overlap(record.purpose(), listed);
            if self.namespaces.parent(id).is_some()
                && !unshared.contains(&id)
                && record.opts_out()
                && !(record.is_notice() || record.is_bounce() || self.erasures.wrote(&key, &record))
                && self.family_purposes(id).into_iter().any(overlaps)
                && self.shared_token(id, &subject()).is_none()
            {
                unshared.insert(id);
            }
        }
        unshared.into_iter().filter_map(|id| self.namespaces.name(id)).collect()
    }

    /// Counts the linked identifiers of each child that the rest of its family cannot find.
    pub fn count_unshared_links(&self) -> BTreeMap<&Namespace, u64> {
        let mut counts = BTreeMap::new();
        for (key, _) in self.records.links() {
            let id = self.namespaces.owner(key.namespace());
            if self.namespaces.parent(id).is_some()
                && let Some(one) = self.records.linked(key)
                && one.role() == TokenRole::Primary
                && let Some(subject) = self.namespaces.subject(one)
                && self.shared_token(id, &subject).is_none()
                // Several lists can link the same identifier.
                && self.link_partitions(id, key.token()).first() == Some(&key.namespace())
                && let Some(name) = self.namespaces.name(id)
            {
                *counts.entry(name).or_default() += 1;
            }
        }
        for (key, tied) in self.records.all_tied() {
            let (id, token) = (self.namespaces.owner(key.namespace()), key.token());
            if self.namespaces.parent(id).is_some()
                && tied.is_primary
                && tied.ties.iter().any(|tie| tie.kind.is_some())
                && self.shared_token(id, &tied.subject(token)).is_none()
                && self.link_partitions(id, token).is_empty()
                && self.records.ties_of(token).first().is_some_and(|(first, _)| *first == key)
                && let Some(name) = self.namespaces.name(id)
            {
                *counts.entry(name).or_default() += 1;
            }
        }
        counts
    }
}

/// Returns the members that an unlink names, without their alternate spellings.
fn named_identifiers(graph: &Graph, unlink: &Unlink) -> Vec<usize> {
    let named = unlink.tokens.iter().zip(&graph.named);
    let primary = named.filter(|(one, _)| one.role == TokenRole::Primary);
    primary.map(|(_, index)| *index).collect()
}

/// Returns the type of each named identifier that is linked under none of its spellings.
fn unknown_types(state: &State, graph: &Graph, unlink: &Unlink) -> Vec<String> {
    let named: Vec<_> = unlink.tokens.iter().zip(&graph.named).collect();
    let identifiers = named.chunk_by(|_, (next, _)| next.role != TokenRole::Primary);
    let is_unknown = |at: usize| {
        graph.members[at].keys().all(|key| !state.is_linked(key.token()))
            && graph.members[at].type_number.is_none()
            && graph.attachments.iter().all(|(_, device)| *device != at)
    };
    identifiers
        .filter(|tokens| tokens.iter().all(|(_, at)| is_unknown(**at)))
        .map(|tokens| tokens[0].0.identifier_type.to_string())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::*;

    #[test]
    fn preview_lists_only_visible_opt_outs_that_end() {
        for (keep_opt_outs, is_visible, count) in
            [(false, true, 1), (true, true, 0), (false, false, 0)]
        {
            let mut harness = StateHarness::new();
            harness.opt_out(&[1, 2], &["analytics"]).unwrap();
            harness.opt_out(&[1], &["sale"]).unwrap();
            let unlink = Unlink {
                keep_opt_outs,
                ..Unlink::new(Namespace::default_namespace(), subjects(&[1]))
            };
            harness.propose("ann", ProposedChange::Unlink(unlink)).unwrap();
            let (state, at) = (&harness.state, Millis(harness.now));
            let pending = state.pending_changes(at).next().unwrap();
            let effect = state.preview_unlink(pending, at, &|_| is_visible).unwrap();
            assert_eq!((effect.ended.len(), effect.stays_linked), (count, false));
            assert!(effect.ended.iter().all(|one| !one.named && one.purposes == ["sale"]));
        }
    }
}
