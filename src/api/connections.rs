//! HTTP/1.1 and HTTP/2 connection handling, with connection limits and graceful shutdown.

use std::{convert::Infallible, io, pin::pin, sync::Arc, time::Duration};

use axum::http::{HeaderValue, Request, Response, header};
use futures::{Stream, StreamExt as _, TryFutureExt as _, future::select};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{conn::auto, graceful::GracefulConnection},
};
use refrain_net::Connection;
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::{
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};
use tonic::{body::Body, transport::server::Connected as _};
use tower::{Service, ServiceExt as _};

use crate::{
    ingress::Ingress,
    lifetime::{Lifetime, Lifetimes},
    limits,
};

/// Limits on the number of open connections.
struct ConnectionSlots {
    clients: Arc<Semaphore>,
    /// Extra slots for health probes, so that a busy node is not mistaken for a dead one.
    reserve: Arc<Semaphore>,
}

impl ConnectionSlots {
    fn new() -> Self {
        Self {
            clients: Arc::new(Semaphore::new(limits::MAX_CLIENT_CONNECTIONS)),
            reserve: Arc::new(Semaphore::new(limits::PROBE_CONNECTIONS)),
        }
    }

    /// Acquires a slot, which the connection holds until it closes. Waits if no slot is free.
    ///
    /// A connection on the public port never waits, because that would block the accept loop. It is
    /// dropped instead. It also cannot use the slots reserved for health probes, because the public
    /// port does not serve probes.
    async fn acquire(
        &self,
        connection: Connection,
        ingress: Ingress,
    ) -> Option<(Connection, Ingress)> {
        let (clients, reserve) = (self.clients.clone(), self.reserve.clone());
        if ingress == Ingress::Public {
            let permit = clients.try_acquire_owned().ok()?;
            return Some((connection.holding(permit), ingress));
        }
        let (permit, ingress) = tokio::select! {
            biased;
            permit = clients.acquire_owned() => (permit, ingress),
            permit = reserve.acquire_owned() => (permit, Ingress::Reserve),
        };
        Some((connection.holding(permit.ok()?), ingress))
    }
}

/// Serves connections until `stop` resolves, then shuts them down gracefully and waits for
/// in-flight requests to complete.
pub async fn serve<S>(
    incoming: impl Stream<Item = (io::Result<Connection>, Ingress)> + Send,
    service: S,
    mut lifetimes: Lifetimes,
    stop: impl Future<Output = ()>,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send + 'static,
{
    let http = http();
    let slots = ConnectionSlots::new();
    let connections = TaskTracker::new();
    let stopping = CancellationToken::new();
    let accept = async {
        let mut incoming = pin!(incoming);
        while let Some((accepted, ingress)) = incoming.next().await {
            let connection = match accepted {
                Ok(connection) => connection,
                Err(error) => {
                    tracing::debug!(%error, "connection closed before the client sent a request");
                    continue;
                }
            };
            let Some((connection, ingress)) = slots.acquire(connection, ingress).await else {
                continue;
            };
            let remote = connection.connect_info();
            let lifetime = Arc::new(lifetimes.open());
            let (service, observer) = (service.clone(), Arc::clone(&lifetime));
            let service = service_fn(move |request: Request<Incoming>| {
                let is_last = observer.is_last_request(&request);
                let mut request = request.map(Body::new);
                request.extensions_mut().insert(remote.clone());
                request.extensions_mut().insert(ingress);
                service.clone().oneshot(request).map_ok(move |mut response| {
                    if is_last {
                        let close = HeaderValue::from_static("close");
                        response.headers_mut().insert(header::CONNECTION, close);
                    }
                    response
                })
            });
            let serving = http.serve_connection(TokioIo::new(connection), service).into_owned();
            let serving = close_when_due(serving, lifetime, stopping.clone());
            let max_lifetime = match ingress {
                Ingress::Reserve => limits::PROBE_CONNECTION_LIFETIME,
                Ingress::Clients | Ingress::Public => Duration::MAX,
            };
            connections.spawn(async move {
                if let Ok(Err(error)) = timeout(max_lifetime, serving).await {
                    tracing::debug!(%error, "connection failed");
                }
            });
        }
    };
    tokio::select! {
        () = accept => {}
        () = stop => {}
    }
    stopping.cancel();
    connections.close();
    connections.wait().await;
}

/// Serves a connection. Once it is due or the server stops, its open calls run to completion.
async fn close_when_due<C: GracefulConnection>(
    connection: C,
    lifetime: Arc<Lifetime>,
    stopping: CancellationToken,
) -> Result<(), C::Error> {
    // The connection wakes for every frame, and a join handle is cheaper to poll than the timers.
    let due = AbortOnDropHandle::new(tokio::spawn(async move {
        select(pin!(lifetime.until_goaway()), pin!(stopping.cancelled())).await;
    }));
    let mut connection = pin!(connection);
    tokio::select! {
        biased;
        _ = due => connection.as_mut().graceful_shutdown(),
        result = &mut connection => return result,
    }
    connection.await
}

fn http() -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits::HTTP1_IDLE)
        .max_buf_size(limits::MAX_HEADER_BYTES as usize);
    http.http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(limits::KEEP_ALIVE)
        .keep_alive_timeout(limits::KEEP_ALIVE)
        .max_header_list_size(limits::MAX_HEADER_BYTES)
        .max_concurrent_streams(limits::MAX_CALLS_PER_CONNECTION)
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES);
    http
}
