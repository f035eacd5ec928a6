//! `refrain backup` and `refrain restore`: all that a cluster has, encrypted at another place, and a new cluster that is made of it.

mod kept;
mod manifest;
mod place;
mod restore;
mod sealed;
mod store;
mod take;
mod verify;

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub use self::restore::RestoreArgs;
use self::{place::Place, sealed::Recipients, take::Backup};
use super::program::{ClientArgs, Ended, Failure, Output, Session, exit};

const ABOUT: &str = "\
Backs up all that the cluster has, while it serves: every event, and the state of the newest revision.

The backup is encrypted to the recipients' keys, and verified while it is written. Another one to the same place sends only what is new. \
The token key is not in it: keep that elsewhere, since a backup without it is of no use. Needs the permission `backup`, and as much memory as a node.";

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Proves offline that a backup is whole: decrypts it, and computes the journal's root and the state's hash again
    Verify(verify::VerifyArgs),
    /// Makes a key, writes it to a new file, and prints its recipient
    Key {
        /// The file; keep it where a disaster does not reach it, and apart from the backups
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
#[command(about = "Backs up all that the cluster has, while it serves", long_about = ABOUT, after_help = exit::HELP)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,

    /// Where to: a folder, which is made if need be, or `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, `az://CONTAINER/PATH`
    #[arg(value_name = "TO", required = true)]
    to: Option<String>,

    /// Whose key decrypts it: `age1...`, as `refrain backup key` or `age-keygen` print it, or a file with one on each line; may be repeated
    #[arg(long, value_name = "RECIPIENT", required = true)]
    recipient: Vec<String>,

    /// Go on until Ctrl-C: send what is new once a second, and the state once a day
    #[arg(long)]
    follow: bool,
}

impl BackupArgs {
    /// Whether it talks to a cluster.
    pub fn asks(&self) -> bool {
        self.command.is_none()
    }

    pub async fn run(self, client: ClientArgs, output: Output) -> Ended {
        match self.command {
            Some(BackupCommand::Verify(args)) => return args.run(&output).await,
            Some(BackupCommand::Key { file }) => return sealed::make(&file, &output),
            None => {}
        }
        let recipients = Recipients::read(&self.recipient)?;
        let place = Place::to(&self.to.unwrap_or_default())?;
        let session = Session::new(client, output)?;
        let backup = Backup::begin(&session, place, recipients).await;
        let backed_up = match backup {
            Ok(backup) => backup.run(self.follow).await,
            Err(failure) => Err(failure),
        };
        match backed_up {
            Err(failure) => Err(session.advise(failure).await),
            done => done,
        }
    }
}

/// What is wrong with a backup, and what can be done about it.
fn damaged(what: impl std::fmt::Display) -> Failure {
    Failure::data(format!("the backup is damaged: {what}"))
        .advise("use another copy of it; `refrain backup verify` tells whether that is whole")
}
