//! `refrain receipt` and `refrain journal`: fetch the receipts, checkpoints and keys used by
//! `refrain verify`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use refrain_base::atomic_file;
use refrain_cli_client::{CommandError, CommandResult, Output, Session, exit, json, revision};
use refrain_formats::receipt;
use refrain_proof::KnownKey;
use refrain_proto::v1::Receipt;
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct ReceiptArgs {
    /// Revision of the event, as printed by the command that created it
    #[arg(value_name = "REVISION", value_parser = revision)]
    revision: u64,

    /// Look up a cluster-wide event (such as the creation of a purpose) instead of an event in a
    /// namespace
    #[arg(long)]
    cluster: bool,

    /// Write the receipt to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum JournalCommand {
    /// Print the latest signed checkpoint
    ///
    /// A checkpoint contains the number of events in the journal and their Merkle root. It is
    /// signed by the node that serves the request.
    Checkpoint,
    /// Print the public keys that verify checkpoints and receipts
    ///
    /// Save the output in the default format and pass the file to `refrain verify --keys`. Fetch
    /// the keys in advance, at a time when you trust the nodes. If you fetch the keys together with
    /// a receipt or checkpoint, a compromised node could send you a forgery along with matching
    /// keys.
    Keys,
}

impl ReceiptArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let receipt = if self.cluster {
            session.client.cluster_receipt(self.revision).await?
        } else {
            session.client.receipt(self.revision).await?
        };
        match self.out {
            Some(path) => {
                write(&receipt, &path, &session.output)?;
            }
            None => session.output.line(format!("{:#}", document(&receipt)?))?,
        }
        Ok(exit::OK)
    }
}

fn document(receipt: &Receipt) -> Result<Value, CommandError> {
    receipt::to_json(receipt).map_err(|error| {
        CommandError::other(format!("cannot convert the receipt to JSON: {error}"))
    })
}

/// Writes a receipt to `path` as JSON and prints a confirmation.
pub fn write(receipt: &Receipt, path: &Path, output: &Output) -> Result<(), CommandError> {
    let text = format!("{:#}\n", document(receipt)?);
    atomic_file::overwrite(path, text).map_err(|error| {
        CommandError::other(format!("cannot write {}: {error}", path.display()))
    })?;
    output.note(format_args!("wrote {}", path.display()));
    Ok(())
}

impl JournalCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        match self {
            Self::Checkpoint => {
                let checkpoint = client.checkpoint().await?;
                output.show(checkpoint.trim_end(), json!({ "checkpoint": checkpoint }))
            }
            Self::Keys => {
                let listed = client.journal_keys().await?;
                if listed.keys.is_empty() {
                    let message = "no node has registered a signing key yet";
                    return Err(CommandError::other(message).advise("retry in a few seconds"));
                }
                let lines = listed.keys.iter().map(|key| {
                    let (node, added) = (&key.node_id, key.added_at);
                    KnownKey::lines(&key.verifier_key, node, added, key.retired_at)
                });
                output.show(lines.collect::<String>().trim_end(), json(&listed))
            }
        }
    }
}
