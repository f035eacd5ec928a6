//! Reads the opt-outs in the `replaced/` directory of a stopped node, including those in damaged
//! files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use refrain_domain::{Body, Command, ImportRow, RequestId};
use refrain_storage::{files::Files, replaced::ReplacedEntries};

use super::resend::opt_outs;
use crate::raft::replaced::commands;

#[derive(Default)]
pub struct Salvaged {
    /// The recovered opt-outs. Their request IDs are placeholders with the original time.
    pub opt_outs: Vec<Body>,
    /// The paths of the damaged files, relative to the data directory.
    pub damaged_files: Vec<PathBuf>,
}

pub fn salvage_replaced(files: &Arc<dyn Files>) -> io::Result<Salvaged> {
    let mut salvaged = Salvaged::default();
    for path in ReplacedEntries::new(Arc::clone(files)).paths()? {
        let bytes = files.read(&path)?.unwrap_or_default();
        let entries = ReplacedEntries::parse(&bytes).ok();
        let intact = entries.and_then(|entries| commands(entries).ok());
        let commands = intact.unwrap_or_else(|| {
            salvaged.damaged_files.push(path);
            scan(&bytes).collect()
        });
        for mut command in commands {
            if let Body::AppendRows(append) = &mut command.body {
                for row in &mut append.rows {
                    if let ImportRow::OptOut { expressed_at, .. } = row {
                        let latest = command.received_at;
                        *expressed_at = Some(expressed_at.map_or(latest, |at| at.min(latest)));
                    }
                }
            }
            let placeholder = || RequestId::new(command.received_at, [0; 10]);
            salvaged.opt_outs.extend(opt_outs(&command, placeholder));
        }
    }
    Ok(salvaged)
}

/// Scans a damaged file for commands by trying to read a length prefix at every offset. Protobuf
/// and postcard encode that prefix as the same varint, so one scan handles both formats.
///
/// Entries have no individual checksums, so a command that decodes successfully may still be
/// corrupt. This is safe because only opt-outs are replayed, and a corrupt opt-out cannot allow
/// more processing.
fn scan(bytes: &[u8]) -> impl Iterator<Item = Command> {
    (0..bytes.len()).filter_map(|offset| {
        let (encoded, _) = postcard::take_from_bytes::<&[u8]>(&bytes[offset..]).ok()?;
        Command::decode(encoded).ok()
    })
}
