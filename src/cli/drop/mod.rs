//! `refrain drop`: processes the deletion lists of California's DROP platform and tracks their
//! deadlines.

mod agency;
mod answer;
mod download;
mod import;
mod status;
mod tables;
mod upload;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use refrain_cli_client::{CommandResult, Session};

const ABOUT: &str = "Process deletion lists from California's DROP platform\n\nData brokers must \
    download the lists at least every 30 days. In each cycle, run `download`, `import`, `answer` \
    and `upload`, in that order.\n\nAll subcommands use the same directory (--folder). Downloaded \
    lists are kept there permanently, because the law also requires you to check new customer \
    records against earlier lists. To resume an interrupted command, run it again.";

#[derive(Debug, Args)]
#[command(about = "Process deletion lists from California's DROP platform", long_about = ABOUT)]
pub struct DropArgs {
    /// Directory that stores the deletion lists, your responses and the activity log
    #[arg(long = "folder", global = true, value_name = "DIR", default_value = "drop")]
    directory: PathBuf,

    #[command(subcommand)]
    command: DropCommand,
}

#[derive(Debug, Subcommand)]
enum DropCommand {
    /// Download the latest deletion lists from DROP
    ///
    /// If the lists are still being prepared, waits until they are ready.
    Download(download::DownloadArgs),
    Import(import::ImportArgs),
    Answer(Box<answer::AnswerArgs>),
    /// Send the pending answers to California's DROP service
    Upload(upload::UploadArgs),
    /// Upload corrections to earlier responses
    ///
    /// Sends the files written by `refrain drop answer --amend`.
    Amend(upload::AmendArgs),
    /// Show the next download deadline and any pending work
    ///
    /// Exits with status 2 if the next download is overdue or is due within the number of days
    /// given by --warn-days.
    Status(status::StatusArgs),
}

impl DropArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let dir = &*self.directory;
        let output = &session.output;
        match self.command {
            DropCommand::Download(args) => args.run(dir, output).await,
            DropCommand::Import(args) => args.run(dir, session).await,
            DropCommand::Answer(args) => args.run(dir, output),
            DropCommand::Upload(args) => args.run(dir, output).await,
            DropCommand::Amend(args) => args.run(dir, output).await,
            DropCommand::Status(args) => args.run(dir, output),
        }
    }
}
