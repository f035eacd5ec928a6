//! `CheckStream`: pipelined checks on a single call. Queued checks are batched into one read.

use std::{pin::pin, sync::Arc};

use futures::{Stream, StreamExt as _};
use refrain_proto::v1::{
    CheckResponse, CheckStreamRequest, CheckStreamResponse, ItemError, check_stream_response,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

use super::check::RawChecks;
use crate::{
    Api, Call, limits,
    middleware::read_ahead::ArrivalTime,
    status::{Failure, Input, Transport},
};

/// A check that has been received and is awaiting evaluation.
struct QueuedCheck {
    correlation_id: String,
    check: Result<RawChecks, Failure>,
    /// Arrival time of the check, before any queuing delay.
    arrived_at: Instant,
    /// The permit that counts this check toward the stream's in-flight limit. It is released after
    /// the response has been sent.
    permit: OwnedSemaphorePermit,
}

/// Start time and error of the most recent read that timed out.
type TimedOutRead = (Instant, Failure);

/// Returns the response stream for a stream of checks. The response stream ends when the input
/// ends, when the node drains or is cut off, or when a request has an invalid correlation ID.
pub fn responses(
    api: Api,
    call: Call,
    checks: Streaming<CheckStreamRequest>,
    arrival: Option<ArrivalTime>,
) -> impl Stream<Item = Result<CheckStreamResponse, Status>> + Send {
    // Receive in a separate task, so that the next batch accumulates while the current one is
    // evaluated.
    let (sender, mut queued) = mpsc::channel(limits::MAX_STREAM_IN_FLIGHT);
    let reader = tokio::spawn(receive(api.clone(), call.clone(), checks, arrival, sender));
    async_stream::stream! {
        // Abort the reader task if the client disconnects.
        let reader = AbortOnDropHandle::new(reader);
        let (mut batch, mut last_timeout) = (Vec::new(), None);
        while queued.recv_many(&mut batch, limits::MAX_STREAM_IN_FLIGHT).await > 0 {
            for (response, permit) in
                evaluate_batch(&api, &call, &mut last_timeout, batch.drain(..)).await
            {
                yield Ok(response);
                drop(permit);
            }
        }
        match reader.await {
            Ok(Ok(())) => {}
            Ok(Err(failure)) => yield Err(failure.into()),
            Err(_) => yield Err(Failure::Panicked.into()),
        }
    }
}

/// Receives and queues checks. Applies backpressure when the in-flight limit is reached.
async fn receive(
    api: Api,
    call: Call,
    mut checks: Streaming<CheckStreamRequest>,
    arrival: Option<ArrivalTime>,
    sender: mpsc::Sender<QueuedCheck>,
) -> Result<(), Failure> {
    let in_flight = Arc::new(Semaphore::new(limits::MAX_STREAM_IN_FLIGHT));
    let mut end = pin!(api.until_streams_end());
    loop {
        let Ok(permit) = Arc::clone(&in_flight).acquire_owned().await else {
            return Ok(());
        };
        let request = tokio::select! {
            request = checks.next() => request,
            cause = &mut end => return Err(cause.into()),
        };
        let request = match request {
            None => return Ok(()),
            Some(Err(status)) => return Err(Transport::of(&status).into()),
            Some(Ok(request)) => request,
        };
        if request.correlation_id.len() > limits::MAX_CORRELATION_ID_BYTES {
            return Err(Input::CorrelationIdInvalid.into());
        }
        call.throttle_items(1).await?;
        let queued = QueuedCheck {
            correlation_id: request.correlation_id,
            check: request
                .check
                .ok_or_else(|| Input::CheckRequired.into())
                .and_then(|check| Ok(RawChecks::bounded(&call, check)?)),
            arrived_at: arrival.as_ref().map_or_else(Instant::now, ArrivalTime::get),
            permit,
        };
        if sender.send(queued).await.is_err() {
            return Ok(());
        }
    }
}

/// Evaluates a batch of checks at a single revision.
///
/// `last_timeout` records the most recent read that timed out. Any check that was already queued
/// when that read started has waited for the full timeout. Such a check fails immediately with the
/// same error.
async fn evaluate_batch(
    api: &Api,
    call: &Call,
    last_timeout: &mut Option<TimedOutRead>,
    batch: impl Iterator<Item = QueuedCheck>,
) -> Vec<(CheckStreamResponse, OwnedSemaphorePermit)> {
    let (mut requests, mut queued) = (RawChecks::default(), Vec::new());
    for check in batch {
        let admitted = match last_timeout {
            Some((since, failure)) if check.arrived_at <= *since => Err(failure.clone()),
            _ => check.check.map(|mut check| requests.0.append(&mut check.0)),
        };
        queued.push((admitted, check.correlation_id, check.permit));
    }
    let (started_at, deadline) = (Instant::now(), call.deadline.long_call_step());
    let (results, failure) = match decide(api, call, requests, deadline).await {
        Ok(results) => (results, Failure::Panicked),
        Err(error) => {
            if Instant::now() >= deadline {
                *last_timeout = Some((started_at, error.clone()));
            }
            (Vec::new(), error)
        }
    };
    let mut results = results.into_iter();
    let responses = queued.into_iter().map(|(admitted, correlation_id, permit)| {
        let result = admitted.and_then(|()| results.next().ok_or_else(|| failure.clone()));
        let result = Some(match result.unwrap_or_else(|failure| Err(failure.into())) {
            Ok(response) => check_stream_response::Result::Ok(response),
            Err(error) => check_stream_response::Result::Error(error),
        });
        let response = CheckStreamResponse { correlation_id, result };
        (response, permit)
    });
    responses.collect()
}

/// Returns the result of each check. Many checks are evaluated off the runtime thread.
async fn decide(
    api: &Api,
    call: &Call,
    requests: RawChecks,
    deadline: Instant,
) -> Result<Vec<Result<CheckResponse, ItemError>>, Failure> {
    let count = requests.0.len();
    let (owned_api, owned_call) = (api.clone(), call.clone());
    let results = async move {
        let decided = owned_api.decide_requests(&owned_call, requests, deadline);
        let (decided, mut results) = (decided.await?, Vec::with_capacity(count));
        let emit = |result: Result<&CheckResponse, _>| {
            results.push(result.cloned().map_err(ItemError::from));
        };
        owned_api.emit_results(decided, deadline, emit).await;
        Ok(results)
    };
    match count {
        0 => Ok(Vec::new()),
        1..=limits::INLINE_STREAM_CHECKS => results.await,
        _ => {
            let offload = api.0.batches.of(call.caller.principal().as_str());
            offload.run(results).await.map_err(|_| Failure::Panicked)?
        }
    }
}
