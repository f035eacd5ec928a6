//! The last report of each connector. Reports spread between members with the replies to status
//! polls, where the newest report wins.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use refrain_base::{
    ignore_poison,
    limits::{MAX_CONNECTORS, MAX_CONNECTORS_PER_PRINCIPAL},
};
use refrain_domain::Millis;
use refrain_proto::peer::ConnectorReport;
use refrain_proto::v1::{Connector, ConnectorState, ConnectorStatus};

use crate::limits::{CONNECTOR_SILENCE_MS, CONNECTOR_TOMBSTONE_MS};

/// The reason that a report was not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectorError {
    /// Another principal has reported a connector with this name.
    NameTaken,
    TableFull,
}

/// Connector reports by name. A report without a status is a tombstone, which keeps other members
/// from copying a removed report back.
#[derive(Default)]
pub struct ConnectorTable(Mutex<Reports>);

type Reports = BTreeMap<String, ConnectorReport>;

impl ConnectorTable {
    pub fn report(
        &self,
        principal: &str,
        status: ConnectorStatus,
        now: Millis,
    ) -> Result<(), ConnectorError> {
        let mut reports = self.reports();
        let previous = reports.get(&status.name);
        if previous.is_some_and(|report| report.status.is_some() && report.principal != principal) {
            return Err(ConnectorError::NameTaken);
        }
        let report = ConnectorReport {
            name: status.name.clone(),
            principal: principal.to_owned(),
            at_ms: now.0,
            version: previous.map_or(now.0, |previous| after(previous, now)),
            status: Some(status),
        };
        insert(&mut reports, report).then_some(()).ok_or(ConnectorError::TableFull)
    }

    /// Removes a connector, if it belongs to `owner` or `owner` is `None`.
    pub fn remove(&self, name: &str, owner: Option<&str>, now: Millis) -> bool {
        let mut reports = self.reports();
        let report = reports.get_mut(name).filter(|report| {
            report.status.is_some() && owner.is_none_or(|owner| report.principal == owner)
        });
        let Some(report) = report else {
            return false;
        };
        (report.at_ms, report.version) = (now.0, after(report, now));
        report.status = None;
        true
    }

    /// Lists the connectors, with the time since each report added to its lag.
    pub fn list(&self, now: Millis) -> Vec<Connector> {
        let describe = |report: &ConnectorReport| {
            let mut status = report.status.clone()?;
            // A report from a node with a fast clock must not look recent until that time arrives.
            let age = now.0.abs_diff(report.at_ms);
            status.lag_ms = status.lag_ms.map(|lag| lag.saturating_add(age));
            let is_current = status.lag_ms.is_some_and(|lag| lag <= status.max_lag_ms);
            if status.state() == ConnectorState::Running && age > CONNECTOR_SILENCE_MS {
                status.set_state(ConnectorState::Stopped);
            }
            let is_stopped = status.state() == ConnectorState::Stopped;
            Some(Connector {
                healthy: is_current && !is_stopped && status.error.is_empty(),
                status: Some(status),
                principal: report.principal.clone(),
                reported_at: Some(Millis(report.at_ms).timestamp()),
            })
        };
        self.reports().values().filter_map(describe).collect()
    }

    /// Returns the reports to send to another member, and drops expired tombstones.
    pub fn export(&self, now: Millis) -> Vec<ConnectorReport> {
        let mut reports = self.reports();
        reports.retain(|_, report| {
            report.status.is_some() || now.0.saturating_sub(report.at_ms) < CONNECTOR_TOMBSTONE_MS
        });
        reports.values().cloned().collect()
    }

    /// Copies the reports of another member that are newer than this node's.
    pub fn merge(&self, others: &[ConnectorReport]) {
        let mut reports = self.reports();
        for other in others {
            let own = reports.get(&other.name);
            if own.is_none_or(|own| own.version < other.version) {
                // If the table is full, the report is offered again with the next poll.
                insert(&mut reports, other.clone());
            }
        }
    }

    /// Drops all but the `count` newest reports. Every member drops the same ones, so this needs no
    /// tombstones.
    pub(super) fn keep_newest(&self, count: usize) {
        let mut reports = self.reports();
        while reports.len() > count {
            let oldest = reports.values().min_by_key(|report| report.version);
            let name = oldest.map(|report| report.name.clone());
            reports.remove(&name.unwrap_or_default());
        }
    }

    fn reports(&self) -> MutexGuard<'_, Reports> {
        ignore_poison(self.0.lock())
    }
}

/// Returns a version that supersedes `previous`, even if this node's clock is behind.
fn after(previous: &ConnectorReport, now: Millis) -> u64 {
    now.0.max(previous.version.saturating_add(1))
}

/// Inserts a report, evicting a tombstone if necessary. Returns `false` if the table is full or the
/// principal has reached its quota.
///
/// The quota is a constant, so that all nodes accept the same reports in any order. It includes
/// tombstones, so that a principal cannot evict those of the others.
fn insert(reports: &mut Reports, report: ConnectorReport) -> bool {
    let is_own = |other: &&ConnectorReport| other.principal == report.principal;
    let previous = reports.get(&report.name);
    let at_quota = !previous.as_ref().is_some_and(is_own)
        && reports.values().filter(is_own).count() >= MAX_CONNECTORS_PER_PRINCIPAL;
    if at_quota || (previous.is_none() && reports.len() >= MAX_CONNECTORS) {
        let candidates = reports.values().filter(|other| !at_quota || is_own(other));
        let tombstones = candidates.filter(|other| other.status.is_none());
        let Some(oldest) = tombstones.min_by_key(|other| other.at_ms) else {
            return false;
        };
        let name = oldest.name.clone();
        reports.remove(&name);
    }
    reports.insert(report.name.clone(), report);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(name: &str) -> ConnectorStatus {
        ConnectorStatus {
            name: name.to_owned(),
            lag_ms: Some(100),
            max_lag_ms: 1_000,
            ..ConnectorStatus::default()
        }
    }

    #[test]
    fn silent_connector_becomes_unhealthy() {
        let table = ConnectorTable::default();
        table.report("sync", status("a"), Millis(5_000)).unwrap();
        assert!(table.list(Millis(5_900))[0].healthy);
        let late = table.list(Millis(5_901)).remove(0);
        assert!(!late.healthy);
        assert_eq!(late.status.unwrap().lag_ms, Some(1_001));
    }

    #[test]
    fn stopped_or_killed_connector_is_unhealthy_within_its_lag_limit() {
        use ConnectorState::{Finished, Running, Stopped, Unspecified};
        for (reported, age, listed) in [
            (Running, CONNECTOR_SILENCE_MS, Running),
            (Running, CONNECTOR_SILENCE_MS + 1, Stopped),
            (Stopped, 0, Stopped),
            (Finished, 60_000, Finished),
            (Unspecified, 60_000, Unspecified),
        ] {
            let table = ConnectorTable::default();
            let report =
                ConnectorStatus { max_lag_ms: 300_000, state: reported.into(), ..status("a") };
            table.report("sync", report, Millis(0)).unwrap();
            let connector = table.list(Millis(age)).remove(0);
            assert_eq!(connector.healthy, listed != Stopped);
            assert_eq!(connector.status.unwrap().state(), listed);
        }
    }

    #[test]
    fn report_from_a_fast_clock_does_not_keep_a_silent_connector_healthy() {
        let table = ConnectorTable::default();
        table.report("sync", status("a"), Millis(90_000)).unwrap();
        assert!(!table.list(Millis(5_000))[0].healthy);
        table.report("sync", status("a"), Millis(5_000)).unwrap();
        assert!(table.list(Millis(5_900))[0].healthy);
        assert!(!table.list(Millis(5_901))[0].healthy);
    }

    #[test]
    fn removal_spreads_despite_a_slow_clock() {
        let [one, other] = [(); 2].map(|()| ConnectorTable::default());
        one.report("sync", status("a"), Millis(5_000)).unwrap();
        other.merge(&one.export(Millis(5_000)));
        assert!(other.remove("a", None, Millis(4_000)));
        other.merge(&one.export(Millis(5_000)));
        one.merge(&other.export(Millis(5_000)));
        assert_eq!(one.list(Millis(5_000)), []);
        assert_eq!(other.list(Millis(5_000)), []);
    }

    #[test]
    fn name_belongs_to_its_principal_until_removed() {
        let (table, now) = (ConnectorTable::default(), Millis(1));
        table.report("sync", status("a"), now).unwrap();
        let taken = table.report("other", status("a"), now);
        assert_eq!(taken, Err(ConnectorError::NameTaken));
        assert!(!table.remove("a", Some("other"), now));
        assert!(table.remove("a", Some("sync"), now));
        table.report("other", status("a"), now).unwrap();
    }

    fn fill_quota(table: &ConnectorTable, principal: &str, prefix: &str) {
        for number in 0..MAX_CONNECTORS_PER_PRINCIPAL {
            let name = format!("{prefix}{number}");
            table.report(principal, status(&name), Millis(1)).unwrap();
        }
    }

    #[test]
    fn full_table_accepts_a_new_name_after_a_removal() {
        let (table, now) = (ConnectorTable::default(), Millis(1));
        for number in 0..MAX_CONNECTORS / MAX_CONNECTORS_PER_PRINCIPAL {
            fill_quota(&table, &number.to_string(), &format!("{number}-"));
        }
        let full = table.report("sync", status("new"), now);
        assert_eq!(full, Err(ConnectorError::TableFull));
        table.report("0", status("0-0"), now).unwrap();
        assert!(table.remove("0-0", None, now));
        table.report("sync", status("new"), now).unwrap();
    }

    #[test]
    fn quota_holds_across_nodes_and_leaves_room_for_other_principals() {
        let ([one, other], now) = ([(); 2].map(|()| ConnectorTable::default()), Millis(1));
        fill_quota(&one, "shop", "a");
        fill_quota(&other, "shop", "b");
        one.merge(&other.export(now));
        assert_eq!(one.list(now).len(), MAX_CONNECTORS_PER_PRINCIPAL);
        one.report("bank", status("mail"), now).unwrap();
        assert!(one.remove("mail", None, now));
        let over = one.report("shop", status("new"), now);
        assert_eq!(over, Err(ConnectorError::TableFull));
        assert!(one.remove("a0", None, now));
        one.report("shop", status("new"), now).unwrap();
    }
}
