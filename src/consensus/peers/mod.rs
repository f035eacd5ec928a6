//! The client side of the peer protocol: one lazily opened connection per address, and the envelope
//! that every request carries.

mod appends;
pub mod bulk;
pub mod cadence;
mod holds;
pub mod link;
pub mod log_loss;
pub mod network;
pub mod pipe;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use refrain_base::ignore_poison;
use refrain_net::Connector;
use refrain_proto::peer::{Envelope, peer_client::PeerClient};
use refrain_telemetry::{metrics::Meters, traces};
use tokio::sync::Notify;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};
use tracing::Span;

use self::{holds::LogHolds, log_loss::LossDetector};
use crate::limits::{MAX_PEER_MESSAGE_BYTES, PEER_CONNECT_TIMEOUT, PING_TIMEOUT};

/// A client for another node's peer service.
pub type Client = PeerClient<Channel>;

/// Builds a peer request that propagates the current trace context, and returns it with the span
/// for the call to `method`.
pub fn traced<T>(message: T, method: &'static str) -> (Request<T>, Span) {
    let mut request = Request::new(message);
    let span = traces::peer_client_span(request.metadata_mut().as_mut(), method);
    (request, span)
}

/// The pool of connections to other nodes.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

struct Inner {
    connector: Connector,
    node_id: u64,
    cluster_id: OnceLock<[u8; 16]>,
    loss_detector: LossDetector,
    channels: Mutex<HashMap<String, Channel>>,
    commit_requests: Mutex<HashMap<u64, Arc<Notify>>>,
    log_holds: LogHolds,
    meters: Meters,
}

impl Peers {
    pub fn new(
        connector: Connector,
        node_id: u64,
        cluster_id: Option<[u8; 16]>,
        loss_detector: LossDetector,
        meters: Meters,
    ) -> Self {
        Self(Arc::new(Inner {
            connector,
            node_id,
            cluster_id: cluster_id.map_or_else(OnceLock::new, OnceLock::from),
            loss_detector,
            channels: Mutex::default(),
            commit_requests: Mutex::default(),
            log_holds: LogHolds::default(),
            meters,
        }))
    }

    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.0.cluster_id.get().copied()
    }

    /// Sets the ID of the cluster that this node has joined. A node never changes clusters, so
    /// later calls have no effect.
    pub fn set_cluster_id(&self, cluster_id: [u8; 16]) {
        let _ = self.0.cluster_id.set(cluster_id);
    }

    pub fn loss_detector(&self) -> &LossDetector {
        &self.0.loss_detector
    }

    pub fn log_holds(&self) -> &LogHolds {
        &self.0.log_holds
    }

    pub fn count_exchange(&self) {
        self.0.meters.record_peer_exchange();
    }

    /// Returns the signal that makes the leader send its commit index to `member` without delay.
    pub fn commit_request(&self, member: u64) -> Arc<Notify> {
        let requests = self.0.commit_requests.lock();
        let mut requests = ignore_poison(requests);
        Arc::clone(requests.entry(member).or_default())
    }

    /// Makes the leader send its commit index to every member without delay.
    pub fn announce_commit(&self) {
        let requests = self.0.commit_requests.lock();
        let requests = ignore_poison(requests);
        requests.values().for_each(|request| request.notify_one());
    }

    /// Returns the envelope for a request to node `to`, or `None` if this node has not joined a
    /// cluster.
    pub fn envelope(&self, to: u64) -> Option<Envelope> {
        Some(Envelope {
            cluster_id: self.cluster_id()?.to_vec().into(),
            to,
            from: self.0.node_id,
            start: Some(self.0.loss_detector.incarnation()),
            heard: self.0.loss_detector.peer_record(to),
        })
    }

    /// Returns a client for the peer listener at `address` (`host:port`). It connects on first use
    /// and reconnects automatically.
    pub fn client(&self, address: &str) -> io::Result<Client> {
        let channels = &self.0.channels;
        let mut channels = ignore_poison(channels.lock());
        let channel = if let Some(channel) = channels.get(address) {
            channel.clone()
        } else {
            let channel = self.open(address, PING_TIMEOUT)?;
            channels.insert(address.to_owned(), channel.clone());
            channel
        };
        Ok(client_for(channel))
    }

    /// Returns a client with its own connection, which closes when the last clone is dropped.
    fn dedicated_client(&self, address: &str, ping_timeout: Duration) -> io::Result<Client> {
        self.open(address, ping_timeout).map(client_for)
    }

    fn open(&self, address: &str, ping_timeout: Duration) -> io::Result<Channel> {
        let invalid = |e: &dyn std::fmt::Display| {
            let message = format!("invalid peer address `{address}`, expected `host:port`: {e}");
            io::Error::new(io::ErrorKind::InvalidInput, message)
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|e| invalid(&e))?
            .connect_timeout(PEER_CONNECT_TIMEOUT)
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true);
        let (connector, target) = (self.0.connector.clone(), address.to_owned());
        Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_uri| {
            let (connector, target) = (connector.clone(), target.clone());
            async move { connector.connect(target).await.map(TokioIo::new) }
        })))
    }
}

fn client_for(channel: Channel) -> Client {
    PeerClient::new(channel)
        .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES)
}
