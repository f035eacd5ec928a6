//! The last successful backup to each destination. The reports spread and persist like those of
//! site audits, but in a table of their own, which the calls for connectors cannot access.

use refrain_domain::Millis;
use refrain_proto::{peer::ConnectorReport, v1::ConnectorStatus};
use refrain_storage::{envelope::Envelope, files::Files};

use super::{
    connectors::{ConnectorError, ConnectorTable},
    report_file::ReportFile,
};
use crate::limits::MAX_BACKUP_DESTINATIONS;

const FILE: &str = "backup_reports";
const ENVELOPE: Envelope = Envelope { kind: b"RFLASTBACKUP", format: 1 };

pub struct Backups {
    table: ConnectorTable,
    pub(super) file: ReportFile,
}

impl Backups {
    pub fn load(files: &dyn Files) -> Self {
        let (table, file) = ReportFile::load(files, FILE, &ENVELOPE);
        Self { table, file }
    }

    /// Returns each destination with the age of its last backup, in milliseconds.
    pub fn ages(&self, now: Millis) -> Vec<(String, u64)> {
        // A report from a node with a fast clock must not look recent until that time arrives.
        let age = |report: ConnectorReport| (report.name, now.0.abs_diff(report.at_ms));
        self.export(now).into_iter().map(age).collect()
    }

    pub fn export(&self, now: Millis) -> Vec<ConnectorReport> {
        self.table.export(now)
    }

    pub fn merge(&self, others: &[ConnectorReport]) {
        self.table.merge(others);
        self.table.keep_newest(MAX_BACKUP_DESTINATIONS);
    }

    /// Records that a backup to `destination` succeeded at `now`.
    pub fn report(&self, destination: String, now: Millis) -> Result<(), ConnectorError> {
        let status = ConnectorStatus { name: destination, ..ConnectorStatus::default() };
        // A destination has no owner, so that another principal can take over the backups.
        self.table.report("", status, now)?;
        self.table.keep_newest(MAX_BACKUP_DESTINATIONS);
        Ok(())
    }
}
