//! Answers probes while the node loads its data, which blocks the main runtime.

use std::{io, net::TcpListener, thread, time::Duration};

use refrain_api::ApiServer;
use refrain_config::Config;
use refrain_net::{Door, Listener};
use tokio::{
    runtime::Builder,
    time::{sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Time for which connections wait for the node itself, and in which open ones must finish later.
const GRACE: Duration = Duration::from_secs(1);

/// Serves `socket` from another thread until the guard is dropped.
pub fn serve_probes(socket: TcpListener, config: &Config) -> anyhow::Result<DropGuard> {
    let acceptor =
        Door::for_clients(super::encryption::certificate(config)?, config.accepts_plaintext());
    let loaded = CancellationToken::new();
    let guard = loaded.clone().drop_guard();
    let serve = async move {
        if timeout(GRACE, loaded.cancelled()).await.is_err() {
            let clients = acceptor.let_in(Listener::from_std(socket)?.incoming());
            let overdue = async {
                loaded.cancelled().await;
                sleep(GRACE).await;
            };
            tokio::select! {
                () = ApiServer::serve_loading(clients, loaded.clone()) => {}
                () = overdue => {}
            }
        }
        io::Result::Ok(())
    };
    thread::Builder::new().spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build();
        if let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve)) {
            tracing::warn!(%error, "cannot answer probes during startup");
        }
    })?;
    Ok(guard)
}
