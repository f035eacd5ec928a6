//! Queues committed import steps, and reports each one to the caller once all gates have applied
//! it.

use std::{collections::VecDeque, pin::pin};

use futures::future::BoxFuture;
use refrain_proto::v1::{GetImportRequest, ImportHeader};

use super::{ImportStep, check_reached};
use crate::{Client, Error, error::SideEffect, limits::MAX_PENDING_IMPORT_STEPS};

pub struct PendingSteps<'a, F> {
    client: &'a Client,
    header: &'a ImportHeader,
    on_step: F,
    steps: VecDeque<ImportStep>,
    /// The in-flight `GetImport` call, paired with the number of queued steps that it covers. The
    /// call acts as a barrier: it returns once all gates have applied those steps.
    barrier: Option<(BoxFuture<'a, Result<(), Error>>, usize)>,
}

impl<'a, F: FnMut(&ImportStep)> PendingSteps<'a, F> {
    pub fn new(client: &'a Client, header: &'a ImportHeader, on_step: F) -> Self {
        Self { client, header, on_step, steps: VecDeque::new(), barrier: None }
    }

    /// Queues a committed import step until the gates have applied it. Waits if the queue is full.
    ///
    /// If `gates_pending` is `false`, all gates have already applied this step and every earlier
    /// one, so all queued steps are passed to `on_step` immediately.
    pub async fn push(&mut self, step: ImportStep, gates_pending: bool) -> Result<(), Error> {
        self.steps.push_back(step);
        if !gates_pending {
            self.report(self.steps.len());
        } else if self.steps.len() >= MAX_PENDING_IMPORT_STEPS {
            self.confirm().await?;
        }
        Ok(())
    }

    /// Runs `work`, and concurrently reports queued steps as the gates apply them.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Error> {
        let mut work = pin!(work);
        while !self.steps.is_empty() {
            tokio::select! {
                biased;
                confirmed = self.confirm() => confirmed?,
                output = &mut work => return Ok(output),
            }
        }
        Ok(work.await)
    }

    /// Waits for gates and reports all remaining steps.
    pub async fn finish(mut self) -> Result<(), Error> {
        // Drop the in-flight barrier, so that `confirm` starts a new one that covers every step.
        // Waiting for both barriers in turn could take two full lease durations.
        self.barrier = None;
        self.confirm().await
    }

    /// Waits for one `GetImport` call to confirm that all gates have applied the steps queued
    /// before that call, then reports those steps. This method is cancel safe.
    async fn confirm(&mut self) -> Result<(), Error> {
        let Some(last) = self.steps.back() else {
            return Ok(());
        };
        let (barrier, covered) = self.barrier.get_or_insert_with(|| {
            let barrier = await_gates(self.client, self.header, last.next_row);
            (Box::pin(barrier), self.steps.len())
        });
        let covered = *covered;
        let confirmed = barrier.await;
        self.barrier = None;
        confirmed.map(|()| self.report(covered))
    }

    fn report(&mut self, count: usize) {
        self.barrier = None;
        for step in self.steps.drain(..count) {
            (self.on_step)(&step);
        }
    }
}

async fn await_gates(client: &Client, header: &ImportHeader, next_row: u64) -> Result<(), Error> {
    let request = GetImportRequest {
        import_id: header.import_id.clone(),
        namespace: header.namespace.clone(),
    };
    let timeouts = client.import_timeouts();
    let position = client.call_with_timeouts(timeouts, SideEffect::Write, request);
    check_reached(position.await?.next_row, next_row)
}
