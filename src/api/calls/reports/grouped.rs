//! Batches of reports that are judged as one, and answered one by one.

use std::iter::from_fn;

use prost::Message as _;
use refrain_proto::v1::{
    FoundViolation, RefusedReport, ReportProcessingRequest, ReportProcessingResponse,
};

use crate::limits::{MESSAGE_BYTES, REPORTS};

/// Some batches as one.
pub struct Grouped {
    pub batch: ReportProcessingRequest,
    /// How many reports each has.
    pub sizes: Vec<usize>,
    bytes: usize,
}

impl Grouped {
    pub fn new(batch: ReportProcessingRequest) -> Self {
        Self {
            sizes: vec![batch.reports.len()],
            bytes: batch.encoded_len(),
            batch,
        }
    }

    /// Whether another batch can be judged with these: whatever refuses one as a whole refuses the other, and together they are no
    /// larger than one may be.
    pub fn fits(&self, more: &ReportProcessingRequest) -> bool {
        let all = &self.batch;
        let Some(first) = all.reports.first() else {
            return false;
        };
        (&all.namespace, &all.service, all.schema_version)
            == (&more.namespace, &more.service, more.schema_version)
            && !more.reports.is_empty()
            && all.reports.len() + more.reports.len() <= REPORTS
            && self.bytes + more.encoded_len() <= MESSAGE_BYTES
            && more.reports.iter().all(|it| it.purpose == first.purpose)
    }

    /// Adds a batch that fits.
    pub fn add(&mut self, more: ReportProcessingRequest) {
        self.bytes += more.encoded_len();
        self.sizes.push(more.reports.len());
        self.batch.reports.extend(more.reports);
    }
}

/// Splits the answer to all of them into the answers to each.
pub fn split(
    all: ReportProcessingResponse,
    sizes: Vec<usize>,
) -> impl Iterator<Item = ReportProcessingResponse> {
    // Both are in the order of the reports.
    let mut violations = all.violations.into_iter().peekable();
    let mut refused = all.refused.into_iter().peekable();
    let mut begin = 0;
    sizes.into_iter().map(move |size| {
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        let end = begin + size;
        let own = from_fn(|| violations.next_if(|one| one.index < end));
        let violations = own.map(|one| FoundViolation {
            index: one.index - begin,
            ..one
        });
        let violations = violations.collect();
        let own = from_fn(|| refused.next_if(|one| one.index < end));
        let refused = own.map(|one| RefusedReport {
            index: one.index - begin,
            ..one
        });
        let refused: Vec<_> = refused.collect();
        begin = end;
        ReportProcessingResponse {
            judged: size - u32::try_from(refused.len()).unwrap_or(size),
            violations,
            refused,
        }
    })
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::Processing;

    use super::*;

    fn batch(reports: usize, purpose: &str) -> ReportProcessingRequest {
        let report = Processing {
            purpose: purpose.to_owned(),
            ..Processing::default()
        };
        ReportProcessingRequest {
            service: "mailer".to_owned(),
            reports: vec![report; reports],
            ..ReportProcessingRequest::default()
        }
    }

    #[test]
    fn only_batches_that_are_alike_and_fit_are_grouped() {
        let mut grouped = Grouped::new(batch(600, "sale"));
        let other_service = ReportProcessingRequest {
            service: "shop".to_owned(),
            ..batch(1, "sale")
        };
        for other in [
            batch(0, "sale"),
            batch(1, "marketing"),
            batch(401, "sale"),
            other_service,
        ] {
            assert!(!grouped.fits(&other), "{other:?}");
        }
        assert!(grouped.fits(&batch(400, "sale")));
        grouped.add(batch(400, "sale"));
        assert_eq!(grouped.sizes, [600, 400]);
        assert!(!grouped.fits(&batch(1, "sale")));
        assert!(!Grouped::new(batch(0, "sale")).fits(&batch(1, "sale")));
        let mut long = batch(1, "sale");
        long.reports[0].stamp = "x".repeat(MESSAGE_BYTES / 2);
        assert!(!Grouped::new(long.clone()).fits(&long));
    }

    #[test]
    fn each_batch_gets_its_own_answer() {
        let violation = |index| FoundViolation {
            index,
            kind: 5,
            ..FoundViolation::default()
        };
        let refused = |index| RefusedReport { index, error: None };
        let all = ReportProcessingResponse {
            judged: 4,
            violations: vec![violation(0), violation(3), violation(5)],
            refused: vec![refused(1), refused(4)],
        };
        let answer = |judged, violations: Vec<_>, refused: Vec<_>| ReportProcessingResponse {
            judged,
            violations,
            refused,
        };
        let each: Vec<_> = split(all, vec![2, 1, 3]).collect();
        let expected = [
            answer(1, vec![violation(0)], vec![refused(1)]),
            answer(1, vec![], vec![]),
            answer(2, vec![violation(0), violation(2)], vec![refused(1)]),
        ];
        assert_eq!(each, expected);
    }
}
