//! Checks a batch of list rows against the cluster.

use refrain::{
    client::{Client, Error},
    proto::v1::CheckRequest,
};
use refrain_lists::{
    RowFormat, ScrubRow,
    partition::{PartitionedRows, check_requests, is_row_error},
};

use crate::cli::preferences::check::split_decision;

/// Checks each row, using `template` as the base request. Partitions the rows into three groups:
/// allowed, denied and rejected.
///
/// A row with an invalid identifier is rejected without affecting the other rows. Any other error
/// fails the whole batch.
pub async fn check_rows(
    client: Client,
    template: CheckRequest,
    form: RowFormat,
    mut rows: Vec<ScrubRow>,
) -> Result<PartitionedRows, Error> {
    let requests = check_requests(&mut rows, &template);
    let results = if requests.is_empty() {
        Vec::new()
    } else {
        client.batch_check(requests).await
    };
    let results = results
        .into_iter()
        .map(|decision| match split_decision(decision) {
            Ok(decision) => Ok(Ok(decision)),
            Err(error) if is_row_error(error.reason()) => {
                Ok(Err((error.reason().to_owned(), error.message().to_owned())))
            }
            Err(error) => Err(error),
        });
    let mut sorted = PartitionedRows::default();
    sorted.add(rows, results.collect::<Result<_, _>>()?, form);
    Ok(sorted)
}
