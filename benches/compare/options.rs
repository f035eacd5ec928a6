//! Command-line options. The documentation in `main.rs` describes them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Compare,
    Counts,
    Callgrind,
    Regions,
    Elections,
    Scrub { rows: u64 },
    Import { rows: u32 },
    Consents { rows: u32 },
    Sustained { items: u32 },
}

pub struct Options {
    pub rounds: usize,
    pub duration: Duration,
    pub mode: Mode,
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
            mode: Mode::Compare,
            sync_delay_us: 0,
            binaries: Vec::new(),
            plot: None,
            filters: Vec::new(),
        };
        // Ignore the `--bench` flag that `cargo bench` passes to the binary.
        let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().context("the last flag requires a value");
            match argument.as_str() {
                "--rounds" => options.rounds = value()?.parse()?,
                "--seconds" => options.duration = Duration::try_from_secs_f64(value()?.parse()?)?,
                "--counts" => options.mode = Mode::Counts,
                "--callgrind" => options.mode = Mode::Callgrind,
                "--regions" => options.mode = Mode::Regions,
                "--elections" => options.mode = Mode::Elections,
                "--consents" => {
                    let rows = value()?.parse()?;
                    options.mode = Mode::Consents { rows };
                }
                "--sustained" => options.mode = Mode::Sustained { items: value()?.parse()? },
                "--import" => {
                    let rows = value()?.parse()?;
                    options.mode = Mode::Import { rows };
                }
                "--scrub" => {
                    let rows = value()?.parse()?;
                    options.mode = Mode::Scrub { rows };
                }
                "--sync-delay-us" => options.sync_delay_us = value()?.parse()?,
                "--binary" => options.binaries.push(value()?.into()),
                "--plot" => options.plot = Some(value()?.into()),
                _ if argument.starts_with('-') => bail!("unknown flag: {argument}"),
                _ => options.filters.push(argument),
            }
        }
        ensure!(
            options.mode == Mode::Compare || (options.sync_delay_us == 0 && options.plot.is_none()),
            "--sync-delay-us and --plot apply only to the default comparison"
        );
        Ok(options)
    }

    /// Returns whether the filters select the row with the given name.
    pub fn selects(&self, row: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| row.contains(filter.as_str()))
    }
}
