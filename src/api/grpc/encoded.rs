//! Serves calls through tonic as encoded messages, so that they share one copy of its transport.

use bytes::Bytes;
use futures::future::BoxFuture;
use tonic::{Request, Response, Status};

use crate::Api;

/// Computes an encoded response from the head of a request and its encoded message.
type Respond<T> = for<'a> fn(&'a Api, &'a Request<()>, Bytes) -> BoxFuture<'a, Result<T, Status>>;

async fn run<T>(
    api: &Api,
    request: Request<Bytes>,
    respond: Respond<T>,
) -> Result<Response<T>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    let head = Request::from_parts(metadata, extensions, ());
    respond(api, &head, message).await.map(Response::new)
}

/// Calls with one response.
pub mod unary {
    use refrain_proto::{Payload as _, RawCodec, Rpc};

    use super::{Api, BoxFuture, Bytes, Respond, run};
    use crate::grpc::{HttpRequest, HttpResult, grpc};

    pub fn serve(
        api: Api,
        request: HttpRequest,
        respond: Respond<Bytes>,
    ) -> BoxFuture<'static, HttpResult> {
        Box::pin(async move {
            let handler = tower::service_fn(|request| run(&api, request, respond));
            Ok(grpc(RawCodec).unary(handler, request).await)
        })
    }

    #[expect(clippy::needless_pass_by_value, reason = "matches `streaming::encode`")]
    pub fn encode<Q: Rpc>(response: Q::Response) -> Bytes {
        response.to_bytes()
    }
}

/// Calls with a stream of responses.
pub mod streaming {
    use futures::{Stream, StreamExt as _, stream::BoxStream};
    use refrain_proto::{Payload as _, RawCodec, Rpc};

    use super::{Api, BoxFuture, Bytes, Respond, Status, run};
    use crate::{
        grpc::{HttpRequest, HttpResult, grpc},
        status::Failure,
    };

    type Items = BoxStream<'static, Result<Bytes, Status>>;

    pub fn serve(
        api: Api,
        request: HttpRequest,
        respond: Respond<Items>,
    ) -> BoxFuture<'static, HttpResult> {
        Box::pin(async move {
            let handler = tower::service_fn(|request| run(&api, request, respond));
            Ok(grpc(RawCodec).server_streaming(handler, request).await)
        })
    }

    pub fn encode<Q: Rpc>(
        items: impl Stream<Item = Result<Q::Response, Failure>> + Send + 'static,
    ) -> Items {
        items.map(|item| Ok(item?.to_bytes())).boxed()
    }
}
