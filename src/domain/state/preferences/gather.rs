//! An identifier that is stored under several tokens, and named by lists, read as one.

use super::super::registry::NamespaceId;
use super::record::{Key, Mark, Record};
use super::records::{Records, SubjectRecords};
use crate::{
    ids::{Millis, Revision},
    token::{Role, SubjectToken},
};

/// What is known of an identifier.
#[derive(Clone, Copy)]
pub struct Said<'a> {
    pub own: SubjectRecords<'a>,
    /// The person's records in the parent of the namespace: only opt-outs hold below.
    pub above: SubjectRecords<'a>,
    /// What lists say of the person, or of somebody whose number has the same end.
    pub told: SubjectRecords<'a>,
    /// When: a consent may have ended by then.
    pub at: Millis,
}

/// What stands under the tokens of one identifier, of each place the newest. Unused where it has one token and nothing is listed: its records are
/// read where they lie.
#[derive(Default)]
pub struct Gathered {
    pub is_used: bool,
    own: Vec<Record>,
    above: Vec<Record>,
    /// What lists say of the person, or of somebody whose number has the same end: only what denies.
    told: Vec<Record>,
}

impl Records {
    /// `parent` is that of the namespace, if the tokens say who the person is there. `lists` are the places of its lists and of its parent's.
    pub fn gather(
        &self,
        namespace: NamespaceId,
        parent: Option<NamespaceId>,
        lists: (&[NamespaceId], &[NamespaceId]),
        tokens: &[SubjectToken],
    ) -> Gathered {
        let mut gathered = Gathered::default();
        if tokens.len() < 2 && lists.0.is_empty() && lists.1.is_empty() {
            return gathered;
        }
        gathered.is_used = true;
        let denies = |it: &&Record| it.refuses();
        for subject in tokens {
            let own = self.get(&Key::new(namespace, subject.token));
            let above = self.above(parent, subject);
            for list in lists.0 {
                let listed = self.get(&Key::new(*list, subject.token));
                take(&mut gathered.told, listed.iter().filter(denies));
            }
            let named_above = parent.and_then(|it| subject.in_parent(it.0));
            for list in named_above.iter().flat_map(|_| lists.1) {
                let token = named_above.as_ref().map_or(subject.token, |it| it.token);
                let listed = self.get(&Key::new(*list, token));
                take(&mut gathered.told, listed.iter().filter(denies));
            }
            if subject.role == Role::End {
                take(&mut gathered.told, own.iter().filter(denies));
                take(&mut gathered.told, above.iter().filter(denies));
            } else {
                take(&mut gathered.own, own.iter());
                take(&mut gathered.above, above.iter());
            }
        }
        gathered
    }

    /// A token's records in the parent of the namespace.
    pub fn above(&self, parent: Option<NamespaceId>, subject: &SubjectToken) -> SubjectRecords<'_> {
        let above = parent.and_then(|it| Some(Key::new(it, subject.in_parent(it.0)?.token)));
        above.map_or_else(SubjectRecords::default, |key| self.get(&key))
    }
}

impl Gathered {
    pub fn said(&self, at: Millis) -> Said<'_> {
        Said {
            own: SubjectRecords::of(&self.own),
            above: SubjectRecords::of(&self.above),
            told: SubjectRecords::of(&self.told),
            at,
        }
    }
}

fn take<'a>(newest: &mut Vec<Record>, records: impl Iterator<Item = &'a Record>) {
    for record in records {
        match newest.iter_mut().find(|it| it.place() == record.place()) {
            Some(found) if weight(found) < weight(record) => *found = *record,
            Some(_) => {}
            None => newest.push(*record),
        }
    }
}

/// Orders what stands in one place under several tokens by when it was last said. What waits to be confirmed is not said yet.
fn weight(record: &Record) -> (bool, Millis, Revision) {
    let said_at = record.said_at().max(record.repeated_at());
    (
        record.mark() != Mark::Unconfirmed,
        said_at,
        record.revision(),
    )
}
