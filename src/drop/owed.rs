//! Which lists the agency waits for answers about, and which answers it has.

use super::history::{History, Kept, What, kept};

impl History {
    /// The answers that the agency has, by their lists and names, the oldest first.
    pub fn sent(&self) -> impl Iterator<Item = (&Kept, &str)> {
        self.0.iter().filter_map(|it| match &it.what {
            What::Sent { file, name } => Some((file, name.as_str())),
            _ => None,
        })
    }

    /// Answers that were written, that the agency has not accepted, and that nobody has withdrawn.
    pub fn unsent(&self, amending: bool) -> Vec<(Kept, String)> {
        let mut unsent: Vec<(Kept, String)> = Vec::new();
        for entry in &self.0 {
            match &entry.what {
                What::Answered { file, name, amends } if *amends == amending => {
                    unsent.retain(|it| it.0 != *file);
                    unsent.push((file.clone(), name.clone()));
                }
                What::Sent { file, name } | What::Withdrawn { file, name } => {
                    unsent.retain(|it| (&it.0, &it.1) != (file, name));
                }
                // The agency gives out new lists only when it has all answers about the last ones.
                What::Downloaded { .. } | What::NothingNew { .. } if !amending => unsent.clear(),
                // The newer copy is answered instead.
                What::Brought { files, .. } if !amending => {
                    unsent.retain(|it| files.iter().all(|new| new.name != it.0.name));
                }
                _ => {}
            }
        }
        unsent
    }

    /// A name for answers about a list: that of the list, unless the agency may have a file of that name.
    pub fn first_name(&self, file: &Kept, others: &[String]) -> String {
        let wanted = file.name.to_string();
        let is_there = self.0.iter().rev().find_map(|it| match &it.what {
            What::Sending { name, .. } | What::Sent { name, .. } if *name == wanted => Some(true),
            What::Rejected { name, .. } if *name == wanted => Some(false),
            _ => None,
        });
        if is_there == Some(true) || others.contains(&wanted) {
            return self.new_name(file, 'r', others);
        }
        wanted
    }

    /// A name for further answers about a list, which no other file has, nor any of these.
    pub fn new_name(&self, file: &Kept, kind: char, others: &[String]) -> String {
        let is_used = |name: &String| {
            let is_answered =
                |it: &What| matches!(it, What::Answered { name: other, .. } if other == name);
            others.contains(name)
                || self.0.iter().any(|it| is_answered(&it.what))
                || self.lists().any(|it| it.name.to_string() == *name)
        };
        let mut names = (1..).map(|number| file.name.with_suffix(&format!("{kind}{number}")));
        names.find(|it| !is_used(it)).unwrap_or_default()
    }

    /// Whether these answers were sent, and nobody knows whether the agency has them.
    pub fn is_unclear(&self, file: &Kept, name: &str) -> bool {
        let ends = self.0.iter().rev().find_map(|it| match &it.what {
            What::Sending { file: of, name: it } if (of, &**it) == (file, name) => Some(true),
            What::Answered {
                file: of, name: it, ..
            }
            | What::Sent { file: of, name: it }
            | What::Rejected { file: of, name: it }
                if (of, &**it) == (file, name) =>
            {
                Some(false)
            }
            _ => None,
        });
        ends.unwrap_or_default()
    }

    /// Whether that is so of any answers about a list that are to be sent.
    pub fn has_unclear(&self, file: &Kept) -> bool {
        let unsent = [self.unsent(false), self.unsent(true)].concat();
        let mut unsent = unsent.iter().filter(|it| it.0 == *file);
        unsent.any(|it| self.is_unclear(&it.0, &it.1))
    }

    /// The lists that the agency waits for answers about. It gives out the next only after these, so they are of the last download.
    pub fn owed(&self) -> Vec<Kept> {
        let owed = self.newest().into_iter().filter(|it| !it.1);
        owed.map(|it| it.0).collect()
    }

    /// The lists of the last download, and whether each was answered since.
    pub fn newest(&self) -> Vec<(Kept, bool)> {
        let mut newest: Vec<(Kept, bool)> = Vec::new();
        for entry in &self.0 {
            let new = kept(&entry.what).filter(|it| it.name.list.is_some());
            let new = new.map(|it| (it, false));
            match &entry.what {
                What::NothingNew { .. } => newest.clear(),
                What::Downloaded { repeated, .. } => {
                    let repeated = repeated.iter().filter(|it| it.name.list.is_some());
                    newest = new.chain(repeated.map(|it| (it.clone(), false))).collect();
                }
                What::Brought { files, .. } => {
                    newest.retain(|it| files.iter().all(|new| new.name != it.0.name));
                    newest.extend(new);
                    let day = newest.iter().map(|it| it.0.name.day()).max();
                    newest.retain(|it| Some(it.0.name.day()) == day);
                }
                What::Sent { file, name } if !self.is_amendment(name) => {
                    let answered = newest.iter_mut().filter(|it| it.0 == *file);
                    answered.for_each(|it| it.1 = true);
                }
                _ => {}
            }
        }
        newest
    }

    fn is_amendment(&self, name: &str) -> bool {
        self.0.iter().any(
            |it| matches!(&it.what, What::Answered { name: it, amends: true, .. } if it == name),
        )
    }
}
