//! The starts of this node, and what it has heard of the others': a small file, replaced whole and synced.
//!
//! An older copy of a data folder, put back, lacks the latest starts of its node. The other nodes have heard of those.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use super::envelope::Envelope;
use super::files::Files;
use super::refused::Refused;

pub const STARTS_FILE: &str = "starts";
/// The body is [`Starts`] in postcard.
const ENVELOPE: Envelope = Envelope {
    kind: b"RFST",
    format: 1,
};
/// How many of its own starts a node keeps: what others have heard of may be that many starts old.
const OWN_STARTS: usize = 256;

/// One start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Start {
    /// Counted from 1.
    pub number: u64,
    /// Random, so that two starts with one number differ: one of a folder, one of an older copy of it.
    pub mark: u64,
}

/// What was heard of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Heard {
    /// Its latest start.
    pub start: Start,
    /// The last log index that it had applied and made durable: its log reaches there for ever.
    pub applied: u64,
}

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Starts {
    /// This node's own, the latest last.
    pub own: Vec<Start>,
    /// The other nodes', by node id.
    pub others: BTreeMap<u64, Heard>,
    /// Whether this node has less of the log than it acknowledged, and has not got it back yet.
    pub lost: bool,
    /// The number of the start with which the operator accepted such a loss, 0 for none: what was heard before counts no more.
    pub accepted: u64,
}

impl Starts {
    /// Empty if there is no file. A damaged one may have said that part of the log was lost, so that is assumed.
    pub fn load(files: &dyn Files) -> Result<Self, Refused> {
        let read = ENVELOPE.load(files, STARTS_FILE).and_then(|body| {
            body.map_or_else(|| Ok(Self::default()), |body| postcard::from_bytes(&body))
                .map_err(|_| Refused::damaged(STARTS_FILE, "its content is inconsistent"))
        });
        if let Err(refused) = &read
            && let Some(what) = refused.damage()
        {
            let file = STARTS_FILE;
            tracing::error!(
                file,
                what,
                "the file is damaged: this node cannot tell what it has acknowledged"
            );
            return Ok(Self {
                lost: true,
                ..Self::default()
            });
        }
        read
    }

    /// Durable when it returns.
    pub fn save(&self, files: &dyn Files) -> io::Result<()> {
        let body = postcard::to_stdvec(self).map_err(io::Error::other)?;
        ENVELOPE.save(files, STARTS_FILE, &body)
    }

    /// This node's latest start.
    pub fn latest(&self) -> Start {
        self.own.last().copied().unwrap_or_default()
    }

    /// Adds a start after all that are known.
    pub fn begin(&mut self, mark: u64) {
        let number = self.latest().number + 1;
        self.own.push(Start { number, mark });
        let many = self.own.len().saturating_sub(OWN_STARTS);
        self.own.drain(..many);
    }

    /// Whether a start that another node has heard of was one of this folder, as far as that is still known.
    pub fn knows(&self, heard: Start) -> bool {
        let first = self.own.first().map_or(0, |start| start.number);
        heard.number < first || self.own.contains(&heard)
    }

    /// Takes a start of another copy of this folder for one of its own, so that the next start comes after it.
    pub fn adopt(&mut self, heard: Start) {
        self.own.push(heard);
        self.own.sort_by_key(|start| start.number);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{memory::MemoryFiles, refused::Cause};

    fn some() -> Starts {
        let mut starts = Starts::default();
        starts.begin(0x0a);
        starts.begin(0x0b);
        let heard = Heard {
            start: Start {
                number: 7,
                mark: 0x0c,
            },
            applied: 300,
        };
        starts.others.insert(0xff, heard);
        starts
    }

    #[test]
    fn the_file_comes_back_and_damage_counts_as_a_loss() {
        let files = MemoryFiles::new();
        assert_eq!(Starts::load(&files).unwrap(), Starts::default());
        some().save(&files).unwrap();
        assert_eq!(Starts::load(&files).unwrap(), some());
        let whole = files.read(Path::new(STARTS_FILE)).unwrap().unwrap();
        for place in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[place] ^= 1;
            files.write(Path::new(STARTS_FILE), &damaged).unwrap();
            assert!(Starts::load(&files).unwrap().lost, "byte {place}");
        }
        let later = Envelope {
            format: 2,
            ..ENVELOPE
        };
        let later = later.wrap(&[]);
        files.write(Path::new(STARTS_FILE), &later).unwrap();
        let refused = Starts::load(&files).unwrap_err();
        assert!(matches!(refused.cause(), Cause::LaterFormat(2)));
    }

    #[test]
    fn a_start_of_another_copy_is_told_from_ones_own() {
        let mut starts = some();
        assert!(starts.knows(Start::default()) && starts.knows(starts.latest()));
        let other = Start {
            number: 2,
            mark: 0x0d,
        };
        assert!(!starts.knows(other));
        starts.adopt(other);
        starts.begin(0x0e);
        assert!(starts.knows(other) && starts.latest().number == 3);
    }

    #[test]
    fn old_starts_are_forgotten_and_not_suspected() {
        let mut starts = Starts::default();
        (0..1_000).for_each(|mark| starts.begin(mark));
        assert_eq!(starts.own.len(), OWN_STARTS);
        let old = Start {
            number: 5,
            mark: 99,
        };
        assert!(starts.knows(old));
        assert!(!starts.knows(Start {
            number: 999,
            mark: 99
        }));
    }

    /// The bytes on disk are for ever: a change here must come with a new format.
    #[test]
    fn the_encoding_is_golden() {
        let files = MemoryFiles::new();
        some().save(&files).unwrap();
        let bytes = files.read(Path::new(STARTS_FILE)).unwrap().unwrap();
        assert_eq!(hex::encode(&bytes[..bytes.len() - 4]), GOLDEN);
    }

    const GOLDEN: &str = "52465354000102010a020b01ff01070cac020000";
}
