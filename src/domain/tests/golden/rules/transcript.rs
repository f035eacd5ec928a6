//! Compares a run with its golden file, one checkpoint at a time.
//!
//! A line has the number of commands so far, a digest for each of [`COLUMNS`] since the previous
//! line, and one byte per command that locates the first different command, reply or event.

use std::path::PathBuf;
use std::{env, fs, io, mem};

use sha2::{Digest as _, Sha256};

use crate::*;

const COLUMNS: [&str; 6] = ["commands", "replies", "events", "decisions", "state hash", "snapshot"];
const COMMANDS_PER_LINE: usize = 20;

pub struct Transcript {
    path: PathBuf,
    lines: Vec<String>,
    checkpoints: usize,
    commands: usize,
    digests: [Sha256; COLUMNS.len()],
    /// The commands since the last checkpoint, each with its byte of the line and its reply.
    unchecked: Vec<(u8, Command, Reply)>,
}

fn may_append() -> bool {
    env::var_os("REFRAIN_WRITE_GOLDEN").is_some()
}

impl Transcript {
    pub fn open(name: &str) -> Self {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join(format!("../../tests/golden/domain/rules/{name}.txt"));
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text.unwrap(),
        };
        Self {
            path,
            lines: text.lines().map(str::to_owned).collect(),
            checkpoints: 0,
            commands: 0,
            digests: Default::default(),
            unchecked: Vec::new(),
        }
    }

    fn add(&mut self, column: &str, bytes: &[u8]) {
        let digest = &mut self.digests[COLUMNS.iter().position(|name| *name == column).unwrap()];
        digest.update((bytes.len() as u64).to_be_bytes());
        digest.update(bytes);
    }

    pub fn command(&mut self, command: Command, applied: &Applied) {
        let (encoded, reply) = (command.encode(), reply_bytes(applied.reply.clone()));
        let mut events = Vec::new();
        for (event, evidence) in &applied.events {
            events.extend_from_slice(&event.encode());
            events.push(evidence.is_some().into());
        }
        self.add("commands", &encoded);
        self.add("replies", &reply);
        self.add("events", &events);
        let byte = Sha256::digest([&encoded[..], &reply, &events].concat())[0];
        self.unchecked.push((byte, command, applied.reply.clone()));
    }

    pub fn decisions(&mut self, verdicts: &[Result<Verdict, Rejection>]) {
        for verdict in verdicts {
            match verdict {
                Ok(verdict) => self.add("decisions", &verdict_bytes(verdict)),
                Err(rejection) => self.add("decisions", rejection.reason().as_bytes()),
            }
        }
    }

    /// Adds a snapshot, which also covers the tables that the state hash excludes.
    pub fn snapshot(&mut self, state: &State) {
        state.chunks().for_each(|chunk| self.add("snapshot", &chunk));
    }

    pub fn is_checkpoint_due(&self) -> bool {
        self.unchecked.len() == COMMANDS_PER_LINE
    }

    /// Compares the next line. `REFRAIN_WRITE_GOLDEN` adds missing lines, but never replaces one.
    pub fn checkpoint(&mut self, state: &State) {
        self.add("state hash", &state.hash());
        let digests =
            mem::take(&mut self.digests).map(|digest| hex::encode(&digest.finalize()[..4]));
        let bytes: Vec<u8> = self.unchecked.iter().map(|(byte, ..)| *byte).collect();
        let commands = self.commands + bytes.len();
        let line = format!("{commands:05} {} {}", digests.join(" "), hex::encode(bytes));
        let (line, path) = (line.trim_end(), self.path.display());
        match self.lines.get(self.checkpoints) {
            Some(golden) => assert!(
                golden == line,
                "{path}:{}: level {} has changed; guard the change with a new feature level\n\
                 expected: {golden}\n  actual: {line}\n{}",
                self.checkpoints + 1,
                state.feature_level(),
                self.differences(golden, &digests),
            ),
            None if may_append() => self.lines.push(line.to_owned()),
            None => panic!(
                "{path} is missing or incomplete; run `REFRAIN_WRITE_GOLDEN=1 cargo test -p \
                 refrain-domain golden::rules -- --ignored`"
            ),
        }
        (self.checkpoints, self.commands) = (self.checkpoints + 1, commands);
        self.unchecked.clear();
    }

    fn differences(&self, golden: &str, digests: &[String]) -> String {
        let mut fields = golden.split(' ').skip(1);
        let columns = COLUMNS.iter().zip(digests);
        let columns = columns.filter(|(_, digest)| fields.next() != Some(digest.as_str()));
        let columns = columns.map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let mut bytes = hex::decode(fields.next().unwrap_or("")).unwrap().into_iter();
        let mut commands = (self.commands + 1..).zip(&self.unchecked);
        match commands.find(|(_, (byte, ..))| bytes.next() != Some(*byte)) {
            Some((number, (_, command, reply))) => {
                format!("different: {columns}\nfirst at command {number}: {command:?}\n{reply:?}")
            }
            None => format!("different: {columns}"),
        }
    }

    /// Asserts that the run reached the end of the golden file, and saves any new lines.
    pub fn finish(self) {
        let path = self.path.display();
        assert_eq!(self.checkpoints, self.lines.len(), "the script is shorter than {path}");
        if may_append() {
            fs::write(&self.path, self.lines.join("\n") + "\n").unwrap();
        }
    }
}

/// Encodes a reply without the messages of its rejections, whose wording may change.
fn reply_bytes(mut reply: Reply) -> bytes::Bytes {
    let rejections = match &mut reply {
        Err(refusal) | Ok(CommandOutcome::OptOuts { refusal, .. }) => vec![refusal],
        Ok(CommandOutcome::Import { refusals, .. }) => {
            refusals.iter_mut().map(|(_, rejection)| rejection).collect()
        }
        Ok(_) => Vec::new(),
    };
    for rejection in rejections {
        *rejection = Rejection::relayed(rejection.reason(), String::new(), rejection.kind());
    }
    encode_reply(&reply)
}

fn verdict_bytes(verdict: &Verdict) -> Vec<u8> {
    let reason = match verdict.reason {
        Reason::OptedOut => 1,
        Reason::DefaultDeny => 2,
        Reason::OptedIn => 3,
        Reason::DefaultAllow => 4,
        Reason::Essential => 5,
        Reason::Overridden => 6,
        Reason::Unconfirmed => 7,
        Reason::ConsentEnded => 8,
        Reason::Bounced => 9,
    };
    let id = |id: Option<EventId>| id.map_or([0; 16], |id| id.0.into_bytes());
    let parts: [&[u8]; 7] = [
        &[u8::from(verdict.decision == Decision::Allow), reason],
        &id(verdict.event_id),
        &id(verdict.override_id),
        &verdict.revision.to_be_bytes(),
        &verdict.evaluated_at.0.to_be_bytes(),
        &verdict.holds_until.map_or(0, |at| at.0).to_be_bytes(),
        verdict.refused_part.as_ref().map_or("", PurposeName::as_str).as_bytes(),
    ];
    parts.concat()
}
