//! A fake node that injects faults and returns canned responses.
//!
//! It stores opt-outs and request IDs, so that tests can observe the effect of retries. It does not
//! implement the node's rules, which `tests/api` tests on a real node. Several nodes can share one
//! model to simulate a cluster.

/// Implements service methods that return `UNIMPLEMENTED`. The signature is the one that
/// `async_trait` generates, because that attribute cannot see inside a macro call.
macro_rules! not_implemented {
    ($($method:ident($request:ty) -> $response:ty;)*) => {$(
        fn $method<'life0, 'async_trait>(
            &'life0 self,
            _: tonic::Request<$request>,
        ) -> futures::future::BoxFuture<'async_trait, Reply<$response>>
        where
            'life0: 'async_trait,
        {
            Box::pin(async { Err(tonic::Status::unimplemented("not implemented by the fake")) })
        }
    )*};
}

mod administration;
mod feed;
mod journal;
mod model;
mod monitor;
mod overrides;
mod registry;
mod services;
mod stamps;

use std::{
    collections::{HashMap, VecDeque},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use refrain::client::{Client, ClientBuilder};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

pub use model::{Model, noon};
pub use stamps::{CLUSTER, key};

/// A fault to inject into the next call.
pub enum Fault {
    /// Responds normally.
    None,
    /// Returns this status without applying the request.
    Reject(Status),
    /// Neither applies the request nor responds.
    Hang,
    /// Applies the request, then shuts down and drops all connections without responding.
    ApplyThenCrash,
    /// Applies the request, then returns this status.
    ApplyThenFail(Status),
    /// Ends a watch or export stream after this many items.
    EndFeedAfter(usize),
    /// Stalls an export stream after this many chunks.
    StallAfter(usize),
}

/// State shared by the services of one node.
pub struct Node {
    pub model: Arc<Mutex<Model>>,
    faults: Mutex<VecDeque<Fault>>,
    feed_faults: Mutex<VecDeque<Fault>>,
    /// The last revision that this node saw before it was partitioned, or `None` if it is
    /// connected.
    partitioned_at: Mutex<Option<u64>>,
    kill: Mutex<mpsc::Sender<()>>,
    calls: Mutex<u32>,
    journal: Mutex<journal::CheckpointFn>,
}

/// Handle to a fake node that runs on its own runtime.
pub struct Fake {
    pub address: SocketAddr,
    pub node: Arc<Node>,
}

impl Fake {
    /// Starts a single-node cluster.
    pub fn start() -> Self {
        Self::with_model(&Arc::default())
    }

    /// Starts a node that uses the shared `model`.
    pub fn with_model(model: &Arc<Mutex<Model>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (kill, killed) = mpsc::channel();
        let node = Arc::new(Node {
            model: Arc::clone(model),
            faults: Mutex::default(),
            feed_faults: Mutex::default(),
            partitioned_at: Mutex::default(),
            kill: Mutex::new(kill),
            calls: Mutex::new(0),
            journal: Mutex::new(Box::new(|revision| Some((revision, 7)))),
        });
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        runtime.spawn(services::serve(listener, Arc::clone(&node)));
        std::thread::spawn(move || {
            let _ = killed.recv();
            // Cancels all tasks, which closes every connection.
            runtime.shutdown_background();
        });
        Self { address, node }
    }

    /// Starts two nodes that share a model.
    pub fn pair() -> (Self, Self) {
        let model = Arc::default();
        (Self::with_model(&model), Self::with_model(&model))
    }

    pub fn uri(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Queues faults for the next calls, one per call.
    pub fn fail(&self, faults: impl IntoIterator<Item = Fault>) {
        self.node.faults.lock().unwrap().extend(faults);
    }

    /// Queues faults for the next watch or export streams, one per stream.
    pub fn fail_feeds(&self, faults: impl IntoIterator<Item = Fault>) {
        self.node.feed_faults.lock().unwrap().extend(faults);
    }

    /// Sets the callback that generates checkpoints. Given the node's revision, the callback
    /// returns the checkpoint size and a byte that is repeated to form the root hash. If the
    /// callback returns `None`, signing fails.
    pub fn set_checkpoints(
        &self,
        checkpoint_fn: impl FnMut(u64) -> Option<(u64, u8)> + Send + 'static,
    ) {
        *self.node.journal.lock().unwrap() = Box::new(checkpoint_fn);
    }

    /// Partitions the node from the cluster. New calls fail with `NO_QUORUM`, and open watches
    /// continue without new events.
    pub fn partition(&self) {
        let last = self.model().revision();
        *self.node.partitioned_at.lock().unwrap() = Some(last);
    }

    /// Shuts down the node and waits until its port is closed.
    pub fn kill(&self) {
        self.node.crash();
        while TcpStream::connect(self.address).is_ok() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns the number of calls received.
    pub fn calls(&self) -> u32 {
        *self.node.calls.lock().unwrap()
    }

    pub fn model(&self) -> std::sync::MutexGuard<'_, Model> {
        self.node.model.lock().unwrap()
    }

    /// Returns a client builder for `nodes` with a short deadline and backoff.
    pub fn client_builder(nodes: &[&Fake]) -> ClientBuilder {
        Client::builder()
            .endpoints(nodes.iter().map(|node| node.uri()))
            .deadline(Duration::from_secs(5))
            .backoff(Duration::from_millis(1), Duration::from_millis(20))
    }

    pub fn client(&self) -> Client {
        Self::client_builder(&[self]).build().unwrap()
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.node.crash();
    }
}

impl Node {
    fn crash(&self) {
        let _ = self.kill.lock().unwrap().send(());
    }

    fn is_partitioned(&self) -> bool {
        self.partitioned_at.lock().unwrap().is_some()
    }

    /// Returns the next stream fault, falling back to [`Node::next_fault`].
    fn next_feed_fault(&self) -> Option<Fault> {
        let own = self.feed_faults.lock().unwrap().pop_front();
        own.or_else(|| self.next_fault())
    }

    /// Counts a call and pops the next queued fault.
    fn next_fault(&self) -> Option<Fault> {
        *self.calls.lock().unwrap() += 1;
        self.faults.lock().unwrap().pop_front()
    }
}

fn no_quorum() -> Status {
    error_status(Code::Unavailable, "NO_QUORUM", "not_applied")
}

pub fn permission_denied() -> Fault {
    Fault::Reject(error_status(Code::PermissionDenied, "MADE_UP", "not_applied"))
}

/// Builds an error status with the same `ErrorInfo` details as a real node.
pub fn error_status(code: Code, reason: &str, outcome: &str) -> Status {
    error_status_with(code, reason, &[("outcome", outcome)])
}

/// Builds an error status with custom `ErrorInfo` metadata.
pub fn error_status_with(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
    let metadata: HashMap<String, String> =
        metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let details = ErrorDetails::with_error_info(reason, "refrain", metadata);
    Status::with_error_details(code, format!("made up: {reason}"), details)
}
