//! `CheckStream`: many checks in flight on one call; those that wait are answered together, by one read.

use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use refrain_authority::Unavailable;
use refrain_proto::v1::{CheckStreamRequest, CheckStreamResponse, check_stream_response};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

use super::check::Check;
use crate::{
    Api, Call, limits,
    middleware::read_ahead::CameIn,
    status::{Failure, Input, Transport},
};

/// A check in flight.
struct Waiting {
    correlation_id: String,
    check: Result<Check, Failure>,
    /// When it arrived; it may have waited for others since.
    came_in: Instant,
    /// Its place among those in flight, until it is answered.
    permit: OwnedSemaphorePermit,
}

/// When the read of some checks began that could not be answered in time, and why they could not.
type Late = (Instant, Failure);

/// Answers the checks of a stream until it ends, the node drains, or one has no valid correlation id.
pub fn answers(
    api: Api,
    call: Call,
    checks: Streaming<CheckStreamRequest>,
    came_in: Option<CameIn>,
) -> impl Stream<Item = Result<CheckStreamResponse, Status>> + Send {
    // One task reads, this stream answers: the next batch gathers while the last one is being read.
    let (to_answer, mut waiting) = mpsc::channel(limits::STREAM_IN_FLIGHT);
    let reader = tokio::spawn(receive(
        api.clone(),
        call.clone(),
        checks,
        came_in,
        to_answer,
    ));
    async_stream::stream! {
        // If the caller goes away, the reader ends too.
        let reader = AbortOnDropHandle::new(reader);
        let (mut batch, mut late) = (Vec::new(), None);
        while waiting.recv_many(&mut batch, limits::STREAM_IN_FLIGHT).await > 0 {
            for (answer, permit) in answer_batch(&api, &call, &mut late, batch.drain(..)).await {
                yield Ok(answer);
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

/// Receives checks as long as fewer than the limit are in flight.
async fn receive(
    api: Api,
    call: Call,
    mut checks: Streaming<CheckStreamRequest>,
    came_in: Option<CameIn>,
    to_answer: mpsc::Sender<Waiting>,
) -> Result<(), Failure> {
    let in_flight = Arc::new(Semaphore::new(limits::STREAM_IN_FLIGHT));
    let drain = api.parts().drain.clone();
    loop {
        let Ok(permit) = Arc::clone(&in_flight).acquire_owned().await else {
            return Ok(());
        };
        let request = tokio::select! {
            request = checks.next() => request,
            () = drain.cancelled() => return Err(Unavailable::Draining.into()),
        };
        let request = match request {
            None => return Ok(()),
            Some(Err(status)) => return Err(Transport::of(&status).into()),
            Some(Ok(request)) => request,
        };
        if request.correlation_id.len() > limits::CORRELATION_ID_BYTES {
            return Err(Input::CorrelationIdInvalid.into());
        }
        call.await_items(1).await?;
        let waiting = Waiting {
            correlation_id: request.correlation_id,
            // Converted at once: what waits holds tokens, not identifiers.
            check: match request.check {
                Some(check) => api.convert_permitted(&call, check),
                None => Err(Input::CheckRequired.into()),
            },
            came_in: came_in.as_ref().map_or_else(Instant::now, CameIn::when),
            permit,
        };
        if to_answer.send(waiting).await.is_err() {
            return Ok(());
        }
    }
}

/// Answers a batch at one revision. Checks that arrived before the read of late ones began have waited as long: they get the
/// same error at once.
async fn answer_batch(
    api: &Api,
    call: &Call,
    late: &mut Option<Late>,
    batch: impl Iterator<Item = Waiting>,
) -> Vec<(CheckStreamResponse, OwnedSemaphorePermit)> {
    let (checks, echoes): (Vec<_>, Vec<_>) = batch
        .map(|waiting| {
            let check = match late {
                Some((since, failure)) if waiting.came_in <= *since => Err(failure.clone()),
                _ => waiting.check,
            };
            (check, (waiting.correlation_id, waiting.permit))
        })
        .unzip();
    let (begun, deadline) = (Instant::now(), call.deadline.one_of_many());
    let mut verdicts = vec![Err(Failure::Panicked); checks.len()];
    if checks.iter().any(Result::is_ok) {
        match api.decide_all(call, &checks, deadline).await {
            Ok((decided, _)) => verdicts = decided,
            Err(failure) => {
                if Instant::now() >= deadline {
                    *late = Some((begun, failure.clone()));
                }
                verdicts.fill(Err(failure));
            }
        }
    }
    let answers = api.answer_all(checks, verdicts, deadline).await;
    let answers = answers.into_iter().map(|answer| match answer {
        Ok(answer) => check_stream_response::Result::Ok(answer),
        Err(error) => check_stream_response::Result::Error(error),
    });
    answers
        .zip(echoes)
        .map(|(result, (correlation_id, permit))| {
            let result = Some(result);
            let answer = CheckStreamResponse {
                correlation_id,
                result,
            };
            (answer, permit)
        })
        .collect()
}
