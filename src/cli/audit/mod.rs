//! `refrain audit`: audits of websites, and exports of events.

mod export;
mod site;
mod summary;

use clap::Subcommand;
use refrain_cli_shared::{ClientArgs, CommandResult, Output, Session};

#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    Site(site::SiteArgs),
    Export(export::ExportArgs),
}

impl AuditCommand {
    pub async fn run(
        self,
        mut flags: ClientArgs,
        output: Output,
        on_command_line: impl Fn(&str) -> bool,
    ) -> CommandResult {
        match self {
            Self::Site(args) => args.run(flags, &output, on_command_line).await,
            Self::Export(args) => {
                flags.resolve(on_command_line)?;
                let session = Session::new(flags, output)?;
                match args.run(&session).await {
                    Err(failure) => Err(session.advise(failure).await),
                    done => done,
                }
            }
        }
    }
}
