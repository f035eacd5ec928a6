//! `refrain drop download`: downloads and stores the latest DROP deletion lists.

use std::path::Path;

use clap::Args;
use refrain_cli_client::{CommandResult, Output, pluralize};
use refrain_drop::{Downloaded, download};
use serde_json::{Value, json};

use super::agency::AgencyArgs;

#[derive(Debug, Args)]
pub struct DownloadArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

impl DownloadArgs {
    pub async fn run(self, path: &Path, output: &Output) -> CommandResult {
        let note = |text: &str| output.note(text);
        let text = match download(path, &self.agency.open(&note)?).await? {
            Downloaded::Lists { dir, files, repeated } => {
                let (text, json) = summarize(&dir, &files, &repeated);
                return output.show(text, json);
            }
            Downloaded::NothingNew => {
                "no new lists since the last download; this attempt still counts as a download, \
                 so the deadline for the next download has been reset"
            }
            Downloaded::LeftoverArchive => {
                "the previous download had already completed; removed its leftover archive\n  run \
                 this command again to download newer lists"
            }
        };
        output.show(text, json!({ "files": [] }))
    }
}

/// Returns the text and JSON summaries of the downloaded files.
fn summarize(dir: &Path, names: &[String], repeated: &[String]) -> (String, Value) {
    let mut lines = Vec::new();
    if !names.is_empty() || repeated.is_empty() {
        let count = pluralize(names.len() as u64, "file");
        lines.push(format!("downloaded {count} into {}", dir.display()));
    }
    if !repeated.is_empty() {
        let were = if repeated.len() == 1 { "was" } else { "were" };
        let count = pluralize(repeated.len() as u64, "file");
        lines.push(format!("{count} {were} already downloaded: {}", repeated.join(", ")));
    }
    lines.push("  next: refrain drop import".to_owned());
    let json = json!({ "folder": dir, "files": names, "repeated": repeated });
    (lines.join("\n"), json)
}
