//! Result output. The summary tables show ratios to etcd, which vary less between runs than
//! absolute numbers.

use std::collections::BTreeMap;
use std::fmt;

use super::load::Measurement;

/// The system against which all ratios are computed, when that system is installed.
pub const BASELINE: &str = "etcd";

type Metric = fn(&Measurement) -> f64;

const METRICS: [(&str, Metric); 3] = [
    ("throughput (higher is better)", |round| round.rate),
    ("p99 (lower is better)", |round| round.p99),
    ("CPU per result (lower is better)", |round| round.cpu_per_result),
];

/// Per-round measurements of one workload, by system.
pub struct Row {
    pub name: String,
    systems: BTreeMap<String, Vec<Measurement>>,
}

impl Row {
    pub fn new(name: String) -> Self {
        Self { name, systems: BTreeMap::new() }
    }

    pub fn add(&mut self, system: &str, measurement: Measurement) {
        self.systems.entry(system.to_owned()).or_default().push(measurement);
    }

    /// Returns the median, minimum and maximum of the per-round ratios between `system` and the
    /// baseline.
    pub fn ratio(&self, system: &str, metric: Metric) -> Option<(f64, f64, f64)> {
        self.ratio_to(system, BASELINE, metric)
    }

    /// Like [`Self::ratio`], but relative to any system.
    pub fn ratio_to(&self, system: &str, base: &str, metric: Metric) -> Option<(f64, f64, f64)> {
        let pairs = self.systems.get(system)?.iter().zip(self.systems.get(base)?);
        let mut ratios: Vec<f64> = pairs.map(|(own, other)| metric(own) / metric(other)).collect();
        ratios.sort_by(f64::total_cmp);
        Some((ratios[ratios.len() / 2], ratios[0], ratios[ratios.len() - 1]))
    }

    fn median(&self, system: &str, metric: Metric) -> f64 {
        let mut values: Vec<f64> = self.systems[system].iter().map(metric).collect();
        values.sort_by(f64::total_cmp);
        values[values.len() / 2]
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.name)?;
        for system in self.systems.keys() {
            let (rate, p99) =
                (self.median(system, |round| round.rate), self.median(system, |round| round.p99));
            let cpu_us = self.median(system, |round| round.cpu_per_result) * 1e6;
            write!(f, " {system} {rate:.0}/s, p99 {:.2} ms, {cpu_us:.1} us CPU;", p99 * 1e3)?;
        }
        Ok(())
    }
}

/// Summary of all rows, displayed as one Markdown table per metric with one column per system.
pub struct Table {
    pub rows: Vec<Row>,
    /// The names of all systems, in column order.
    pub names: Vec<String>,
}

impl Table {
    /// Returns the rows that include the baseline.
    pub fn compared_rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| row.systems.contains_key(BASELINE))
    }

    /// Returns the systems that share at least one row with the baseline.
    pub fn systems(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        names.retain(|name| {
            *name != BASELINE && self.compared_rows().any(|row| row.systems.contains_key(*name))
        });
        names
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let systems = self.systems();
        if systems.is_empty() {
            return Ok(());
        }
        for (title, metric) in METRICS {
            let columns = systems.join(" | ");
            writeln!(f, "\n| {title}, relative to {BASELINE} | {columns} |")?;
            writeln!(f, "|{}", " --- |".repeat(systems.len() + 1))?;
            for row in self.compared_rows() {
                write!(f, "| {} |", row.name)?;
                for system in &systems {
                    match row.ratio(system, metric) {
                        Some((median, min, max)) => {
                            write!(f, " {median:.2} ({min:.2} to {max:.2}) |")?;
                        }
                        None => write!(f, " n/a |")?,
                    }
                }
                writeln!(f)?;
            }
        }
        Ok(())
    }
}
