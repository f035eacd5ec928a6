//! "An opt-out of sale reaches every brand" and "A device inherits, and passes nothing back".

use super::super::steps::{FAMILY_PURPOSE, GPC_PURPOSE, Id, Purpose, Space};
use super::{Holder, Kind, Model, Statement, links::Members};

/// A device, and an identifier with which a write has named it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Attachment {
    pub owner: Holder,
    pub device: Holder,
    /// The list of the row that named them.
    list: Option<Kind>,
}

impl Statement {
    /// Returns what remains of an opt-out if only `listed` and its descendants count.
    fn narrowed(&self, listed: Purpose) -> Option<Self> {
        if listed.covers(self.purpose) {
            let kind = if matches!(self.kind, Kind::Entry(..)) { Kind::OptOut } else { self.kind };
            return Some(Self { kind, ..*self });
        }
        self.purpose.covers(listed).then_some(Self { purpose: listed, kind: Kind::Part, ..*self })
    }
}

impl Model {
    /// "Inherited opt-outs": returns the opt-outs that members have or inherit in a namespace.
    pub(super) fn sources(
        &self,
        space: Space,
        members: Members,
    ) -> impl Iterator<Item = Statement> {
        let attached = self.attachments.iter().filter(|one| self.member(one.device) & members != 0);
        let owners = self.members(attached.map(|one| one.owner));
        let of_owners = self.of_person(space, owners).filter_map(|one| one.narrowed(GPC_PURPOSE));
        self.of_person(space, members).chain(of_owners)
    }

    fn of_person(&self, space: Space, members: Members) -> impl Iterator<Item = Statement> {
        let reach = self.reach(members);
        let is_in_family = |space| self.is_within(space, Space::Company);
        let found = self.statements.iter();
        found
            .filter(move |one| one.is_inheritable() && reach & self.member(one.holder) != 0)
            .filter_map(move |one| {
                if self.is_within(space, one.holder.space) {
                    Some(*one)
                } else if is_in_family(space) && is_in_family(one.holder.space) {
                    one.narrowed(FAMILY_PURPOSE)
                } else {
                    None
                }
            })
    }

    /// Attaches the device of a request or a row to its other identifiers.
    pub(super) fn attach(&mut self, list: Option<Kind>, holders: &[Holder]) {
        let holders = holders.iter().copied().filter(|one| !self.is_placeholder(*one));
        let (devices, owners): (Vec<_>, Vec<_>) = holders.partition(|one| one.id == Id::Device);
        for device in devices {
            let all = owners.iter().map(|&owner| Attachment { owner, device, list });
            self.attachments.extend(all);
        }
    }

    /// A row attaches a device for as long as the device is on its list.
    pub(super) fn detach_unlisted(&mut self) {
        let mut attachments = std::mem::take(&mut self.attachments);
        attachments.retain(|Attachment { device, list, .. }| {
            list.is_none_or(|list| {
                self.of(*device).any(|one| one.kept_at.is_none() && one.kind.is_in(list))
            })
        });
        self.attachments = attachments;
    }
}
