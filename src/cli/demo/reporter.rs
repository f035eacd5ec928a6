//! Demo output: a spinner while a step runs, and one line when it completes.

use std::{fmt::Display, time::Instant};

use indicatif::ProgressBar;
use refrain_cli_client::{Bold, CommandError, Dim, Format, Good, Output, format_duration, spinner};

/// Width of the step label column. The step's details are printed after this column.
const LABEL_WIDTH: usize = 50;

/// Prints the demo's progress. Prints nothing with `--output json`.
pub struct DemoReporter<'a> {
    output: &'a Output,
}

/// A running step, displayed as a spinner.
pub struct Task<'a> {
    reporter: &'a DemoReporter<'a>,
    started_at: Instant,
    spinner: ProgressBar,
}

impl<'a> DemoReporter<'a> {
    pub fn new(output: &'a Output) -> Self {
        Self { output }
    }

    pub fn print(&self, text: impl Display) -> Result<(), CommandError> {
        match self.output.format {
            Format::Table => self.output.line(text),
            Format::Json => Ok(()),
        }
    }

    pub fn section(&self, text: &str) -> Result<(), CommandError> {
        self.print(format_args!("\n{}", self.output.paint.text(Bold, text)))
    }

    /// Prints a line with a check mark, `label` and `detail`.
    pub fn success(&self, label: &str, detail: impl Display) -> Result<(), CommandError> {
        self.print(format_args!(
            "  {} {label:<LABEL_WIDTH$}  {detail}",
            self.output.paint.text(Good, "✔")
        ))
    }

    /// Starts a step and shows a spinner with `message`.
    pub fn task(&'a self, message: impl Into<String>) -> Task<'a> {
        let spinner = match self.output.format {
            Format::Table => spinner(),
            Format::Json => ProgressBar::hidden(),
        };
        spinner.set_message(message.into());
        Task { reporter: self, started_at: Instant::now(), spinner }
    }
}

impl Task<'_> {
    pub fn set_message(&self, message: impl Into<String>) {
        self.spinner.set_message(message.into());
    }

    pub fn bar(&self) -> &ProgressBar {
        &self.spinner
    }

    /// Clears the spinner and prints the step's result and elapsed time.
    pub fn done(self, label: impl Display, detail: impl Display) -> Result<(), CommandError> {
        self.spinner.finish_and_clear();
        let paint = self.reporter.output.paint;
        let elapsed = paint.text(Dim, format_duration(self.started_at.elapsed()));

        let (label, detail) = (label.to_string(), detail.to_string());
        let gap = if detail.is_empty() { "" } else { "  " };
        self.reporter.success(&label, format_args!("{detail}{gap}{elapsed}"))
    }
}

impl Drop for Task<'_> {
    fn drop(&mut self) {
        self.spinner.finish_and_clear();
    }
}
