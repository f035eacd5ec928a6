//! Stores reports in the data directory, so that they survive a restart of every node.

use std::sync::Arc;

use prost::Message as _;
use refrain_base::off_thread;
use refrain_proto::peer::ConnectorReport;
use refrain_storage::{envelope::Envelope, files::Files};
use tokio::sync::Mutex;

use super::connectors::ConnectorTable;

/// A file whose body is a sequence of length-delimited `ConnectorReport` messages.
pub struct ReportFile {
    name: &'static str,
    envelope: &'static Envelope,
    /// The reports that this process last wrote to the file, or loaded from it.
    saved: Arc<Mutex<Vec<ConnectorReport>>>,
}

impl ReportFile {
    /// Returns a table with the stored reports, and their file. The other members have copies, so a
    /// damaged file does not prevent startup.
    pub fn load(
        files: &dyn Files,
        name: &'static str,
        envelope: &'static Envelope,
    ) -> (ConnectorTable, Self) {
        let body = envelope.load(files, name).map_err(|error| error.to_string());
        let reports = body.and_then(|body| decode(&body.unwrap_or_default()));
        let reports = reports.unwrap_or_else(|error| {
            tracing::error!(%error, file = name, "cannot read the stored reports");
            Vec::new()
        });
        let table = ConnectorTable::default();
        table.merge(&reports);
        let saved = Arc::new(Mutex::new(reports));
        let file = Self { name, envelope, saved };
        (table, file)
    }

    /// Writes the reports if they have changed. Calls `export` under the file's lock, so that a
    /// concurrent caller cannot overwrite newer reports.
    pub async fn save(&self, files: Arc<dyn Files>, export: impl FnOnce() -> Vec<ConnectorReport>) {
        let mut saved = self.saved.clone().lock_owned().await;
        let reports = export();
        if *saved == reports {
            return;
        }
        let body: Vec<u8> =
            reports.iter().flat_map(ConnectorReport::encode_length_delimited_to_vec).collect();
        let (name, envelope) = (self.name, self.envelope);
        // The closure owns the lock, because the write continues if the caller is canceled.
        let save = move || envelope.save(&*files, name, &body).map(|()| *saved = reports);
        if let Ok(Err(error)) | Err(error) = off_thread(save).await {
            tracing::warn!(%error, file = name, "cannot save the reports");
        }
    }
}

fn decode(mut body: &[u8]) -> Result<Vec<ConnectorReport>, String> {
    let mut reports = Vec::new();
    while !body.is_empty() {
        let report = ConnectorReport::decode_length_delimited(&mut body);
        reports.push(report.map_err(|error| error.to_string())?);
    }
    Ok(reports)
}
