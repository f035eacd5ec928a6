//! Simulated hosts, which can be started, crashed and restarted.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use refrain::node::config::Config;
use turmoil::Sim;

use crate::disk::SimulatedDisk;
use crate::random::stream;
use crate::world::{Machine, name};

pub struct Host {
    /// The node's index.
    pub node: usize,
    /// Whether the host is running.
    pub up: bool,
    /// The time at which a crashed host restarts.
    pub restart_at: Option<Duration>,
    /// Whether a disk fault was injected, which is the only acceptable reason for the node to exit.
    pub may_exit: bool,
    seed: u64,
    machine: Rc<RefCell<Machine>>,
    exit_reason: Rc<RefCell<Option<String>>>,
    incarnations: Rc<Cell<u64>>,
}

impl Host {
    /// Adds a host to the simulation and starts its node.
    pub fn start(
        sim: &mut Sim<'static>,
        seed: u64,
        node: usize,
        compaction: Option<(u64, u64)>,
        configure: fn(&mut Config),
    ) -> Self {
        let mut machine = Machine::new(seed, node);
        machine.compaction = compaction;
        machine.configure = configure;
        let machine = Rc::new(RefCell::new(machine));
        let exit_reason = Rc::new(RefCell::new(None));
        let incarnations = Rc::new(Cell::new(0));
        let (current, exit_slot, incarnation) =
            (machine.clone(), exit_reason.clone(), incarnations.clone());
        sim.host(name(node), move || {
            let machine = current.borrow().clone();
            let exit_slot = exit_slot.clone();
            incarnation.set(incarnation.get() + 1);
            let incarnation = incarnation.get();
            async move {
                let reason = match machine.run(incarnation).await {
                    Ok(()) => "exited without an error".to_owned(),
                    Err(error) => format!("{error:#}"),
                };
                *exit_slot.borrow_mut() = Some(reason);
                // Block forever. The simulation loop crashes this host as soon as it sees the exit
                // reason.
                std::future::pending::<()>().await;
                Ok(())
            }
        });
        Self {
            node,
            up: true,
            restart_at: None,
            may_exit: false,
            seed,
            machine,
            exit_reason,
            incarnations,
        }
    }

    pub fn machine(&self) -> Machine {
        self.machine.borrow().clone()
    }

    /// Crashes the host and cuts the power to its disk. With `loses_all`, every unsynced write is
    /// lost.
    pub fn crash(&mut self, sim: &mut Sim<'static>, restart_at: Duration, loses_all: bool) {
        sim.crash(name(self.node));
        self.machine.borrow().disk.crash(loses_all);
        self.exit_reason.borrow_mut().take();
        self.up = false;
        self.restart_at = Some(restart_at);
    }

    /// Heals the disk and restarts the host.
    pub fn restart(&mut self, sim: &mut Sim<'static>) {
        self.machine.borrow().disk.heal();
        self.may_exit = false;
        self.up = true;
        self.restart_at = None;
        sim.bounce(name(self.node));
    }

    /// Replaces the disk with an empty one. The host must be down.
    pub fn wipe(&self) {
        let mut fresh = Machine::new(self.seed, self.node);
        let mut machine = self.machine.borrow_mut();
        let label = format!("disk {} after life {}", self.node, self.incarnations.get());
        fresh.disk = SimulatedDisk::new(stream(self.seed, &label));
        fresh.clock = machine.clock.clone();
        fresh.compaction = machine.compaction;
        fresh.configure = machine.configure;
        *machine = fresh;
    }

    /// Changes the node's configuration. The change takes effect on the next restart.
    pub fn configure(&self, configure: fn(&mut Config)) {
        self.machine.borrow_mut().configure = configure;
    }

    /// Replaces the disk with an older copy. The host must be down.
    pub fn restore_disk(&self, copy: &SimulatedDisk) {
        let label = format!("copy of disk {} after life {}", self.node, self.incarnations.get());
        self.machine.borrow_mut().disk = copy.copy(stream(self.seed, &label));
    }

    /// Takes the exit reason if the node has exited on its own.
    pub fn exit_reason(&self) -> Option<String> {
        self.exit_reason.borrow_mut().take()
    }
}
