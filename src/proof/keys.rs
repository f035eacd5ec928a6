//! Trusted verifier keys with their retirement revisions, and the text format of the key list that
//! nodes publish.

use refrain_base::limits;

use super::note::{NoteInvalid, VerifierKey};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownKey {
    pub key: VerifierKey,
    /// Revision of the event that retired the key, or `None` if the key is active. The key is not
    /// valid for checkpoints that include this event.
    pub retired_at: Option<u64>,
}

impl From<VerifierKey> for KnownKey {
    fn from(key: VerifierKey) -> Self {
        Self { key, retired_at: None }
    }
}

impl KnownKey {
    /// Formats an entry of the key list as two lines: a comment, followed by the key. The comment
    /// contains the node ID and the revisions at which the key was added and retired. Pass 0 as
    /// `retired_at` for an active key.
    pub fn lines(key: &str, node_id: &str, added_at: u64, retired_at: u64) -> String {
        let retired = match retired_at {
            0 => String::new(),
            at => format!("{RETIRED}{at}"),
        };
        format!("{NODE}{node_id}{ADDED}{added_at}{retired}\n{key}\n")
    }
}

const NODE: &str = "# node ";
const ADDED: &str = ", added at revision ";
const RETIRED: &str = ", retired at ";

/// Parses the `# node ...` comment that precedes a key and returns the key's retirement revision,
/// if any. Returns `None` for any other comment.
fn parse_node_comment(line: &str) -> Option<Result<Option<u64>, NoteInvalid>> {
    let rest = line.strip_prefix(NODE)?;
    let (node, _) = rest.split_once(',')?;
    let id = node.len() == 16 && node.bytes().all(|byte| byte.is_ascii_hexdigit());
    id.then(|| {
        let fields = rest[node.len()..].strip_prefix(ADDED).ok_or(NoteInvalid::RemarkMalformed)?;
        let (added, retired) = match fields.split_once(RETIRED) {
            Some((added, retired)) => (added, Some(retired)),
            None => (fields, None),
        };
        let added = parse_revision(added)?;
        let retired = retired.map(parse_revision).transpose()?;
        match retired {
            Some(at) if at <= added => Err(NoteInvalid::RemarkMalformed),
            at => Ok(at),
        }
    })
}

/// Parses a nonzero revision in canonical decimal form.
fn parse_revision(text: &str) -> Result<u64, NoteInvalid> {
    let parsed = text.parse::<u64>().ok();
    parsed
        .filter(|parsed| *parsed > 0 && parsed.to_string() == text)
        .ok_or(NoteInvalid::RemarkMalformed)
}

/// The set of keys that a verifier trusts, usually those of one cluster's nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifierKeys(Vec<KnownKey>);

impl VerifierKeys {
    /// Creates a set from `keys`, merging duplicates.
    ///
    /// Duplicates can disagree about whether a key is retired, because some may come from an older
    /// key list. The earliest retirement revision wins.
    pub fn new<K: Into<KnownKey>>(keys: impl IntoIterator<Item = K>) -> Self {
        let mut known: Vec<KnownKey> = Vec::new();
        for next in keys.into_iter().map(Into::into) {
            match known.iter_mut().find(|entry| entry.key == next.key) {
                Some(existing) => {
                    let both = [existing.retired_at, next.retired_at];
                    existing.retired_at = both.into_iter().flatten().min();
                }
                None => known.push(next),
            }
        }
        Self(known)
    }

    /// Parses a list of up to 1,024 keys, one per line.
    ///
    /// A `# node ...` comment specifies whether and when the next key was retired. Other comments
    /// and blank lines are ignored. Errors include the 1-based line number.
    pub fn read(text: &str) -> Result<Self, (usize, NoteInvalid)> {
        let mut keys = Vec::new();
        let mut retired_at = None;
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                if let Some(retirement) = parse_node_comment(line) {
                    retired_at = retirement.map_err(|error| (number, error))?;
                }
                continue;
            }
            if keys.len() >= limits::MAX_JOURNAL_KEYS {
                return Err((number, NoteInvalid::KeyMalformed));
            }
            let key = line.parse().map_err(|error| (number, error))?;
            let retired_at = retired_at.take();
            keys.push(KnownKey { key, retired_at });
        }
        Ok(Self::new(keys))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &VerifierKey> {
        self.0.iter().map(|known| &known.key)
    }

    /// Returns the keys along with their retirement revisions.
    pub fn known(&self) -> impl Iterator<Item = &KnownKey> {
        self.0.iter()
    }

    pub(super) fn retired_at(&self, key: &VerifierKey) -> Option<u64> {
        let known = self.0.iter().find(|known| known.key == *key)?;
        known.retired_at
    }
}

#[cfg(test)]
mod tests {
    use super::super::JournalSigner;
    use super::*;

    fn key(byte: u8) -> VerifierKey {
        JournalSigner::new("refrain/ab", &[byte; 32]).verifier_key()
    }

    #[test]
    fn key_list_has_one_key_per_line() {
        let (first, second) = (key(1), key(2));
        let text = format!("# of the shop's cluster\n{first}\n\n  {second}  \n{first}\n");
        let keys = VerifierKeys::read(&text).unwrap();
        assert!(keys.iter().eq([&first, &second]));
        let invalid = VerifierKeys::read(&format!("{first}\nnonsense\n"));
        assert_eq!(invalid, Err((2, NoteInvalid::KeyMalformed)));
        assert!(VerifierKeys::read("").unwrap().is_empty());
    }

    #[test]
    fn node_comment_records_key_retirement() {
        let node = "00000000000000ab";
        let lines = |byte, retired_at| KnownKey::lines(&key(byte).to_string(), node, 3, retired_at);
        let text = format!("# node in the cellar\n{}{}{}\n", lines(1, 0), lines(2, 12_345), key(3));
        let keys = VerifierKeys::read(&text).unwrap();
        let retired: Vec<_> = keys.known().map(|known| known.retired_at).collect();
        assert_eq!(retired, [None, Some(12_345), None]);
        // The key is treated as retired regardless of the order in which the old and new lists are
        // concatenated.
        for both in [text.replace(", retired at 12345", "") + &text, text.clone() + &lines(2, 0)] {
            assert_eq!(VerifierKeys::read(&both), Ok(keys.clone()));
        }
        // A `# node` comment still applies to its key if blank lines or other comments separate
        // them.
        let apart = text.replace("12345\n", "12345\n\n# a remark\n");
        assert_eq!(VerifierKeys::read(&apart), Ok(keys));
    }

    #[test]
    fn malformed_node_comment_is_rejected() {
        let node = "# node 00000000000000ab";
        for suffix in [
            ",",
            ", and its key",
            ", added at revision ",
            ", added at revision 0",
            ", added at revision 03",
            ", added at revision 3, ",
            ", added at revision 3, retired at",
            ", added at revision 3, retired at ",
            ", added at revision 3, retired at 0",
            ", added at revision 3, retired at 3",
            ", added at revision 3, retired at 1,234",
            ", added at revision 3, retired at 12 or so",
            ", added at revision 3, retired at 18446744073709551616",
            ", retired at 7",
        ] {
            let result = VerifierKeys::read(&format!("\n{node}{suffix}\n{}\n", key(1)));
            assert_eq!(result, Err((2, NoteInvalid::RemarkMalformed)), "{suffix}");
        }
    }
}
