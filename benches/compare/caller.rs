//! A minimal gRPC client that drives every gRPC system under test. It shares the CPU with the
//! servers, so it sends encoded requests directly over HTTP/2.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::{Context as _, ensure};
use axum::http::{Request, Uri, uri::Authority};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::SendRequest;
use prost::Message;
use tokio::{net::TcpStream, sync::OnceCell};

use super::{PEOPLE, Workload, load::BATCH, people};

/// Number of connections to each node.
const CONNECTIONS_PER_NODE: usize = 4;

/// Size of the compression flag and the length that precede each message.
const PREFIX_BYTES: usize = 5;

/// Encodes a message for [`Connection::exchange`].
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + length);
    frame.put_uint(length as u64, PREFIX_BYTES);
    message.encode_raw(&mut frame);
    frame.into()
}

/// Encodes the batch that starts at each person.
pub fn batches<M: Message>(batch: impl Fn(Vec<u64>) -> M) -> Arc<[Bytes]> {
    let encode = |first| frame(&batch(people(first, BATCH).collect()));
    (0..PEOPLE).map(encode).collect()
}

/// A single gRPC connection, which is opened by its first call.
pub struct Connection {
    authority: Authority,
    sender: OnceCell<SendRequest<Bytes>>,
}

impl Connection {
    async fn connect(&self) -> anyhow::Result<SendRequest<Bytes>> {
        let socket = TcpStream::connect(self.authority.as_str()).await?;
        socket.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(2 << 20);
        builder.initial_connection_window_size(16 << 20);
        let (sender, connection) = builder.handshake(socket).await?;
        // If the connection fails, so do its calls.
        tokio::spawn(connection);
        Ok(sender)
    }

    /// Makes a unary call with the result of [`frame`].
    pub async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        request: Bytes,
    ) -> anyhow::Result<A> {
        let mut response = None;
        let keep = |message| {
            response = Some(message);
            Ok(())
        };
        self.exchange(path, request, keep).await?;
        response.context("the call returned no message")
    }

    /// Sends one or more results of [`frame`], and calls `visit` with each response.
    pub async fn exchange<A: Message + Default>(
        &self,
        path: &'static str,
        requests: Bytes,
        mut visit: impl FnMut(A) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let sender = self.sender.get_or_try_init(|| Box::pin(self.connect()));
        let mut sender = sender.await?.clone().ready().await?;
        let mut uri = Uri::from_static(path).into_parts();
        uri.scheme = Some(axum::http::uri::Scheme::HTTP);
        uri.authority = Some(self.authority.clone());
        let head = Request::post(Uri::from_parts(uri)?)
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let (response, mut body) = sender.send_request(head.body(())?, false)?;
        body.send_data(requests, true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut buffer = BytesMut::new();
        while let Some(chunk) = body.data().await.transpose()? {
            body.flow_control().release_capacity(chunk.len())?;
            buffer.extend_from_slice(&chunk);
            while let Some(mut prefix) = buffer.get(1..PREFIX_BYTES)
                && let end = PREFIX_BYTES + prefix.get_u32() as usize
                && let Some(message) = buffer.get(PREFIX_BYTES..end)
            {
                visit(A::decode(message)?)?;
                buffer.advance(end);
            }
        }
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        let is_ok = trailers.get("grpc-status").is_some_and(|code| code == "0");
        ensure!(is_ok && buffer.is_empty(), "{path} failed: {trailers:?}");
        Ok(())
    }
}

/// Connection pool for the nodes of one system.
#[derive(Clone)]
pub struct NodePool {
    /// Connections grouped by node, with the leader first.
    pub connections: Vec<Vec<Arc<Connection>>>,
    next: Arc<AtomicU64>,
}

impl NodePool {
    pub fn connect_lazy<'a>(addresses: impl IntoIterator<Item = &'a str>) -> anyhow::Result<Self> {
        let nodes = addresses.into_iter().map(|address| {
            let connections = (0..CONNECTIONS_PER_NODE).map(|_| {
                let (authority, sender) = (address.parse()?, OnceCell::new());
                Ok(Arc::new(Connection { authority, sender }))
            });
            connections.collect::<anyhow::Result<Vec<_>>>()
        });
        Ok(Self { connections: nodes.collect::<anyhow::Result<_>>()?, next: Arc::default() })
    }

    /// Returns a sequence number for the next call, and the connection that `caller` should use for
    /// that call.
    pub fn next_call(&self, workload: Workload, caller: usize) -> (u64, Arc<Connection>) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let node = match workload {
            Workload::CheckAllNodes => {
                usize::try_from(number).unwrap_or(0) % self.connections.len()
            }
            _ => 0,
        };
        let node = &self.connections[node];
        (number, Arc::clone(&node[caller % node.len()]))
    }
}
