//! Runs ten gate processes and 64 writers while gates and nodes are killed or paused.

use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use std::time::{Duration, Instant};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use refrain::client::Client;
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};
use rustix::process::{Signal, kill_process};
use test_support::{builders::email, eventually, gated::Gated};
use tokio::{sync::Semaphore, task::JoinSet, time::sleep};

const FAULTS: [&str; 5] = [
    "a gate is paused",
    "a gate is killed",
    "the leader is killed",
    "the leader is paused",
    "a follower is paused",
];
/// Duration of each fault. It is longer than a gate's lease, so that leases expire during the
/// fault.
const FAULT_DURATION: Duration = Duration::from_secs(3);
const WRITERS: usize = 64;

#[derive(Default)]
struct GateStats {
    /// Number of acknowledged opt-outs per writer.
    acknowledged: Mutex<Vec<u64>>,
    denied: AtomicU64,
    allowed: AtomicU64,
    longest_ms: AtomicU64,
}

/// Writes opt-outs and checks each one at a gate right after it is acknowledged.
///
/// Checks sent to a paused gate queue up in its socket, so they are the first input that the gate
/// reads when it resumes.
async fn write(
    writer: usize,
    cluster: Client,
    gates: Vec<(Client, Arc<Semaphore>)>,
    stats: Arc<GateStats>,
) {
    for (number, (gate, semaphore)) in gates.iter().cycle().skip(writer).enumerate() {
        let (identifiers, began) =
            (vec![email(&format!("w{writer}-{number}@example.com"))], Instant::now());
        cluster
            .opt_out(SetOptOutRequest {
                identifiers: identifiers.clone(),
                purposes: vec!["sale".to_owned()],
                ..Default::default()
            })
            .await
            .unwrap();
        stats.longest_ms.fetch_max(began.elapsed().as_millis().try_into().unwrap(), Relaxed);
        stats.acknowledged.lock().unwrap()[writer] += 1;
        let (gate, stats, Ok(permit)) =
            (gate.clone(), Arc::clone(&stats), Arc::clone(semaphore).try_acquire_owned())
        else {
            continue;
        };
        tokio::spawn(async move {
            let response = gate
                .check(CheckRequest {
                    identifiers,
                    purpose: "sale".to_owned(),
                    ..Default::default()
                })
                .await;
            stats.allowed.fetch_add(response.is_ok().into(), Relaxed);
            stats
                .denied
                .fetch_add(response.is_err_and(|error| error.answer().is_some()).into(), Relaxed);
            drop(permit);
        });
    }
}

/// Injects each fault once, or repeatedly for `GATES_SECONDS` if that is set.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gates_never_allow_after_acknowledged_opt_out() {
    let (_one, mut random) = (crate::SERIAL.lock().await, StdRng::seed_from_u64(crate::seed()));
    let mut rig = Gated::start(3).await;
    let sockets: Vec<String> =
        (0..10).map(|index| format!("{}/{index}.sock", rig.cluster.dir.path().display())).collect();
    let mut gates: Vec<_> =
        sockets.iter().map(|socket| rig.sidecar(&["--socket", socket])).collect();
    let gate_clients: Vec<_> = sockets
        .iter()
        .map(|socket| {
            (
                Client::builder().endpoint(format!("unix:{socket}")).build().unwrap(),
                Arc::new(Semaphore::new(100)),
            )
        })
        .collect();
    let stats =
        Arc::new(GateStats { acknowledged: Mutex::new(vec![0; WRITERS]), ..GateStats::default() });
    let cluster = rig.client().attempt_timeout(Duration::from_millis(2_500)).build().unwrap();
    let writers: JoinSet<()> = (0..WRITERS)
        .map(|writer| write(writer, cluster.clone(), gate_clients.clone(), Arc::clone(&stats)))
        .collect();
    let (ends, mut waits) = (
        Instant::now() + Duration::from_secs(crate::number("GATES_SECONDS").unwrap_or(0)),
        BTreeMap::<_, Vec<u64>>::new(),
    );
    for (_, fault) in FAULTS
        .into_iter()
        .cycle()
        .enumerate()
        .take_while(|(round, _)| *round < FAULTS.len() || Instant::now() < ends)
    {
        let (leader, gate) = (rig.cluster.leader().await, random.random_range(0..gates.len()));
        let node = (leader + usize::from(fault.contains("follower"))) % 3;
        let signal = |signal| {
            if fault.contains("gate") {
                gates[gate].signal(signal);
            } else {
                kill_process(rig.cluster.nodes[node].pid().unwrap(), signal).unwrap();
            }
        };
        signal(if fault.contains("killed") { Signal::KILL } else { Signal::STOP });
        sleep(FAULT_DURATION).await;
        match fault {
            "a gate is killed" => gates[gate] = rig.sidecar(&["--socket", &sockets[gate]]),
            "the leader is killed" => rig.cluster.nodes[node].restart().await,
            _ => signal(Signal::CONT),
        }
        rig.cluster.nodes[node].until_ready().await;
        let (decided, written): (Vec<u64>, _) = (
            gates.iter().map(test_support::gated::Sidecar::decided).collect(),
            stats.acknowledged.lock().unwrap().clone(),
        );
        eventually("all writers make progress and every gate decides locally again", || async {
            let write = stats
                .acknowledged
                .lock()
                .unwrap()
                .iter()
                .zip(&written)
                .all(|(now, before)| now > before);
            (write
                && gates.iter().zip(&decided).all(|(sidecar, before)| sidecar.decided() > *before))
            .then_some(())
        })
        .await;
        waits.entry(fault).or_default().push(stats.longest_ms.swap(0, Relaxed));
    }
    drop(writers);
    let acknowledged: u64 = stats.acknowledged.lock().unwrap().iter().sum();
    println!(
        "{acknowledged} opt-outs acknowledged; in the checks that followed, gates denied {:?} \
         times and allowed {:?} times",
        stats.denied, stats.allowed
    );
    for (fault, mut waits) in waits {
        waits.sort_unstable();
        println!(
            "{fault} ({} times): slowest write per fault: median {} ms, max {} ms",
            waits.len(),
            waits[waits.len() / 2],
            waits[waits.len() - 1]
        );
    }
    assert!(stats.allowed.load(Relaxed) == 0 && stats.denied.load(Relaxed) > 0);
}
