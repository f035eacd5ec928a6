//! Detects TLS on incoming connections and performs the handshake. Connections that send no data
//! are closed after a timeout.

use std::{io, time::Duration};

use futures::{Stream, StreamExt as _, stream::BoxStream};
use refrain_base::TLS_REQUIRED;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Connection,
    tls::{certificate::Certificate, peers::PeerTls},
};

/// Timeout for receiving the first bytes and completing the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent handshakes. Further connections wait to be accepted.
const MAX_CONCURRENT_HANDSHAKES: usize = 10_000;
/// The TLS record type for a handshake, which is the first byte that a TLS client sends (RFC 8446,
/// section 5.1).
const TLS_HANDSHAKE_RECORD: u8 = 22;

/// A connection acceptor that enforces a port's TLS policy.
#[derive(Clone)]
pub struct Door {
    tls: Option<Tls>,
    plain: bool,
}

#[derive(Clone)]
enum Tls {
    Clients(Certificate),
    Peers(PeerTls),
}

impl Door {
    /// Creates an acceptor for client connections.
    ///
    /// With a certificate, plaintext connections are accepted only if `plain` is `true`. Without a
    /// certificate, only plaintext connections are accepted.
    pub fn for_clients(certificate: Option<Certificate>, plain: bool) -> Self {
        let plain = plain || certificate.is_none();
        Self { tls: certificate.map(Tls::Clients), plain }
    }

    /// Creates an acceptor for peer connections, which must use TLS.
    pub fn for_peers(tls: PeerTls) -> Self {
        Self { tls: Some(Tls::Peers(tls)), plain: false }
    }

    /// Performs the handshake on each incoming connection and yields the results.
    ///
    /// Handshakes run concurrently, so a slow client does not delay other clients.
    pub fn let_in(
        self,
        incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
    ) -> BoxStream<'static, io::Result<Connection>> {
        let handshakes = incoming.map(move |accepted| {
            let door = self.clone();
            AbortOnDropHandle::new(tokio::spawn(async move {
                let handshakes = timeout(HANDSHAKE_TIMEOUT, door.handshake(accepted?)).await;
                handshakes.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            }))
        });
        let handshakes = handshakes.buffer_unordered(MAX_CONCURRENT_HANDSHAKES);
        handshakes.map(|joined| joined.map_err(io::Error::from).flatten()).boxed()
    }

    async fn handshake(&self, mut connection: Connection) -> io::Result<Connection> {
        let first = connection.peek().await?;
        let is_tls = first.first() == Some(&TLS_HANDSHAKE_RECORD);
        let is_other_user = connection.server.is_other_user;
        let mut connection = match &self.tls {
            Some(Tls::Clients(certificate)) if is_tls => certificate.accept(connection).await?,
            Some(Tls::Peers(tls)) if is_tls => tls.accept(connection).await?,
            _ if !is_tls && self.plain => connection,
            None => {
                return Err(io::Error::other(
                    "the client requested TLS, but this node has no certificate",
                ));
            }
            Some(_) => {
                connection.write_all(&tls_required_response(&first)).await?;
                connection.shutdown().await?;
                // Drain the input first. Closing a socket with unread data sends a TCP reset, which
                // could discard the error response.
                tokio::io::copy(&mut connection.take(1 << 16), &mut tokio::io::sink()).await?;
                return Err(io::Error::other("rejected a plaintext connection"));
            }
        };
        connection.server.is_other_user = is_other_user;
        Ok(connection.with_authority_rewriting())
    }
}

/// Builds the error response for a client that connected without TLS. The client's first bytes
/// determine whether the response uses HTTP/1.1 or HTTP/2.
fn tls_required_response(first: &[u8]) -> Vec<u8> {
    if !first.starts_with(b"PRI") {
        let length = TLS_REQUIRED.len() + 1;
        let text = format!(
            "HTTP/1.1 400 Bad Request\r\n\
             content-type: text/plain\r\n\
             content-length: {length}\r\n\
             connection: close\r\n\
             \r\n\
             {TLS_REQUIRED}\n"
        );
        return text.into_bytes();
    }
    // An empty HTTP/2 `SETTINGS` frame, followed by `GOAWAY` with `INADEQUATE_SECURITY` (RFC 9113,
    // sections 6.5 and 6.8).
    let length = u8::try_from(8 + TLS_REQUIRED.len()).unwrap_or(8);
    let settings: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let go_away: [u8; 17] = [0, 0, length, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12];
    [&settings[..], &go_away, TLS_REQUIRED.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn plaintext_peer_is_rejected() {
        let (mut peer, node) = duplex(1024);
        let door = Door::for_peers(PeerTls::new(&[[7; 32]]).unwrap());
        let mut accepted = door.let_in(stream::iter([Ok(Connection::new(node, None))]));
        peer.write_all(b"PRI * HTTP/2.0").await.unwrap();
        peer.shutdown().await.unwrap();
        assert!(accepted.next().await.unwrap().is_err());
        let mut response = Vec::new();
        peer.read_to_end(&mut response).await.unwrap();
        assert!(response.ends_with(TLS_REQUIRED.as_bytes()));
    }
}
