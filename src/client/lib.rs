//! The Rust client for Refrain, with failover, deadlines, idempotent retries and fail-closed
//! checks.
//!
#![doc = include_str!("doc/client.md")]
//!
//! Every call has a deadline. If an attempt cannot connect, loses its connection or finds the node
//! unavailable, the client retries on the next endpoint, with exponential backoff between rounds.
//! All attempts carry the same `request_id`, so a write is applied at most once.
//!
//! A call that is rejected or times out returns an [`Error`]. Use [`Error::outcome`] to find out
//! whether the call may have been applied.
//!
//! The client logs each distinct warning about an identifier, such as a misspelled type, once
//! through `tracing`. See [`ClientBuilder::on_warning`].
//!
//! With the `opentelemetry` feature, each call propagates the current trace context, using the
//! propagator that your application installed with
//! `opentelemetry::global::set_text_map_propagator`.

#![warn(missing_docs)]

mod backup;
mod batch;
mod batch_write;
mod builder;
mod call;
mod check;
mod cluster;
mod combine;
mod composite;
mod decision;
mod encoded;
mod endpoints;
mod error;
#[cfg(feature = "gate")]
pub mod gate;
pub mod guard;
mod headers;
pub mod identifier;
mod import;
mod journal;
mod level;
mod limits;
mod monitor;
mod overrides;
mod permit;
mod preferences;
mod registry;
mod settings;
pub mod stamps;
mod stream;
mod sync;
mod warnings;
mod watch;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use prost_types::Timestamp;

#[doc(hidden)]
pub use batch::EncodedBatch;
pub use batch_write::Written;
pub use builder::ClientBuilder;
pub use decision::{Allowed, Cause, Denied};
pub use error::{Error, Outcome, reason};
pub use import::{Import, ImportRefused, ImportStep, TaggedResult, TaggedRow};
pub use permit::Permit;
#[doc(hidden)]
pub use warnings::SeenWarnings;
pub use watch::Seen;

use refrain_base::clock::Millis;
use refrain_proto::v1::CheckRequest;

use self::{endpoints::Endpoints, settings::Settings};

/// Maximum response size in bytes, enough for a page of 1,000 events of the maximum size.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A client for a Refrain cluster.
///
/// Cloning is cheap, and clones share their connections.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    endpoints: Endpoints,
    settings: Settings,
    /// The latest write timestamp reported by the cluster, in milliseconds since the Unix epoch.
    latest_write_ms: AtomicU64,
    /// Whether [`Client::require_level_19`] has verified the cluster.
    has_level_19: AtomicBool,
    combiner: Option<combine::Combiner>,
    permits: permit::Permits,
    seen_warnings: SeenWarnings,
    #[cfg(feature = "gate")]
    gate: std::sync::Mutex<std::sync::Weak<gate::Handle>>,
}

impl Client {
    /// Returns a builder with the default settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Generates a `UUIDv7` for use as a `request_id` or `import_id`.
    ///
    /// Calls without an ID get one automatically. Generate and store the ID yourself if you need to
    /// retry a call after your application restarts.
    ///
    /// Generate the ID when the person makes their choice, not when you send the request. An opt-in
    /// never overrides an opt-out that is newer than the timestamp in the opt-in's ID, so a delayed
    /// opt-in cannot undo a later opt-out.
    ///
    /// The ID's timestamp is later than every write that this client has observed, even if the
    /// local clock is behind.
    pub fn new_request_id(&self) -> String {
        let settings = &self.0.settings;
        let mut random = [0; 10];
        settings.entropy.fill(&mut random);
        let latest_write_ms = self.0.latest_write_ms.load(Ordering::Relaxed);
        let now = settings.clock.now().0.max(latest_write_ms.saturating_add(1));
        uuid::Builder::from_unix_timestamp_millis(now, &random).into_uuid().to_string()
    }

    /// Returns the endpoint addresses in the order in which they were added.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.0.endpoints.addresses()
    }

    /// Records the timestamp of a write, so that later request IDs are ordered after it.
    fn observe_write_time(&self, received_at: Option<&Timestamp>) {
        if let Some(Millis(at)) = received_at.and_then(Millis::from_timestamp) {
            self.0.latest_write_ms.fetch_max(at, Ordering::Relaxed);
        }
    }

    // The following methods fill in request fields that the caller left empty.

    fn fill_defaults(&self, request: &mut CheckRequest) {
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
    }

    fn set_request_id(&self, request_id: &mut String) {
        if request_id.is_empty() {
            *request_id = self.new_request_id();
        }
    }

    fn set_namespace(&self, namespace: &mut String) {
        if namespace.is_empty() {
            namespace.clone_from(&self.0.settings.namespace);
        }
    }

    fn set_service(&self, service: &mut String, schema_version: &mut u32) {
        let settings = &self.0.settings;
        if service.is_empty() {
            service.clone_from(&settings.service);
        }
        if *schema_version == 0 {
            *schema_version = settings.schema_version;
        }
    }
}
