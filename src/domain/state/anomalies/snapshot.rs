//! Conversion of the anomaly counters and index to and from snapshot sections.

use refrain_proto::persisted::{self, CountedSecond, RecentCount, RunningImport, UsageSection};

use super::imports::ImportSize;
use super::window_counter::{Key, KeyCounts, Subject, WindowCounter};
use super::{Anomalies, AnomalyEntry};
use crate::{
    anomaly::AnomalyKind,
    encoding::{DecodeError, Stored},
    ids::{Millis, RequestId},
    state::{
        registry::NamespaceId,
        snapshot::{append, unhashed_sections},
    },
};

impl Anomalies {
    pub fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let subject = |(namespace, token): &Subject, row| RecentCount {
            namespace: u32::from(namespace.0),
            token: token.store(),
            ..row
        };
        let flips = rows(&self.flips, AnomalyKind::Flapping, subject);
        let changes = rows(&self.changes, AnomalyKind::ManyChanges, subject);
        let callers = rows(&self.callers, AnomalyKind::Burst, |principal, row| RecentCount {
            principal: principal.to_string(),
            ..row
        });
        let repeats = rows(&self.repeats, AnomalyKind::Repeated, |digest, row| RecentCount {
            digest: digest.store(),
            ..row
        });
        let shared = rows(&self.shared, AnomalyKind::SharedIdentifier, subject);
        let counts = flips.chain(changes).chain(callers).chain(repeats).chain(shared);
        let running = self.imports.running.iter().map(|(id, size)| store_import(*id, size));
        let last = self.imports.last.values().map(|(id, size)| store_import(*id, size));
        let found = self.found.iter().map(|found| persisted::FoundAnomaly {
            revision: found.revision,
            namespace: found.namespace.store(),
            kind: found.kind.store(),
            received_at_ms: found.received_at.0,
        });
        // Older versions support only the first five anomaly kinds. Omit the total for the sixth
        // kind if it is zero, so that those versions can still read the snapshot.
        let known = if self.totals[5] == 0 { 5 } else { 6 };
        let totals = (self.totals != [0; 6]).then(|| UsageSection {
            anomaly_totals: self.totals[..known].to_vec(),
            ..UsageSection::default()
        });
        unhashed_sections(counts, |section| &mut section.recent_counts)
            .chain(unhashed_sections(running, |section| &mut section.running_imports))
            .chain(unhashed_sections(last, |section| &mut section.last_imports))
            .chain(unhashed_sections(found, |section| &mut section.found_anomalies))
            .chain(totals)
    }

    pub fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.recent_counts {
            let subject = || {
                Ok::<_, DecodeError>((
                    NamespaceId::stored(row.namespace)?,
                    Stored::load(&row.token)?,
                ))
            };
            let new = match AnomalyKind::load(&row.kind)? {
                AnomalyKind::Flapping => restore(&mut self.flips, subject()?, row),
                AnomalyKind::ManyChanges => restore(&mut self.changes, subject()?, row),
                AnomalyKind::Burst => {
                    restore(&mut self.callers, Stored::load(&row.principal)?, row)
                }
                AnomalyKind::Repeated => {
                    restore(&mut self.repeats, Stored::load(&row.digest)?, row)
                }
                AnomalyKind::SharedIdentifier => restore(&mut self.shared, subject()?, row),
                AnomalyKind::ImportSize => false,
            };
            if !new {
                return Err(DecodeError::Damaged("duplicate or invalid anomaly counter"));
            }
        }
        for row in &section.running_imports {
            let (id, size) = load_import(row)?;
            append(&mut self.imports.running, id, size)?;
        }
        for row in &section.last_imports {
            let (id, size) = load_import(row)?;
            let key = (size.namespace, size.principal.clone());
            append(&mut self.imports.last, key, (id, size))?;
        }
        for row in &section.found_anomalies {
            if row.revision <= self.found.back().map_or(0, |last| last.revision) {
                return Err(DecodeError::Damaged("anomalies are out of order"));
            }
            self.found.push_back(AnomalyEntry {
                revision: row.revision,
                namespace: Stored::load(&row.namespace)?,
                kind: Stored::load(&row.kind)?,
                received_at: Millis(row.received_at_ms),
            });
        }
        if !section.anomaly_totals.is_empty() {
            let mut totals = section.anomaly_totals.clone();
            totals.resize(totals.len().max(6), 0);
            let totals = totals[..].try_into();
            if self.totals != [0; 6] {
                return Err(DecodeError::Damaged("duplicate anomaly totals"));
            }
            self.totals = totals.map_err(|_| {
                DecodeError::Damaged(
                    "the list of anomaly totals has more entries than there are anomaly types",
                )
            })?;
        }
        Ok(())
    }
}

/// Returns a counter's rows, to which `with_key` adds their keys.
fn rows<K: Key>(
    counter: &WindowCounter<K>,
    kind: AnomalyKind,
    with_key: fn(&K, RecentCount) -> RecentCount,
) -> impl Iterator<Item = RecentCount> {
    let row = move |last_s| RecentCount { kind: kind.store(), last_s, ..RecentCount::default() };
    let repeated = counter.iter().map(move |(key, entry)| {
        let seconds = entry.seconds.iter().map(|&(at_s, count)| CountedSecond { at_s, count });
        let (seconds, quiet_until_s) = (seconds.collect(), entry.quiet_until);
        with_key(key, RecentCount { seconds, quiet_until_s, ..row(entry.last) })
    });
    let first = counter.first_occurrences();
    repeated.chain(
        first.map(move |(key, at)| with_key(key, RecentCount { is_first: true, ..row(*at) })),
    )
}

/// Inserts a row into its counter. Returns `false` if it is a duplicate.
fn restore<K: Key>(counter: &mut WindowCounter<K>, key: K, row: &RecentCount) -> bool {
    if row.is_first {
        return counter.restore_first(key, row.last_s);
    }
    let seconds = row.seconds.iter().map(|second| (second.at_s, second.count)).collect();
    counter.restore(key, KeyCounts { seconds, last: row.last_s, quiet_until: row.quiet_until_s })
}

fn store_import(id: RequestId, size: &ImportSize) -> RunningImport {
    RunningImport {
        id: id.store(),
        namespace: u32::from(size.namespace.0),
        principal: size.principal.to_string(),
        rows: size.rows,
        before: size.previous_rows,
        at_ms: size.updated_at.0,
        told: size.reported,
    }
}

fn load_import(row: &RunningImport) -> Result<(RequestId, ImportSize), DecodeError> {
    let size = ImportSize {
        namespace: NamespaceId::stored(row.namespace)?,
        principal: Stored::load(&row.principal)?,
        rows: row.rows,
        previous_rows: row.before,
        updated_at: Millis(row.at_ms),
        reported: row.told,
    };
    Ok((Stored::load(&row.id)?, size))
}
