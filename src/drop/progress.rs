//! How far the lists are imported, told apart by cluster, namespace and purposes.

use sha2::{Digest as _, Sha256};

use super::history::{Entry, History, Kept, What};

/// Names where an import goes and what for, in the journal. It is a digest, since an address may have a password in it.
pub fn into(endpoints: &[String], namespace: Option<&str>, purposes: &[String]) -> String {
    let sorted = |mut all: Vec<&str>| {
        all.sort_unstable();
        all.dedup();
        all.join("\n")
    };
    let namespace = namespace.filter(|it| !it.is_empty()).unwrap_or("default");
    let purposes = purposes.iter().map(String::as_str).collect();
    let all = [
        sorted(endpoints.iter().map(String::as_str).collect()),
        namespace.to_owned(),
        sorted(purposes),
    ];
    let mut digest = hex::encode(Sha256::digest(all.join("\n\n")));
    digest.truncate(16);
    digest
}

impl History {
    /// Where the last import went.
    pub fn last_into<'a>(&'a self) -> &'a str {
        let into = |it: &'a Entry| match &it.what {
            What::Again { into } | What::Taken { into, .. } | What::Imported { into, .. } => {
                Some(into.as_str())
            }
            _ => None,
        };
        self.0.iter().rev().find_map(into).unwrap_or_default()
    }

    /// Since when an import counts that went there: all lists may have been imported once more.
    fn current(&self, there: &str) -> &[Entry] {
        let again = |it: &Entry| matches!(&it.what, What::Again { into } if into == there);
        let from = self.0.iter().rposition(again).unwrap_or_default();
        &self.0[from..]
    }

    pub fn is_imported(&self, file: &Kept, there: &str) -> bool {
        self.current(there).iter().any(|it| {
            matches!(&it.what, What::Imported { file: it, into, .. } if it == file && into == there)
        })
    }

    /// The line up to which a file was taken there.
    pub fn taken(&self, file: &Kept, there: &str) -> u64 {
        let line = |it: &Entry| match &it.what {
            What::Taken {
                file: it,
                line,
                into,
            } if it == file && into == there => Some(*line),
            _ => None,
        };
        let mut lines = self.current(there).iter().rev().filter_map(line);
        lines.next().unwrap_or_default()
    }

    /// Whether importing all lists once more was begun there, and interrupted.
    pub fn is_at_it_again(&self, there: &str) -> bool {
        let last = self.0.iter().rev().find_map(|it| match &it.what {
            What::Again { into } if into == there => Some(true),
            What::AgainDone { into } if into == there => Some(false),
            _ => None,
        });
        last.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_goes_on_only_behind_rows_that_went_to_the_same_place() {
        let name = "0001/20260312_4821_Email.csv";
        let taken = |line: u64, into: &str| {
            format!(
                r#"{{"at":"2026-03-13T00:00:00Z","what":"taken","file":"{name}","line":{line},"into":"{into}"}}"#
            )
        };
        let again = r#"{"at":"2026-03-13T00:00:00Z","what":"again","into":"a"}"#;
        let file = Kept::try_from(name.to_owned()).unwrap();
        let lines = [taken(5, "a"), taken(9, "b"), taken(7, "a")].join("\n");
        // A crash has cut off the last line.
        let cut = format!("{lines}\n{{\"at\":");
        let (history, whole) = History::read(cut.as_bytes()).unwrap();
        assert_eq!(whole, lines.len() + 1);
        let lines_of = |history: &History| ["a", "b", "c"].map(|it| history.taken(&file, it));
        assert_eq!(lines_of(&history), [7, 9, 0]);
        let (history, _) = History::read(format!("{lines}\n{again}").as_bytes()).unwrap();
        assert_eq!(lines_of(&history), [0, 9, 0]);
        assert!(history.is_at_it_again("a") && !history.is_at_it_again("b"));
    }
}
