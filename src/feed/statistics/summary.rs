//! Sums the daily aggregates over a period.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use refrain_domain::{Change, Millis, PurposeName, Signal};
use refrain_proto::v1;

use super::{
    DAY_MS, StatisticsQuery,
    index::{Day, Index, RequestKey, RequestTally, Scope, text, texts},
};
use crate::limits::MAX_STATISTICS_ROWS;

/// The counts and the distribution of delays for one group of requests.
#[derive(Default)]
struct Group {
    counts: v1::RequestCounts,
    delays: BTreeMap<u64, u64>,
    delay_sum: u128,
}

impl Group {
    fn add(&mut self, key: &RequestKey, tally: &RequestTally) {
        match (key.change, key.signal) {
            (Change::OptIn, _) => self.counts.opt_ins += tally.count,
            (Change::OptOut, Signal::Import) => self.counts.listed += tally.count,
            (Change::OptOut, _) => {
                self.counts.opt_outs += tally.count;
                self.delay_sum += tally.delay_sum;
                *self.delays.entry(key.delay).or_default() += tally.count;
            }
        }
    }

    fn counts(&self) -> v1::RequestCounts {
        let Some(last) = self.counts.opt_outs.checked_sub(1) else {
            return self.counts;
        };
        let nth = |position: u64| {
            let mut seen = 0;
            let found = self.delays.iter().find(|(_, count)| {
                seen += **count;
                seen > position
            });
            found.map_or(0, |(delay, _)| *delay)
        };
        let mean = self.delay_sum / u128::from(self.counts.opt_outs);
        v1::RequestCounts {
            median_delay_ms: nth(last / 2).midpoint(nth(last.div_ceil(2))),
            mean_delay_ms: u64::try_from(mean).unwrap_or(u64::MAX),
            ..self.counts
        }
    }
}

/// Matches scopes against a query, once per scope.
struct Matcher<'a> {
    query: &'a StatisticsQuery,
    /// The purposes that have a row in the response.
    purposes: Vec<&'a PurposeName>,
    cache: HashMap<*const Scope, Option<Match>>,
}

struct Match {
    /// Indexes into `Matcher::purposes`.
    rows: Vec<usize>,
    sale_or_sharing: bool,
}

impl Matcher<'_> {
    fn get(&mut self, scope: &Arc<Scope>) -> Option<&Match> {
        let (query, purposes) = (self.query, &self.purposes);
        let concerns = |purpose: &PurposeName| {
            let mut named = scope.purposes.iter();
            named.any(|name| query.registry.overlaps(name, purpose))
        };
        let evaluate = || {
            let namespace = query.namespace.as_ref();
            let is_included = namespace.is_none_or(|name| *name == scope.namespace)
                && (query.purposes.is_empty() || query.purposes.iter().any(concerns));
            is_included.then(|| {
                let rows = (0..purposes.len()).filter(|row| concerns(purposes[*row]));
                let regulated = ["sale", "sharing"].map(PurposeName::parse);
                let mut regulated = regulated.iter().flatten();
                Match {
                    rows: rows.collect(),
                    sale_or_sharing: regulated
                        .any(|name| query.registry.get(name).is_some() && concerns(name)),
                }
            })
        };
        let cached = self.cache.entry(Arc::as_ptr(scope));
        cached.or_insert_with(evaluate).as_ref()
    }
}

fn named(name: &impl ToString, group: &Group) -> v1::NamedCounts {
    v1::NamedCounts { name: name.to_string(), counts: Some(group.counts()) }
}

/// Cuts a list to the maximum length, and returns whether it was longer.
fn truncate<T>(rows: &mut Vec<T>) -> bool {
    let length = rows.len();
    rows.truncate(MAX_STATISTICS_ROWS);
    rows.len() < length
}

impl Index {
    pub fn summarize(&self, query: &StatisticsQuery) -> v1::GetStatisticsResponse {
        let requested = query.since.0 / DAY_MS;
        let end = query.until.0.div_ceil(DAY_MS);
        let start = requested.max(self.first_day).min(end);
        let (since, until) = (Millis(start * DAY_MS), Millis(end * DAY_MS));
        let days: Vec<_> = self.days.range(start..end).collect();
        let (registry, selected) = (&query.registry, &query.purposes);
        let purposes = registry.purposes().filter(|entry| {
            let overlaps = |name| registry.overlaps(name, &entry.name);
            !entry.essential && (selected.is_empty() || selected.iter().any(overlaps))
        });
        let matcher = &mut Matcher {
            query,
            purposes: purposes.map(|purpose| &purpose.name).collect(),
            cache: HashMap::new(),
        };
        let mut response = v1::GetStatisticsResponse {
            since: Some(since.timestamp()),
            until: Some(until.timestamp()),
            revision: self.revision,
            imports: self.imports(&days, matcher),
            overrides: self.overrides(since, until, matcher),
            violations: violations(&days, matcher),
            erasures: erasures(&days, matcher),
            ..requests(&days, matcher)
        };
        let were_cut = [
            truncate(&mut response.imports),
            truncate(&mut response.overrides),
            truncate(&mut response.violations),
        ];
        response.truncated = start > requested
            || days.iter().any(|(_, day)| day.has_untraced)
            || were_cut.contains(&true);
        response
    }

    fn imports(&self, days: &[(&u64, &Day)], matcher: &mut Matcher<'_>) -> Vec<v1::ImportSummary> {
        let undone: HashSet<_> = self.days.values().flat_map(|day| &day.undone).collect();
        let mut imports = BTreeMap::new();
        for ((scope, key), (rows, at)) in days.iter().flat_map(|(_, day)| &day.imports) {
            if matcher.get(scope).is_some() {
                let (sum, first_at) = imports.entry((&scope.namespace, key)).or_insert((0, *at));
                (*sum, *first_at) = (*sum + rows, *at.min(first_at));
            }
        }
        let mut imports = Vec::from_iter(imports);
        imports.sort_by_key(|(_, (_, first_at))| Reverse(*first_at));
        let imports = imports.into_iter().take(MAX_STATISTICS_ROWS + 1);
        let summaries =
            imports.map(|((namespace, (list, id, principal)), (rows, at))| v1::ImportSummary {
                namespace: namespace.to_string(),
                list: text(list.as_ref()),
                import_id: text(id.as_ref()),
                principal: principal.to_string(),
                first_at: Some(at.timestamp()),
                rows,
                undone: id.is_some_and(|id| undone.contains(&id)),
            });
        summaries.collect()
    }

    fn overrides(
        &self,
        since: Millis,
        until: Millis,
        matcher: &mut Matcher<'_>,
    ) -> Vec<v1::OverrideSummary> {
        let overrides = self.overrides.iter().filter(|(_, entry)| {
            entry.began_at < until && entry.ends_at >= since && matcher.get(&entry.scope).is_some()
        });
        let mut overrides: Vec<_> = overrides.collect();
        overrides.sort_by_key(|(_, entry)| Reverse(entry.began_at));
        let overrides = overrides.into_iter().take(MAX_STATISTICS_ROWS + 1);
        let summaries = overrides.map(|(id, entry)| {
            let description = entry.description.clone();
            v1::OverrideSummary {
                override_id: id.to_string(),
                namespace: entry.scope.namespace.to_string(),
                purposes: texts(&entry.scope.purposes),
                services: description.services,
                one_person: description.one_person,
                reason: description.reason,
                proposed_by: description.proposed_by,
                approved_by: description.approved_by,
                began_at: Some(entry.began_at.timestamp()),
                ends_at: (entry.ends_at < Millis::MAX).then(|| entry.ends_at.timestamp()),
                checks_allowed: entry.checks_allowed,
            }
        });
        summaries.collect()
    }
}

/// Returns a response with only the request counts.
fn requests(days: &[(&u64, &Day)], matcher: &mut Matcher<'_>) -> v1::GetStatisticsResponse {
    let only = matcher.query.signal;
    let (mut total, mut sale_or_sharing) = (Group::default(), Group::default());
    let mut purposes: Vec<_> = matcher.purposes.iter().map(|_| Group::default()).collect();
    let mut namespaces = BTreeMap::<_, Group>::new();
    let mut sources = BTreeMap::<_, Group>::new();
    let mut daily = Vec::new();
    for (number, day) in days {
        let mut of_day = Group::default();
        let counted = day.requests.iter();
        let counted =
            counted.map(|(key, tally)| (&key.scope, key.signal, key.channel, Some((key, tally))));
        let violated = day.violated.values();
        let violated = violated.map(|entry| (&entry.scope, entry.signal, entry.channel, None));
        for (scope, signal, channel, tally) in counted.chain(violated) {
            let found = matcher.get(scope);
            let Some(found) = found.filter(|_| only.is_none_or(|only| only == signal)) else {
                continue;
            };
            let add = |group: &mut Group| match tally {
                Some((key, tally)) => group.add(key, tally),
                None => group.counts.violated += 1,
            };
            let source = (i32::from(signal), channel.map(i32::from));
            let groups = [
                &mut total,
                &mut of_day,
                namespaces.entry(&scope.namespace).or_default(),
                sources.entry(source).or_default(),
            ];
            let regulated = found.sale_or_sharing.then_some(&mut sale_or_sharing);
            groups.into_iter().chain(regulated).for_each(add);
            for row in &found.rows {
                add(&mut purposes[*row]);
            }
        }
        if of_day.counts != v1::RequestCounts::default() {
            daily.push(v1::DayCounts {
                day: Some(Millis(*number * DAY_MS).timestamp()),
                counts: Some(of_day.counts()),
            });
        }
    }
    let purposes = matcher.purposes.iter().zip(&purposes);
    let namespaces = namespaces.iter();
    let sources = sources.into_iter();
    let sources = sources.map(|((signal, channel), group)| v1::SourceCounts {
        signal,
        channel,
        counts: Some(group.counts()),
    });
    v1::GetStatisticsResponse {
        total: Some(total.counts()),
        sale_or_sharing: Some(sale_or_sharing.counts()),
        days: daily,
        purposes: purposes.map(|(name, group)| named(name, group)).collect(),
        namespaces: namespaces.map(|(name, group)| named(name, group)).collect(),
        sources: sources.collect(),
        ..v1::GetStatisticsResponse::default()
    }
}

fn erasures(days: &[(&u64, &Day)], matcher: &mut Matcher<'_>) -> u64 {
    let counts = days.iter().flat_map(|(_, day)| &day.erasures);
    counts.filter(|(scope, _)| matcher.get(scope).is_some()).map(|(_, count)| count).sum()
}

fn violations(days: &[(&u64, &Day)], matcher: &mut Matcher<'_>) -> Vec<v1::ViolationSummary> {
    let mut sums = BTreeMap::<_, (u64, Millis)>::new();
    for ((scope, service, kind), (count, at)) in days.iter().flat_map(|(_, day)| &day.violations) {
        if matcher.get(scope).is_some() {
            let (sum, last_at) = sums.entry((service, *kind)).or_default();
            (*sum, *last_at) = (sum.saturating_add(*count), *at.max(last_at));
        }
    }
    let sums = sums.into_iter();
    let summaries = sums.map(|((service, kind), (count, at))| v1::ViolationSummary {
        service: service.to_string(),
        kind: kind.into(),
        count,
        last_at: Some(at.timestamp()),
    });
    let mut summaries: Vec<_> = summaries.collect();
    summaries.sort_by_key(|summary| Reverse(summary.count));
    summaries
}
