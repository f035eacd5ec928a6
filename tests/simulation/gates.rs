//! Gates in a seeded run: fault injection, and a client that queries the gates as soon as an
//! opt-out is acknowledged.

use std::time::Duration;

use rand::{
    RngExt as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use refrain::client::gate::{Answer, GateOptions};
use refrain::proto::v1::ConfigureGatesRequest;
use test_support::workload::requests::{self, PURPOSES, SUBJECTS};
use tokio::time::sleep;
use turmoil::Sim;

use crate::gate_host::{GateHost, client_builder};
use crate::random::{SeededEntropy, stream};
use crate::record::{Phase, SharedRecord};
use crate::world::name;

pub const KINDS: [&str; 5] =
    ["gate_paused", "gate_crash", "gate_deaf", "gate_mute", "gate_isolated"];

pub struct Gates {
    hosts: [GateHost; 2],
    nodes: usize,
    record: SharedRecord,
    random: StdRng,
    /// The time at which the current fault ends or the next one starts.
    next: Duration,
    /// The active fault: its kind, its gate, and its index in the history.
    fault: Option<(&'static str, usize, usize)>,
}

impl Gates {
    pub fn start(sim: &mut Sim<'static>, seed: u64, nodes: usize, record: SharedRecord) -> Self {
        let (mut random, hosts) = (stream(seed, "gates"), [0, 1].map(GateHost::new));
        // The second gate covers only one purpose. Once the gate has more than `exact_up_to`
        // records, it switches from an exact set to a Bloom filter.
        let part = GateOptions {
            purposes: vec!["marketing.email".to_owned()],
            exact_up_to: random.random_range(0..30),
            ..Default::default()
        };
        let mut all: Vec<usize> = (0..nodes).collect();
        for (host, options) in hosts.iter().zip([GateOptions::default(), part]) {
            all.shuffle(&mut random);
            host.clock.set(Duration::ZERO, 0, *[810, 1_000, 1_200].choose(&mut random).unwrap());
            host.start(sim, random.random(), all.clone(), options);
        }
        let (querying, setting) = (
            query_gates(hosts.clone(), record.clone(), stream(seed, "asker of gates")),
            set_leases(all, seed),
        );
        sim.client("asker", async {
            tokio::select! {
                () = querying => Ok(()),
                () = setting => Ok(()),
            }
        });
        Self { hosts, nodes, record, random, next: Duration::ZERO, fault: None }
    }

    /// Starts and ends faults, with at most one active at a time.
    pub fn act(&mut self, sim: &mut Sim<'static>) {
        if sim.elapsed() < self.next {
            return;
        }
        self.next = sim.elapsed() + Duration::from_millis(self.random.random_range(100..2_500));
        if let Some((kind, gate, number)) = self.fault.take() {
            self.set(sim, kind, gate, false);
            self.record.borrow_mut().end_fault(kind, number);
        } else if self.record.borrow().phase == Phase::Faults {
            let (kind, gate) =
                (*KINDS.choose(&mut self.random).unwrap(), self.random.random_range(0..2));
            self.set(sim, kind, gate, true);
            self.fault = Some((kind, gate, self.record.borrow_mut().fault(kind, gate)));
        }
    }

    fn set(&self, sim: &mut Sim<'static>, kind: &str, gate: usize, begins: bool) {
        let (gate, nodes) = (&*self.hosts[gate].name, (0..self.nodes).map(name));
        match (kind, begins) {
            ("gate_crash", true) => sim.crash(gate),
            ("gate_crash", false) => sim.bounce(gate),
            ("gate_paused", true) => nodes.for_each(|node| sim.hold(gate, node)),
            ("gate_paused", false) => nodes.for_each(|node| sim.release(gate, node)),
            ("gate_deaf", true) => nodes.for_each(|node| sim.partition_oneway(node, gate)),
            ("gate_mute", true) => nodes.for_each(|node| sim.partition_oneway(gate, node)),
            (_, true) => nodes.for_each(|node| sim.partition(gate, node)),
            (_, false) => nodes.for_each(|node| sim.repair(gate, node)),
        }
    }
}

async fn query_gates(hosts: [GateHost; 2], record: SharedRecord, mut random: StdRng) {
    while record.borrow().phase <= Phase::Faults {
        sleep(Duration::from_millis(2)).await;
        let mut record = record.borrow_mut();
        let mut subjects = std::mem::take(&mut record.just_changed);
        subjects.extend(
            random.random_bool(0.05).then(|| format!("s{}", random.random_range(0..SUBJECTS))),
        );
        for (subject, purpose) in
            subjects.iter().flat_map(|subject| PURPOSES.map(|purpose| (subject, purpose)))
        {
            // Number the gates from 100 to avoid collisions with node and client numbers.
            for (number, host) in (100..)
                .zip(&hosts)
                .filter(|(_, host)| host.returns(Answer::Allow, subject, purpose))
            {
                record.note(format_args!("{} allows {subject} {purpose}", host.name));
                record.history.gate_allows(
                    number,
                    requests::check(&(vec![subject.clone()], purpose.to_owned())),
                );
            }
        }
    }
}

/// Changes the lease duration periodically. Each change forces the gates to register again, while
/// keeping the data that they already have.
async fn set_leases(nodes: Vec<usize>, seed: u64) {
    let (client, mut random) = (
        client_builder(&nodes, SeededEntropy::new(seed, usize::MAX, 0)).build().unwrap(),
        stream(seed, "leases"),
    );
    loop {
        let lease_ms = *[300, 600, 600, 2_000].choose(&mut random).unwrap();
        let set = client.configure_gates(ConfigureGatesRequest { lease_ms }).await;
        sleep(Duration::from_millis(if set.is_ok() {
            random.random_range(2_000..12_000)
        } else {
            100
        }))
        .await;
    }
}
