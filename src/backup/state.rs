//! Writes the cluster state in parts, and verifies it by rebuilding it on a separate thread.

use std::{
    sync::mpsc::{SyncSender, sync_channel},
    thread::{self, JoinHandle},
};

use refrain_command::CommandError;
use refrain_proto::v1::{BackupPart, StateHead};
use refrain_server::StoredState;

use super::{
    archive::Archive,
    manifest::{ObjectInfo, StateInfo, state_part},
};

/// Number of buffered bytes at which a part is written.
const PART_BYTES: usize = 8 << 20;

pub struct StateWriter {
    pub head: StateHead,
    chunks: Vec<Vec<u8>>,
    bytes: usize,
    written: u32,
    /// Thread that rebuilds the state and returns its hash and its number of evidence keys.
    rebuild: JoinHandle<Result<(String, u64), String>>,
    chunk_sender: SyncSender<Vec<u8>>,
}

impl StateWriter {
    pub fn begin(head: StateHead) -> Result<Self, CommandError> {
        let (chunk_sender, chunks) = sync_channel::<Vec<u8>>(4);
        let rebuild = thread::Builder::new().spawn(move || {
            let state = StoredState::read(chunks)?;
            let [hash, ..] = state.ids();
            Ok((hash, state.0.evidence_key_count()))
        })?;
        Ok(Self { head, chunks: Vec::new(), bytes: 0, written: 0, rebuild, chunk_sender })
    }

    pub async fn push(
        &mut self,
        chunk: Vec<u8>,
        archive: &mut Archive,
    ) -> Result<(), CommandError> {
        // If the rebuild thread has stopped, `finish` reports its error.
        let _ = self.chunk_sender.send(chunk.clone());
        self.bytes += chunk.len();
        self.chunks.push(chunk);
        if self.bytes >= PART_BYTES {
            self.write(archive).await?;
        }
        Ok(())
    }

    async fn write(&mut self, archive: &mut Archive) -> Result<(), CommandError> {
        let part = BackupPart { chunks: std::mem::take(&mut self.chunks), ..BackupPart::default() };
        self.bytes = 0;
        let name = state_part(self.head.revision, self.written);
        self.written += 1;
        archive.write(name, &part, ObjectInfo::default()).await
    }

    pub async fn finish(
        mut self,
        archive: &mut Archive,
    ) -> Result<(StateHead, StateInfo), CommandError> {
        self.write(archive).await?;
        drop(self.chunk_sender);
        let rebuild = self.rebuild.join();
        let rebuild = rebuild
            .unwrap_or_else(|_| Err("the thread that rebuilds the state panicked".to_owned()));
        let (hash, evidence) = rebuild.map_err(|error| {
            CommandError::other(format!("cannot verify the state received from the node: {error}"))
        })?;
        if hash != hex::encode(&self.head.hash) {
            return Err(CommandError::other(
                "the state received from the node does not match the hash in the state header",
            ));
        }
        let state = StateInfo { revision: self.head.revision, hash, parts: self.written, evidence };
        Ok((self.head, state))
    }
}
