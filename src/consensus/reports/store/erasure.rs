//! Removes erased people from the stored reports.

use std::io;

use refrain_domain::{ErasedSubjects, Millis, Namespace, Token};
use refrain_proto::persisted::ReportBatch;

use super::{ReportStore, Segment, lock, segment};

/// Removes the tokens that were erased after their report, and the reports that have no other
/// token.
pub(super) fn without_erased(mut batch: ReportBatch, erased: &ErasedSubjects) -> ReportBatch {
    let Ok(namespace) = Namespace::parse(&batch.namespace) else {
        return batch;
    };
    batch.reports.retain_mut(|report| {
        let at = Millis(report.at_ms.min(batch.received_at_ms));
        let is_kept = |bytes: &&[u8; 16]| {
            erased.get(&namespace, Token::current(**bytes)).is_none_or(|erased| erased.at < at)
        };
        let tokens = segment::tokens(report).iter().filter(is_kept);
        report.tokens = tokens.flatten().copied().collect();
        !report.tokens.is_empty()
    });
    batch
}

impl ReportStore {
    /// Durably rewrites the segments that mention erased people.
    pub fn remove_erased(&self, erased: &ErasedSubjects, now: Millis) -> io::Result<()> {
        let ids: Vec<u64> = lock(&self.inner).segments.keys().copied().collect();
        for id in ids {
            let _writing = lock(&self.writing);
            let Some(stored) = self.files.read(&segment::path(id))? else {
                continue;
            };
            let (batches, damaged) = segment::decode(stored.clone().into());
            let batches = batches.into_iter().map(|batch| without_erased(batch, erased));
            let batches = batches.filter(|batch| !batch.reports.is_empty());
            let frames: Vec<u8> = batches.flat_map(|batch| segment::encode(&batch)).collect();
            if frames == stored {
                continue;
            }
            {
                let mut inner = lock(&self.inner);
                inner.active.take_if(|active| *active == id);
                if damaged {
                    let end = inner.end_of(id).min(now.0);
                    inner.note_loss(end);
                }
            }
            self.files.write_durably(&segment::path(id), &frames)?;
            let segment = Segment { bytes: frames.len() as u64, filter: None };
            lock(&self.inner).segments.insert(id, segment);
        }
        Ok(())
    }
}
