//! `refrain completions` and `refrain man`.

use std::{fs, path::PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;
use refrain_cli_client::{CommandResult, Output, exit};

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to generate completions for
    shell: Shell,
}

#[derive(Debug, Args)]
pub struct ManArgs {
    /// Write the man pages of all commands to this directory, such as ~/.local/share/man/man1
    /// [default: print the page for `refrain`]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
}

impl CompletionsArgs {
    pub fn run(&self, mut command: Command, output: &Output) -> CommandResult {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, "refrain", &mut script);
        output.line(String::from_utf8_lossy(&script).trim_end())?;
        Ok(exit::OK)
    }
}

impl ManArgs {
    pub fn run(&self, command: Command, output: &Output) -> CommandResult {
        if let Some(dir) = &self.to {
            fs::create_dir_all(dir)?;
            clap_mangen::generate_to(command, dir)?;
            output.note(format_args!("wrote man pages to {}", dir.display()));
        } else {
            let mut page = Vec::new();
            clap_mangen::Man::new(command).render(&mut page)?;
            output.line(String::from_utf8_lossy(&page).trim_end())?;
        }
        Ok(exit::OK)
    }
}
