//! The client-facing server, which serves gRPC (including health checks and reflection), REST and
//! probes on one port.

use std::{io, sync::Arc};

use axum::{
    Router,
    http::{HeaderMap, Response},
};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use refrain_authority::Unavailable;
use refrain_net::Connection;
use refrain_proto::v1;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{codec::CompressionEncoding::Gzip, service::Routes};
use tonic_health::{
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};
use tower::Layer as _;

use super::{
    Api, ApiParts, connections,
    grpc::dispatcher::Dispatcher,
    health::{self, HealthPublisher, Readiness},
    ingress::Ingress,
    lifetime::Lifetimes,
    limits,
    middleware::{Middleware, access::AccessControl, error_response, is_grpc},
    proxy, rest, rpcs,
    status::Transport,
};

/// An error in the embedded gRPC descriptors, which indicates a broken build.
#[derive(Debug, thiserror::Error)]
pub enum ApiServerError {
    #[error("cannot parse the gRPC service descriptors: {0}")]
    Descriptors(#[from] tonic_reflection::server::Error),
}

/// The server for all client-facing endpoints.
pub struct ApiServer {
    dispatcher: Dispatcher,
    middleware: Middleware,
    health: HealthPublisher,
    lifetimes: Lifetimes,
}

impl ApiServer {
    /// Creates a server that handles at most `max_calls` concurrent calls.
    ///
    /// `reflection` enables gRPC server reflection, and `pages` builds the routes of the HTML
    /// pages.
    pub fn new(
        parts: ApiParts,
        max_calls: usize,
        reflection: bool,
        pages: impl FnOnce(Api) -> Router,
    ) -> Result<Self, ApiServerError> {
        let readiness = Readiness {
            consensus: parts.authority.health(),
            spooled: parts.authority.spooled_opt_outs(),
            drain: parts.drain.clone(),
        };
        let reporter = HealthReporter::new();
        let access = AccessControl::new(Arc::clone(&parts.principals), parts.insecure);
        let middleware = Middleware::new(access, max_calls, parts.deadlines, parts.meters.clone());
        let lifetimes = Lifetimes::new(parts.connection_max_age, parts.authority.cut_off());
        let api = Api::new(parts);
        let mut routes = Routes::builder();
        routes.add_service(proxy::envoy::service(api.clone()));
        routes.add_service(health_server(&reporter));
        if reflection {
            routes
                .add_service(descriptors().build_v1()?.accept_compressed(Gzip))
                .add_service(descriptors().build_v1alpha()?.accept_compressed(Gzip));
        }
        let app = routes
            .routes()
            .into_axum_router()
            .merge(health::probes(readiness.clone()))
            .merge(proxy::http::routes(api.clone()))
            .merge(rest::router(api.clone(), rpcs::rest_routes(), pages(api.clone())))
            .fallback(fallback);
        Ok(Self {
            dispatcher: Dispatcher::new(api, Routes::from(app)),
            middleware,
            health: HealthPublisher { readiness, reporter },
            lifetimes,
        })
    }

    /// Returns the underlying service, so that fuzz targets can call it without a connection.
    #[cfg(any(test, feature = "test-util"))]
    pub fn service(
        self,
    ) -> tower::util::BoxCloneSyncService<
        axum::extract::Request,
        axum::response::Response,
        std::convert::Infallible,
    > {
        use tower::ServiceExt as _;
        let service = self
            .middleware
            .layer(self.dispatcher)
            .map_request(|request: axum::extract::Request| request.map(tonic::body::Body::new))
            .map_response(|response: Response<_>| response.map(axum::body::Body::new));
        tower::util::BoxCloneSyncService::new(service)
    }

    /// Serves the probes of a node that is loading its data. Other calls fail with `STARTING`.
    pub async fn serve_loading(
        clients: BoxStream<'static, io::Result<Connection>>,
        stop: CancellationToken,
    ) {
        let readiness = Readiness {
            consensus: watch::channel(Err(Unavailable::Starting).into()).1,
            spooled: watch::channel(0).1,
            drain: CancellationToken::new(),
        };
        let reporter = HealthReporter::new();
        let health = health_server(&reporter);
        let starting = async |headers: HeaderMap| {
            error_response(Unavailable::Starting.into(), is_grpc(&headers))
        };
        let app = Routes::new(health)
            .into_axum_router()
            .merge(health::probes(readiness.clone()))
            .fallback(starting);
        HealthPublisher { readiness, reporter }.publish().await;
        let clients = clients.map(|accepted| (accepted, Ingress::Clients));
        connections::serve(clients, Routes::from(app), Lifetimes::unlimited(), stop.cancelled())
            .await;
    }

    /// Serves until `stop` resolves and all in-flight calls have completed. Connections from
    /// `public` can reach only the public pages.
    pub async fn serve(
        self,
        clients: BoxStream<'static, io::Result<Connection>>,
        public: Option<BoxStream<'static, io::Result<Connection>>>,
        stop: impl Future<Output = ()>,
    ) {
        let Self { dispatcher, middleware, mut health, lifetimes } = self;
        // Publish the health status before the first health check can arrive.
        health.publish().await;
        let stopping = CancellationToken::new();
        let service = middleware.layer(dispatcher);
        let public_incoming = public.unwrap_or_else(|| stream::pending().boxed());
        let public_incoming = public_incoming.map(|accepted| (accepted, Ingress::Public));
        let clients = clients.map(|accepted| (accepted, Ingress::Clients));
        let incoming = stream::select(clients, public_incoming);
        let serve = connections::serve(incoming, service, lifetimes, async {
            stop.await;
            stopping.cancel();
        });
        tokio::join!(serve, health.run(stopping.clone()));
    }
}

fn health_server(reporter: &HealthReporter) -> HealthServer<HealthService> {
    HealthServer::new(HealthService::from_health_reporter(reporter.clone()))
        .accept_compressed(Gzip)
        .max_decoding_message_size(limits::MAX_HEALTH_REQUEST_BYTES)
}

fn descriptors() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(v1::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

async fn fallback(headers: HeaderMap) -> Response<tonic::body::Body> {
    let grpc = is_grpc(&headers);
    let failure = if grpc { Transport::MethodUnknown } else { Transport::RouteUnknown };
    error_response(failure.into(), grpc)
}
