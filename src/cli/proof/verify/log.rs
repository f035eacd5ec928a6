//! Verifies that a journal is an append-only extension of an earlier checkpoint.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::Path,
};

use refrain_base::atomic_file;
use refrain_base::limits;
use refrain_cli_client::{
    ClientArgs, CommandError, CommandResult, Good, Output, exit, group_digits, pluralize,
};
use refrain_domain::{Detail, Event};
use refrain_proof::{
    Checkpoint, VerifierKey, VerifierKeys,
    growing::{Growing, Tile},
    merkle::Hash,
    path::{Resource, WIDTH},
    tiles,
    tree::{consistency, extends, parts, range_root},
};
use serde_json::json;

use super::{VerifyArgs, fetch::TileClient};

/// Maximum size of an entry bundle: 256 entries of the maximum size, each with a two-byte length
/// prefix.
const MAX_BUNDLE_BYTES: usize = 256 * (limits::MAX_LEAF_BYTES + 2);

pub async fn verify(
    args: &VerifyArgs,
    url: &str,
    keys: &VerifierKeys,
    client: &ClientArgs,
    output: &Output,
) -> CommandResult {
    let log = TileClient::new(url, client)?;
    let since = args.since.as_deref().map(|path| read_checkpoint(path, keys)).transpose()?;
    let (signed, newer, key) = fetch_checkpoint(&log, keys).await?;
    if let Some(older) = &since {
        verify_consistency(&log, older, &newer).await?;
    }
    let removed = if args.all { Some(verify_entries(&log, &newer, keys).await?) } else { None };
    if let Some(path) = &args.save {
        save(path, &signed)?;
    }
    show(&newer, since.as_ref(), &key, removed, output)
}

/// Returns the log's current checkpoint, both signed and parsed, and the key that signed it.
async fn fetch_checkpoint(
    log: &TileClient,
    keys: &VerifierKeys,
) -> Result<(String, Checkpoint, VerifierKey), CommandError> {
    let signed = String::from_utf8(log.checkpoint().await?)
        .map_err(|_| CommandError::other("the checkpoint is not valid UTF-8"))?;
    let (checkpoint, key) = Checkpoint::verify(&signed, keys).map_err(|error| {
        let host = &log.server.host;
        super::unverified(format!("the checkpoint from {host}"), error)
    })?;
    Ok((signed, checkpoint, key))
}

fn read_checkpoint(path: &Path, keys: &VerifierKeys) -> Result<Checkpoint, CommandError> {
    let text = std::fs::read_to_string(path).map_err(CommandError::file("read", path))?;
    let (checkpoint, _) = Checkpoint::verify(&text, keys)
        .map_err(|error| super::unverified(path.display(), error))?;
    Ok(checkpoint)
}

/// Saves the checkpoint atomically, so that a failed write cannot corrupt the previous one.
fn save(path: &Path, signed: &str) -> Result<(), CommandError> {
    let saved = if path.starts_with("/dev/stdout") {
        atomic_file::overwrite(path, signed)
    } else {
        atomic_file::replace(path, signed.as_bytes())
    };
    saved
        .map_err(CommandError::file("write", path))
        .map_err(|failure| failure.with_status(exit::FAILED))
}

/// Builds a Merkle consistency proof from the log's tiles, and verifies that `newer` extends
/// `older`.
async fn verify_consistency(
    log: &TileClient,
    older: &Checkpoint,
    newer: &Checkpoint,
) -> Result<(), CommandError> {
    if older.origin != newer.origin {
        return Err(CommandError::other(format!(
            "the checkpoints are from different clusters: the journal's origin is {}, but the \
             --since checkpoint's origin is {}",
            newer.origin, older.origin
        )));
    }
    if newer.size < older.size {
        return Err(CommandError::unavailable(format!(
            "the journal has {} events, but the checkpoint passed to --since has {}: either this \
             node is lagging or events were removed",
            group_digits(newer.size),
            group_digits(older.size)
        ))
        .advise(
            "retry, or try another node; if the problem persists, keep both checkpoints as \
             evidence",
        ));
    }
    let mut fetched: BTreeMap<Resource, Vec<Hash>> = BTreeMap::new();
    let mut proof = Vec::new();
    for range in consistency(older.size, newer.size) {
        let mut hashes = Vec::new();
        for part in parts(&range) {
            let tile = match fetched.entry(part.tile(newer.size)) {
                Entry::Occupied(cached) => cached.into_mut(),
                Entry::Vacant(slot) => {
                    let tile = fetch_tile(log, slot.key()).await?;
                    slot.insert(tile)
                }
            };
            hashes.push(tile.get(part.within()).unwrap_or_default().to_vec());
        }
        proof.push(range_root(hashes.iter().map(Vec::as_slice)));
    }
    let (before, after) = ((older.size, &older.root), (newer.size, &newer.root));
    if extends(before, after, &proof) {
        return Ok(());
    }
    Err(tampered(&format!(
        "the current journal ({} events) is not an append-only extension of the --since checkpoint \
         ({} events)",
        group_digits(newer.size),
        group_digits(older.size)
    )))
}

async fn fetch_tile(log: &TileClient, tile: &Resource) -> Result<Vec<Hash>, CommandError> {
    let path = tile.path();
    let bytes = log.get(&path, usize::from(tile.width) * 32).await?;
    tiles::hashes(&bytes, tile.width).ok_or_else(|| {
        CommandError::other(format!(
            "{path} is not a valid Merkle tree tile: expected {} hashes",
            tile.width
        ))
    })
}

/// Downloads every event and tile, and verifies that they match the root in `checkpoint`.
/// Returns the number of removed events.
async fn verify_entries(
    log: &TileClient,
    checkpoint: &Checkpoint,
    keys: &VerifierKeys,
) -> Result<u64, CommandError> {
    let (mut tree, mut removals) = (Growing::default(), RemovalCheck::default());
    extend(log, checkpoint, &mut tree, &mut removals).await?;
    let removed = removals.removed;
    // The authorization of a removal that happened during the download follows the checkpoint.
    if !removals.unauthorized.is_empty() {
        let (_, later, _) = fetch_checkpoint(log, keys).await?;
        if later.size > checkpoint.size {
            extend(log, &later, &mut tree, &mut removals).await?;
        }
    }
    if let Some(revision) = removals.unauthorized.range(..=checkpoint.size).next() {
        let detail = format!("the event at revision {revision} was removed without authorization");
        return Err(tampered(&detail));
    }
    Ok(removed)
}

/// Adds the events up to `checkpoint` that `tree` lacks, and verifies its tiles and its root.
async fn extend(
    log: &TileClient,
    checkpoint: &Checkpoint,
    tree: &mut Growing,
    removals: &mut RemovalCheck,
) -> Result<(), CommandError> {
    let known = removals.revision;
    for number in known / WIDTH..checkpoint.size.div_ceil(WIDTH) {
        let width = (checkpoint.size - number * WIDTH).min(WIDTH);
        let width = u16::try_from(width).unwrap_or(256);
        let bundle = Resource { level: None, number, width };
        let path = bundle.path();
        let bytes = log.bundle(&path, MAX_BUNDLE_BYTES).await?;
        let entries = tiles::entries(&bytes, width)
            .ok_or_else(|| tampered(&format!("{path} does not contain {width} complete events")))?;
        for (_, entry) in (number * WIDTH..).zip(entries).filter(|(index, _)| *index >= known) {
            removals.push(entry);
            for tile in tree.push(tiles::entry_hash(entry)) {
                verify_tile(log, tile).await?;
            }
        }
    }
    for tile in tree.edge() {
        verify_tile(log, tile).await?;
    }
    if tree.root() != checkpoint.root {
        return Err(tampered("the downloaded events do not hash to the signed root"));
    }
    Ok(())
}

/// Verifies that each removed event is listed in a later event.
#[derive(Default)]
struct RemovalCheck {
    revision: u64,
    removed: u64,
    unauthorized: BTreeSet<u64>,
}

impl RemovalCheck {
    fn push(&mut self, entry: &[u8]) {
        self.revision += 1;
        if tiles::is_marker(entry) {
            self.removed += 1;
            self.unauthorized.insert(self.revision);
        } else if !self.unauthorized.is_empty()
            && let Ok(Event { detail: Detail::Removal(removal), .. }) = Event::decode(entry)
        {
            for revision in &removal.revisions {
                self.unauthorized.remove(revision);
            }
        }
    }
}

async fn verify_tile(log: &TileClient, (tile, expected): Tile) -> Result<(), CommandError> {
    if fetch_tile(log, &tile).await? == expected {
        return Ok(());
    }
    let path = tile.path();
    Err(tampered(&format!("the hashes in {path} do not match the downloaded events")))
}

fn tampered(detail: &str) -> CommandError {
    CommandError::other(format!("THE JOURNAL HAS BEEN ALTERED: {detail}")).advise(
        "keep the checkpoints as evidence. Verify the journal on a second node, then run `refrain \
         cluster status` to compare the two nodes",
    )
}

fn show(
    newer: &Checkpoint,
    since: Option<&Checkpoint>,
    key: &VerifierKey,
    removed: Option<u64>,
    output: &Output,
) -> CommandResult {
    let paint = output.paint;
    let summary = match since {
        Some(older) => format!(
            "the journal is an append-only extension of the earlier checkpoint ({} events)",
            group_digits(older.size)
        ),
        None => "the signature is valid; pass --since to also compare with an earlier checkpoint"
            .to_owned(),
    };
    let mut lines = vec![format!("{}  {summary}", paint.text(Good, "verified"))];
    if removed.is_some() {
        lines.push(paint.field("events", "all events and Merkle tree tiles match the signed root"));
    }
    if let Some(removed) = removed.filter(|removed| *removed > 0) {
        let text = format!(
            "{} of erased people; each removal is authorized in the journal",
            pluralize(removed, "event")
        );
        lines.push(paint.field("removed", text));
    }
    lines.extend([
        paint.field("journal", &newer.origin),
        paint.field("size", group_digits(newer.size)),
        paint.field("root", hex::encode(newer.root)),
        paint.field("signed by", key),
    ]);
    let json = json!({
        "verified": true,
        "origin": newer.origin,
        "size": newer.size,
        "root": hex::encode(newer.root),
        "signed_by": key.to_string(),
        "since": since.map(|older| older.size),
        "all_events": removed.is_some(),
        "removed_events": removed,
    });
    output.show(lines.join("\n"), json)
}
