//! Command output, as human-readable text or JSON.

use std::{
    cell::Cell,
    fmt::Display,
    io::{self, IsTerminal as _, Write as _},
    time::Duration,
};

use clap::ValueEnum;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use prost::{Message, Name};
use refrain_client::SeenWarnings;
use refrain_formats::json::{JsonStyle, value};
use refrain_proto::v1::IdentifierWarning;
use serde_json::Value;

use super::{CommandError, CommandResult, exit, paint::Paint};

/// The warning for a response with `joined_accounts`.
pub const JOINED_ACCOUNTS: &str = "warning: this linked two accounts that share an email address, \
    or an ID in two brands, so an opt-out by either now applies to both; if they belong to \
    different people, run `refrain identifiers unlink --together` with one person's identifiers, \
    and give each brand's IDs a prefix";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text
    Table,
    /// A single JSON value, or one per line for `watch`
    Json,
}

#[derive(Debug)]
pub struct Output {
    pub format: Format,
    pub paint: Paint,
    closed: Cell<bool>,
}

impl Output {
    pub fn new(format: Format) -> Self {
        Self { format, paint: Paint::for_stream(&io::stdout()), closed: Cell::new(false) }
    }

    pub fn closed(&self) -> bool {
        self.closed.get()
    }

    /// Prints a line to standard output. Broken pipe errors are ignored, so that the exit status
    /// still reflects the command's result.
    pub fn line(&self, text: impl Display) -> Result<(), CommandError> {
        let text = self.paint.sanitized(&text.to_string());
        let mut out = io::stdout().lock();
        match writeln!(out, "{text}").and_then(|()| out.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.closed.set(true);
                Ok(())
            }
            Err(error) => {
                Err(CommandError::other(format!("cannot write to standard output: {error}")))
            }
            Ok(()) => Ok(()),
        }
    }

    /// Prints the command's result as `text` or `json`, depending on the output format.
    pub fn show(&self, text: impl Display, json: impl Into<Value>) -> CommandResult {
        match self.format {
            Format::Table => self.line(text)?,
            Format::Json => self.line(json.into())?,
        }
        Ok(exit::OK)
    }

    pub fn is_interactive(&self) -> bool {
        self.format != Format::Json && io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// Prompts for confirmation. Returns `true` without prompting if the session is not interactive
    /// or the output is JSON.
    pub fn confirm(&self, prompt: &str) -> bool {
        let (input, mut stderr) = (io::stdin(), io::stderr());
        if !self.is_interactive() {
            return true;
        }
        let prompt = Paint::for_stream(&stderr).sanitized(prompt);
        let mut reply = String::new();
        let result = write!(stderr, "{prompt} [y/N] ")
            .and_then(|()| stderr.flush())
            .and_then(|()| input.read_line(&mut reply));
        result.is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
    }

    /// Prints a note to standard error, unless the output format is JSON.
    pub fn note(&self, text: impl Display) {
        if self.format == Format::Table {
            print_stderr(&text.to_string());
        }
    }
}

/// Prints sanitized text to standard error.
pub fn print_stderr(text: &str) {
    let mut out = io::stderr();
    let text = Paint::for_stream(&out).sanitized(text);
    let _ = writeln!(out, "{text}");
}

/// Prints a warning to standard error, only once even if the command has several clients.
pub fn print_warning(format: Format, warning: &IdentifierWarning) {
    static SEEN: SeenWarnings = SeenWarnings::new();
    if SEEN.insert(&warning.reason, &warning.identifier_type) {
        print_stderr(&match format {
            Format::Table => format!("warning: {} ({})", warning.message, warning.reason),
            Format::Json => serde_json::json!({ "warning": json(warning) }).to_string(),
        });
    }
}

/// Prints a warning to standard error in either output format.
pub fn warn(format: Format, message: &str) {
    print_stderr(&match format {
        Format::Table => format!("warning: {message}"),
        Format::Json => serde_json::json!({ "warning": { "message": message } }).to_string(),
    });
}

/// Converts a protobuf message to its `--output json` representation.
pub fn json<M: Message + Name>(message: &M) -> Value {
    value(message, JsonStyle::Cli)
}

/// Starts a spinner, which is only drawn on a terminal.
pub fn spinner() -> ProgressBar {
    let spinner = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}") {
        spinner.set_style(style);
    }
    spinner.enable_steady_tick(Duration::from_millis(100));
    spinner
}

/// Creates a progress bar, or a spinner if `size` is `None`. The indicator is hidden until the
/// caller sets a draw target.
pub fn progress(label: &str, size: Option<u64>) -> ProgressBar {
    let (bar, template) = match size {
        Some(size) => (ProgressBar::new(size), "{wide_bar} {bytes}/{total_bytes}  {msg}  {eta}"),
        None => (ProgressBar::new_spinner(), "{spinner} {bytes}  {msg}"),
    };
    if let Ok(style) = ProgressStyle::with_template(&format!("{label} {template}")) {
        bar.set_style(style);
    }
    bar.set_draw_target(ProgressDrawTarget::hidden());
    bar
}
