//! Ten real gates and 64 writers, while leaders are killed and gates and nodes stand still.

use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use std::time::{Duration, Instant};

use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use refrain::client::Client;
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};
use rustix::process::{Signal, kill_process};
use tokio::{sync::Semaphore, task::JoinSet, time::sleep};

use crate::gated::Gated;
use crate::support::{email, eventually};

const FAULTS: [&str; 5] = [
    "a gate stands still",
    "a gate is killed",
    "the leader is killed",
    "the leader stands still",
    "a follower stands still",
];
/// Longer than a lease.
const LASTS: Duration = Duration::from_secs(3);
const WRITERS: usize = 64;

#[derive(Default)]
struct Seen {
    /// By writer.
    acknowledged: Mutex<Vec<u64>>,
    denied: AtomicU64,
    allowed: AtomicU64,
    longest_ms: AtomicU64,
}

/// After each opt-out it asks a gate. Questions to one that stands still wait in its socket, so that they are the first thing that it sees.
async fn write(
    writer: usize,
    cluster: Client,
    gates: Vec<(Client, Arc<Semaphore>)>,
    seen: Arc<Seen>,
) {
    for (number, (gate, room)) in gates.iter().cycle().skip(writer).enumerate() {
        let (identifiers, began) = (
            vec![email(&format!("w{writer}-{number}@example.com"))],
            Instant::now(),
        );
        cluster
            .opt_out(SetOptOutRequest {
                identifiers: identifiers.clone(),
                purposes: vec!["sale".to_owned()],
                ..Default::default()
            })
            .await
            .unwrap();
        seen.longest_ms
            .fetch_max(began.elapsed().as_millis().try_into().unwrap(), Relaxed);
        seen.acknowledged.lock().unwrap()[writer] += 1;
        let (gate, seen, Ok(place)) = (
            gate.clone(),
            Arc::clone(&seen),
            Arc::clone(room).try_acquire_owned(),
        ) else {
            continue;
        };
        tokio::spawn(async move {
            let answer = gate
                .check(CheckRequest {
                    identifiers,
                    purpose: "sale".to_owned(),
                    ..Default::default()
                })
                .await;
            seen.allowed.fetch_add(answer.is_ok().into(), Relaxed);
            seen.denied.fetch_add(
                answer.is_err_and(|it| it.answer().is_some()).into(),
                Relaxed,
            );
            drop(place);
        });
    }
}

/// Each fault once, or for `GATES_SECONDS`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_gate_allows_after_an_acknowledged_opt_out() {
    let (_one, mut random) = (
        crate::ONE.lock().await,
        StdRng::seed_from_u64(crate::seed()),
    );
    let mut rig = Gated::start(3).await;
    let sockets: Vec<String> = (0..10)
        .map(|it| format!("{}/{it}.sock", rig.cluster.folder.path().display()))
        .collect();
    let mut gates: Vec<_> = sockets
        .iter()
        .map(|it| rig.sidecar(&["--socket", it]))
        .collect();
    let asked: Vec<_> = sockets
        .iter()
        .map(|it| {
            (
                Client::builder()
                    .endpoint(format!("unix:{it}"))
                    .build()
                    .unwrap(),
                Arc::new(Semaphore::new(100)),
            )
        })
        .collect();
    let seen = Arc::new(Seen {
        acknowledged: Mutex::new(vec![0; WRITERS]),
        ..Seen::default()
    });
    let cluster = rig
        .client()
        .attempt_timeout(Duration::from_millis(2_500))
        .build()
        .unwrap();
    let writers: JoinSet<()> = (0..WRITERS)
        .map(|it| write(it, cluster.clone(), asked.clone(), Arc::clone(&seen)))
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
        let (leader, gate) = (
            rig.cluster.leader().await,
            random.random_range(0..gates.len()),
        );
        let node = (leader + usize::from(fault.contains("follower"))) % 3;
        let signal = |signal| {
            if fault.contains("gate") {
                gates[gate].signal(signal);
            } else {
                kill_process(rig.cluster.nodes[node].pid().unwrap(), signal).unwrap();
            }
        };
        signal(if fault.contains("killed") {
            Signal::KILL
        } else {
            Signal::STOP
        });
        sleep(LASTS).await;
        match fault {
            "a gate is killed" => gates[gate] = rig.sidecar(&["--socket", &sockets[gate]]),
            "the leader is killed" => rig.cluster.nodes[node].restart().await,
            _ => signal(Signal::CONT),
        }
        rig.cluster.nodes[node].until_ready().await;
        let (decided, written): (Vec<u64>, _) = (
            gates.iter().map(crate::gated::Sidecar::decided).collect(),
            seen.acknowledged.lock().unwrap().clone(),
        );
        eventually(
            "all write again, and each gate decides by itself",
            || async {
                let write = seen
                    .acknowledged
                    .lock()
                    .unwrap()
                    .iter()
                    .zip(&written)
                    .all(|(now, before)| now > before);
                (write
                    && gates
                        .iter()
                        .zip(&decided)
                        .all(|(it, before)| it.decided() > *before))
                .then_some(())
            },
        )
        .await;
        waits
            .entry(fault)
            .or_default()
            .push(seen.longest_ms.swap(0, Relaxed));
    }
    drop(writers);
    let acknowledged: u64 = seen.acknowledged.lock().unwrap().iter().sum();
    println!(
        "{acknowledged} opt-outs; right after them gates denied {:?} times and allowed {:?} times",
        seen.denied, seen.allowed
    );
    for (fault, mut waits) in waits {
        waits.sort_unstable();
        println!(
            "{fault}, {} times: the longest write took {} ms in the median, {} ms at most",
            waits.len(),
            waits[waits.len() / 2],
            waits[waits.len() - 1]
        );
    }
    assert!(seen.allowed.load(Relaxed) == 0 && seen.denied.load(Relaxed) > 0);
}
