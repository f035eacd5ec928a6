//! Opening the journal and installing snapshots. All stored data up to the frontier is verified
//! before it is served.

use std::{
    panic,
    sync::{Arc, Mutex, RwLock},
    thread,
};

use super::{
    Journal, JournalError, JournalFrontier, View,
    bundle::BundleDigests,
    checksums::Checksums,
    completion, lock, path,
    ranges::RangeSet,
    recent::RecentBundles,
    tree::{Tree, as_index, bundles_under},
};
use crate::files::Files;

/// Maximum number of verification threads. This may exceed the number of cores, because with a cold
/// page cache the threads mostly wait for I/O (two small files per bundle).
const MAX_THREADS: u64 = 8;

/// Minimum number of bundles that justifies spawning another thread.
const BUNDLES_PER_THREAD: u64 = 64;

impl Journal {
    /// Opens the journal at the latest snapshot's frontier, or at [`JournalFrontier::default`] if
    /// there is no snapshot yet. The caller then replays the Raft log with [`Journal::append`].
    ///
    /// All bundles up to the frontier are read and verified in parallel. A damaged or absent bundle
    /// is an error if the completion file lists it. Otherwise, the bundle is treated as
    /// [missing](Journal::missing_bundles). Files beyond the frontier are ignored here, because
    /// replay will verify or replace them.
    pub fn open(files: Arc<dyn Files>, frontier: &JournalFrontier) -> Result<Self, JournalError> {
        let tree = Tree::new(&frontier.bundle_roots);
        let recorded = load_completion(&*files, frontier)?;
        let known = Checksums::load(&*files);
        let mut found = find_intact_bundles(&*files, frontier, 0, &recorded, &known)?;
        let mut checksums = known.clone();
        for &(bundle, checksum) in &found {
            checksums.set(bundle, checksum);
        }
        if checksums != known {
            checksums.save(&*files);
        }
        found.retain(|&(bundle, _)| !recorded.contains(bundle));
        check_tiles(&*files, &tree, &recorded)?;
        let journal = Self {
            files,
            writing: Mutex::default(),
            replacing: Mutex::default(),
            syncing: Mutex::new(recorded.clone()),
            view: RwLock::new(View {
                hashed: frontier.tail(),
                partial: frontier.partial.clone(),
                tree,
                evidence: frontier.evidence.clone(),
                complete: recorded,
                checksums,
                removals: frontier.removals.clone(),
                durable: (frontier.size(), frontier.removals.clone()),
                unsynced: Vec::new(),
                recent: RecentBundles::default(),
                stopped: None,
                damaged: Vec::new(),
            }),
        };
        journal.adopt(&found)?;
        Ok(journal)
    }

    /// Advances the journal to the frontier of a snapshot received from the leader. Existing
    /// bundles are kept. The other bundles are [missing](Journal::missing_bundles) until they are
    /// [backfilled](Journal::backfill).
    ///
    /// Returns [`JournalError::Rejected`] if the frontier is behind the end of this journal, and
    /// [`JournalError::Diverged`] if this journal is not a prefix of the leader's.
    pub fn install(&self, frontier: &JournalFrontier) -> Result<(), JournalError> {
        let writing = lock(&self.writing);
        let local_bundles = {
            let view = self.view();
            view.check_running()?;
            check_prefix(&view, frontier)?;
            view.tree.bundles()
        };
        let (recorded, known) = Default::default();
        let found = find_intact_bundles(&*self.files, frontier, local_bundles, &recorded, &known)?;
        {
            let mut view = self.view_mut();
            view.tree = Tree::new(&frontier.bundle_roots);
            view.evidence.clone_from(&frontier.evidence);
            view.partial.clone_from(&frontier.partial);
            view.hashed = frontier.tail();
            view.removals = frontier.removals.clone();
            view.durable = (frontier.size(), frontier.removals.clone());
        }
        drop(writing);
        self.adopt(&found)
    }

    /// Durably adds bundles to the completion file, which lists the bundles that this node has
    /// stored. The bundles must already be on disk and verified.
    fn adopt(&self, found: &[(u64, u32)]) -> Result<(), JournalError> {
        if found.is_empty() {
            return Ok(());
        }
        {
            let _writing = lock(&self.writing);
            let mut found = found.iter();
            found.try_for_each(|&(bundle, checksum)| self.mark_complete(bundle, checksum))?;
        }
        self.sync().map(drop)
    }
}

/// Loads the list of stored bundles from the completion file. Bundles that `frontier` does not
/// cover are dropped from the list, because replaying the Raft log may rewrite them.
fn load_completion(
    files: &dyn Files,
    frontier: &JournalFrontier,
) -> Result<RangeSet, JournalError> {
    let loaded = completion::load(files)?;
    // Once a snapshot has been taken, the completion file must exist.
    if loaded.is_none() && frontier.size() > 0 {
        return Err(JournalError::damaged(path::COMPLETION_FILE, "the file is missing"));
    }
    let mut recorded = loaded.clone().unwrap_or_default();
    recorded.truncate(frontier.bundle_roots.len() as u64);
    if loaded.as_ref() != Some(&recorded) {
        completion::save(files, &recorded)?;
    }
    Ok(recorded)
}

/// Verifies all bundles from number `from` onward. Returns the number and checksum of each intact
/// bundle. Fails if a bundle listed in `recorded` is damaged.
fn find_intact_bundles(
    files: &dyn Files,
    frontier: &JournalFrontier,
    from: u64,
    recorded: &RangeSet,
    known: &Checksums,
) -> Result<Vec<(u64, u32)>, JournalError> {
    let end = frontier.bundle_roots.len() as u64;
    let wanted_threads = end.saturating_sub(from) / BUNDLES_PER_THREAD + 1;
    let threads = wanted_threads.min(MAX_THREADS);
    let per_thread = end.saturating_sub(from).div_ceil(threads);
    let check = |thread: u64| {
        let start = from + thread * per_thread;
        check_bundles(files, frontier, start, end.min(start + per_thread), recorded, known)
    };
    if threads == 1 {
        return check(0);
    }
    thread::scope(|scope| {
        let check = &check;
        let workers: Vec<_> =
            (0..threads).map(|thread| scope.spawn(move || check(thread))).collect();
        let mut intact = Vec::new();
        for worker in workers {
            let checked = worker.join();
            intact.extend(checked.unwrap_or_else(|panic| panic::resume_unwind(panic))?);
        }
        Ok(intact)
    })
}

/// Verifies the bundles in `start..end`. Each thread of `find_intact_bundles` runs this function on
/// its own range.
fn check_bundles(
    files: &dyn Files,
    frontier: &JournalFrontier,
    start: u64,
    end: u64,
    recorded: &RangeSet,
    known: &Checksums,
) -> Result<Vec<(u64, u32)>, JournalError> {
    let mut intact = Vec::new();
    let roots = (0..end).zip(&frontier.bundle_roots);
    for (bundle, &root) in roots.skip(as_index(start)) {
        let expected = BundleDigests {
            root,
            evidence: frontier.evidence.get(&bundle).copied(),
            removed: frontier.removals.mask(bundle),
        };
        match expected.check(files, bundle, known) {
            Ok(checksum) => intact.push((bundle, checksum)),
            Err(JournalError::Damaged(_)) if !recorded.contains(bundle) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(intact)
}

/// Verifies the tiles at level 1 and above. A tile is skipped if any bundle beneath it is absent
/// from `recorded`, because the tile may not have been written yet.
fn check_tiles(files: &dyn Files, tree: &Tree, recorded: &RangeSet) -> Result<(), JournalError> {
    for (level, number) in tree.tiles() {
        let (start, end) = bundles_under(level, number);
        if !recorded.contains_range(start, end) {
            continue;
        }
        let path = path::tile(level, number);
        let expected = tree.tile(level, number).unwrap_or_default();
        let reason = match files.read(&path)? {
            Some(tile) if tile == expected.as_flattened() => continue,
            Some(_) => "the file contents do not match the journal's Merkle root",
            None => "the file is missing",
        };
        return Err(JournalError::damaged(path, reason));
    }
    Ok(())
}

/// Checks that the local journal is a prefix of the journal described by `frontier`.
fn check_prefix(view: &View, frontier: &JournalFrontier) -> Result<(), JournalError> {
    const REASON: &str = "the local data does not match the leader's snapshot";
    if frontier.size() < view.size() {
        return Err(JournalError::Rejected(format!(
            "cannot install a snapshot at revision {}: the journal is already at revision {} and \
             cannot be rolled back",
            frontier.size(),
            view.size()
        )));
    }
    let mut roots = view.tree.bundle_roots().iter().zip(&frontier.bundle_roots);
    if let Some(bundle) = roots.position(|(own, theirs)| own != theirs) {
        return Err(JournalError::diverged(path::entries(bundle as u64), REASON));
    }
    let common = ..view.tree.bundles();
    if view.evidence.range(common).ne(frontier.evidence.range(common)) {
        return Err(JournalError::diverged("journal/evidence", REASON));
    }
    // Compare the events in this node's last, partially filled bundle with the snapshot. This is
    // possible only if the snapshot ends in the same bundle, because the snapshot contains only the
    // root hash of each full bundle.
    let same_bundle = view.tree.bundles() == frontier.bundle_roots.len() as u64;
    let mut pairs = view.partial.iter().zip(&frontier.partial);
    let has_same_evidence = pairs.all(|(own, theirs)| own.evidence == theirs.evidence);
    if same_bundle && !(frontier.tail().starts_with(&view.tail()) && has_same_evidence) {
        let reason = "the most recent local events do not match the leader's snapshot";
        return Err(JournalError::diverged("journal", reason));
    }
    Ok(())
}
