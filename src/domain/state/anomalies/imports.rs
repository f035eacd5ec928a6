//! Detects imports that are much larger or smaller than the previous import by the same principal.

use std::collections::BTreeMap;

use crate::{
    anomaly::{Anomaly, AnomalyKind},
    feature::Feature,
    ids::{Millis, RequestId},
    limits,
    names::Principal,
    state::{apply::Apply, registry::NamespaceId},
};

/// Row counts of running and recently finished imports.
#[derive(Debug, Clone, Default)]
pub struct ImportSizes {
    /// Imports that are in progress.
    pub running: BTreeMap<RequestId, ImportSize>,
    /// The last finished import for each namespace and principal.
    pub last: BTreeMap<(NamespaceId, Principal), (RequestId, ImportSize)>,
}

/// The row count of one import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportSize {
    pub namespace: NamespaceId,
    pub principal: Principal,
    pub rows: u64,
    /// Row count of the previous import, which is the baseline for comparison.
    pub previous_rows: Option<u64>,
    /// The log timestamp at which the import last received rows.
    pub updated_at: Millis,
    /// Whether an anomaly has already been reported for this import.
    pub reported: bool,
}

impl ImportSizes {
    pub fn len(&self) -> usize {
        self.running.len() + self.last.len()
    }
}

impl Apply<'_> {
    /// Updates an import's row count. Reports an anomaly if the import has far more rows than the
    /// previous import.
    pub fn measure_import(&mut self, id: RequestId, namespace: NamespaceId, rows: u64) {
        let updated_at = self.state.log_time;
        let is_new = !self.state.anomalies.imports.running.contains_key(&id);
        if is_new && self.state.supports(Feature::ConsecutiveImports) {
            self.end_previous_imports(namespace);
        }
        let sizes = &mut self.state.anomalies.imports;
        let principal = &self.command.principal;
        let size = sizes.running.entry(id).or_insert_with(|| {
            let last = sizes.last.get(&(namespace, principal.clone()));
            ImportSize {
                namespace,
                principal: principal.clone(),
                rows,
                previous_rows: last.and_then(|(last, size)| {
                    // If this import was considered finished and has now resumed, do not compare it
                    // with itself. Keep comparing it with the import that preceded it.
                    if *last == id { size.previous_rows } else { Some(size.rows) }
                }),
                updated_at,
                reported: false,
            }
        });
        size.rows = size.rows.max(rows);
        size.updated_at = updated_at;
        let size = size.clone();
        if self.report_size_anomaly(&size, |rows, previous_rows| (rows, previous_rows))
            && let Some(size) = self.state.anomalies.imports.running.get_mut(&id)
        {
            size.reported = true;
        }
        let running = &self.state.anomalies.imports.running;
        if running.len() > limits::IMPORTS_MEASURED
            && let Some(first) = running.keys().next().copied()
        {
            self.end_import(first);
        }
    }

    /// Marks the principal's earlier imports in `namespace` as finished. Imports that received rows
    /// recently are assumed to be running concurrently and are skipped.
    fn end_previous_imports(&mut self, namespace: NamespaceId) {
        let now = self.state.log_time.0;
        let caller = &self.command.principal;
        let is_finished = |size: &ImportSize| {
            let idle = size.updated_at.0.saturating_add(limits::IMPORT_IDLE_BEFORE_NEXT_MS) <= now;
            idle && size.namespace == namespace && size.principal == *caller
        };
        let running = self.state.anomalies.imports.running.iter();
        let ended = running.filter(|(_, size)| is_finished(size)).map(|(id, _)| *id);
        for id in ended.collect::<Vec<_>>() {
            self.end_import(id);
        }
    }

    /// Ends the imports that have received no rows for `IMPORT_IDLE_MS`.
    pub fn end_idle_imports(&mut self) {
        let now = self.state.log_time.0;
        let is_finished =
            |size: &ImportSize| size.updated_at.0.saturating_add(limits::IMPORT_IDLE_MS) <= now;
        let running = self.state.anomalies.imports.running.iter();
        let ended = running.filter(|(_, size)| is_finished(size)).map(|(id, _)| *id);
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
        self.report_size_anomaly(&size, |rows, previous_rows| (previous_rows, rows));
    }

    /// Reports an anomaly if the sizes of this import and the previous import differ by at least
    /// the configured factor. Returns whether an anomaly was reported.
    ///
    /// `order` selects whether to test for an increase or a decrease. It receives the current and
    /// previous row counts, and returns them with the count that is expected to be larger first.
    fn report_size_anomaly(
        &mut self,
        size: &ImportSize,
        order: fn(u64, u64) -> (u64, u64),
    ) -> bool {
        let settings = self.state.anomaly_settings();
        let factor = u64::from(settings.import_factor);
        if size.reported || factor == 0 {
            return false;
        }
        let Some(previous_rows) = size.previous_rows else {
            return false;
        };
        let (longer, shorter) = order(size.rows, previous_rows);
        if longer < u64::from(settings.import_rows) || longer < shorter.saturating_mul(factor) {
            return false;
        }
        let anomaly = Anomaly {
            kind: AnomalyKind::ImportSize,
            subject: None,
            count: size.rows,
            expected: previous_rows,
            window_s: 0,
        };
        let namespace = self.state.namespaces.name(size.namespace).cloned();
        self.report(namespace.as_ref(), &size.principal, anomaly);
        true
    }
}
