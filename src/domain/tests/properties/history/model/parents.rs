//! "Parent and child namespaces". Checks also read the parent's facts; see [`Model::view`].

use super::super::steps::{Purpose, Space};
use super::{Deviation, Fact, Key, Kind, Model, Request, Source};

impl Model {
    pub(super) fn parent(&self, space: Space) -> Option<Space> {
        self.children.contains(&space).then_some(Space::Company)
    }

    pub(super) fn with_parent(&self, space: Space) -> impl Iterator<Item = Space> + use<> {
        std::iter::once(space).chain(self.parent(space))
    }

    pub(super) fn children(&self, space: Space) -> Vec<Space> {
        self.children
            .iter()
            .copied()
            .filter(|_| space == Space::Company)
            .collect()
    }

    /// Returns a namespace with its parent, siblings and children.
    pub(super) fn family(&self, space: Space) -> Vec<Space> {
        let root = self.parent(space).unwrap_or(space);
        [vec![root], self.children(root)].concat()
    }

    /// A request's links reach the parent and the children, but no sibling.
    pub(super) fn link_in_family(&mut self, request: &Request) {
        for space in self
            .with_parent(request.space)
            .chain(request.children.clone())
        {
            self.link(space, Source::Stated, request.ids);
        }
    }

    /// Each child records an opt-out of `purpose` as its own, and also the person's earlier
    /// opt-outs in the parent that it lacks.
    pub(super) fn copy_to_children(&mut self, request: &Request, purpose: Purpose) {
        for child in &request.children {
            for id in request.ids {
                let person = if self.deviates(Deviation::DeviceSharesOptOutsInChild) {
                    self.linked(request.space, request.ids)
                } else {
                    self.linked(request.space, &[*id])
                };
                for opt_out in self.newest_opt_outs(request.space, &person) {
                    if opt_out.key.source == Source::Stated {
                        let key = Key::stated(*child, *id, opt_out.key.purpose);
                        self.copy_to_child(key, opt_out.at, key.purpose == purpose);
                    }
                }
            }
            self.spread(*child, request.ids);
        }
    }

    fn copy_to_child(&mut self, key: Key, at: u64, is_requested: bool) {
        let old = self
            .current(key)
            .filter(|old| old.kind != Kind::Unconfirmed);
        if old.is_some_and(|old| old.kind == Kind::Erasure && old.at == at) {
            self.unpredictable = Some(Deviation::ErasureHidesParentOptOut);
        }
        match old {
            Some(old) if old.at > at => {}
            Some(old) if old.spreads() && !self.is_revoked_before(&old, at) => {
                if is_requested {
                    let keeps_kind = self.deviates(Deviation::CopyHidesParentOptOut);
                    self.record(key, if keeps_kind { old.kind } else { Kind::OptOut }, at);
                }
            }
            _ => self.record(key, Kind::OptOut, at),
        }
    }

    /// Returns whether an opt-in that is dated before `end` has revoked any part of an opt-out.
    fn is_revoked_before(&self, opt_out: &Fact, end: u64) -> bool {
        self.facts(opt_out.key.space, opt_out.key.id).any(|fact| {
            fact.opts_in()
                && opt_out.key.purpose.covers(fact.key.purpose)
                && (opt_out.at..end).contains(&fact.at)
        })
    }
}
