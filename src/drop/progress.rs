//! Import progress, tracked separately for each combination of cluster, namespace and purposes.

use sha2::{Digest as _, Sha256};

use super::history::{History, JournalEntry, JournalEvent, StoredList};

/// Returns the key that identifies an import destination in the DROP journal. The key is a hash
/// because an endpoint URL may contain a password.
pub fn destination_key(
    endpoints: &[String],
    namespace: Option<&str>,
    purposes: &[String],
) -> String {
    let sorted = |mut all: Vec<&str>| {
        all.sort_unstable();
        all.dedup();
        all.join("\n")
    };
    let namespace = namespace.filter(|name| !name.is_empty()).unwrap_or("default");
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
    /// Returns the destination key of the most recent import.
    pub fn last_destination<'a>(&'a self) -> &'a str {
        let into = |entry: &'a JournalEntry| match &entry.what {
            JournalEvent::Again { into }
            | JournalEvent::Taken { into, .. }
            | JournalEvent::Imported { into, .. } => Some(into.as_str()),
            _ => None,
        };
        self.0.iter().rev().find_map(into).unwrap_or_default()
    }

    /// Returns the journal entries written since the start of the last re-import into
    /// `destination`. Returns all entries if there has been no re-import.
    fn current_entries(&self, destination: &str) -> &[JournalEntry] {
        let again = |entry: &JournalEntry| matches!(&entry.what, JournalEvent::Again { into } if into == destination);
        let from = self.0.iter().rposition(again).unwrap_or_default();
        &self.0[from..]
    }

    pub fn is_imported(&self, file: &StoredList, destination: &str) -> bool {
        self.current_entries(destination).iter().any(|entry| {
            matches!(
                &entry.what,
                JournalEvent::Imported { file: entry_file, into, .. }
                    if entry_file == file && into == destination
            )
        })
    }

    /// Returns the line number of the last checkpoint in the import of `file` into `destination`,
    /// or 0 if there is no checkpoint.
    pub fn checkpoint(&self, file: &StoredList, destination: &str) -> u64 {
        let line = |entry: &JournalEntry| match &entry.what {
            JournalEvent::Taken { file: entry_file, line, into }
                if entry_file == file && into == destination =>
            {
                Some(*line)
            }
            _ => None,
        };
        let mut lines = self.current_entries(destination).iter().rev().filter_map(line);
        lines.next().unwrap_or_default()
    }

    /// Returns whether a re-import into `destination` was started but not finished.
    pub fn is_reimporting(&self, destination: &str) -> bool {
        let last = self.0.iter().rev().find_map(|entry| match &entry.what {
            JournalEvent::Again { into } if into == destination => Some(true),
            JournalEvent::AgainDone { into } if into == destination => Some(false),
            _ => None,
        });
        last.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_checkpoints_are_tracked_per_destination() {
        let name = "0001/20260312_4821_Email.csv";
        let checkpoint = |line: u64, into: &str| {
            format!(
                r#"{{"at":"2026-03-13T00:00:00Z","what":"taken","file":"{name}","line":{line},"into":"{into}"}}"#
            )
        };
        let again = r#"{"at":"2026-03-13T00:00:00Z","what":"again","into":"a"}"#;
        let file = StoredList::try_from(name.to_owned()).unwrap();
        let lines = [checkpoint(5, "a"), checkpoint(9, "b"), checkpoint(7, "a")].join("\n");
        // Simulate a crash that truncated the last line.
        let truncated = format!("{lines}\n{{\"at\":");
        let (history, valid_len) = History::read(truncated.as_bytes()).unwrap();
        assert_eq!(valid_len, lines.len() + 1);
        let lines_of = |history: &History| {
            ["a", "b", "c"].map(|destination| history.checkpoint(&file, destination))
        };
        assert_eq!(lines_of(&history), [7, 9, 0]);
        let (history, _) = History::read(format!("{lines}\n{again}").as_bytes()).unwrap();
        assert_eq!(lines_of(&history), [0, 9, 0]);
        assert!(history.is_reimporting("a") && !history.is_reimporting("b"));
    }
}
