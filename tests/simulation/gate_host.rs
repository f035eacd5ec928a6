//! A machine on which a real gate runs.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use refrain::client::{
    Client, ClientBuilder,
    gate::{Answer, Gate, GateOptions},
};
use refrain::net::Connector;
use turmoil::Sim;

use crate::calls::identifiers;
use crate::clock::{DriftingClock, SimulatedClock};
use crate::random::Seeded;
use crate::world::{CLIENTS, connect, name};

#[derive(Clone)]
pub struct GateHost {
    pub name: String,
    pub clock: SimulatedClock,
    /// The gate of each life. Those of earlier ones are still asked: like a process that stood still, or a machine that was put back to an old
    /// snapshot, they have their memory and hear nothing.
    lives: Rc<RefCell<Vec<Gate>>>,
}

pub fn client_of(nodes: &[usize], entropy: Seeded) -> ClientBuilder {
    let silence = Duration::from_millis(500);
    Client::builder()
        .endpoints(nodes.iter().map(|it| format!("{}:{CLIENTS}", name(*it))))
        .connector(Connector::new(|address| Box::pin(connect(address))))
        .keep_alive(silence, silence)
        .entropy(Arc::new(entropy))
}

impl GateHost {
    pub fn new(number: usize) -> Self {
        Self {
            name: format!("gate-{number}"),
            clock: SimulatedClock::default(),
            lives: Rc::default(),
        }
    }

    pub fn start(
        &self,
        sim: &mut Sim<'static>,
        seed: u64,
        nodes: Vec<usize>,
        options: GateOptions,
    ) {
        let (host, life) = (self.clone(), Cell::new(0));
        sim.host(self.name.clone(), move || {
            let builder = client_of(
                &nodes,
                Seeded::new(seed, usize::MAX, life.replace(life.get() + 1)),
            );
            let (host, options) = (host.clone(), options.clone());
            async move {
                let client = builder.clock(Arc::new(DriftingClock(host.clock))).build()?;
                loop {
                    if let Ok(gate) = client.gate_with(options.clone()).await {
                        host.lives.borrow_mut().push(gate);
                        return std::future::pending().await;
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        });
    }

    /// Whether any of its lives says so.
    pub fn says(&self, answer: Answer, subject: &str, purpose: &str) -> bool {
        let person = identifiers(&[subject.to_owned()]);
        self.lives
            .borrow()
            .iter()
            .any(|gate| gate.check(&person, purpose) == answer)
    }
}
