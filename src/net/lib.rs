//! Network abstractions. Listeners and connectors are injected, so the same server code runs over
//! TCP and in a simulation.

#[cfg(feature = "server")]
mod acceptor;
#[cfg(feature = "server")]
mod authority_rewriter;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod error_body;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod http;
#[cfg(feature = "server")]
mod listener;
#[cfg(all(feature = "server", target_os = "linux"))]
mod owner;
#[cfg(feature = "gate")]
#[doc(hidden)]
pub mod sealed;
pub mod tls;
#[cfg(feature = "server")]
pub mod web;

use std::{io, net::SocketAddr, pin::Pin, sync::Arc, task};

use futures::future::BoxFuture;
#[cfg(feature = "server")]
use tokio::io::AsyncReadExt as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

#[cfg(feature = "server")]
pub use acceptor::Door;
#[cfg(feature = "server")]
pub use listener::{Listener, Remote, Shown};

/// A bidirectional byte stream that can back a `Connection`.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A type-erased connection, such as a TCP, TLS or Unix socket stream.
pub struct Connection {
    io: Box<dyn Duplex>,
    remote: Option<SocketAddr>,
    /// An RAII guard that is released when the connection is dropped.
    _guard: Option<Box<dyn Send>>,
    #[cfg(feature = "server")]
    server: ServerState,
}

/// Server-side state of an accepted connection.
#[cfg(feature = "server")]
#[derive(Default)]
struct ServerState {
    encrypted: bool,
    /// See [`Remote::is_other_user`].
    is_other_user: bool,
    /// The names and expiry of the client's certificate.
    certificate: Option<Arc<Shown>>,
    /// Bytes that were read ahead for protocol detection. The next read returns them first.
    peeked: Vec<u8>,
    authority_rewriter: authority_rewriter::AuthorityRewriter,
}

impl Connection {
    /// Wraps a byte stream. `remote` is the address of the other end, if known.
    pub fn new(io: impl Duplex + 'static, remote: Option<SocketAddr>) -> Self {
        Self {
            io: Box::new(io),
            remote,
            _guard: None,
            #[cfg(feature = "server")]
            server: ServerState::default(),
        }
    }

    /// Returns the remote address, if known.
    pub fn remote(&self) -> Option<SocketAddr> {
        self.remote
    }

    /// Attaches `guard` to the connection, so that both are dropped together.
    #[must_use]
    pub fn holding(self, guard: impl Send + 'static) -> Self {
        Self { _guard: Some(Box::new(guard)), ..self }
    }
}

#[cfg(feature = "server")]
impl Connection {
    /// Enables rewriting of `:authority` headers that contain a list of addresses.
    fn with_authority_rewriting(mut self) -> Self {
        self.server.authority_rewriter = authority_rewriter::AuthorityRewriter::enabled();
        self
    }

    /// Marks the connection as encrypted, with TLS terminated in this process.
    #[must_use]
    pub fn decrypted(mut self) -> Self {
        self.server.encrypted = true;
        self
    }

    fn with_client_certificate(mut self, certificate: Option<Shown>) -> Self {
        self.server.certificate = certificate.map(Arc::new);
        self
    }

    /// Returns the first bytes of the connection without consuming them. Fails if the connection
    /// closes before sending any data.
    async fn peek(&mut self) -> io::Result<Vec<u8>> {
        // hyper recognizes HTTP/2 only if a single read returns the whole preface.
        let mut first = vec![0; authority_rewriter::PREFACE.len()];
        let count = self.io.read(&mut first).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        first.truncate(count);
        self.server.peeked.clone_from(&first);
        Ok(first)
    }

    /// Moves peeked bytes into `buf`. Returns `false` if there are none.
    fn read_peeked(&mut self, buf: &mut ReadBuf<'_>) -> bool {
        let peeked = &mut self.server.peeked;
        if peeked.is_empty() {
            return false;
        }
        let count = peeked.len().min(buf.remaining());
        buf.put_slice(&peeked[..count]);
        peeked.drain(..count);
        true
    }
}

impl AsyncRead for Connection {
    #[cfg(feature = "server")]
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> task::Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = if self.read_peeked(buf) {
            task::Poll::Ready(Ok(()))
        } else {
            Pin::new(&mut self.io).poll_read(cx, buf)
        };
        self.server.authority_rewriter.rewrite(&mut buf.filled_mut()[before..]);
        read
    }

    #[cfg(not(feature = "server"))]
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> task::Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        buf: &[u8],
    ) -> task::Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> task::Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> task::Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> task::Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

/// A factory for outgoing connections to `host:port` addresses.
#[derive(Clone)]
pub struct Connector(
    Arc<dyn Fn(String) -> BoxFuture<'static, io::Result<Connection>> + Send + Sync>,
);

impl Connector {
    /// Creates a connector from a function that connects to a `host:port` address.
    pub fn new(
        connect: impl Fn(String) -> BoxFuture<'static, io::Result<Connection>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(connect))
    }

    /// Creates a TCP connector that sets `TCP_NODELAY`.
    pub fn tcp() -> Self {
        Self::new(|address| {
            Box::pin(async move {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                Ok(Connection::new(stream, None))
            })
        })
    }

    /// Creates a connector that ignores the address and always connects to the Unix socket at
    /// `path`.
    #[cfg(unix)]
    pub fn unix(path: std::path::PathBuf) -> Self {
        Self::new(move |_| {
            let connected = tokio::net::UnixStream::connect(path.clone());
            Box::pin(async { Ok(Connection::new(connected.await?, None)) })
        })
    }

    /// Connects to `address`, given as `host:port`.
    pub async fn connect(&self, address: String) -> io::Result<Connection> {
        (self.0)(address).await
    }
}
