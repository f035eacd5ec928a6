//! Prometheus endpoint for long-running commands.

use std::{io, net::SocketAddr};

use axum::{Router, http::header, routing::get};
use futures::future::BoxFuture;
use refrain_telemetry::metrics::MetricsPage;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::{
    CommandError,
    output::{Output, print_stderr},
};

/// Serves `routes` on `listener`. Boxed so that the HTTP server is compiled only in this crate.
pub fn serve_http(listener: TcpListener, routes: Router) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(axum::serve(listener, routes).into_future())
}

/// Serves `/metrics` and `routes` at `address`, if given, until the returned handle is dropped.
pub async fn serve_metrics(
    address: Option<SocketAddr>,
    output: &Output,
    routes: Router,
    page: impl Fn() -> MetricsPage + Clone + Send + Sync + 'static,
) -> Result<Option<AbortOnDropHandle<()>>, CommandError> {
    let Some(address) = address else {
        return Ok(None);
    };
    let bind_failed = |error: io::Error| {
        CommandError::usage(format!("cannot listen on {address}: {error}"))
            .advise("choose another address with --metrics-listen")
    };
    let listener = TcpListener::bind(address).await.map_err(bind_failed)?;
    output.note(format_args!("metrics at http://{}/metrics", listener.local_addr()?));
    let page = move || async move {
        ([(header::CONTENT_TYPE, MetricsPage::MEDIA_TYPE)], page().text().unwrap_or_default())
    };
    let routes = routes.route("/metrics", get(page));
    Ok(Some(AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(error) = serve_http(listener, routes).await {
            print_stderr(&format!("the metrics server stopped: {error}"));
        }
    }))))
}
