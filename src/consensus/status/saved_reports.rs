//! Stores the reports of site audits and backups in the data directory. A connector repeats its
//! report every few seconds, but the next audit may be months away, and a restart must not clear
//! its alert. After a failed write, the next poll of the members tries again.

use refrain_base::SITE_AUDIT_KIND;
use refrain_storage::{envelope::Envelope, files::Files};

use super::{
    connectors::{ConnectorError, ConnectorTable},
    report_file::ReportFile,
};
use crate::core::Core;

const FILE: &str = "site_audits";
const ENVELOPE: Envelope = Envelope { kind: b"RFSITEAUDITS", format: 1 };

pub fn load_site_audits(files: &dyn Files) -> (ConnectorTable, ReportFile) {
    ReportFile::load(files, FILE, &ENVELOPE)
}

impl Core {
    /// Writes the reports of site audits if they have changed.
    pub async fn save_site_audits(&self) {
        let export = || {
            let mut reports = self.connectors.export(self.now());
            // Tombstones are kept too, so that a member that was down does not undo a removal.
            reports.retain(|report| {
                report.status.as_ref().is_none_or(|status| status.kind == SITE_AUDIT_KIND)
            });
            reports
        };
        let files = self.parts.files.clone();
        self.site_audit_file.save(files, export).await;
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
