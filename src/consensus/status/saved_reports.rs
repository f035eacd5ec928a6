//! Stores the reports of connectors, site audits and backups in the data directory, so that a
//! restart does not clear their alerts. After a failed write, the next poll of the members tries
//! again.

use refrain_proto::{
    peer::ConnectorReport,
    v1::{ConnectorState, ConnectorStatus},
};
use refrain_storage::{envelope::Envelope, files::Files};

use super::{
    connectors::{ConnectorError, ConnectorTable},
    report_file::ReportFile,
};
use crate::core::Core;

const FILE: &str = "site_audits";
const ENVELOPE: Envelope = Envelope { kind: b"RFSITEAUDITS", format: 1 };

/// The precision of the stored time of a running connector's report.
const RUNNING_PRECISION_MS: u64 = 10 * 60 * 1_000;

pub fn load_connectors(files: &dyn Files) -> (ConnectorTable, ReportFile) {
    ReportFile::load(files, FILE, &ENVELOPE)
}

/// Drops the details that a running connector changes every few seconds, each of which would cause
/// a write. If it is still running after a restart, it reports them again.
fn without_progress(mut report: ConnectorReport) -> ConnectorReport {
    if let Some(status) = &mut report.status
        && status.state() == ConnectorState::Running
    {
        let ConnectorStatus { name, kind, max_lag_ms, state, .. } = status.clone();
        *status = ConnectorStatus { name, kind, max_lag_ms, state, ..ConnectorStatus::default() };
        report.at_ms -= report.at_ms % RUNNING_PRECISION_MS;
        report.version = report.at_ms;
    }
    report
}

impl Core {
    /// Writes the reports of connectors and site audits if they have changed. Tombstones are kept
    /// too, so that a member that was down does not undo a removal.
    pub async fn save_connectors(&self) {
        let export =
            || self.connectors.export(self.now()).into_iter().map(without_progress).collect();
        self.connector_file.save(self.parts.files.clone(), export).await;
    }

    /// Records that a backup to `destination` has just succeeded.
    pub async fn report_backup(&self, destination: String) -> Result<(), ConnectorError> {
        self.backups.report(destination, self.now())?;
        self.save_backups().await;
        Ok(())
    }

    /// Writes the reports of backups if they have changed.
    pub(crate) async fn save_backups(&self) {
        let files = self.parts.files.clone();
        let export = || self.backups.export(self.now());
        self.backups.file.save(files, export).await;
    }
}
