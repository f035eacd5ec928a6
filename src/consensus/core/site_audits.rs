//! Stores the reports of site audits in the data directory. A connector repeats its report every
//! few seconds, but the next audit may be months away, and a restart must not clear its alert.

use prost::Message as _;
use refrain_base::SITE_AUDIT_KIND;
use refrain_proto::peer::ConnectorReport;
use refrain_storage::{envelope::Envelope, files::Files, off_thread};

use super::{Core, connectors::ConnectorTable};

const FILE: &str = "site_audits";
/// The body is a sequence of length-delimited `ConnectorReport` messages.
const ENVELOPE: Envelope = Envelope {
    kind: b"RFSITEAUDITS",
    format: 1,
};

/// Returns a table with the stored reports. The other members have copies, so a damaged file does
/// not prevent startup.
pub fn load(files: &dyn Files) -> ConnectorTable {
    let table = ConnectorTable::default();
    let decode = |mut body: &[u8]| {
        let mut reports = Vec::new();
        while !body.is_empty() {
            let report = ConnectorReport::decode_length_delimited(&mut body);
            reports.push(report.map_err(|error| error.to_string())?);
        }
        Ok(reports)
    };
    let body = ENVELOPE
        .load(files, FILE)
        .map_err(|error| error.to_string());
    match body.and_then(|body| decode(&body.unwrap_or_default())) {
        Ok(reports) => table.merge(&reports),
        Err(error) => tracing::error!(%error, "cannot read the results of site audits"),
    }
    table
}

impl Core {
    /// Writes the reports of site audits if they have changed. After a failure, the next poll of
    /// the members tries again.
    pub async fn save_site_audits(&self) {
        let mut saved = self.saved_site_audits.clone().lock_owned().await;
        let mut reports = self.connectors.export(self.now());
        // Tombstones are kept too, so that a member that was down does not undo a removal.
        reports.retain(|report| {
            (report.status.as_ref()).is_none_or(|status| status.kind == SITE_AUDIT_KIND)
        });
        if *saved == reports {
            return;
        }
        let body = reports
            .iter()
            .flat_map(ConnectorReport::encode_length_delimited_to_vec);
        let (files, body) = (self.parts.files.clone(), body.collect::<Vec<_>>());
        // The closure owns the lock, because the write continues if the caller is canceled.
        let save = move || {
            ENVELOPE
                .save(&*files, FILE, &body)
                .map(|()| *saved = reports)
        };
        match off_thread(save).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) | Err(error) => {
                tracing::warn!(%error, "cannot save the results of site audits");
            }
        }
    }
}
