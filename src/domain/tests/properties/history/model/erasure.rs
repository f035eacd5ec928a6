//! "Erasure" in `docs/design/erasure.md`.

use super::super::steps::{Purpose, SPACES, Space};
use super::{Holder, Kind, Model, Request, Statement};

impl Model {
    /// Every covered identifier gets an opt-out of `*`, also in children that keep their data.
    pub(super) fn erase(&mut self, request: &Request, linked: bool, related: bool) {
        let before = self.clone();
        let top = if related && self.is_child[request.space as usize] {
            Space::Company
        } else {
            request.space
        };
        let named = self.named(&Request { space: top, ..*request });
        for space in SPACES.into_iter().filter(|space| before.is_within(*space, top)) {
            let deletes = related || space == request.space;
            let named = named.iter().filter(|one| related || !deletes || one.space == space);
            let named = named.fold(0, |all, one| all | before.extended(one.space, one.id));
            let covered = if linked { before.linked(named) } else { named };
            for holder in before.holders() {
                if holder.space == space && before.member(holder) & covered != 0 {
                    if deletes {
                        self.delete(holder);
                    }
                    self.state(holder, Purpose::All, Kind::Erasure, self.now);
                }
            }
        }
        self.keep(&before);
    }

    /// Deletes everything but the holder's own opt-out of `*`, unless an opt-in has revoked it.
    fn delete(&mut self, holder: Holder) {
        let deleted = self.statements.extract_if(.., |one| one.holder == holder);
        let choices = deleted.filter(|one| {
            one.purpose == Purpose::All && (one.opts_in() || one.kind == Kind::OptOut)
        });
        let last = choices.max_by_key(|one| one.at).filter(|one| !one.opts_in());
        let kept_at = Some(self.now);
        self.statements.extend(last.map(|last| Statement { kept_at, ..last }));
        self.rows.retain(|row| row.entry.holder != holder);
        self.attachments.retain(|one| one.owner != holder && one.device != holder);
        for link in &mut self.links {
            link.holders.retain(|one| *one != holder);
        }
        self.regions[holder.space as usize][holder.id as usize].take_if(|_| !holder.is_borrowed);
        self.erased_at.insert(holder, self.now);
    }

    /// Returns whether a holder was erased and has no opt-in. Lists do not link it.
    pub(super) fn is_forgotten(&self, holder: Holder) -> bool {
        self.of(holder).any(|one| one.kind == Kind::Erasure)
            && !self.of(holder).any(Statement::opts_in)
    }

    /// A forgotten holder keeps no opt-out from before the deletion of its data.
    pub(super) fn has_forgotten(&self, holder: Holder, at: u64) -> bool {
        self.erased_at.get(&holder).is_some_and(|erased| *erased >= at) && self.is_forgotten(holder)
    }
}
