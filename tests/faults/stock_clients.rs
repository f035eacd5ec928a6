//! Generated Python stubs with the shipped service config, directly and through the example load
//! balancers, during a rolling restart and during faults.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;
use test_support::{
    KillOnDrop, eventually,
    invariants::history::Node,
    proxy::Proxy,
    python::{live, python},
    root,
};

use crate::SERIAL;
use crate::harness::Harness;
use crate::links::{LinkState, Links};
use crate::record::SharedRecord;

const ROUTES: [&str; 3] = ["direct", "haproxy", "nginx"];
/// Time after a fault from which no call may fail.
const GRACE: Duration = Duration::from_secs(5);
/// Number of calls that each route makes in a phase.
const CALLS: usize = 60;

#[derive(Debug, Clone)]
struct Call {
    route: String,
    started_at: SystemTime,
    result: String,
}

struct Load {
    _client: KillOnDrop,
    calls: Arc<Mutex<Vec<Call>>>,
}

impl Load {
    fn start(command: &mut Command) -> Self {
        let mut client = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(client.stdout.take().unwrap()).lines();
        let calls = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&calls);
        std::thread::spawn(move || {
            for line in lines.map(Result::unwrap) {
                let mut fields = line.splitn(3, ' ').map(str::to_owned);
                let mut next = || fields.next().unwrap();
                recorded.lock().unwrap().push(Call {
                    route: next(),
                    started_at: UNIX_EPOCH + Duration::from_millis(next().parse().unwrap()),
                    result: next(),
                });
            }
        });
        Self { _client: KillOnDrop(client), calls }
    }

    fn since(&self, route: &str, start: SystemTime) -> Vec<Call> {
        let calls = self.calls.lock().unwrap();
        calls
            .iter()
            .filter(|call| call.route == route && call.started_at >= start)
            .cloned()
            .collect()
    }

    async fn wait_for_calls(&self, routes: &[&str], start: SystemTime) {
        let has_enough = |route: &&str| self.since(route, start).len() >= CALLS;
        eventually("the client makes calls", || async {
            routes.iter().all(has_enough).then_some(())
        })
        .await;
    }

    /// Asserts that no call on `routes` has failed since `start`, and no answer was ever wrong.
    fn assert_succeeded(&self, phase: &str, routes: &[&str], start: SystemTime) {
        for route in routes {
            let mut calls = self.since(route, start);
            calls.retain(|call| call.result != "OK");
            assert!(calls.is_empty(), "{phase}: {calls:#?}");
        }
        let calls = self.calls.lock().unwrap();
        assert!(calls.iter().all(|call| call.result != "WRONG"), "{phase}: an answer was wrong");
    }

    /// Evaluates the fault that has just begun. nginx checks no health, so it is only reported.
    async fn observe_fault(&self, fault: &str) {
        let (start, checked) = (SystemTime::now(), &ROUTES[..2]);
        self.wait_for_calls(checked, start + GRACE).await;
        // A call that hangs is reported only at its deadline.
        self.wait_for_calls(checked, start + 2 * GRACE).await;
        for route in ROUTES {
            let failed = |since| {
                let calls = self.since(route, since);
                let failed = calls.iter().filter(|call| call.result != "OK").count();
                format!("{failed} of {}", calls.len())
            };
            let (all, late) = (failed(start), failed(start + GRACE));
            eprintln!("{fault}, {route}: {all} calls failed, {late} after {GRACE:?}");
        }
        self.assert_succeeded(fault, checked, start + GRACE);
    }
}

fn cut_off(harness: &Harness, node: Node) {
    let peers = (0..3).filter(|peer| *peer != node);
    let links = peers.flat_map(|peer| [(node, peer), (peer, node)]);
    harness.links.set(links.map(|(from, to)| (from, to, LinkState::Blackholed)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_stubs_survive_restarts_and_faults() {
    let _serial = SERIAL.lock().await;
    let Some(python) = python("import grpc, grpc_tools") else {
        return;
    };
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let links = Links::with_proxies(3);
    let mut harness =
        Harness::start(dirs[0].path().to_owned(), links, 3, SharedRecord::new(3)).await;
    let nodes = [0, 1, 2].map(|node| harness.node(node).client.clone());
    let upstreams: Vec<_> =
        ["7400", "7420", "7430"].into_iter().zip(nodes.iter().map(String::as_str)).collect();
    let (Some(haproxy), Some(nginx)) = (
        Proxy::start("haproxy", "balancers/haproxy.cfg", "7500", &upstreams, dirs[1].path()),
        Proxy::start("nginx", "balancers/nginx.conf", "7500", &upstreams, dirs[2].path()),
    ) else {
        return;
    };
    let load = Load::start(
        Command::new(python)
            .arg("-B")
            .arg(live("stock_client.py"))
            .env("PYTHONPATH", root().join("examples/python"))
            .arg(format!("direct=ipv4:{}", nodes.join(",")))
            .arg(format!("haproxy={}", haproxy.address))
            .arg(format!("nginx={}", nginx.address)),
    );
    let recover = async |harness: &mut Harness| {
        harness.wait_until_serving().await;
        // The clients and the balancers need some time to use the node again.
        load.wait_for_calls(&ROUTES, SystemTime::now() + Duration::from_secs(2)).await;
    };
    let restart_all = async |harness: &mut Harness| {
        for node in 0..3 {
            harness.stop(node).await;
            harness.restart_on_same_port(node).await;
            recover(harness).await;
        }
    };
    recover(&mut harness).await;

    restart_all(&mut harness).await;
    load.assert_succeeded("rolling restart", &ROUTES, UNIX_EPOCH);

    let leader = harness.leader().await;
    harness.kill(leader);
    load.observe_fault("killed leader").await;
    harness.restart_on_same_port(leader).await;
    recover(&mut harness).await;

    let leader = harness.leader().await;
    harness.signal(leader, Signal::STOP);
    load.observe_fault("paused leader").await;
    harness.signal(leader, Signal::CONT);
    recover(&mut harness).await;

    for (fault, offset) in [("cut-off follower", 1), ("cut-off leader", 0)] {
        cut_off(&harness, (harness.leader().await + offset) % 3);
        load.observe_fault(fault).await;
        harness.links.open();
        recover(&mut harness).await;
    }

    let start = SystemTime::now();
    for node in 0..3 {
        let max_age = ("REFRAIN_CONNECTION_MAX_AGE_MS".to_owned(), "500".to_owned());
        harness.node_mut(node).env.push(max_age);
    }
    restart_all(&mut harness).await;
    load.assert_succeeded("short-lived connections", &ROUTES, start);
}
