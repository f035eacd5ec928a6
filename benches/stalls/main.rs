//! Measures the longest time for which each call occupies a node's runtime thread.
//!
//! `cargo bench --bench stalls [-- OPTIONS]` starts a node, loads it, and then calls every RPC and
//! console page with the largest documented input. It fails if a call fails, exceeds the limit or
//! is missing. `--help` lists the options. Requires Linux.

#![allow(clippy::too_many_lines)]

mod data;
mod driver;
mod meter;
mod pages;
mod rpcs;

use std::{path::PathBuf, time::Instant};

use anyhow::ensure;
use clap::Parser;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use refrain::{node::limits, proto::v1::DESCRIPTORS};

use self::driver::Driver;

#[derive(Parser)]
pub struct Options {
    /// The build that the nodes run
    #[arg(long, default_value_os_t = test_support::binary().to_owned())]
    binary: PathBuf,
    /// Number of records to import
    #[arg(long, default_value_t = 4_000_000)]
    records: usize,
    /// Number of lists that share the records
    #[arg(long, default_value_t = 255)]
    lists: usize,
    /// Number of namespaces to fill with lists at the end; the default uses nearly all slots
    #[arg(long, default_value_t = 252)]
    full_namespaces: usize,
    /// Number of purposes to add, at least 64
    #[arg(long, default_value_t = limits::MAX_PURPOSES_PER_REQUEST)]
    purposes: usize,
    /// Number of items in a batch; uploads are scaled in proportion
    #[arg(long, default_value_t = limits::MAX_BATCH_ITEMS)]
    items: usize,
    /// Longest acceptable stall, in milliseconds of CPU time
    #[arg(long, default_value_t = 50)]
    limit_ms: u128,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let driver = Driver::start(Options::parse()).await?;
    let started = Instant::now();
    let import_id = data::load(&driver).await?;
    eprintln!("loaded in {:.0?}", started.elapsed());
    rpcs::preferences(&driver).await?;
    rpcs::reads(&driver).await?;
    rpcs::administration(&driver).await?;
    pages::all(&driver).await?;
    rpcs::bulk_writes(&driver, import_id).await?;
    rpcs::children(&driver).await?;
    rpcs::slots(&driver).await?;
    rpcs::membership(&driver).await?;

    let mut results = driver.results.take();
    results.sort_by_key(|(_, stall)| std::cmp::Reverse(*stall));
    println!("| call | longest stall, ms of CPU time |\n| --- | --- |");
    for (name, stall) in &results {
        println!("| {name} | {:.1} |", stall.as_secs_f64() * 1e3);
    }
    let mut missing = api_methods()?;
    missing.retain(|method| {
        let mut measured = results.iter().map(|(name, _)| name.split(',').next());
        !measured.any(|name| name == Some(method))
    });
    ensure!(missing.is_empty(), "not measured: {missing:?}");
    let failures = driver.failures.take();
    ensure!(failures.is_empty(), "failed:\n{}", failures.join("\n"));
    let limit = driver.options.limit_ms;
    results.retain(|(_, stall)| stall.as_millis() > limit);
    ensure!(results.is_empty(), "above {limit} ms: {results:.0?}");
    Ok(())
}

/// Returns every method of the API, as `Service/Method`.
fn api_methods() -> anyhow::Result<Vec<String>> {
    let mut methods = Vec::new();
    for file in FileDescriptorSet::decode(DESCRIPTORS)?.file {
        let is_public = file.package() == "refrain.v1";
        for service in file.service.iter().filter(|_| is_public) {
            let names = service.method.iter();
            methods.extend(names.map(|method| format!("{}/{}", service.name(), method.name())));
        }
    }
    Ok(methods)
}
