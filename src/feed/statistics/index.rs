//! Daily aggregates of the journal.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use refrain_domain::{
    Change, Channel, Detail, Event, EventId, EventKind, ListName, Millis, Namespace, OverrideTerms,
    Principal, PurposeName, RequestId, Revision, ServiceName, Signal, ViolationKind,
};

use super::{
    DAY_MS,
    trace::{IdRanges, overlaps},
};
use crate::limits;

/// The namespace and the purposes of an event.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Scope {
    pub namespace: Namespace,
    pub purposes: Vec<PurposeName>,
}

/// The attributes that requests are grouped by.
#[derive(PartialEq, Eq, Hash)]
pub struct RequestKey {
    pub scope: Arc<Scope>,
    pub change: Change,
    pub signal: Signal,
    pub channel: Option<Channel>,
    /// The rounded time from the request to its effect, in milliseconds.
    pub delay: u64,
}

#[derive(Default)]
pub struct RequestTally {
    pub count: u64,
    /// The sum of the unrounded delays, in milliseconds.
    pub delay_sum: u128,
}

/// An opt-out request that a service violated.
pub struct ViolatedRequest {
    /// The request's namespace, and the part of its purposes that was violated.
    pub scope: Arc<Scope>,
    pub signal: Signal,
    pub channel: Option<Channel>,
}

/// The list, the import ID and the principal of imported rows.
pub type ImportKey = (Option<ListName>, Option<RequestId>, Principal);

#[derive(Default)]
pub struct Day {
    pub requests: HashMap<RequestKey, RequestTally>,
    /// The day's requests that were violated on any later day, by event ID.
    pub violated: HashMap<EventId, ViolatedRequest>,
    /// Whether a violated opt-out of this day could not be traced to its request.
    pub has_untraced: bool,
    /// The number of rows and the time of the first one.
    pub imports: HashMap<(Arc<Scope>, ImportKey), (u64, Millis)>,
    /// The number of violations and the time of the last one.
    pub violations: HashMap<(Arc<Scope>, ServiceName, ViolationKind), (u64, Millis)>,
    /// The imports that were undone on this day.
    pub undone: Vec<RequestId>,
}

impl Day {
    fn len(&self) -> usize {
        self.requests.len()
            + self.violated.len()
            + self.imports.len()
            + self.violations.len()
            + self.undone.len()
    }
}

pub struct ApprovedOverride {
    pub scope: Arc<Scope>,
    /// `None` if the proposal event was not found.
    pub terms: Option<OverrideTerms>,
    pub proposed_by: Option<Principal>,
    pub approved_by: Principal,
    pub began_at: Millis,
    pub ends_at: Millis,
    pub checks_allowed: Option<u64>,
}

pub struct Index {
    /// The last event that was counted.
    pub revision: Revision,
    /// The aggregates, by days since the Unix epoch.
    pub days: BTreeMap<u64, Day>,
    /// The first day that has not been discarded.
    pub first_day: u64,
    pub overrides: BTreeMap<EventId, ApprovedOverride>,
    pub id_ranges: IdRanges,
    scopes: HashSet<Arc<Scope>>,
    /// The number of entries in `days`, plus the number of purposes in `scopes`.
    entries: usize,
    pub(super) max_entries: usize,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            revision: 0,
            days: BTreeMap::new(),
            first_day: 0,
            overrides: BTreeMap::new(),
            id_ranges: IdRanges::default(),
            scopes: HashSet::new(),
            entries: 0,
            max_entries: limits::MAX_STATISTICS_ENTRIES,
        }
    }
}

/// Rounds a delay down to whole hours, minutes or seconds, whichever is largest.
fn round_delay(ms: u64) -> u64 {
    let unit = [3_600_000, 60_000].into_iter().find(|unit| ms >= *unit);
    ms - ms % unit.unwrap_or(1_000)
}

/// Returns whether a preference event is the first record of a request or of an imported row.
fn is_original(event: &Event) -> bool {
    let is_copy = event.follows.is_some() || event.from_parent;
    let is_request = match event.signal {
        Signal::Probe | Signal::Unconfirmed | Signal::Link => false,
        // A repeated browser signal has the time of its first occurrence.
        Signal::Gpc => event.expressed_at.is_none(),
        Signal::User | Signal::ListUnsubscribe | Signal::Import | Signal::Operator => true,
    };
    // A point-in-time restore writes events in the name of the cluster.
    is_request && !is_copy && event.principal != Principal::cluster()
}

/// Returns the time that determines the day on which a request counts.
fn requested_at(event: &Event) -> Millis {
    // The date in an imported row can be years before the import.
    let stated = (event.expressed_at).filter(|_| event.signal != Signal::Import);
    stated.map_or(event.received_at, |at| at.min(event.received_at))
}

impl Index {
    /// Counts the next event. `terms` are the terms of the override that the event starts, if any.
    pub fn add(&mut self, event: &Event, terms: Option<OverrideTerms>) {
        self.revision = event.revision;
        self.id_ranges.add(event);
        if event.kind == EventKind::Restored {
            for active in self.overrides.values_mut() {
                active.ends_at = active.ends_at.min(event.received_at);
            }
        }
        self.end_override(event);
        let Some(namespace) = event.namespace.as_ref().filter(|name| !name.is_probe()) else {
            return;
        };
        match (event.kind, &event.detail) {
            (EventKind::OptOut | EventKind::OptIn | EventKind::Preferences, _)
                if is_original(event) =>
            {
                self.add_request(event, namespace);
            }
            (EventKind::Violation, Detail::Violations(found)) => {
                let scope = self.scope(namespace, vec![found.purpose.clone()]);
                self.update(event.received_at, |day| {
                    let key = (scope, found.service.clone(), found.kind);
                    let (count, last_at) = day.violations.entry(key).or_default();
                    *count = count.saturating_add(found.count);
                    *last_at = found.last_at.max(*last_at);
                });
            }
            (EventKind::ImportUndone, _) => {
                let import = event.list.as_ref().and_then(|list| list.import_id);
                self.update(event.received_at, |day| day.undone.extend(import));
            }
            (EventKind::OverrideBegan, _) => {
                let approved = ApprovedOverride {
                    scope: self.scope(namespace, event.purposes.clone()),
                    ends_at: terms.as_ref().map_or(Millis::MAX, |terms| terms.expires_at),
                    terms,
                    proposed_by: event.proposed_by.clone(),
                    approved_by: event.principal.clone(),
                    began_at: event.received_at,
                    checks_allowed: None,
                };
                (self.overrides).insert(event.change_id.unwrap_or(event.id), approved);
                self.update(event.received_at, |_| {});
            }
            _ => {}
        }
        self.evict();
    }

    fn add_request(&mut self, event: &Event, namespace: &Namespace) {
        let (received_at, requested_at) = (event.received_at, requested_at(event));
        let changes = event.changes();
        for same in changes.chunk_by(|one, other| one.1 == other.1) {
            let purposes = same.iter().map(|(purpose, _)| (*purpose).clone());
            let (scope, change) = (self.scope(namespace, purposes.collect()), same[0].1);
            let delay = match change {
                Change::OptOut => received_at.0 - requested_at.0,
                Change::OptIn => 0,
            };
            self.update(requested_at, |day| {
                if event.signal == Signal::Import {
                    let list = event.list.as_ref();
                    let import = (
                        list.map(|list| list.name.clone()),
                        list.and_then(|list| list.import_id),
                        event.principal.clone(),
                    );
                    let rows = day.imports.entry((Arc::clone(&scope), import));
                    rows.or_insert((0, received_at)).0 += 1;
                }
                let key = RequestKey {
                    scope,
                    change,
                    signal: event.signal,
                    channel: event.channel,
                    delay: round_delay(delay),
                };
                let tally = day.requests.entry(key).or_default();
                tally.count += 1;
                tally.delay_sum += u128::from(delay);
            });
        }
    }

    /// Records that a service processed data for `purpose` despite the opt-out in `event`. Does
    /// nothing unless the event was counted as a request.
    pub fn mark_violated(&mut self, event: &Event, purpose: &PurposeName) {
        let changes = event.changes().into_iter();
        let requested = changes.filter(|(_, change)| *change == Change::OptOut);
        let requested: Vec<_> = requested.map(|(name, _)| name).collect();
        let is_request =
            is_original(event) && event.signal != Signal::Import && !requested.is_empty();
        let Some(namespace) = event.namespace.as_ref().filter(|_| is_request) else {
            return;
        };
        let related = requested.iter().filter(|name| overlaps(name, purpose));
        let narrower = related.map(|name| {
            if purpose.is_within(name) {
                purpose
            } else {
                *name
            }
        });
        let mut purposes: Vec<_> = narrower.cloned().collect();
        // The purpose was renamed, or is denied through `also_denied_by`.
        if purposes.is_empty() {
            purposes.extend(requested.into_iter().cloned());
        }
        let at = requested_at(event);
        let day = self.days.get(&(at.0 / DAY_MS));
        if let Some(known) = day.and_then(|day| day.violated.get(&event.id)) {
            purposes.extend_from_slice(&known.scope.purposes);
        }
        purposes.sort_unstable();
        purposes.dedup();
        let request = ViolatedRequest {
            scope: self.scope(namespace, purposes),
            signal: event.signal,
            channel: event.channel,
        };
        self.update(at, |day| drop(day.violated.insert(event.id, request)));
    }

    /// Records that the request behind a violated opt-out is unknown.
    pub fn mark_untraced(&mut self, opt_out: EventId) {
        self.update(opt_out.timestamp(), |day| day.has_untraced = true);
    }

    fn end_override(&mut self, event: &Event) {
        let approved = event.change_id.and_then(|id| self.overrides.get_mut(&id));
        let ends = matches!(
            event.kind,
            EventKind::OverrideRevoked | EventKind::OverrideEnded
        );
        if let Some(approved) = approved.filter(|_| ends) {
            approved.ends_at = approved.ends_at.min(event.received_at);
            if let Detail::Lifted(services) = &event.detail {
                let counts = services.iter().map(|(_, count)| *count);
                approved.checks_allowed = Some(counts.fold(0, u64::saturating_add));
            }
        }
    }

    /// Returns the shared instance of a scope.
    fn scope(&mut self, namespace: &Namespace, mut purposes: Vec<PurposeName>) -> Arc<Scope> {
        purposes.sort_unstable();
        let scope = Scope {
            namespace: namespace.clone(),
            purposes,
        };
        if let Some(shared) = self.scopes.get(&scope) {
            return Arc::clone(shared);
        }
        self.entries += scope.purposes.len();
        let shared = Arc::new(scope);
        self.scopes.insert(Arc::clone(&shared));
        shared
    }

    /// Updates the day that contains `at`, unless that day has been discarded.
    fn update(&mut self, at: Millis, update: impl FnOnce(&mut Day)) {
        let number = at.0 / DAY_MS;
        if number >= self.first_day {
            let day = self.days.entry(number).or_default();
            let before = day.len();
            update(day);
            self.entries += day.len() - before;
        }
    }

    /// Discards the oldest days once the index is full. Frees a tenth of the capacity, so that the
    /// scopes are rarely scanned.
    fn evict(&mut self) {
        if self.entries + self.overrides.len() <= self.max_entries {
            return;
        }
        let target = self.entries.saturating_sub(self.max_entries / 10 + 1);
        while self.entries > target
            && let Some((number, day)) = self.days.pop_first()
        {
            self.entries -= day.len();
            self.first_day = number + 1;
        }
        let start = Millis(self.first_day * DAY_MS);
        self.overrides.retain(|_, entry| entry.ends_at >= start);
        let unused = self
            .scopes
            .extract_if(|scope| Arc::strong_count(scope) == 1);
        self.entries -= unused.map(|scope| scope.purposes.len()).sum::<usize>();
    }
}
