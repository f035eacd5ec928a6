//! The file format of stored processing reports.
//!
//! A segment is a sequence of frames. Each frame is a 4-byte big-endian length, followed by an
//! envelope that contains one `ReportBatch`. The file's name is its creation time in milliseconds.

use std::path::PathBuf;

use bytes::{Buf as _, Bytes};
use fastbloom::BloomFilter;
use prost::Message as _;
use refrain_proto::persisted::{ReportBatch, StoredReport};
use refrain_storage::envelope::Envelope;

pub const DIRECTORY: &str = "reports";

const FRAME: Envelope = Envelope { kind: b"RFRP", format: 1 };

/// The size of a segment's filter per stored token. About one lookup in 2,000 is a false positive.
const FILTER_BITS_PER_TOKEN: usize = 16;

/// An upper bound for the length of a frame. A larger length indicates damage.
const MAX_FRAME_BYTES: usize = 1 << 20;

pub fn path(created_at: u64) -> PathBuf {
    format!("{DIRECTORY}/{created_at:020}").into()
}

pub fn encode(batch: &ReportBatch) -> Vec<u8> {
    let envelope = FRAME.wrap(&batch.encode_to_vec());
    let length = u32::try_from(envelope.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], &envelope].concat()
}

/// Returns the intact batches, oldest first, and whether any data was damaged. An incomplete last
/// frame is the result of a crash and does not count as damage.
pub fn decode(mut file: Bytes) -> (Vec<ReportBatch>, bool) {
    let (mut batches, mut damaged) = (Vec::new(), false);
    while let Ok(length) = file.try_get_u32() {
        let length = length as usize;
        if length > file.len() {
            return (batches, damaged || length > MAX_FRAME_BYTES);
        }
        let frame = file.split_to(length);
        let body = FRAME.unwrap(&frame).ok();
        let batch = body.and_then(|body| ReportBatch::decode(frame.slice_ref(body)).ok());
        damaged |= batch.is_none();
        batches.extend(batch);
    }
    (batches, damaged)
}

pub fn tokens(report: &StoredReport) -> &[[u8; 16]] {
    report.tokens.as_chunks().0
}

/// Builds a filter of all subject tokens in `batches`.
pub fn filter(batches: &[ReportBatch]) -> BloomFilter {
    let reports = batches.iter().flat_map(|batch| &batch.reports);
    let tokens: Vec<&[u8; 16]> = reports.flat_map(tokens).collect();
    let bits = tokens.len().max(4) * FILTER_BITS_PER_TOKEN;
    BloomFilter::with_num_bits(bits).seed(&0).items(tokens)
}
