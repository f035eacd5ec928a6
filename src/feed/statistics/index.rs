//! Daily aggregates of the journal.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use refrain_domain::{
    Change, Channel, Detail, Event, EventId, EventKind, ListName, Millis, Namespace, OverrideTerms,
    Principal, PurposeName, Removal, RequestId, Revision, ServiceName, Signal, Tally,
    ViolationKind,
};

use serde::{Deserialize, Serialize};

use super::{
    DAY_MS,
    mentions::Mentions,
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
    /// Whether a violated opt-out of this day could not be traced to its request, or part of the
    /// day was discarded.
    pub has_untraced: bool,
    /// The number of rows and the time of the first one.
    pub imports: HashMap<(Arc<Scope>, ImportKey), (u64, Millis)>,
    /// The number of violations and the time of the last one.
    pub violations: HashMap<(Arc<Scope>, ServiceName, ViolationKind), (u64, Millis)>,
    /// The imports that were undone on this day.
    pub undone: Vec<RequestId>,
    pub erasures: HashMap<Arc<Scope>, u64>,
}

impl Day {
    fn merge(&mut self, other: Self) {
        for (key, tally) in other.requests {
            let sum = self.requests.entry(key).or_default();
            sum.count += tally.count;
            sum.delay_sum += tally.delay_sum;
        }
        for (key, (rows, at)) in other.imports {
            self.imports.entry(key).or_insert((0, at)).0 += rows;
        }
        for (key, (count, at)) in other.violations {
            let (sum, last_at) = self.violations.entry(key).or_default();
            (*sum, *last_at) = (sum.saturating_add(count), at.max(*last_at));
        }
        for (scope, count) in other.erasures {
            *self.erasures.entry(scope).or_default() += count;
        }
        self.violated.extend(other.violated);
        self.undone.extend(other.undone);
        self.has_untraced |= other.has_untraced;
    }

    fn len(&self) -> usize {
        self.requests.len()
            + self.violated.len()
            + self.imports.len()
            + self.violations.len()
            + self.undone.len()
            + self.erasures.len()
    }
}

/// The display text of an override. The terms are empty if the proposal event was not found.
#[derive(Clone, Serialize, Deserialize)]
pub struct OverrideDescription {
    pub services: Vec<String>,
    pub one_person: bool,
    pub reason: String,
    pub proposed_by: String,
    pub approved_by: String,
}

pub struct ApprovedOverride {
    pub scope: Arc<Scope>,
    pub description: OverrideDescription,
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
    pub mentions: Mentions,
    /// The revisions that had been removed when they were read, until their tallies follow.
    pub skipped: BTreeSet<Revision>,
    /// The day of each reset of log time, by revision.
    pub time_resets: BTreeMap<Revision, u64>,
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
            mentions: Mentions::default(),
            skipped: BTreeSet::new(),
            time_resets: BTreeMap::new(),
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

/// Returns an event's contribution to the request counts, or `None` if it is not a request.
fn tally(event: &Event) -> Option<Tally> {
    let is_preference =
        matches!(event.kind, EventKind::OptOut | EventKind::OptIn | EventKind::Preferences);
    let is_request = is_preference && !event.is_erasure() && is_original(event);
    let namespace = event.namespace.as_ref().filter(|name| is_request && !name.is_probe())?;
    let is_row = event.signal == Signal::Import;
    let purposes = |wanted: Change| {
        let matching = event.iter_changes().filter(|(_, change)| *change == wanted);
        matching.map(|(purpose, _)| purpose.clone()).collect()
    };
    // The date in an imported row can be years before the import.
    let stated = event.expressed_at.filter(|_| !is_row);
    let requested_at = stated.map_or(event.received_at, |at| at.min(event.received_at));
    Some(Tally {
        revision: event.revision,
        namespace: namespace.clone(),
        opt_outs: purposes(Change::OptOut),
        opt_ins: purposes(Change::OptIn),
        signal: event.signal,
        channel: event.channel,
        day: day_of(requested_at),
        delay_ms: event.received_at.0 - requested_at.0,
        list: event.list.clone().filter(|_| is_row),
        principal: is_row.then(|| event.principal.clone()),
        imported_at: if is_row { event.received_at } else { Millis(0) },
        violated_id: None,
        violated: Vec::new(),
    })
}

pub fn text(value: Option<&impl ToString>) -> String {
    value.map_or_default(ToString::to_string)
}

pub fn texts(values: &[impl ToString]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

fn day_of(at: Millis) -> u64 {
    at.0 / DAY_MS
}

impl Index {
    /// Counts the next event. `terms` are the terms of the override that the event starts, if any.
    pub fn add(&mut self, event: &Event, terms: Option<&OverrideTerms>) {
        self.skip_to(event.revision);
        self.revision = event.revision;
        self.id_ranges.add(event);
        self.mentions.add(event);
        if let Detail::Removal(removal) = &event.detail {
            self.add_removal(removal);
        }
        if let Some(request) = tally(event) {
            self.add_request(&request);
        }
        if event.kind == EventKind::TimeReset {
            self.reset_time(day_of(event.received_at));
        }
        if matches!(event.kind, EventKind::Restored | EventKind::TimeReset) {
            for active in self.overrides.values_mut() {
                active.began_at = active.began_at.min(event.received_at);
                active.ends_at = active.ends_at.min(event.received_at);
            }
        }
        self.end_override(event);
        let Some(namespace) = event.namespace.as_ref().filter(|name| !name.is_probe()) else {
            return;
        };
        match (event.kind, &event.detail) {
            (_, Detail::Erasure(erasure)) if erasure.is_first => {
                let scope = self.scope(namespace, event.purposes.clone());
                self.update(day_of(event.received_at), |day| {
                    *day.erasures.entry(scope).or_default() += 1;
                });
            }
            (EventKind::Violation, Detail::Violations(found)) => {
                let scope = self.scope(namespace, vec![found.purpose.clone()]);
                self.update(day_of(event.received_at), |day| {
                    let key = (scope, found.service.clone(), found.kind);
                    let (count, last_at) = day.violations.entry(key).or_default();
                    *count = count.saturating_add(found.count);
                    *last_at = found.last_at.max(*last_at);
                });
            }
            (EventKind::ImportUndone, _) => {
                let import = event.list.as_ref().and_then(|list| list.import_id);
                self.update(day_of(event.received_at), |day| day.undone.extend(import));
            }
            (EventKind::OverrideBegan, _) => {
                let approved = ApprovedOverride {
                    scope: self.scope(namespace, event.purposes.clone()),
                    ends_at: terms.map_or(Millis::MAX, |terms| terms.expires_at),
                    description: OverrideDescription {
                        services: terms.map_or_else(Vec::new, |terms| texts(&terms.services)),
                        one_person: terms.is_some_and(|terms| terms.subject.is_some()),
                        reason: text(terms.map(|terms| &terms.reason)),
                        proposed_by: text(event.proposed_by.as_ref()),
                        approved_by: event.principal.to_string(),
                    },
                    began_at: event.received_at,
                    checks_allowed: None,
                };
                self.overrides.insert(event.change_id.unwrap_or(event.id), approved);
                self.update(day_of(event.received_at), |_| {});
            }
            _ => {}
        }
        self.evict();
    }

    /// Moves the counts of all later days to the day on which log time was reset.
    fn reset_time(&mut self, today: u64) {
        self.time_resets.insert(self.revision, today);
        if self.first_day > today {
            self.first_day = today;
            self.update(today, |day| day.has_untraced = true);
        }
        for later in self.days.split_off(&(today + 1)).into_values() {
            self.entries -= later.len();
            self.update(today, |day| day.merge(later));
        }
    }

    /// Returns the day on which a request counts, which is not after any later reset of log time.
    fn day_of_request(&self, request: &Tally) -> u64 {
        let resets = self.time_resets.range(request.revision..);
        resets.map(|(_, day)| *day).fold(request.day, u64::min)
    }

    fn add_request(&mut self, request: &Tally) {
        let changes = [
            (Change::OptOut, &request.opt_outs, request.delay_ms),
            (Change::OptIn, &request.opt_ins, 0),
        ];
        for (change, purposes, delay) in
            changes.into_iter().filter(|(_, purposes, _)| !purposes.is_empty())
        {
            let scope = self.scope(&request.namespace, purposes.clone());
            self.update(self.day_of_request(request), |day| {
                if let Some(principal) = &request.principal {
                    let list = request.list.as_ref();
                    let import = (
                        list.map(|list| list.name.clone()),
                        list.and_then(|list| list.import_id),
                        principal.clone(),
                    );
                    let rows = day.imports.entry((Arc::clone(&scope), import));
                    let (rows, first_at) = rows.or_insert((0, request.imported_at));
                    (*rows, *first_at) = (*rows + 1, request.imported_at.min(*first_at));
                }
                let key = RequestKey {
                    scope,
                    change,
                    signal: request.signal,
                    channel: request.channel,
                    delay: round_delay(delay),
                };
                let tally = day.requests.entry(key).or_default();
                tally.count += 1;
                tally.delay_sum += u128::from(delay);
            });
        }
    }

    /// Counts the removed requests that this index has skipped.
    fn add_removal(&mut self, removal: &Removal) {
        for request in &removal.tallies {
            // The tally of a violated request that stays is repeated if it is removed later.
            let is_removed = removal.revisions.binary_search(&request.revision).is_ok();
            if is_removed && self.skipped.remove(&request.revision) {
                self.add_request(request);
            }
            self.add_violated(request);
        }
        for revision in &removal.revisions {
            self.skipped.remove(revision);
        }
        self.mentions.remove(&removal.revisions);
    }

    /// Moves past the removed events before revision `next`.
    pub fn skip_to(&mut self, next: Revision) {
        self.skipped.extend(self.revision + 1..next);
        self.revision = next - 1;
    }

    /// Returns the contribution of a request, including the violations that are known so far.
    pub fn tally_with_violations(&self, event: &Event) -> Option<Tally> {
        let mut request = tally(event)?;
        let day = self.days.get(&self.day_of_request(&request));
        if let Some(known) = day.and_then(|day| day.violated.get(&event.id)) {
            (request.violated_id, request.violated) =
                (Some(event.id), known.scope.purposes.clone());
        }
        Some(request)
    }

    /// Records that a service processed data for `purpose` despite the opt-out in `event`. Does
    /// nothing unless the event was counted as a request.
    pub fn mark_violated(&mut self, event: &Event, purpose: &PurposeName) {
        let is_violable =
            |request: &Tally| request.signal != Signal::Import && !request.opt_outs.is_empty();
        let Some(mut request) = tally(event).filter(is_violable) else {
            return;
        };
        let related = request.opt_outs.iter().filter(|name| overlaps(name, purpose));
        let narrower = related.map(|name| if purpose.is_within(name) { purpose } else { name });
        request.violated = narrower.cloned().collect();
        // The purpose was renamed, or is denied through `also_denied_by`.
        if request.violated.is_empty() {
            request.violated.clone_from(&request.opt_outs);
        }
        request.violated_id = Some(event.id);
        self.add_violated(&request);
    }

    fn add_violated(&mut self, request: &Tally) {
        let Some(id) = request.violated_id else {
            return;
        };
        let mut purposes = request.violated.clone();
        if let Some(known) =
            self.days.get(&self.day_of_request(request)).and_then(|day| day.violated.get(&id))
        {
            purposes.extend_from_slice(&known.scope.purposes);
        }
        purposes.sort_unstable();
        purposes.dedup();
        let violated = ViolatedRequest {
            scope: self.scope(&request.namespace, purposes),
            signal: request.signal,
            channel: request.channel,
        };
        self.update(self.day_of_request(request), |day| {
            day.violated.insert(id, violated);
        });
    }

    /// Records that the request behind a violated opt-out of time `at` is unknown.
    pub fn mark_untraced(&mut self, at: Millis) {
        self.update(day_of(at), |day| day.has_untraced = true);
    }

    fn end_override(&mut self, event: &Event) {
        let approved = event.change_id.and_then(|id| self.overrides.get_mut(&id));
        let ends = matches!(event.kind, EventKind::OverrideRevoked | EventKind::OverrideEnded);
        if let Some(approved) = approved.filter(|_| ends) {
            approved.ends_at = approved.ends_at.min(event.received_at);
            if let Detail::Lifted(services) = &event.detail {
                let counts = services.iter().map(|(_, count)| *count);
                approved.checks_allowed = Some(counts.fold(0, u64::saturating_add));
            }
        }
    }

    /// Returns the shared instance of a scope.
    pub(super) fn scope(
        &mut self,
        namespace: &Namespace,
        mut purposes: Vec<PurposeName>,
    ) -> Arc<Scope> {
        purposes.sort_unstable();
        let scope = Scope { namespace: namespace.clone(), purposes };
        if let Some(shared) = self.scopes.get(&scope) {
            return Arc::clone(shared);
        }
        self.entries += scope.purposes.len();
        let shared = Arc::new(scope);
        self.scopes.insert(Arc::clone(&shared));
        shared
    }

    /// Updates a day, unless it has been discarded.
    pub(super) fn update(&mut self, number: u64, update: impl FnOnce(&mut Day)) {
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
        let unused = self.scopes.extract_if(|scope| Arc::strong_count(scope) == 1);
        self.entries -= unused.map(|scope| scope.purposes.len()).sum::<usize>();
    }
}
