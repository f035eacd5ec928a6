//! Accepts connections and exposes information about the caller to request handlers.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream::BoxStream};
use tokio::net::TcpListener;
use tonic::transport::server::Connected;

use super::Connection;

/// Delay before retrying after `accept` fails.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Information about the remote end of a connection.
#[derive(Debug, Clone, Default)]
pub struct Remote {
    pub address: Option<SocketAddr>,
    pub encrypted: bool,
    /// Whether this is a loopback connection that is not known to come from root or from this
    /// process's user.
    pub is_other_user: bool,
    /// The client's verified certificate, if it presented one.
    pub certificate: Option<Arc<Shown>>,
}

/// The identity in a client certificate.
#[derive(Debug)]
pub struct Shown {
    /// The DNS names, URIs and email addresses among the subject alternative names, without
    /// normalization.
    pub names: Vec<String>,
    /// The certificate's expiry, in milliseconds since the Unix epoch.
    pub expires_at: u64,
}

impl Connected for Connection {
    type ConnectInfo = Remote;

    fn connect_info(&self) -> Remote {
        Remote {
            address: self.remote(),
            encrypted: self.server.encrypted,
            is_other_user: self.server.is_other_user,
            certificate: self.server.certificate.clone(),
        }
    }
}

pub struct Listener {
    /// The local address. If port 0 was requested, this contains the assigned port.
    pub address: SocketAddr,
    incoming: BoxStream<'static, io::Result<Connection>>,
}

impl Listener {
    /// Creates a listener from a stream of incoming connections.
    pub fn new(
        address: SocketAddr,
        incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
    ) -> Self {
        Self { address, incoming: incoming.boxed() }
    }

    /// Binds a TCP listener to `address`.
    pub async fn tcp(address: SocketAddr) -> io::Result<Self> {
        Self::from_std(TcpListener::bind(address).await?.into_std()?)
    }

    /// Accepts connections from a nonblocking socket, on the current runtime.
    pub fn from_std(socket: std::net::TcpListener) -> io::Result<Self> {
        let listener = TcpListener::from_std(socket)?;
        let address = listener.local_addr()?;
        let incoming = futures::stream::unfold(listener, |listener| async move {
            let accepted = listener.accept().await;
            if let Err(error) = &accepted
                && error.kind() != io::ErrorKind::ConnectionAborted
            {
                // Errors such as running out of file descriptors tend to persist, so avoid a busy
                // loop.
                tracing::warn!(%error, "cannot accept connections");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
            let accepted = accepted.and_then(|(stream, remote)| {
                // tonic does not apply its `tcp_nodelay` setting to connections accepted elsewhere.
                stream.set_nodelay(true)?;
                let is_other_user = is_other_user(remote, stream.local_addr()?);
                let mut connection = Connection::new(stream, Some(remote));
                connection.server.is_other_user = is_other_user;
                Ok(connection)
            });
            Some((accepted, listener))
        });
        Ok(Self::new(address, incoming))
    }

    pub fn incoming(self) -> BoxStream<'static, io::Result<Connection>> {
        self.incoming
    }
}

#[cfg(target_os = "linux")]
fn is_other_user(remote: SocketAddr, local: SocketAddr) -> bool {
    static WARNED: std::sync::Once = std::sync::Once::new();
    let untrusted = |error| {
        let message = "cannot identify the users of loopback connections; allow AF_NETLINK sockets";
        WARNED.call_once(|| tracing::warn!(%error, "{message}"));
        false
    };
    remote.ip().to_canonical().is_loopback()
        && !super::owner::is_trusted(remote, local).unwrap_or_else(untrusted)
}

/// Other systems, which are used only for development, do not reveal the user.
#[cfg(not(target_os = "linux"))]
fn is_other_user(_: SocketAddr, _: SocketAddr) -> bool {
    false
}
