//! `refrain verify`: verifies receipts and journals, trusting only the nodes' public keys.

mod fetch;
mod log;
mod receipt;

use std::{fs::read_to_string, path::PathBuf};

use clap::Args;
use refrain_cli_client::{ClientArgs, CommandError, CommandResult, Output, exit};
use refrain_proof::{KnownKey, NoteInvalid, VerifierKey, VerifierKeys};

/// Verify a receipt or confirmation offline, or a journal against an earlier checkpoint
///
/// A receipt is verified without contacting any node. The exit status is 0 if the receipt proves
/// that the event was recorded, and 1 if it does not.
///
/// With --log, the command fetches the journal's latest checkpoint and verifies that the journal is
/// an append-only extension of the --since checkpoint. The exit status is 0 on success and 69 if
/// the log is unreachable or lagging. The status is 1 if the journal was modified or the signature
/// is invalid; in that case, keep both checkpoints as evidence.
#[derive(Debug, Args)]
#[command(after_help = exit::HELP)]
pub struct VerifyArgs {
    /// Receipt file from `refrain receipt`, `refrain opt-out --receipt` or the REST API, or a
    /// confirmation or dossier from the console
    #[arg(value_name = "RECEIPT", required_unless_present = "log")]
    receipt: Option<PathBuf>,

    /// URL of the journal to verify, served by a node or a mirror
    ///
    /// An access token from `REFRAIN_TOKEN` or the current context is sent only to the nodes listed
    /// in --endpoint or in that context. To authenticate to any other host, use --token-file.
    #[arg(long, value_name = "URL", conflicts_with = "receipt")]
    log: Option<String>,

    /// File with the nodes' public keys, one per line, as printed by `refrain journal keys`; a
    /// retired key is valid only for checkpoints that predate the key's retirement
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,

    /// Public key of a node; may be repeated
    #[arg(long, value_name = "KEY")]
    key: Vec<String>,

    /// File containing an earlier checkpoint; verifies that the journal has only been appended to
    /// since that checkpoint
    #[arg(long, value_name = "FILE", requires = "log", conflicts_with = "receipt")]
    since: Option<PathBuf>,

    /// Save the verified checkpoint to this file for the next run; may be the same file as --since
    #[arg(long, value_name = "FILE", requires = "log", conflicts_with = "receipt")]
    save: Option<PathBuf>,

    /// Also download every event and recompute all hashes
    #[arg(long, requires = "log", conflicts_with = "receipt")]
    all: bool,
}

impl VerifyArgs {
    fn keys(&self) -> Result<VerifierKeys, CommandError> {
        let mut keys: Vec<KnownKey> = Vec::new();
        for text in &self.key {
            let key: VerifierKey =
                text.parse().map_err(|error| CommandError::usage(format!("--key: {error}")))?;
            keys.push(key.into());
        }
        if let Some(path) = &self.keys {
            let text = read_to_string(path).map_err(CommandError::file("read", path))?;
            let read = VerifierKeys::read(&text).map_err(|(line, error)| {
                CommandError::usage(format!("{}, line {line}: {error}", path.display()))
            })?;
            keys.extend(read.known().cloned());
        }
        if keys.is_empty() {
            let missing = "no verification keys given; pass --keys FILE or --key KEY";
            return Err(CommandError::usage(missing).advise(
                "to get the keys, run `refrain journal keys > keys` against a cluster that you \
                 know has not been compromised",
            ));
        }
        Ok(VerifierKeys::new(keys))
    }

    /// Returns whether the command contacts a server.
    pub fn uses_network(&self) -> bool {
        self.log.is_some()
    }

    pub async fn run(&self, client: &ClientArgs, output: &Output) -> CommandResult {
        let keys = self.keys()?;
        let resolve = |path: &Option<PathBuf>| path.as_ref()?.canonicalize().ok();
        if resolve(&self.save).is_some_and(|path| Some(path) == resolve(&self.keys)) {
            return Err(CommandError::usage("--save would overwrite the file of --keys"));
        }
        match (&self.receipt, &self.log) {
            (_, Some(log)) => log::verify(self, log, &keys, client, output).await,
            (Some(path), None) => receipt::verify(path, &keys, output),
            (None, None) => Err(CommandError::usage("specify a receipt file or --log URL")),
        }
    }
}

/// Returns the failure for `subject`, with advice if the trusted keys may merely be outdated.
fn unverified(subject: impl std::fmt::Display, error: impl std::fmt::Display) -> CommandError {
    let failure = CommandError::other(format!("cannot verify {subject}: {error}"));
    // The errors of receipts and dossiers retain only the text of their cause.
    if !error.to_string().contains(&NoteInvalid::SignedByNobodyKnown.to_string()) {
        return failure;
    }
    failure.advise(
        "your keys may be outdated, because new nodes, key rotations and restores add keys; save \
         the output of `refrain journal keys` from a node that you trust to a new file, and retry \
         with it",
    )
}
