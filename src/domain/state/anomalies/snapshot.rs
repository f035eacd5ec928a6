//! What was counted lately and found out of the ordinary, as sections of a snapshot, and back.

use refrain_proto::persisted::{self, CountedSecond, RecentCount, RunningImport, UsageSection};

use super::super::registry::NamespaceId;
use super::super::snapshot::{append, soft_sections};
use super::imports::ImportSize;
use super::recent::{Counted, Subject};
use super::{Anomalies, FoundAnomaly};
use crate::{
    anomaly::AnomalyKind,
    encoding::{DecodeError, Stored},
    ids::{Millis, RequestId},
};

impl Anomalies {
    pub fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let of_subject = |kind| {
            move |((namespace, token), counted): (&Subject, &Counted)| RecentCount {
                namespace: u32::from(namespace.0),
                token: token.store(),
                ..count_out(kind, counted)
            }
        };
        let turns = self.turns.iter().map(of_subject(AnomalyKind::Flapping));
        let changes = self
            .changes
            .iter()
            .map(of_subject(AnomalyKind::ManyChanges));
        let callers = self.callers.iter().map(|(principal, counted)| RecentCount {
            principal: principal.to_string(),
            ..count_out(AnomalyKind::Burst, counted)
        });
        let repeats = self.repeats.iter().map(|(digest, counted)| RecentCount {
            digest: digest.store(),
            ..count_out(AnomalyKind::Repeated, counted)
        });
        let shared = self.shared.iter();
        let shared = shared.map(of_subject(AnomalyKind::SharedIdentifier));
        let counts = turns.chain(changes).chain(callers).chain(repeats);
        let counts = counts.chain(shared);
        let running = self.imports.running.iter();
        let running = running.map(|(id, size)| import_out(*id, size));
        let last = self.imports.last.values();
        let last = last.map(|(id, size)| import_out(*id, size));
        let found = self.found.iter().map(|found| persisted::FoundAnomaly {
            revision: found.revision,
            namespace: found.namespace.store(),
            kind: found.kind.store(),
            received_at_ms: found.received_at.0,
        });
        // Members of a lower feature level know the first five.
        let known = if self.totals[5] == 0 { 5 } else { 6 };
        let totals = (self.totals != [0; 6]).then(|| UsageSection {
            anomaly_totals: self.totals[..known].to_vec(),
            ..UsageSection::default()
        });
        soft_sections(counts, |it| &mut it.recent_counts)
            .chain(soft_sections(running, |it| &mut it.running_imports))
            .chain(soft_sections(last, |it| &mut it.last_imports))
            .chain(soft_sections(found, |it| &mut it.found_anomalies))
            .chain(totals)
    }

    pub fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.recent_counts {
            let seconds = row.seconds.iter();
            let counted = Counted {
                seconds: seconds.map(|it| (it.at_s, it.count)).collect(),
                last: row.last_s,
                quiet_until: row.quiet_until_s,
            };
            let subject = || {
                Ok::<_, DecodeError>((
                    NamespaceId::stored(row.namespace)?,
                    Stored::load(&row.token)?,
                ))
            };
            let new = match AnomalyKind::load(&row.kind)? {
                AnomalyKind::Flapping => self.turns.restore(subject()?, counted),
                AnomalyKind::ManyChanges => self.changes.restore(subject()?, counted),
                AnomalyKind::Burst => self.callers.restore(Stored::load(&row.principal)?, counted),
                AnomalyKind::Repeated => self.repeats.restore(Stored::load(&row.digest)?, counted),
                AnomalyKind::SharedIdentifier => self.shared.restore(subject()?, counted),
                AnomalyKind::ImportSize => false,
            };
            if !new {
                return Err(DecodeError::Damaged("what was counted lately does not fit"));
            }
        }
        for row in &section.running_imports {
            let (id, size) = import(row)?;
            append(&mut self.imports.running, id, size)?;
        }
        for row in &section.last_imports {
            let (id, size) = import(row)?;
            let key = (size.namespace, size.principal.clone());
            append(&mut self.imports.last, key, (id, size))?;
        }
        for row in &section.found_anomalies {
            if row.revision <= self.found.back().map_or(0, |last| last.revision) {
                return Err(DecodeError::Damaged("the anomalies are out of order"));
            }
            self.found.push_back(FoundAnomaly {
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
                return Err(DecodeError::Damaged("the counts of anomalies come twice"));
            }
            self.totals = totals.map_err(|_| DecodeError::Damaged("the counts of anomalies"))?;
        }
        Ok(())
    }
}

fn count_out(kind: AnomalyKind, counted: &Counted) -> RecentCount {
    let seconds = counted.seconds.iter();
    let seconds = seconds.map(|(at_s, count)| CountedSecond {
        at_s: *at_s,
        count: *count,
    });
    RecentCount {
        kind: kind.store(),
        seconds: seconds.collect(),
        last_s: counted.last,
        quiet_until_s: counted.quiet_until,
        ..RecentCount::default()
    }
}

fn import_out(id: RequestId, size: &ImportSize) -> RunningImport {
    RunningImport {
        id: id.store(),
        namespace: u32::from(size.namespace.0),
        principal: size.principal.to_string(),
        rows: size.rows,
        before: size.before,
        at_ms: size.at.0,
        told: size.told,
    }
}

fn import(row: &RunningImport) -> Result<(RequestId, ImportSize), DecodeError> {
    let size = ImportSize {
        namespace: NamespaceId::stored(row.namespace)?,
        principal: Stored::load(&row.principal)?,
        rows: row.rows,
        before: row.before,
        at: Millis(row.at_ms),
        told: row.told,
    };
    Ok((Stored::load(&row.id)?, size))
}
