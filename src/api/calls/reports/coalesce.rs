//! Coalesces report batches for evaluation, and splits the result into one response per batch.

use std::iter::from_fn;

use prost::Message as _;
use refrain_proto::v1::{
    FoundViolation, RefusedReport, ReportProcessingRequest, ReportProcessingResponse,
};

use crate::limits::{MAX_MESSAGE_BYTES, MAX_REPORTS_PER_BATCH};

/// Several report batches merged into one request.
pub struct MergedBatch {
    pub batch: ReportProcessingRequest,
    /// Number of reports in each original batch.
    pub sizes: Vec<usize>,
    bytes: usize,
}

impl MergedBatch {
    pub fn new(batch: ReportProcessingRequest) -> Self {
        Self { sizes: vec![batch.reports.len()], bytes: batch.encoded_len(), batch }
    }

    /// Returns whether `more` can be merged into this batch.
    ///
    /// The two batches must have the same namespace, service, schema version and purpose. This
    /// ensures that an error for the merged batch is correct for each original batch. The merged
    /// batch must also stay within the size limits for a single batch.
    pub fn fits(&self, more: &ReportProcessingRequest) -> bool {
        let merged = &self.batch;
        let Some(first) = merged.reports.first() else {
            return false;
        };
        (&merged.namespace, &merged.service, merged.schema_version)
            == (&more.namespace, &more.service, more.schema_version)
            && !more.reports.is_empty()
            && merged.reports.len() + more.reports.len() <= MAX_REPORTS_PER_BATCH
            && self.bytes + more.encoded_len() <= MAX_MESSAGE_BYTES
            && more.reports.iter().all(|report| report.purpose == first.purpose)
    }

    /// Appends a batch. The caller must check `fits` first.
    pub fn add(&mut self, more: ReportProcessingRequest) {
        self.bytes += more.encoded_len();
        self.sizes.push(more.reports.len());
        self.batch.reports.extend(more.reports);
    }
}

/// Splits the response to a merged batch into one response per original batch.
pub fn split(
    merged: ReportProcessingResponse,
    sizes: Vec<usize>,
) -> impl Iterator<Item = ReportProcessingResponse> {
    // `violations` and `refused` are sorted by report index, so one pass is enough to split them.
    let mut violations = merged.violations.into_iter().peekable();
    let mut rejected = merged.refused.into_iter().peekable();
    let mut begin = 0;
    sizes.into_iter().map(move |size| {
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        let end = begin + size;
        let items = from_fn(|| violations.next_if(|item| item.index < end));
        let violations = items.map(|item| FoundViolation { index: item.index - begin, ..item });
        let violations = violations.collect();
        let items = from_fn(|| rejected.next_if(|item| item.index < end));
        let rejected = items.map(|item| RefusedReport { index: item.index - begin, ..item });
        let rejected: Vec<_> = rejected.collect();
        begin = end;
        ReportProcessingResponse {
            judged: size - u32::try_from(rejected.len()).unwrap_or(size),
            violations,
            refused: rejected,
        }
    })
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::Processing;

    use super::*;

    fn batch(reports: usize, purpose: &str) -> ReportProcessingRequest {
        let report = Processing { purpose: purpose.to_owned(), ..Processing::default() };
        ReportProcessingRequest {
            service: "mailer".to_owned(),
            reports: vec![report; reports],
            ..ReportProcessingRequest::default()
        }
    }

    #[test]
    fn only_compatible_batches_within_limits_are_merged() {
        let mut merged = MergedBatch::new(batch(600, "sale"));
        let other_service =
            ReportProcessingRequest { service: "shop".to_owned(), ..batch(1, "sale") };
        for other in [batch(0, "sale"), batch(1, "marketing"), batch(401, "sale"), other_service] {
            assert!(!merged.fits(&other), "{other:?}");
        }
        assert!(merged.fits(&batch(400, "sale")));
        merged.add(batch(400, "sale"));
        assert_eq!(merged.sizes, [600, 400]);
        assert!(!merged.fits(&batch(1, "sale")));
        assert!(!MergedBatch::new(batch(0, "sale")).fits(&batch(1, "sale")));
        let mut long = batch(1, "sale");
        long.reports[0].stamp = "x".repeat(MAX_MESSAGE_BYTES / 2);
        assert!(!MergedBatch::new(long.clone()).fits(&long));
    }

    #[test]
    fn split_returns_one_response_per_batch() {
        let violation = |index| FoundViolation { index, kind: 5, ..FoundViolation::default() };
        let rejected = |index| RefusedReport { index, error: None };
        let merged = ReportProcessingResponse {
            judged: 4,
            violations: vec![violation(0), violation(3), violation(5)],
            refused: vec![rejected(1), rejected(4)],
        };
        let response = |judged, violations: Vec<_>, rejected: Vec<_>| ReportProcessingResponse {
            judged,
            violations,
            refused: rejected,
        };
        let responses: Vec<_> = split(merged, vec![2, 1, 3]).collect();
        let expected = [
            response(1, vec![violation(0)], vec![rejected(1)]),
            response(1, vec![], vec![]),
            response(2, vec![violation(0), violation(2)], vec![rejected(1)]),
        ];
        assert_eq!(responses, expected);
    }
}
