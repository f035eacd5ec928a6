//! Records the opt-outs that a removal would end as statements of those whom they denied (rule 8).

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::slice::from_ref;

use super::derived::{Derived, Source, Topic};
use super::search::Depth;
use super::web::{Starts, Web};
use crate::decision::{Author, Check, Choice, ChoiceKind, Id, Origin};
use crate::registry::PurposeId;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Derivation, IdentifierType, Millis, Rejection, SubjectToken, Token};

/// Returns the opt-outs and erasures that deny a purpose itself.
fn opt_outs(check: Check<'_>, purpose: PurposeId) -> Vec<&Choice> {
    let denials = check.direct_denials(purpose).into_iter().map(|one| one.choice);
    denials.filter(|one| one.is_refusal()).collect()
}

/// An opt-out stays anonymous only if the checked identifier itself had it, in a relative.
fn stays_anonymous(check: Check<'_>, lost: &Choice) -> bool {
    let mut own = check.people[check.named[0]].choices.iter();
    (lost.kind, lost.author) == (ChoiceKind::OptOut, Author::Anonymous)
        && own.any(|one| std::ptr::eq(one, lost))
}

/// The properties that decide whom an opt-out reaches, and which opt-ins revoke it.
struct Standing {
    at: Millis,
    purpose: PurposeId,
    is_part: bool,
    is_anonymous: bool,
}

impl Standing {
    fn of(kept: &Source) -> Self {
        let Topic { purpose, is_part, .. } = kept.topic;
        Self { at: kept.time(), purpose, is_part, is_anonymous: kept.from_parent }
    }

    /// Returns whether this opt-out, which covers the purpose of `kept`, makes it needless as a
    /// replacement for `lost`.
    fn outlasts(&self, kept: &Source, lost: &Choice) -> bool {
        let kept = Self::of(kept);
        self.at > kept.at
            && (self.is_anonymous || !kept.is_anonymous)
            && (kept.is_part
                || !self.is_part && [kept.purpose, lost.purpose()].contains(&self.purpose))
    }
}

impl State {
    /// Returns the opt-outs that an identifier of this state's `web` loses in the state `after`.
    /// `seen` has the tokens of earlier calls, and whether their webs were truncated.
    fn lost_opt_outs(
        &self,
        after: &Self,
        web: &Web,
        id: Id,
        seen: &mut BTreeSet<(Token, bool)>,
    ) -> Derived {
        let (namespace, mut changes) = (web.namespace, Derived::default());
        let before = web.check(self, from_ref(&id), after.log_time);
        let purposes = web.turning_points(self);
        let has_left = self.namespaces.parent(namespace) != after.namespaces.parent(namespace);
        let mut tokens = web.tokens(self, id);
        // A child that leaves can no longer use the parent's tokens, nor an erasure under them.
        tokens.retain(|one| !has_left || self.shared_token(namespace, one) != Some(one.token));
        let is_erased = after.is_forgotten_under(namespace, tokens.iter().map(|one| one.token));
        let is_forgotten = |at| {
            is_erased && tokens.iter().any(|one| after.is_forgotten_since(namespace, one.token, at))
        };
        let is_related = |purpose, one: &Choice| !self.registry.covers(one.purpose(), purpose);
        let earlier = LazyCell::new(|| {
            let mut all = Vec::new();
            for &purpose in &purposes {
                let mut denials = opt_outs(before, purpose);
                denials.retain(|one| {
                    (has_left || one.kind == ChoiceKind::OptOut) && !is_forgotten(one.at)
                });
                // Of those with one date, the one that reaches furthest and ends last is kept.
                denials.sort_by_key(|one| {
                    let is_exact = one.purpose() == purpose && !one.record.is_part();
                    Reverse((one.at, stays_anonymous(before, one), is_exact, one.record.revision()))
                });
                all.extend(denials.into_iter().map(|one| (purpose, one)));
            }
            // A denial through `also_denied_by` is kept only if the purpose that it lists is not.
            all.sort_by_key(|(purpose, one)| is_related(*purpose, one));
            all
        });
        let is_new = |one: &&SubjectToken| {
            !seen.contains(&(one.token, false)) && seen.insert((one.token, web.is_truncated))
        };
        for token in tokens.iter().filter(is_new) {
            let token = after.extended(namespace, token.without_parent());
            let now =
                after.web_around(namespace, &vec![(namespace, vec![token.clone()])], Depth::Stored);
            let mut kept: Vec<Source> = Vec::new();
            for &(purpose, lost) in &*earlier {
                let copies = earlier.iter().filter(|(of, one)| (*of, one.at) == (purpose, lost.at));
                let copies: Vec<_> = copies.map(|(_, one)| *one).collect();
                for part in self.wholly_denied(before, lost, purpose, &purposes) {
                    let new = self.kept_from(before, namespace, lost, part);
                    let is_kept = kept.iter().any(|one| {
                        let covers = |id: &PurposeId| self.registry.covers(one.topic.purpose, *id);
                        let is_same = one.time() == lost.at;
                        covers(&part) && (is_same || Standing::of(one).outlasts(&new, lost))
                            || is_same
                                && is_related(purpose, lost)
                                && self.registry.also_denied_by(part).iter().any(covers)
                    });
                    if !is_kept && !after.still_has(&now, lost, &copies, &new) {
                        kept.push(new);
                    }
                }
            }
            for source in &kept {
                changes.set_always(namespace, &token, source);
            }
        }
        changes
    }

    /// Returns whether the web's token is still denied by `lost`, or has a newer opt-out that makes
    /// its replacement needless. `copies` are the earlier denials with the date of `lost`.
    fn still_has(&self, web: &Web, lost: &Choice, copies: &[&Choice], new: &Source) -> bool {
        let check = web.check(self, &web.named, self.log_time);
        opt_outs(check, new.topic.purpose).into_iter().any(|one| {
            if one.kind == ChoiceKind::Erasure {
                return one.at == lost.at;
            }
            // A relative may just have kept a newer one in its place.
            let place = |of: &Choice| (of.key, of.record.selector());
            let replaces_copy = one.at > lost.at
                && one.origin == lost.origin
                && one.record.is_kept()
                && copies.iter().any(|copy| place(copy) == place(one));
            if replaces_copy || one.at >= lost.at && place(one) == place(lost) {
                return true;
            }
            let is_own = self.namespaces.list_info(one.key.namespace()).is_none()
                && web.find(one.key.token()) == web.named.first().copied();
            // The parent's opt-in revokes only the parent's opt-outs.
            if one.origin == Origin::Parent {
                return lost.origin == Origin::Parent
                    && (one.at == lost.at || is_own && one.at > lost.at);
            }
            let standing = Standing {
                at: one.at,
                purpose: one.purpose(),
                is_part: one.record.is_part(),
                is_anonymous: one.author == Author::Anonymous,
            };
            one.at == lost.at
                || is_own && one.origin == Origin::Here && standing.outlasts(new, lost)
        })
    }

    /// Returns the statement that replaces `lost` for one purpose of the checked identifier.
    fn kept_from(
        &self,
        check: Check<'_>,
        namespace: NamespaceId,
        lost: &Choice,
        part: PurposeId,
    ) -> Source {
        let own = &check.people[check.named[0]];
        let mut source = Source::of_choice(self, namespace, lost, part);
        source.from_parent = stays_anonymous(check, lost);
        // An opt-in that left the opt-out in effect must not revoke its part.
        let would_revoke = |one: &Choice| {
            one.origin == Origin::Here && one.at > lost.at && check.is_valid(one, part)
        };
        source.topic.is_part = (part != lost.purpose() || lost.record.is_part())
            && !own.choices_of(ChoiceKind::OptIn).any(would_revoke);
        source
    }

    /// Divides a denied purpose into the broadest ones whose opt-out would deny nothing else.
    fn wholly_denied(
        &self,
        check: Check<'_>,
        lost: &Choice,
        purpose: PurposeId,
        all: &[PurposeId],
    ) -> Vec<PurposeId> {
        let registry = &*self.registry;
        let has_own_opt_in = |part: PurposeId| {
            let mut own = check.people[check.named[0]].choices_of(ChoiceKind::OptIn);
            own.any(|one| {
                one.origin == Origin::Here
                    && !one.is_from_account()
                    && registry.covers(purpose, one.purpose())
                    && one.is_newer_than(lost)
                    && check.is_valid(one, part)
            })
        };
        let is_allowed =
            |part: &PurposeId| opt_outs(check, *part).iter().all(|one| one.at != lost.at);
        let mut below = all.iter().filter(|part| registry.is_descendant(**part, purpose));
        if !below.any(|part| is_allowed(part) && !has_own_opt_in(*part)) {
            return vec![purpose];
        }
        let children = registry.ids().filter(|child| {
            registry.path(*child).nth(1) == Some(purpose) && !registry.is_essential(*child)
        });
        let denied = children.filter(|child| !is_allowed(child));
        denied.flat_map(|child| self.wholly_denied(check, lost, child, all)).collect()
    }
}

impl Apply<'_> {
    /// Keeps the opt-outs that the identifiers around each of the `groups` had in the state
    /// `before`. All of a namespace's losses are found first, so their order does not matter.
    pub fn keep(&mut self, before: &State, groups: &[Starts]) -> Result<(), Rejection> {
        let Some((home, _)) = groups.iter().flatten().next() else { return Ok(()) };
        for id in before.family(*home) {
            let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
            for starts in groups {
                before.for_each_affected(id, starts, |web, one| {
                    if web.people.choices().any(Choice::is_refusal) {
                        let lost = before.lost_opt_outs(self.state, web, one, &mut seen);
                        all.extend((!lost.is_empty()).then_some(lost));
                    }
                });
            }
            for changes in all {
                self.record_derived(changes, Some(Derivation::Kept), None)?;
            }
        }
        Ok(())
    }

    /// Like [`Self::keep`], for one group. Adds the identifiers that keep something to `starts`,
    /// because their new statements can affect a relative in which no link leads to them.
    pub fn keep_and_extend(
        &mut self,
        before: &State,
        starts: &mut Starts,
    ) -> Result<(), Rejection> {
        let first = self.events.len();
        self.keep(before, from_ref(starts))?;
        for (event, _) in &self.events[first..] {
            let id = self.state.namespaces.partition_of(event)?;
            starts.push((id, event.subjects().map(SubjectToken::without_parent).collect()));
        }
        Ok(())
    }

    /// Keeps the opt-outs that have reached anyone through a child that has just left its family.
    pub fn keep_after_departure(
        &mut self,
        before: &State,
        child: NamespaceId,
    ) -> Result<(), Rejection> {
        let family = before.family(child);
        let mut holders = Vec::new();
        for key in before.records.keys() {
            let id = before.namespaces.owner(key.namespace());
            let mut records = before.records.get(&key).iter();
            if family.contains(&id) && records.any(|one| one.opts_out() && !one.is_notice()) {
                // Only links store a token's type.
                holders
                    .push(vec![(id, vec![SubjectToken::new(IdentifierType::NONE, key.token())])]);
            }
        }
        self.keep(before, &holders)
    }
}
