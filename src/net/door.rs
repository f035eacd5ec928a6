//! What happens to a connection before anybody serves it: its first bytes say whether it speaks TLS, and one that sends none is closed.

use std::{io, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream::BoxStream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Connection,
    tls::{certificate::Certificate, peers::PeerTls},
};

/// How long a connection may take for its first bytes, and for TLS.
const PATIENCE: Duration = Duration::from_secs(10);
/// Connections that are at this door at a time; more wait to be accepted.
const AT_ONCE: usize = 10_000;
/// How TLS begins: a record with a part of a handshake (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

/// What a port takes.
#[derive(Clone)]
pub struct Door {
    tls: Option<Tls>,
    plain: Arc<dyn Fn() -> bool + Send + Sync>,
}

#[derive(Clone)]
enum Tls {
    Clients(Certificate),
    Peers(PeerTls),
}

impl Door {
    /// For clients: without a certificate, nothing is encrypted. `plain`: whether to take those too that don't encrypt.
    pub fn for_clients(certificate: Option<Certificate>, plain: bool) -> Self {
        let plain = plain || certificate.is_none();
        Self {
            tls: certificate.map(Tls::Clients),
            plain: Arc::new(move || plain),
        }
    }

    /// For the other nodes. `plain`: whether to take those of versions that don't encrypt.
    pub fn for_peers(tls: PeerTls, plain: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            tls: Some(Tls::Peers(tls)),
            plain: Arc::new(plain),
        }
    }

    /// Those who come in. Nobody waits for another who is slow.
    pub fn let_in(
        self,
        incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
    ) -> BoxStream<'static, io::Result<Connection>> {
        let greeted = incoming.map(move |accepted| {
            let door = self.clone();
            AbortOnDropHandle::new(tokio::spawn(async move {
                let greeted = timeout(PATIENCE, door.greet(accepted?)).await;
                greeted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            }))
        });
        let greeted = greeted.buffer_unordered(AT_ONCE);
        greeted
            .map(|ended| ended.map_err(io::Error::from).flatten())
            .boxed()
    }

    async fn greet(&self, mut connection: Connection) -> io::Result<Connection> {
        let first = connection.first_bytes().await?;
        let encrypts = first.first() == Some(&HANDSHAKE);
        let connection = match &self.tls {
            Some(Tls::Clients(certificate)) if encrypts => certificate.accept(connection).await?,
            Some(Tls::Peers(tls)) if encrypts => tls.accept(connection).await?,
            _ if !encrypts && (self.plain)() => connection.while_allowed(Arc::clone(&self.plain)),
            None => {
                return Err(io::Error::other(
                    "it speaks TLS, and this node has no certificate",
                ));
            }
            Some(_) => {
                connection.write_all(&refusal(&first)).await?;
                connection.shutdown().await?;
                // To close it with bytes unread would reset it, and the client might never read why.
                tokio::io::copy(&mut connection.take(1 << 16), &mut tokio::io::sink()).await?;
                return Err(io::Error::other("it doesn't encrypt"));
            }
        };
        Ok(connection.taking_lists())
    }
}

/// What a client that doesn't encrypt is told, in its own protocol.
fn refusal(first: &[u8]) -> Vec<u8> {
    const WHY: &str = "this port takes TLS alone: use https://";
    if !first.starts_with(b"PRI") {
        let length = WHY.len() + 1;
        let text = format!(
            "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{WHY}\n"
        );
        return text.into_bytes();
    }
    // HTTP/2 (RFC 9113, sections 6.5 and 6.8): empty settings, and a GOAWAY with INADEQUATE_SECURITY.
    let length = u8::try_from(8 + WHY.len()).unwrap_or(8);
    let settings: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let go_away: [u8; 17] = [0, 0, length, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12];
    [&settings[..], &go_away, WHY.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use futures::stream;
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn a_peer_without_tls_is_cut_off_once_all_others_encrypt() {
        let plain = Arc::new(AtomicBool::new(true));
        let (mut peer, node) = duplex(64);
        let still = Arc::clone(&plain);
        let tls = PeerTls::new(&[[7; 32]]).unwrap();
        let door = Door::for_peers(tls, move || still.load(Relaxed));
        let connection = Connection::new(node, None);
        let mut let_in = door.let_in(stream::iter([Ok(connection)]));
        peer.write_all(b"PRI * HTTP/2.0").await.unwrap();
        let mut connection = let_in.next().await.unwrap().unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), b'P');
        plain.store(false, Relaxed);
        let cut_off = connection.read_u8().await.unwrap_err();
        assert_eq!(cut_off.kind(), io::ErrorKind::ConnectionAborted);
    }
}
