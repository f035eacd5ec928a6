//! Seeded fault injection. The start and end of each fault are recorded in the history.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use turmoil::Sim;

use crate::faults::{Fault, LinkFault, enabled_kinds};
use crate::hosts::Host;
use crate::record::{OperatorAction, SharedRecord};

/// Maximum number of concurrent faults.
const MAX_CONCURRENT_FAULTS: usize = 3;
/// Time needed after a partition starts for all messages already in flight to be delivered.
const DRAIN_TIME: Duration = Duration::from_millis(20);

/// Minimum time that a fault needs to have an observable effect.
const MIN_FAULT_DURATION: Duration = Duration::from_millis(1_500);

/// A host's membership status, as last observed by the fault injector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Membership {
    In,
    Out,
    Uncertain,
}

/// A fault in progress.
struct ActiveFault {
    fault: Fault,
    until: Duration,
    recorded: usize,
    closes_at: Option<Duration>,
    closure: Option<usize>,
}

/// The fault injector.
pub struct Nemesis {
    random: StdRng,
    record: SharedRecord,
    pub hosts: Vec<Host>,
    membership: Vec<Membership>,
    active: Vec<ActiveFault>,
    next: Duration,
    /// The operator's pending action, with its kind and its index in the fault history.
    pending_action: Option<(OperatorAction, &'static str, usize)>,
    results_processed: usize,
    enabled: Vec<&'static str>,
}

impl Nemesis {
    /// Creates a fault injector for `hosts`. The first `members` hosts form the cluster.
    pub fn new(hosts: Vec<Host>, members: usize, record: SharedRecord, random: StdRng) -> Self {
        let membership = (0..hosts.len())
            .map(|node| if node < members { Membership::In } else { Membership::Out });
        Self {
            random,
            record,
            membership: membership.collect(),
            hosts,
            active: Vec::new(),
            next: Duration::ZERO,
            pending_action: None,
            results_processed: 0,
            enabled: enabled_kinds(),
        }
    }

    /// Completes pending disk syncs, restarts crashed hosts whose restart time has arrived, and
    /// crashes hosts whose node has exited.
    pub fn tick(&mut self, sim: &mut Sim<'static>) {
        let now = sim.elapsed();
        for host in &mut self.hosts {
            let node = host.node;
            if let Some(reason) = host.exit_reason() {
                assert!(host.may_exit, "node {node} exited unexpectedly: {reason}");
                let back = now + Duration::from_millis(self.random.random_range(200..2_000));
                self.record
                    .borrow_mut()
                    .note(format_args!("node {node} exited after a disk fault: {reason}"));
                host.crash(sim, back, false);
            }
            if host.up {
                host.machine().disk.advance(now);
            } else if host.restart_at.is_some_and(|back| back <= now) {
                self.record.borrow_mut().note(format_args!("node {node} restarts"));
                host.restart(sim);
            }
        }
    }

    /// Starts and ends faults. `over` is the time at which fault injection ends.
    pub fn act(&mut self, sim: &mut Sim<'static>, over: Duration) {
        let now = sim.elapsed();
        self.process_operator_result(sim);
        for active in &mut self.active {
            if active.closes_at.is_some_and(|at| at <= now)
                && let Some(node) = active.fault.cut_off()
            {
                active.closes_at = None;
                active.closure = Some(self.record.borrow_mut().mark_cut_off(node));
            }
        }
        while let Some(over) = self.active.iter().position(|active| active.until <= now) {
            let active = self.active.swap_remove(over);
            self.end(sim, &active);
        }
        if now >= self.next {
            self.next = now + Duration::from_millis(self.random.random_range(150..1_000));
            // Do not start a fault that would end too soon to have an effect.
            if self.active.len() < MAX_CONCURRENT_FAULTS && now + MIN_FAULT_DURATION < over {
                self.begin(sim);
            }
        }
    }

    /// Ends all faults.
    pub fn heal(&mut self, sim: &mut Sim<'static>) {
        self.process_operator_result(sim);
        for active in std::mem::take(&mut self.active) {
            self.end(sim, &active);
        }
        for host in &mut self.hosts {
            host.machine().disk.heal();
            host.machine().clock.set(sim.elapsed(), 0, 1_000);
            // A failed log recovers only after a crash.
            if host.up && host.may_exit {
                host.crash(sim, Duration::ZERO, false);
            }
            if !host.up {
                host.restart_at = Some(sim.elapsed());
            }
        }
    }

    /// Processes the result of the operator's last action.
    pub fn process_operator_result(&mut self, sim: &mut Sim<'static>) {
        let done = self.record.borrow().finished_actions.get(self.results_processed).cloned();
        let Some((action, certain)) = done else {
            return;
        };
        self.results_processed += 1;
        if let Some((_, kind, recorded)) = self.pending_action.take() {
            self.record.borrow_mut().end_fault(kind, recorded);
        }
        match action {
            OperatorAction::Transfer => {}
            OperatorAction::Add(node) if certain => self.membership[node] = Membership::In,
            OperatorAction::Remove(node) if certain => {
                // Wipe the removed host so that it restarts as a new node.
                self.membership[node] = Membership::Out;
                let now = sim.elapsed();
                if self.hosts[node].up {
                    self.hosts[node].crash(sim, now + Duration::from_millis(300), false);
                }
                self.hosts[node].wipe();
            }
            OperatorAction::Add(node) | OperatorAction::Remove(node) => {
                self.membership[node] = Membership::Uncertain;
            }
        }
    }

    fn begin(&mut self, sim: &mut Sim<'static>) {
        if self.pending_action.is_none() && self.random.random_bool(0.2) {
            return self.next_action();
        }
        let Some(fault) = self.draw() else { return };
        let now = sim.elapsed();
        let lasts = match &fault {
            Fault::Link(..) => self.random.random_range(1_200..3_000),
            Fault::PowerCut => self.random.random_range(200..1_200),
            _ => self.random.random_range(300..2_500),
        };
        let recorded = self.record.borrow_mut().fault(fault.kind(), fault);
        let until = now + Duration::from_millis(lasts);
        let random = &mut self.random;
        match fault {
            // Slow down syncs first, so that there are unsynced writes to lose.
            Fault::PowerCut => {
                for host in &self.hosts {
                    let slow = Duration::from_millis(random.random_range(10..400));
                    host.machine().disk.set_sync_latency((slow / 8, slow));
                }
            }
            Fault::Crash(node) => {
                let loses_all = random.random_bool(0.5);
                self.hosts[node].crash(sim, until, loses_all);
            }
            Fault::LogError(node) | Fault::FileError(node) | Fault::Full(node, _) => {
                self.hosts[node].may_exit = true;
                fault.begin(sim, &self.hosts[node].machine(), self.hosts.len());
            }
            Fault::SlowSync(node, _) | Fault::Clock(node, ..) => {
                fault.begin(sim, &self.hosts[node].machine(), self.hosts.len());
            }
            Fault::Link(..) => fault.begin(sim, &self.hosts[0].machine(), self.hosts.len()),
        }
        self.active.push(ActiveFault {
            closes_at: fault.cut_off().map(|_| now + DRAIN_TIME),
            closure: None,
            until,
            recorded,
            fault,
        });
    }

    fn end(&mut self, sim: &mut Sim<'static>, active: &ActiveFault) {
        let mut record = self.record.borrow_mut();
        if let (Some(closure), Some(node)) = (active.closure, active.fault.cut_off()) {
            record.mark_reconnected(node, closure);
        }
        record.end_fault(active.fault.kind(), active.recorded);
        drop(record);
        if active.fault == Fault::PowerCut {
            let loses_all = self.random.random_bool(0.5);
            for host in self.hosts.iter_mut().filter(|host| host.up) {
                let back = Duration::from_millis(self.random.random_range(100..1_500));
                host.crash(sim, sim.elapsed() + back, loses_all);
            }
        }
        let machine = self.hosts[active.fault.host().unwrap_or(0)].machine();
        active.fault.end(sim, &machine, self.hosts.len());
    }

    /// Queues a random action for the operator.
    fn next_action(&mut self) {
        let statuses = self.membership.clone();
        let with = |membership| {
            let nodes = 0..statuses.len();
            let nodes = nodes.filter(|node| statuses[*node] == membership);
            nodes.collect::<Vec<_>>()
        };
        let (members, out, uncertain) =
            (with(Membership::In), with(Membership::Out), with(Membership::Uncertain));
        let next_action = match self.random.random_range(0..3_u8) {
            0 if !out.is_empty() || !uncertain.is_empty() => {
                let mut addable = out;
                // Include nodes whose membership is uncertain because an earlier operation was
                // interrupted. Adding such a node again resumes the operation.
                addable.extend(uncertain);
                OperatorAction::Add(*addable.choose(&mut self.random).unwrap())
            }
            1 if members.len() > 3 => {
                OperatorAction::Remove(*members.choose(&mut self.random).unwrap())
            }
            _ => OperatorAction::Transfer,
        };
        let kind = match next_action {
            OperatorAction::Transfer => "transfer",
            OperatorAction::Add(_) => "add",
            OperatorAction::Remove(_) => "remove",
        };
        if !self.enabled.contains(&kind) {
            return;
        }
        let mut record = self.record.borrow_mut();
        let recorded = record.fault(kind, format_args!("{next_action:?}"));
        record.pending_actions.push_back(next_action.clone());
        self.pending_action = Some((next_action, kind, recorded));
    }

    /// Picks a random enabled fault that is compatible with the active ones.
    fn draw(&mut self) -> Option<Fault> {
        // Limit the number of attempts. If the run enables only operator actions and no faults,
        // every attempt fails, and an unbounded loop would never end.
        for _ in 0..1_000 {
            let fault = self.random_fault()?;
            if self.enabled.contains(&fault.kind()) {
                return Some(fault);
            }
        }
        None
    }

    fn random_fault(&mut self) -> Option<Fault> {
        let busy = |node: usize| self.active.iter().any(|active| active.fault.host() == Some(node));
        let free = self.hosts.iter().filter(|host| host.up && !busy(host.node));
        let free: Vec<usize> = free.map(|host| host.node).collect();
        let link = self.active.iter().any(|active| matches!(active.fault, Fault::Link(..)));
        let node = *free.choose(&mut self.random)?;
        let others: Vec<usize> = (0..self.hosts.len()).filter(|peer| *peer != node).collect();
        let other = *others.choose(&mut self.random)?;
        let random = &mut self.random;
        let fault = match random.random_range(0..100) {
            0..9 => Fault::Link(LinkFault::Isolated, node, other),
            9..17 => Fault::Link(LinkFault::Deaf, node, other),
            17..25 => Fault::Link(LinkFault::Mute, node, other),
            25..31 => Fault::Link(LinkFault::Split, node, other),
            31..37 => Fault::Link(LinkFault::OneWay, node, other),
            37..42 => Fault::Link(LinkFault::Held, node, other),
            42..49 => {
                let slow = Duration::from_millis(random.random_range(100..2_000));
                Fault::Link(LinkFault::Slow(slow), node, other)
            }
            49..61 => Fault::Crash(node),
            61..69 => Fault::PowerCut,
            69..79 => {
                let slow = Duration::from_millis(random.random_range(50..800));
                Fault::SlowSync(node, slow)
            }
            79..84 => Fault::LogError(node),
            84..88 => Fault::FileError(node),
            88..93 => Fault::Full(node, [0, 1_000, 32 << 20][random.random_range(0..3)]),
            _ => {
                let mut off = random.random_range(-30_000..30_000);
                // One clock at a time jumps by months.
                let is_clock = |active: &ActiveFault| matches!(active.fault, Fault::Clock(..));
                if off > 15_000 && !self.active.iter().any(is_clock) {
                    off *= 1_000_000;
                }
                Fault::Clock(node, off, random.random_range(500..2_000))
            }
        };
        (!link || !matches!(fault, Fault::Link(..))).then_some(fault)
    }
}
