//! `refrain drop upload` and `refrain drop amend`: upload response files to DROP. Each file is sent
//! only once.

use std::path::Path;

use clap::Args;
use refrain_cli_client::{CommandResult, Output, exit};
use refrain_drop::{Uploaded, upload};
use serde_json::json;

use super::agency::AgencyArgs;

#[derive(Debug, Args)]
pub struct UploadArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

#[derive(Debug, Args)]
pub struct AmendArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

impl UploadArgs {
    pub async fn run(self, path: &Path, output: &Output) -> CommandResult {
        send_all(self.agency, false, path, output).await
    }
}

impl AmendArgs {
    pub async fn run(self, path: &Path, output: &Output) -> CommandResult {
        send_all(self.agency, true, path, output).await
    }
}

async fn send_all(agency: AgencyArgs, amends: bool, path: &Path, output: &Output) -> CommandResult {
    let note = |text: &str| output.note(text);
    let Uploaded { files, result } = upload(path, &agency.open(&note)?, amends).await?;
    let (mut lines, mut sent, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
    for (name, rejection) in files {
        if let Some(message) = rejection {
            lines.push(format!("rejected {name}: {message}"));
            rejected.push(json!({ "file": name, "message": message }));
        } else {
            lines.push(format!("accepted {name}"));
            sent.push(name);
        }
    }
    if lines.is_empty() && result.is_ok() {
        lines.push("no answer files to upload; run `refrain drop answer` first".to_owned());
    } else if !sent.is_empty() && rejected.is_empty() {
        lines.push(
            "  the agency validates the rows later and reports any errors by email".to_owned(),
        );
    }
    let is_ok = rejected.is_empty();
    if !lines.is_empty() {
        let json = json!({ "accepted": sent, "rejected": rejected });
        output.show(lines.join("\n"), json)?;
    }
    result?;
    Ok(if is_ok { exit::OK } else { exit::DATA })
}
