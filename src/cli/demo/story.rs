//! What the demonstration prints: a line for each thing done, and a spinner meanwhile.

use std::{fmt::Display, time::Instant};

use indicatif::ProgressBar;

use crate::cli::program::{Bold, Dim, Failure, Format, Good, Output, span, spinner};

/// How wide the words of a step are before its detail.
const WIDTH: usize = 50;

/// Silent if the output is for programs.
pub struct Story<'a> {
    output: &'a Output,
}

/// Something that is being done, with a spinner.
pub struct Task<'a> {
    story: &'a Story<'a>,
    began: Instant,
    spinner: ProgressBar,
}

impl<'a> Story<'a> {
    pub fn new(output: &'a Output) -> Self {
        Self { output }
    }

    pub fn say(&self, text: impl Display) -> Result<(), Failure> {
        match self.output.format {
            Format::Table => self.output.line(text),
            Format::Json => Ok(()),
        }
    }

    pub fn chapter(&self, text: &str) -> Result<(), Failure> {
        self.say(format_args!("\n{}", self.output.paint.text(Bold, text)))
    }

    /// Something that held, and a detail.
    pub fn seen(&self, words: &str, detail: impl Display) -> Result<(), Failure> {
        self.say(format_args!(
            "  {} {words:<WIDTH$}  {detail}",
            self.output.paint.text(Good, "✔")
        ))
    }

    /// Begins something that may take a while.
    pub fn task(&'a self, doing: impl Into<String>) -> Task<'a> {
        let spinner = match self.output.format {
            Format::Table => spinner(),
            Format::Json => ProgressBar::hidden(),
        };
        spinner.set_message(doing.into());
        Task {
            story: self,
            began: Instant::now(),
            spinner,
        }
    }
}

impl Task<'_> {
    /// Says how far it is.
    pub fn now(&self, doing: impl Into<String>) {
        self.spinner.set_message(doing.into());
    }

    pub fn bar(&self) -> &ProgressBar {
        &self.spinner
    }

    /// Done: the words, a detail, and how long it took.
    pub fn done(self, words: impl Display, detail: impl Display) -> Result<(), Failure> {
        self.spinner.finish_and_clear();
        let paint = self.story.output.paint;
        let took = paint.text(Dim, span(self.began.elapsed()));

        let (words, detail) = (words.to_string(), detail.to_string());
        let gap = if detail.is_empty() { "" } else { "  " };
        self.story.seen(&words, format_args!("{detail}{gap}{took}"))
    }
}

impl Drop for Task<'_> {
    fn drop(&mut self) {
        self.spinner.finish_and_clear();
    }
}
