//! How long imports are: one that is far longer or shorter than the last is out of the ordinary.

use std::collections::BTreeMap;

use super::super::apply::Apply;
use super::super::registry::NamespaceId;
use crate::{
    anomaly::{Anomaly, AnomalyKind},
    ids::{Millis, RequestId},
    limits,
    names::Principal,
};

/// The feature level from which on an import is over when the same caller begins the next.
const LEVEL: u32 = 7;

/// The table.
#[derive(Debug, Clone, Default)]
pub struct ImportSizes {
    /// Those that go on.
    pub running: BTreeMap<RequestId, ImportSize>,
    /// The last that is over, of each caller in each namespace.
    pub last: BTreeMap<(NamespaceId, Principal), (RequestId, ImportSize)>,
}

/// How long an import is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportSize {
    pub namespace: NamespaceId,
    pub principal: Principal,
    pub rows: u64,
    /// The rows of the one before.
    pub before: Option<u64>,
    /// When the last rows came.
    pub at: Millis,
    /// Whether it was found out of the ordinary already.
    pub told: bool,
}

impl ImportSizes {
    pub fn len(&self) -> usize {
        self.running.len() + self.last.len()
    }
}

impl Apply<'_> {
    /// Takes in how long an import is by now.
    pub fn measure_import(&mut self, id: RequestId, namespace: NamespaceId, rows: u64) {
        let at = self.state.log_time;
        let begins = !self.state.anomalies.imports.running.contains_key(&id);
        if begins && self.state.feature_level() >= LEVEL {
            self.end_before_next(namespace);
        }
        let sizes = &mut self.state.anomalies.imports;
        let principal = &self.command.principal;
        let size = sizes.running.entry(id).or_insert_with(|| {
            let last = sizes.last.get(&(namespace, principal.clone()));
            ImportSize {
                namespace,
                principal: principal.clone(),
                rows,
                before: last.and_then(|(last, size)| {
                    // One that goes on after all is compared with what it was compared with before.
                    if *last == id {
                        size.before
                    } else {
                        Some(size.rows)
                    }
                }),
                at,
                told: false,
            }
        });
        (size.rows, size.at) = (size.rows.max(rows), at);
        let size = size.clone();
        if self.found_to_differ(&size, |rows, before| (rows, before))
            && let Some(size) = self.state.anomalies.imports.running.get_mut(&id)
        {
            size.told = true;
        }
        let running = &self.state.anomalies.imports.running;
        if running.len() > limits::IMPORTS_MEASURED
            && let Some(first) = running.keys().next().copied()
        {
            self.end_import(first);
        }
    }

    /// Has the caller's earlier imports be over, unless they go on beside the one that begins.
    fn end_before_next(&mut self, namespace: NamespaceId) {
        let (now, caller) = (self.state.log_time.0, &self.command.principal);
        let over = |size: &ImportSize| {
            let silent = size.at.0.saturating_add(limits::IMPORT_OVER_BEFORE_NEXT_MS) <= now;
            silent && size.namespace == namespace && size.principal == *caller
        };
        let running = self.state.anomalies.imports.running.iter();
        let ended = running.filter(|(_, size)| over(size)).map(|(id, _)| *id);
        for id in ended.collect::<Vec<_>>() {
            self.end_import(id);
        }
    }

    /// Has imports be over for which no rows have come for long.
    pub fn end_imports(&mut self) {
        let now = self.state.log_time.0;
        let over = |size: &ImportSize| size.at.0.saturating_add(limits::IMPORT_OVER_MS) <= now;
        let running = self.state.anomalies.imports.running.iter();
        let ended = running.filter(|(_, size)| over(size)).map(|(id, _)| *id);
        for id in ended.collect::<Vec<_>>() {
            self.end_import(id);
        }
    }

    fn end_import(&mut self, id: RequestId) {
        let sizes = &mut self.state.anomalies.imports;
        let Some(size) = sizes.running.remove(&id) else {
            return;
        };
        let key = (size.namespace, size.principal.clone());
        sizes.last.insert(key, (id, size.clone()));
        while sizes.last.len() > limits::IMPORTERS_MEASURED {
            sizes.last.pop_first();
        }
        self.found_to_differ(&size, |rows, before| (before, rows));
    }

    /// Reports an import whose length differs hugely from the one before; `order` puts the one first that has to be the longer.
    fn found_to_differ(&mut self, size: &ImportSize, order: fn(u64, u64) -> (u64, u64)) -> bool {
        let settings = self.state.anomaly_settings();
        let factor = u64::from(settings.import_factor);
        let Some(before) = size.before.filter(|_| !size.told && factor > 0) else {
            return false;
        };
        let (longer, shorter) = order(size.rows, before);
        if longer < u64::from(settings.import_rows) || longer < shorter.saturating_mul(factor) {
            return false;
        }
        let anomaly = Anomaly {
            kind: AnomalyKind::ImportSize,
            subject: None,
            count: size.rows,
            expected: before,
            window_s: 0,
        };
        let namespace = self.state.namespaces.name(size.namespace).cloned();
        self.report(namespace.as_ref(), &size.principal, anomaly);
        true
    }
}
