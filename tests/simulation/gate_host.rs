//! A simulated host that runs a real gate.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use refrain::client::{
    Client, ClientBuilder,
    gate::{Answer, Gate, GateOptions},
};
use refrain::net::Connector;
use test_support::workload::calls::identifiers;
use turmoil::Sim;

use crate::clock::{DriftingClock, SimulatedClock};
use crate::random::SeededEntropy;
use crate::world::{CLIENT_PORT, connect, name};

#[derive(Clone)]
pub struct GateHost {
    pub name: String,
    pub clock: SimulatedClock,
    /// One gate for each time that this host has started.
    ///
    /// The test keeps querying gates from before a crash. Those gates retain their state but
    /// receive no updates, like a paused process or a VM restored from an old snapshot.
    incarnations: Rc<RefCell<Vec<Gate>>>,
}

pub fn client_builder(nodes: &[usize], entropy: SeededEntropy) -> ClientBuilder {
    let interval = Duration::from_millis(500);
    Client::builder()
        .endpoints(nodes.iter().map(|node| format!("{}:{CLIENT_PORT}", name(*node))))
        .connector(Connector::new(|address| Box::pin(connect(address))))
        .keep_alive(interval, interval)
        .entropy(Arc::new(entropy))
}

impl GateHost {
    pub fn new(number: usize) -> Self {
        Self {
            name: format!("gate-{number}"),
            clock: SimulatedClock::default(),
            incarnations: Rc::default(),
        }
    }

    pub fn start(
        &self,
        sim: &mut Sim<'static>,
        seed: u64,
        nodes: Vec<usize>,
        options: GateOptions,
    ) {
        let (host, incarnation) = (self.clone(), Cell::new(0));
        sim.host(self.name.clone(), move || {
            let builder = client_builder(
                &nodes,
                SeededEntropy::new(seed, usize::MAX, incarnation.replace(incarnation.get() + 1)),
            );
            let (host, options) = (host.clone(), options.clone());
            async move {
                let client = builder.clock(Arc::new(DriftingClock(host.clock))).build()?;
                loop {
                    if let Ok(gate) = client.gate_with(options.clone()).await {
                        host.incarnations.borrow_mut().push(gate);
                        return std::future::pending().await;
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        });
    }

    /// Returns whether any incarnation's gate responds with `answer`.
    pub fn returns(&self, answer: Answer, subject: &str, purpose: &str) -> bool {
        let person = identifiers(&[subject.to_owned()]);
        self.incarnations.borrow().iter().any(|gate| gate.check(&person, purpose) == answer)
    }
}
