//! The calls that have their own copy of tonic's transport: checks and opt-outs, which make up most
//! of the traffic, and the calls with a stream of requests.

use bytes::Bytes;
use futures::StreamExt as _;
use refrain_authority::AckLevel;
use refrain_proto::{Codec, RETURN_AT_COMMIT, RawCodec};
use tonic::{Request, Response, Status};

use super::{HttpRequest, HttpResult, grpc};
use crate::{
    Api,
    calls::{check_stream, reports},
    limits,
    status::Failure,
};

pub async fn check(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request| async move {
        let (call, request) = api.open(request)?;
        Ok::<_, Status>(Response::new(api.check(call, request).await?))
    });
    Ok(grpc(Codec::default()).unary(handler, request).await)
}

/// Serves `BatchCheck` without the generated messages, which allocate for every field.
pub async fn batch_check(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request: Request<Bytes>| async move {
        let (call, request) = api.open(request)?;
        // Switching threads adds latency, which pays off only if other batches can run meanwhile.
        let offload = api.0.batches.of(call.caller.principal().as_str());
        let max_inline_bytes = if offload.is_shared() {
            limits::INLINE_CONCURRENT_BATCH_BYTES
        } else {
            limits::INLINE_BATCH_BYTES
        };
        let encoded = if request.len() <= max_inline_bytes {
            api.batch_check_encoded(call, request).await
        } else {
            let api = api.clone();
            let check = Box::pin(async move { api.batch_check_encoded(call, request).await });
            offload.run(check).await.map_err(|_| Failure::Panicked)?
        };
        encoded.map(|encoded| Response::new(encoded.into()))
    });
    Ok(grpc(RawCodec).unary(handler, request).await)
}

/// Serves `SetOptOut` with a boxed response. The message has room for a whole receipt, and each
/// layer of the transport would copy it.
pub async fn set_opt_out(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request| {
        let opened = api.open(request).map_err(Status::from);
        let written = opened.map(|(call, request)| api.set_opt_out(call, request));
        async { Ok::<_, Status>(Response::new(Box::new(written?.await?))) }
    });
    Ok(grpc(Codec::default()).unary(handler, request).await)
}

pub async fn check_stream(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request: Request<_>| async move {
        let arrival_time = request.extensions().get().cloned();
        let (call, checks) = api.open_stream(request)?;
        let responses = check_stream::responses(api.clone(), call, checks, arrival_time);
        Ok::<_, Status>(Response::new(responses.boxed()))
    });
    Ok(grpc(Codec::default()).streaming(handler, request).await)
}

pub async fn import_opt_outs(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request: Request<_>| async move {
        let at_commit = request.metadata().get(RETURN_AT_COMMIT);
        let until = AckLevel::requested(at_commit.is_some_and(|value| value == "true"));
        let (call, messages) = api.open(request)?;
        let response = api.import_opt_outs(&call, until, messages).await?;
        Ok::<_, Status>(Response::new(response))
    });
    Ok(grpc(Codec::default()).client_streaming(handler, request).await)
}

pub async fn report_processing(api: Api, request: HttpRequest) -> HttpResult {
    let api = &api;
    let handler = tower::service_fn(move |request| async move {
        let (call, batches) = api.open_stream(request)?;
        let responses = reports::responses(api.clone(), call, batches);
        Ok::<_, Status>(Response::new(responses.boxed()))
    });
    Ok(grpc(Codec::default()).streaming(handler, request).await)
}
