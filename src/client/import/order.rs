//! Restores the order of concurrent import steps. The cluster rejects a step that overtakes the
//! previous one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::watch;

use crate::error::{Error, Outcome};

pub struct StepOrder {
    /// The first row that is not known to be committed.
    committed: watch::Sender<u64>,
    /// The first row of the latest step that had to wait for its turn.
    held_row: AtomicU64,
    /// Set after `IMPORT_GAP`, to make the next step wait for its turn. That step would otherwise
    /// overtake the step that is being resent, and so would every later step.
    was_overtaken: AtomicBool,
    /// Set when an early step fails with a temporary error. All later steps then wait for their
    /// turn, because concurrent steps may exceed the caller's rate limit or stream limit.
    is_sequential: AtomicBool,
}

impl StepOrder {
    pub fn new(next_row: u64) -> Self {
        Self {
            committed: watch::Sender::new(next_row),
            held_row: AtomicU64::new(next_row),
            was_overtaken: AtomicBool::new(false),
            is_sequential: AtomicBool::new(false),
        }
    }

    /// Records that all rows before `next_row` are committed.
    pub fn commit(&self, next_row: u64) {
        self.committed.send_replace(next_row);
    }

    /// Waits until all rows before `row` are committed.
    async fn reach(&self, row: u64) {
        // This cannot fail, because `self` owns the sender.
        drop(self.committed.subscribe().wait_for(|next| *next >= row).await);
    }

    /// Sends the step that begins at `first_row`. If the previous step is still in flight, tries
    /// `once`, which must not retry. Otherwise, or if `once` fails with `IMPORT_GAP` or a temporary
    /// error, runs `in_turn` after the previous step has committed.
    pub async fn send<T>(
        &self,
        first_row: u64,
        once: impl Future<Output = Result<T, Error>>,
        in_turn: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        // Do not overtake a step that has not been sent.
        self.reach(self.held_row.load(Ordering::Relaxed).min(first_row)).await;
        let is_early = *self.committed.borrow() < first_row;
        let mut may_be_applied = false;
        if is_early
            && !self.is_sequential.load(Ordering::Relaxed)
            && !self.was_overtaken.swap(false, Ordering::Relaxed)
        {
            let flag = match once.await {
                Err(error) if error.reason() == "IMPORT_GAP" => &self.was_overtaken,
                Err(error) if error.is_temporary() => {
                    may_be_applied = error.outcome() == Outcome::Unknown;
                    &self.is_sequential
                }
                response => return response,
            };
            flag.store(true, Ordering::Relaxed);
        }
        self.held_row.fetch_max(first_row, Ordering::Relaxed);
        self.reach(first_row).await;
        let response = in_turn.await;
        if may_be_applied {
            return response.map_err(Error::with_unknown_outcome);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use std::{future::ready, pin::pin, time::Duration};

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn step_does_not_overtake_one_that_waits_for_its_turn() {
        let order = StepOrder::new(0);
        order.was_overtaken.store(true, Ordering::Relaxed);
        let step = |row| Box::pin(order.send(row, ready(Ok("early")), ready(Ok("in turn"))));
        let (mut held, mut next) = (step(1), step(2));
        assert!(held.as_mut().now_or_never().is_none());
        assert!(next.as_mut().now_or_never().is_none());
        order.commit(1);
        assert_eq!(held.now_or_never().unwrap().unwrap(), "in turn");
        assert_eq!(next.now_or_never().unwrap().unwrap(), "early");
    }

    #[test]
    fn temporary_error_makes_all_later_steps_wait_for_their_turn() {
        let order = StepOrder::new(0);
        let early = order.send(1, ready(Ok("early")), ready(Ok("in turn")));
        assert_eq!(early.now_or_never().unwrap().unwrap(), "early");
        let timeout = Err(Error::timed_out(Duration::ZERO));
        for (row, once) in (1..).zip([timeout, Ok("early"), Ok("early")]) {
            let mut step = pin!(order.send(row, ready(once), ready(Ok("in turn"))));
            assert!(step.as_mut().now_or_never().is_none());
            order.commit(row);
            assert_eq!(step.now_or_never().unwrap().unwrap(), "in turn");
        }
    }
}
