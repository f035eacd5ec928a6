//! Flags that select the DROP server and API key. DROP is California's platform for deletion
//! requests.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use refrain_cli_client::{CommandError, time, token};
use refrain_drop::{Agency, AgencyOptions, Progress, Server};

const KEY_VARIABLE: &str = "REFRAIN_DROP_KEY";

#[derive(Debug, Args)]
pub struct AgencyArgs {
    /// Use the DROP sandbox, which has test data and requires its own API key; use a separate
    /// --folder for sandbox runs
    #[arg(long, conflicts_with = "server")]
    sandbox: bool,

    /// URL of an alternative server that implements the DROP API [default: the production DROP
    /// server]
    #[arg(long, value_name = "URL")]
    server: Option<String>,

    /// File containing your DROP API key, as an alternative to `REFRAIN_DROP_KEY`; must not be
    /// world-readable
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// Maximum time, such as 90s or 30m, to wait for the DROP server to become available or to
    /// finish preparing the deletion lists
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = time::parse_timeout)]
    wait: Duration,
}

impl AgencyArgs {
    pub fn open(self, progress: Progress<'_>) -> Result<Agency<'_>, CommandError> {
        let server = match self.server {
            Some(url) => Server::from_url(&url)?,
            None if self.sandbox => Server::sandbox(),
            None => Server::production(),
        };
        let key = token::find_in(self.key_file.as_deref(), KEY_VARIABLE)?.ok_or_else(|| {
            CommandError::usage("the API key for the DROP platform is missing").advise(format!(
                "pass --key-file or set {KEY_VARIABLE}; you can get a key from the agency's data \
                 broker portal"
            ))
        })?;
        let wait = self.wait;
        Agency::new(AgencyOptions { server, key, wait }, progress)
    }
}
