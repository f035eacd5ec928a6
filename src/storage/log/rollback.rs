//! Detects at startup that some of the log's files were replaced with older copies.
//!
//! Each check compares the log with a fact that was recorded in another file only after it had
//! become durable. A power failure can lose such a record, but cannot make it false.
//!
//! | Older file | Revealed by |
//! | --- | --- |
//! | `log/` | The last entry in `log.mark` |
//! | `log.ring` | The ring's position at the last flush, in both `log.mark` and `log/` |
//! | `log.mark` | Later batches in the ring |
//! | Any combination of these | The last committed entry in `log.committed` |

use std::path::Path;

use super::committed::COMMITTED_FILE;
use super::database::Database;
use super::mark::{MARK_FILE, Mark};
use super::ring::{RING_FILE, Ring};
use super::view::View;
use super::{LOG_DIR, Position};
use crate::open_error::OpenError;

/// Compares the ring with the high-water mark. `replayed_to` is the position at which the replay
/// ended, or `None` if the mark does not refer to a ring.
pub(super) fn check_ring_and_mark(
    dir: &Path,
    replayed_to: Option<u64>,
    mark: &Mark,
) -> Result<(), OpenError> {
    let Some((end, start)) = replayed_to.zip(mark.ring_start) else {
        let was_written = Ring::was_written(dir).map_err(|error| OpenError::io(RING_FILE, error));
        return ensure(!was_written?, MARK_FILE, RING_FILE);
    };
    ensure(end >= start + u64::from(mark.ring_blocks), RING_FILE, MARK_FILE)
}

/// Compares the ring with sled. This reveals a ring that was replaced together with the mark.
pub(super) fn check_ring_and_database(
    replayed_to: Option<u64>,
    database: &Database,
) -> Result<(), OpenError> {
    let head = database.ring_head().map_err(|error| OpenError::io(LOG_DIR, error))?;
    let outdated = replayed_to.map_or(MARK_FILE, |_| RING_FILE);
    ensure(replayed_to >= head, outdated, LOG_DIR)
}

/// Requires the recovered log to contain `last`, an entry that was committed and durable.
pub(super) fn check_committed(view: &View, last: Option<Position>) -> Result<(), OpenError> {
    let Some((term, index)) = last else {
        return Ok(());
    };
    if index < view.next() && view.term_at(index).is_none_or(|found| found >= term) {
        return Ok(());
    }
    let reason = format!(
        "{COMMITTED_FILE} records that entry {index} was synced and committed, but the entry is \
         missing; {RING_FILE} or {LOG_DIR}/ has lost writes or was replaced with an older copy"
    );
    Err(OpenError::damaged(LOG_DIR, reason))
}

fn ensure(is_current: bool, file: &str, witness: &str) -> Result<(), OpenError> {
    if is_current {
        return Ok(());
    }
    let reason = format!(
        "the file is older than `{witness}`; it has lost writes or was replaced with an older copy"
    );
    Err(OpenError::damaged(file, reason))
}
