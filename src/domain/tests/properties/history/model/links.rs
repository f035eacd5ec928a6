//! "Linked identifiers" and "Parent and child namespaces".

use super::super::steps::{Id, Outcome, SPACES, Space};
use super::{Holder, Kind, Model, Request, Statement, own, reach::Attachment};

/// A set with one bit for each identifier of the family, and for each one that is not shared.
pub(super) type Members = u32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Requests,
    /// A row, with the index of its import unless it was appended.
    Row(Option<usize>),
}

/// Identifiers that one source has linked. They stay linked to each other if one of them leaves.
#[derive(Clone)]
pub(super) struct Link {
    pub source: Source,
    pub holders: Vec<Holder>,
}

impl Model {
    pub(super) fn member(&self, holder: Holder) -> Members {
        let (space, id) = (holder.space as usize, holder.id as usize);
        let is_shared = holder.is_borrowed || self.is_child[space] && self.is_shared[space][id];
        1 << if is_shared { id } else { 8 * space + id }
    }

    pub(super) fn members(&self, holders: impl Iterator<Item = Holder>) -> Members {
        holders.fold(0, |all, holder| all | self.member(holder))
    }

    /// Returns the members that an identifier's token names. In a child, the token is extended.
    pub(super) fn extended(&self, space: Space, id: Id) -> Members {
        self.member(own(space, id)) | Members::from(self.is_child[space as usize]) << id as usize
    }

    /// Returns the request's identifiers in its namespace and, if it has values, in the children.
    pub(super) fn named(&self, request: &Request) -> Vec<Holder> {
        let spaces = SPACES.into_iter().filter(|space| {
            *space == request.space || request.by_value && self.is_within(*space, request.space)
        });
        spaces.flat_map(|space| request.ids.iter().map(move |id| own(space, *id))).collect()
    }

    pub(super) fn find_persons(&mut self) {
        self.detach_unlisted();
        self.links.retain(|link| link.holders.len() > 1);
        self.persons.clear();
        for link in &self.links {
            let person = self.linked(self.members(link.holders.iter().copied()));
            self.persons.retain(|other| other & person == 0);
            self.persons.push(person);
            let count = |id: Id| {
                let bits = SPACES.iter().map(|space| 1 << (8 * *space as usize + id as usize));
                bits.filter(|bit| person & bit != 0).count()
            };
            // An account that a child has not shared is distinct from the family's.
            let accounts = count(Id::Account) + count(Id::OtherAccount);
            self.may_be_contested |= count(Id::Phone) > 0 && accounts > 1;
        }
    }

    /// Returns the members and all that are linked to them.
    pub(super) fn linked(&self, members: Members) -> Members {
        let persons = self.persons.iter().filter(|person| *person & members != 0);
        persons.fold(members, |all, person| all | person)
    }

    /// Adds the members that are linked, and the hash of a linked number.
    pub(super) fn reach(&self, members: Members) -> Members {
        let mut reach = self.linked(members);
        for &space in &self.with_digits {
            if reach & self.member(own(space, Id::Phone)) != 0 {
                reach |= self.member(own(space, Id::Digits));
            }
        }
        reach
    }

    /// Lets everyone keep each opt-out that applied `before` and has lost its source.
    pub(super) fn keep(&mut self, before: &Self) {
        self.find_persons();
        let mut kept = Vec::new();
        for holder in self.holders() {
            for old in before.sources(holder.space, before.member(holder)) {
                let mut remaining = self.sources(holder.space, self.member(holder));
                let new = Statement { holder, kept_at: Some(self.now), ..old };
                if !remaining.any(|one| one == old)
                    && !self.has_forgotten(holder, old.at)
                    && !kept.contains(&new)
                {
                    kept.push(new);
                }
            }
        }
        self.statements.extend(kept);
    }

    /// A child that leaves keeps only what applies to its own tokens.
    pub(super) fn detach(&mut self, space: Space) {
        let before = self.clone();
        self.is_child[space as usize] = false;
        self.statements.retain(|one| !(one.holder.space == space && one.holder.is_borrowed));
        self.erased_at.retain(|holder, _| !(holder.space == space && holder.is_borrowed));
        self.keep(&before);
    }

    /// Returns whether an opt-out to keep is hidden by one that can still be removed: a newer one,
    /// or a device's own entry from the same row. The state stores only the latter.
    pub(super) fn is_inexact_detach(&self, space: Space) -> bool {
        let mut after = self.clone();
        after.now += 1;
        after.detach(space);
        let is_new = |one: &&Statement| one.kept_at == Some(after.now);
        after.statements.iter().filter(is_new).any(|kept| {
            let sources = after.sources(kept.holder.space, after.member(kept.holder));
            let same = sources.filter(|one| (one.purpose, one.kind) == (kept.purpose, kept.kind));
            let newest = same.max_by_key(|one| (one.at, !is_new(&one))).unwrap();
            let is_hidden_by_newer = !is_new(&&newest)
                && (newest.holder != kept.holder || matches!(kept.kind, Kind::Entry(..)));
            let is_same_row =
                |one: &Statement| matches!(one.kind, Kind::Entry(..)) && one.at == kept.at;
            is_hidden_by_newer
                || kept.holder.id == Id::Device && after.of(kept.holder).any(is_same_row)
        })
    }

    /// A child shares the identifiers that a write names.
    pub(super) fn share(&mut self, request: &Request) {
        for Holder { space, id, .. } in self.named(request) {
            self.is_shared[space as usize][id as usize] |= self.is_child[space as usize];
            if id == Id::Phone && request.ids.len() > 1 {
                for outer in SPACES {
                    if self.is_within(space, outer) && !self.with_digits.contains(&outer) {
                        self.with_digits.push(outer);
                    }
                }
            }
        }
    }

    pub(super) fn share_and_link(&mut self, request: &Request) {
        self.share(request);
        self.attach(None, &request.holders().collect::<Vec<_>>());
        self.link_named(Source::Requests, request.holders().collect());
    }

    /// "A placeholder is nobody": links the identifiers of a request or a row.
    pub(super) fn link_named(&mut self, source: Source, mut holders: Vec<Holder>) {
        holders.retain(|holder| !self.is_placeholder(*holder));
        if let Some(phone) = holders.iter().find(|one| one.id == Id::Phone) {
            self.may_be_contested |= holders.len() > 1 && self.has_linked_phone;
            self.has_linked_phone |= holders.iter().any(|one| one != phone);
        }
        self.link(source, holders);
    }

    pub(super) fn is_placeholder(&self, holder: Holder) -> bool {
        self.placeholders
            .iter()
            .any(|one| one.id == holder.id && self.is_within(holder.space, one.space))
    }

    /// "Subject tokens cannot be converted": an unlink in a child finds the parent's mark only if
    /// the identifier is shared.
    fn has_known_mark(&self, holder: Holder) -> bool {
        self.placeholders.contains(&holder)
            || self.is_placeholder(holder)
                && self.member(holder) == self.member(own(Space::Company, holder.id))
    }

    /// A new placeholder loses its links, if it has any.
    pub(super) fn mark(&mut self, request: &Request, is_placeholder: bool) -> Outcome {
        let holder = own(request.space, request.ids[0]);
        let is_new = if is_placeholder {
            self.placeholders.insert(holder)
        } else {
            self.placeholders.remove(&holder)
        };
        if is_new && is_placeholder {
            let may_be_contested = self.may_be_contested;
            let _ = self.unlink(request, false, false);
            self.may_be_contested = may_be_contested;
        }
        is_new.then_some(()).ok_or("LINK_INVALID")
    }

    /// A namespace's requests are one source, and each row is another.
    pub(super) fn link(&mut self, source: Source, mut holders: Vec<Holder>) {
        holders.retain(|holder| holder.id.is_linkable());
        let is_joined = |link: &mut Link| {
            [source, link.source] == [Source::Requests; 2]
                && link.holders.iter().any(|one| holders.contains(one))
        };
        let joined: Vec<_> = self.links.extract_if(.., is_joined).collect();
        holders.extend(joined.into_iter().flat_map(|link| link.holders));
        holders.sort_unstable();
        holders.dedup();
        self.links.push(Link { source, holders });
    }

    /// "Unlinking": removes the links of the namespace and of its children.
    pub(super) fn unlink(&mut self, request: &Request, keeps: bool, together: bool) -> Outcome {
        let (before, named) = (self.clone(), self.members(request.holders()));
        let is_named = |one: &Holder| {
            before.member(*one) & named != 0 && before.is_within(one.space, request.space)
        };
        let person = self.linked(self.members(request.holders().take(1)));
        // An owner keeps its devices unless it is marked.
        let is_detached = |one: &Attachment| {
            !together
                && (is_named(&one.device)
                    || is_named(&one.owner) && before.has_known_mark(one.owner))
        };
        if !self.links.iter().flat_map(|link| &link.holders).any(is_named)
            && !self.attachments.iter().any(is_detached)
            || together && named & !person != 0
        {
            return Err("LINK_INVALID");
        }
        self.attachments.retain(|one| !is_detached(one));
        for Link { source, holders } in std::mem::take(&mut self.links) {
            let (named, others) = holders.into_iter().partition(is_named);
            self.link(source, others);
            if together {
                self.link(source, named);
            }
        }
        if together {
            self.link_named(Source::Requests, request.holders().collect());
        } else {
            self.may_be_contested |= request.ids.contains(&Id::Phone);
        }
        if keeps {
            self.keep(&before);
        }
        Ok(())
    }
}
