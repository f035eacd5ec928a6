//! `refrain audit`: audits of send logs and websites, and exports of events.

mod export;
mod site;
mod summary;

use clap::Subcommand;
use refrain_cli_bulk::audit_log::LogArgs;
use refrain_cli_client::{ClientArgs, CommandResult, Output, Session};

#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    Log(Box<LogArgs>),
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
        if let Self::Site(args) = self {
            return args.run(flags, &output, on_command_line).await;
        }
        flags.needs_namespace = matches!(self, Self::Log(_));
        flags.resolve(on_command_line)?;
        let session = Session::new(flags, output)?;
        let result = match self {
            Self::Log(args) => args.run(&session).await,
            Self::Export(args) => args.run(&session).await,
            Self::Site(_) => unreachable!("a site audit needs no session"),
        };
        match result {
            Err(failure) => Err(session.advise(failure).await),
            done => done,
        }
    }
}
