//! Waits for one of a few concurrent futures.

use std::{future::poll_fn, task::Poll};

use futures::FutureExt as _;

/// Removes the next future to complete and returns its output, or `None` if there are no futures.
/// Cancel-safe.
///
/// `FuturesUnordered` wakes its own task whenever it has polled all of its futures. With a single
/// future, that costs a pass through the scheduler for every poll.
pub async fn next<F: Future + Unpin>(futures: &mut Vec<F>) -> Option<F::Output> {
    if futures.is_empty() {
        return None;
    }
    poll_fn(|context| {
        for index in 0..futures.len() {
            if let Poll::Ready(output) = futures[index].poll_unpin(context) {
                futures.remove(index);
                return Poll::Ready(Some(output));
            }
        }
        Poll::Pending
    })
    .await
}
