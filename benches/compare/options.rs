//! Command-line options. The documentation in `main.rs` describes them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

pub struct Options {
    pub rounds: usize,
    pub duration: Duration,
    pub counts: bool,
    pub callgrind: bool,
    pub sync_delay_us: u32,
    pub binaries: Vec<PathBuf>,
    pub plot: Option<PathBuf>,
    filters: Vec<String>,
}

impl Options {
    pub fn parse() -> anyhow::Result<Self> {
        let mut options = Self {
            rounds: 5,
            duration: Duration::from_secs(2),
            counts: false,
            callgrind: false,
            sync_delay_us: 0,
            binaries: Vec::new(),
            plot: None,
            filters: Vec::new(),
        };
        // Ignore the `--bench` flag that `cargo bench` passes to the binary.
        let mut arguments = std::env::args()
            .skip(1)
            .filter(|argument| argument != "--bench");
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().context("the last flag requires a value");
            match argument.as_str() {
                "--rounds" => options.rounds = value()?.parse()?,
                "--seconds" => options.duration = Duration::try_from_secs_f64(value()?.parse()?)?,
                "--counts" => options.counts = true,
                "--callgrind" => options.callgrind = true,
                "--sync-delay-us" => options.sync_delay_us = value()?.parse()?,
                "--binary" => options.binaries.push(value()?.into()),
                "--plot" => options.plot = Some(value()?.into()),
                _ if argument.starts_with('-') => bail!("unknown flag: {argument}"),
                _ => options.filters.push(argument),
            }
        }
        ensure!(
            !(options.counts || options.callgrind)
                || (options.sync_delay_us == 0 && options.plot.is_none()),
            "--counts and --callgrind cannot be combined with --sync-delay-us or --plot"
        );
        Ok(options)
    }

    /// Returns whether the filters select the row with the given name.
    pub fn selects(&self, row: &str) -> bool {
        self.filters.is_empty()
            || self
                .filters
                .iter()
                .any(|filter| row.contains(filter.as_str()))
    }
}
