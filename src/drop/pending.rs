//! Journal queries for pending answers and upload state.

use super::history::{History, JournalEvent, StoredList, stored_lists};

impl History {
    /// Returns the list and name of every answer file that the agency accepted, oldest first.
    pub fn sent(&self) -> impl Iterator<Item = (&StoredList, &str)> {
        self.0.iter().filter_map(|entry| match &entry.what {
            JournalEvent::Sent { file, name } => Some((file, name.as_str())),
            _ => None,
        })
    }

    /// Returns the answer files that have been neither accepted nor withdrawn. If `amending` is
    /// set, returns corrections instead of regular answers.
    pub fn unsent(&self, amending: bool) -> Vec<(StoredList, String)> {
        let mut unsent: Vec<(StoredList, String)> = Vec::new();
        for entry in &self.0 {
            match &entry.what {
                JournalEvent::Answered { file, name, amends } if *amends == amending => {
                    unsent.retain(|pending| pending.0 != *file);
                    unsent.push((file.clone(), name.clone()));
                }
                JournalEvent::Sent { file, name } | JournalEvent::Withdrawn { file, name } => {
                    unsent.retain(|pending| (&pending.0, &pending.1) != (file, name));
                }
                // DROP allows a new download only after it has received all answers for the
                // previous lists. After a download, any answer files that are still marked as
                // unsent are therefore obsolete.
                JournalEvent::Downloaded { .. } | JournalEvent::NothingNew { .. } if !amending => {
                    unsent.clear();
                }
                // A newer copy of a list makes the answers for the old copy obsolete.
                JournalEvent::Brought { files, .. } if !amending => {
                    unsent.retain(|pending| files.iter().all(|new| new.name != pending.0.name));
                }
                _ => {}
            }
        }
        unsent
    }

    /// Returns the name for a list's first answer file, which is normally the name of the list
    /// file. Adds a suffix if that name is in `reserved` or may already have been uploaded.
    pub fn first_name(&self, file: &StoredList, reserved: &[String]) -> String {
        let preferred = file.name.to_string();
        let is_uploaded = self.0.iter().rev().find_map(|entry| match &entry.what {
            JournalEvent::Sending { name, .. } | JournalEvent::Sent { name, .. }
                if *name == preferred =>
            {
                Some(true)
            }
            JournalEvent::Rejected { name, .. } if *name == preferred => Some(false),
            _ => None,
        });
        if is_uploaded == Some(true) || reserved.contains(&preferred) {
            return self.new_name(file, 'r', reserved);
        }
        preferred
    }

    /// Returns a unique name for an answer file (the response to a DROP list) by adding a numbered
    /// suffix to the list's name. Skips names that are in `reserved` or already belong to a list or
    /// an earlier answer file.
    pub fn new_name(&self, file: &StoredList, kind: char, reserved: &[String]) -> String {
        let is_used = |name: &String| {
            let is_answered = |event: &JournalEvent| matches!(event, JournalEvent::Answered { name: other, .. } if other == name);
            reserved.contains(name)
                || self.0.iter().any(|entry| is_answered(&entry.what))
                || self.lists().any(|list| list.name.to_string() == *name)
        };
        let mut names = (1..).map(|number| file.name.with_suffix(&format!("{kind}{number}")));
        names.find(|candidate| !is_used(candidate)).unwrap_or_default()
    }

    /// Returns whether an upload of this answer file was started but its outcome is unknown.
    pub fn is_unconfirmed(&self, file: &StoredList, name: &str) -> bool {
        let latest = self.0.iter().rev().find_map(|entry| match &entry.what {
            JournalEvent::Sending { file: entry_file, name: entry_name }
                if (entry_file, &**entry_name) == (file, name) =>
            {
                Some(true)
            }
            JournalEvent::Answered { file: entry_file, name: entry_name, .. }
            | JournalEvent::Sent { file: entry_file, name: entry_name }
            | JournalEvent::Rejected { file: entry_file, name: entry_name }
                if (entry_file, &**entry_name) == (file, name) =>
            {
                Some(false)
            }
            _ => None,
        });
        latest.unwrap_or_default()
    }

    /// Returns whether this list has a pending answer file whose upload was started but has an
    /// unknown outcome.
    pub fn has_unconfirmed(&self, file: &StoredList) -> bool {
        let unsent = [self.unsent(false), self.unsent(true)].concat();
        let mut unsent = unsent.iter().filter(|pending| pending.0 == *file);
        unsent.any(|pending| self.is_unconfirmed(&pending.0, &pending.1))
    }

    /// Returns the lists that still need answers. Only the last download is considered, because
    /// DROP does not provide new lists until the previous ones are answered.
    pub fn unanswered(&self) -> Vec<StoredList> {
        let unanswered = self.newest().into_iter().filter(|list| !list.1);
        unanswered.map(|list| list.0).collect()
    }

    /// Returns the lists from the last download, each with a flag that indicates whether it has
    /// been answered.
    pub fn newest(&self) -> Vec<(StoredList, bool)> {
        let mut newest: Vec<(StoredList, bool)> = Vec::new();
        for entry in &self.0 {
            let new = stored_lists(&entry.what).filter(|list| list.name.list.is_some());
            let new = new.map(|list| (list, false));
            match &entry.what {
                JournalEvent::NothingNew { .. } => newest.clear(),
                JournalEvent::Downloaded { repeated, .. } => {
                    let repeated = repeated.iter().filter(|list| list.name.list.is_some());
                    newest = new.chain(repeated.map(|list| (list.clone(), false))).collect();
                }
                JournalEvent::Brought { files, .. } => {
                    newest.retain(|list| files.iter().all(|new| new.name != list.0.name));
                    newest.extend(new);
                    let day = newest.iter().map(|list| list.0.name.day()).max();
                    newest.retain(|list| Some(list.0.name.day()) == day);
                }
                JournalEvent::Sent { file, name } if !self.is_amendment(name) => {
                    let answered = newest.iter_mut().filter(|list| list.0 == *file);
                    answered.for_each(|list| list.1 = true);
                }
                _ => {}
            }
        }
        newest
    }

    fn is_amendment(&self, name: &str) -> bool {
        self.0.iter().any(
            |entry| matches!(&entry.what, JournalEvent::Answered { name: entry_name, amends: true, .. } if entry_name == name),
        )
    }
}
