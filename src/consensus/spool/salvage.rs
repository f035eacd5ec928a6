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
            scan(&bytes)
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
fn scan(bytes: &[u8]) -> Vec<Command> {
    let mut commands = Vec::new();
    for offset in 0..bytes.len() {
        if let Ok((encoded, _)) = postcard::take_from_bytes::<&[u8]>(&bytes[offset..]) {
            // Most offsets are not the start of a command.
            let _ = Command::decode_into(encoded, &mut commands);
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use refrain_domain::fixtures::{StateHarness, principal, subject};
    use refrain_domain::{Change, EventId, Millis};

    use super::*;

    #[test]
    fn scan_finds_the_intact_rows_of_a_shared_command() {
        let mut harness = StateHarness::new();
        let opt_out = |n| Body::SetPreference(harness.preference(Change::OptOut, &[n], &["sale"]));
        let bodies = [101, 102, 103].map(opt_out);
        let entry = harness.state.encode_writes(&principal(), bodies.to_vec(), None).remove(0);
        let at = Millis(harness.now);
        let command = entry.commands(at, || EventId::new(at, [1; 10])).next().unwrap();
        let mut file = Vec::new();
        postcard::to_extend(&command[..], &mut file).unwrap();
        let token = file.windows(16).position(|bytes| bytes == subject(102).token.bytes).unwrap();
        file[token - 4..token].fill(0xff);
        let found: Vec<_> = scan(&file).into_iter().map(|command| command.body).collect();
        assert_eq!(found, [bodies[0].clone(), bodies[2].clone()]);
    }
}
