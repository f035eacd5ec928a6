//! Latency and elections when the nodes are far apart. The client is next to each node.

use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::{System, Workload, etcd::Etcd, options::Options, refrain::Refrain};

const ROUND_TRIPS: [Duration; 3] =
    [Duration::from_millis(2), Duration::from_millis(30), Duration::from_millis(80)];

const WORKLOADS: [(Workload, usize); 5] = [
    (Workload::Check, 1),
    (Workload::Check, 16),
    (Workload::CheckAllNodes, 16),
    (Workload::OptOut, 1),
    (Workload::OptOut, 16),
];

async fn start(options: &Options, round_trip: Duration) -> anyhow::Result<(Etcd, Vec<Refrain>)> {
    let clusters = Refrain::start_all(&options.binaries, round_trip).await?;
    let etcd = Etcd::start(round_trip).await?;
    Ok((etcd.context("etcd not found in PATH")?, clusters))
}

/// Prints the median and the 99th percentile of each workload's latency, in round trips.
pub async fn latency(options: &Options) -> anyhow::Result<()> {
    println!("| round trip | workload | system | median | p99 |\n|{}", " --- |".repeat(5));
    for round_trip in ROUND_TRIPS {
        let (etcd, clusters) = start(options, round_trip).await?;
        let clusters = clusters.iter().map(|cluster| cluster as &dyn System);
        let systems: Vec<&dyn System> = clusters.chain([&etcd as &dyn System]).collect();
        for (workload, callers) in WORKLOADS {
            for system in &systems {
                let load = system.load(workload, callers).context("no such load")?;
                // Without pauses, all callers would fall into step with the leader's requests.
                let load = load.with_pauses_up_to(round_trip * 2);
                let measured = load.run(options.duration, *system).await?;
                let [median, p99] =
                    [measured.median, measured.p99].map(|took| took / round_trip.as_secs_f64());
                let (workload, system) = (workload.row(callers), system.name());
                println!("| {round_trip:?} | {workload} | {system} | {median:.2} | {p99:.2} |");
            }
        }
    }
    Ok(())
}

/// Leaves a cluster idle at each distance, and fails if Refrain holds an election.
pub async fn elections(options: &Options) -> anyhow::Result<()> {
    let mut started = Vec::new();
    for round_trip in ROUND_TRIPS {
        let (etcd, mut clusters) = start(options, round_trip).await?;
        let refrain = clusters.swap_remove(0);
        let terms = (refrain.term().await?, etcd.term().await?);
        started.push((round_trip, refrain, etcd, terms));
    }
    tokio::time::sleep(options.duration).await;
    let mut total = 0;
    for (round_trip, refrain, etcd, terms) in started {
        let (own, others) = (refrain.term().await? - terms.0, etcd.term().await? - terms.1);
        println!("elections at {round_trip:?}: refrain {own}, etcd {others}");
        total += own;
    }
    ensure!(total == 0, "an idle cluster held an election");
    Ok(())
}
