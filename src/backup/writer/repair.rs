//! Finds and rewrites the damaged objects of a backup, and deletes obsolete ones.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use refrain_command::CommandError;
use refrain_proof::tiles::is_marker;

use super::BackupWriter;
use crate::{
    journal::JournalWriter,
    manifest::{JOURNAL, STATES, StateInfo, segment},
};

impl BackupWriter<'_> {
    /// Finds missing and damaged objects, so that the next pass rewrites them.
    pub(super) async fn check(&mut self, verify_hashes: bool) -> Result<(), CommandError> {
        // The saved index can be stale, because `--follow` merges and deletes small segments
        // without saving the index. A missing small segment therefore counts as damage only if the
        // index is up to date.
        let current =
            self.attempted.is_some() || self.archive.index.revision == self.backed_up_revision();
        let full = self.journal.closed_revision;
        for (name, object) in self.archive.check(verify_hashes).await? {
            if current
                || name.starts_with(STATES)
                || name.starts_with(JOURNAL) && object.last <= full
            {
                self.damaged.push(name);
            }
        }
        self.needs_base |= self.base.as_ref().is_some_and(|base| !self.has_state(base));
        (self.needs_repair, self.save_index, self.keys.outdated) = (true, true, true);
        Ok(())
    }

    /// Rewrites any full journal segments that are missing, damaged or absent from the index.
    ///
    /// The caller must first verify that the backed-up journal is a prefix of the cluster's
    /// journal. Returns false if the repair has to wait for a new base state.
    pub(super) async fn repair(&mut self, has_new_base: bool) -> Result<bool, CommandError> {
        let full = self.journal.closed_revision;
        let chain = self.archive.chain(JOURNAL, 1);
        if chain.last().map_or(0, |(_, object)| object.last) >= full {
            return Ok(true);
        }
        let mut journal = JournalWriter::default();
        let mut batches = self.client.stored_events(1);
        while journal.revision < full
            && let Some(batch) = batches.next().await
        {
            for event in batch?.events {
                if journal.revision < full {
                    self.needs_base |= is_marker(&event.leaf);
                    if self.needs_base && !has_new_base {
                        return Ok(false);
                    }
                    journal.push(event);
                    if journal.is_full() || journal.revision == full {
                        journal.close(&mut self.archive).await?;
                    }
                }
            }
        }
        if journal.tree.hashes() == self.journal.closed_tree.hashes() {
            return Ok(true);
        }
        // The Merkle hashes do not match, so the rewritten segments contain the wrong events.
        // Remove all journal segments from the index, so that later runs do not treat them as
        // intact.
        self.archive.index.objects.retain(|name, _| !name.starts_with(JOURNAL));
        Err(CommandError::other(
            "cannot repair the backup: the events received from the node do not match the backup's \
             journal",
        )
        .advise("run the backup again with --endpoint set to another node"))
    }

    /// Deletes older state snapshots and any segments that have been merged into others.
    pub(super) async fn sweep(&mut self, state: &StateInfo) -> Result<(), CommandError> {
        let chain = self.archive.chain(JOURNAL, 1);
        if chain.last().is_some_and(|(_, object)| object.last >= self.journal.revision) {
            let names = chain.iter().map(|(first, _)| segment(JOURNAL, *first));
            self.archive.sweep(JOURNAL, &names.collect()).await?;
        }
        self.archive
            .sweep(
                STATES,
                &[state]
                    .into_iter()
                    .chain(&self.base)
                    .flat_map(StateInfo::names)
                    .collect::<BTreeSet<_>>(),
            )
            .await
    }
}
