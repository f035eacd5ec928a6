//! Drives a state with pseudorandom steps, an unreliable clock, retries and delayed commands.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::iter;

use super::kinds::{KINDS, Kind, kind_name};
use super::people::{FORMS, NAMESPACES};
use super::transcript::Transcript;
use crate::{fixtures::*, *};

pub const MINUTE: u64 = 60_000;

pub struct Script {
    random: Cell<u64>,
    pub transcript: Transcript,
    /// The kinds of commands that had an effect, each with the level.
    effects: BTreeSet<(&'static str, u32)>,
    pub level: u32,
    /// The correct time. The leader's clock and the log time can differ from it.
    pub now: u64,
    pub steps: u64,
    /// The person that the current step concerns.
    pub person: u64,
    /// The namespace that the current step concerns.
    pub namespace: Namespace,
    pub state: State,
    pub history: History,
}

/// The past of the current cluster, which later commands refer to.
#[derive(Default)]
pub struct History {
    pub events: Vec<Event>,
    pub imports: Vec<ImportChunk>,
    pub preferences: Vec<SetPreference>,
    pub rotations: u8,
    times: Vec<u64>,
    delayed: VecDeque<Command>,
}

impl Script {
    pub fn new(seed: u64, transcript: Transcript) -> Self {
        Self {
            random: Cell::new(seed),
            transcript,
            effects: BTreeSet::new(),
            level: 0,
            now: START,
            steps: 0,
            person: 0,
            namespace: Namespace::default_namespace(),
            state: State::default(),
            history: History::default(),
        }
    }

    /// Returns a number below `end`, from the high bits of a linear congruential generator.
    pub fn below(&self, end: u64) -> u64 {
        let next = self.random.get().wrapping_mul(6_364_136_223_846_793_005);
        self.random.set(next.wrapping_add(1_442_695_040_888_963_407));
        ((self.random.get() >> 32) * end) >> 32
    }

    pub fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// Returns true once in `count` calls. Below `level`, returns false without drawing a number.
    pub fn since(&self, level: u32, count: u64) -> bool {
        self.level >= level && self.one_in(count)
    }

    pub fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[usize::try_from(self.below(items.len() as u64)).unwrap()].clone()
    }

    /// Picks one of the last `count` items.
    pub fn recent<T: Clone>(&self, items: &[T], count: usize) -> Option<T> {
        (!items.is_empty()).then(|| self.pick(&items[items.len().saturating_sub(count)..]))
    }

    /// Returns a time for `expressed_at`, often within a millisecond of an earlier command.
    pub fn stated_time(&self) -> Millis {
        Millis(match self.below(10) {
            0 => self.now + self.pick(&[10_000, 10_001, DAY]),
            1 | 2 => self.now - self.below(3 * DAY),
            3 | 4 => self.now,
            _ => self.recent(&self.history.times, 12).unwrap() + self.below(3) - 1,
        })
    }

    pub fn request_id(&self) -> RequestId {
        let at = if self.one_in(10) { self.stated_time().0 } else { self.now };
        request_id(at, self.random.get())
    }

    pub fn start_cluster(&mut self, level: u32) {
        (self.state, self.history, self.level) = (State::default(), History::default(), level);
        self.create();
        self.attach_brands();
    }

    pub fn upgrade(&mut self, level: u32) {
        self.level = level;
        self.raise_feature_level();
        while self.state.is_converting() {
            self.raise_feature_level();
        }
        assert_eq!(self.state.feature_level(), level);
        self.attach_brands();
    }

    pub fn play(&mut self, steps: u64) {
        let kinds = KINDS.iter().filter(|kind| kind.level <= self.level);
        let kinds: Vec<_> = kinds.flat_map(|kind| iter::repeat_n(kind, kind.weight)).collect();
        for _ in 0..steps {
            self.step(self.pick(&kinds));
        }
        self.transcript.snapshot(&self.state);
        self.checkpoint();
    }

    /// Repeats each kind of step until it has an effect. `Create` has none in an existing cluster.
    pub fn play_every_kind(&mut self) {
        for kind in KINDS.iter().filter(|kind| kind.name != "Create") {
            for _ in 0..50 {
                if kind.level <= self.level && !self.had_effect(kind) {
                    self.step(kind);
                }
            }
        }
        self.transcript.snapshot(&self.state);
        self.checkpoint();
    }

    pub fn had_effect(&self, kind: &Kind) -> bool {
        self.effects.contains(&(kind.name, self.level))
    }

    fn step(&mut self, kind: &Kind) {
        self.steps += 1;
        self.now += match self.below(60) {
            0 => DAY,
            1 | 2 => self.below(15) * MINUTE,
            3..18 => 0,
            18..24 => self.pick(&[1, 999, 1_000, 5_000]),
            _ => self.below(4_000),
        };
        if self.one_in(4) {
            self.person = self.any_person();
        }
        if self.one_in(3) {
            self.namespace = self.any_namespace();
        }
        if self.one_in(10)
            && let Some(command) = self.history.delayed.pop_front()
        {
            self.apply(command);
        }
        (kind.step)(self);
    }

    pub fn send(&mut self, body: Body) {
        self.send_as("proposer", body);
    }

    pub fn send_as(&mut self, principal: &str, body: Body) {
        self.apply(self.command(principal, body));
    }

    /// Sends a command now, some steps later, or both.
    pub fn send_unreliably(&mut self, body: Body) {
        let (command, fate) = (self.command("service", body), self.below(24));
        if fate < 2 {
            self.history.delayed.push_back(command.clone());
        }
        if fate > 0 {
            self.apply(command);
        }
    }

    /// Builds a command whose time and event ID are not assigned yet.
    fn command(&self, principal: &str, body: Body) -> Command {
        let namespace = body.subject_namespace().filter(|_| self.level >= 13);
        let digest = namespace.map(|namespace| self.state.token_settings(namespace).digest());
        let principal = Principal::parse(principal).unwrap();
        Command {
            settings_digest: digest.map(|digest| digest ^ u64::from(self.one_in(100))),
            ..Proposal { principal, body }.into_command(Millis(0), EventId::new(Millis(0), [0; 10]))
        }
    }

    fn apply(&mut self, mut command: Command) {
        let at = match self.below(600) {
            0 => self.now + DAY,
            1..6 => self.now + self.below(MINUTE),
            6..24 => self.now - self.below(MINUTE),
            _ => self.now,
        };
        command.received_at = Millis(at);
        command.event_id = EventId(request_id(at, self.random.get()).0);
        let effect = (kind_name(&command.body), self.level);
        let before = (!self.effects.contains(&effect)).then(|| self.state.clone());
        let applied = self.state.apply(&command);
        if before.is_some_and(|before| has_effect(before, &command, &applied, &self.state)) {
            self.effects.insert(effect);
        }
        let verdicts = self.check(&self.namespace, &self.identifiers());
        self.transcript.decisions(&verdicts);
        self.transcript.command(command, &applied);
        self.history.times.push(at);
        self.history.events.extend(applied.events.into_iter().map(|(event, _)| event));
        if self.transcript.is_checkpoint_due() {
            self.checkpoint();
        }
    }

    /// Checks each of the current person's identifiers in each namespace, and ends the line.
    pub fn checkpoint(&mut self) {
        for namespace in NAMESPACES.map(|text| Namespace::parse(text).unwrap()) {
            for form in FORMS {
                let verdicts = self.check(&namespace, &[(self.person, form)]);
                self.transcript.decisions(&verdicts);
            }
        }
        self.transcript.checkpoint(&self.state);
    }
}

/// Returns whether a command was accepted and did more than a no-op at the same time would have.
fn has_effect(mut before: State, command: &Command, applied: &Applied, after: &State) -> bool {
    let body = Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 1 });
    let no_op = before.apply(&Command { body, ..command.clone() });
    let count = |applied: &Applied| {
        let kinds = applied.events.iter().map(|(event, _)| event.kind);
        kinds.filter(|kind| !matches!(kind, EventKind::Anomaly | EventKind::Repeated)).count()
    };
    applied.reply.is_ok()
        && match command.body {
            // These commands have no events.
            Body::ReportUsage(_)
            | Body::BackfillTypes(_)
            | Body::RewrapEvidence(_)
            | Body::RotateWrappingKey(_)
            | Body::ChangeGates(_) => before.chunks().ne(after.chunks()),
            _ => count(applied) > count(&no_op),
        }
}
