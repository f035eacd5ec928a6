//! Refrain, a self-hosted opt-out authority. This crate contains the Rust client and the server.
//!
//! Start with [`client::Client`]. The API messages are in [`proto::v1`], and [`stamp`] has the
//! types for signed decisions. The server is private, apart from the internals that hidden modules
//! export for tests.
//!
//! The manual is in the repository: `README.md` is a quick start, `docs/guides/integrate.md` covers
//! the API, and `docs/design/architecture.md` describes the crates.

#[doc(hidden)]
pub use refrain_base::clock;
#[cfg(feature = "client")]
#[doc(inline)]
pub use refrain_client as client;
#[doc(hidden)]
pub use refrain_net as net;
#[doc(hidden)]
pub use refrain_proof as proof;
#[doc(inline)]
pub use refrain_stamp as stamp;

/// The messages and gRPC services of the API.
pub mod proto {
    #[doc(inline)]
    pub use refrain_proto::{Codec, v1};
}

/// Server internals for tests and benchmarks. They may change in any release.
#[doc(hidden)]
#[cfg(feature = "server")]
pub mod node {
    use std::sync::Arc;

    use crate::{
        clock::{SystemClock, SystemEntropy},
        net::{Connector, Listener},
    };

    pub use refrain_auth as auth;
    pub use refrain_base::limits;
    pub use refrain_config as config;
    pub use refrain_doctor as doctor;
    pub use refrain_domain as domain;
    pub use refrain_formats::{json, labels, receipt};
    pub use refrain_lists as lists;
    pub use refrain_server as server;
    pub use refrain_telemetry::metrics;

    pub mod api {
        pub use refrain_api::sidecar;
        pub use refrain_domain::decision_id;
    }
    pub mod consensus {
        pub use refrain_consensus::Setting;
    }
    pub mod storage {
        pub use refrain_consensus::spool;
        pub use refrain_storage::{data_dir, files, log, memory, secrets, space};
    }

    /// Starts an in-memory node for documentation examples.
    pub async fn example() -> anyhow::Result<server::RunningNode> {
        let key = || config::SecretSource::Inline(config::Secret::new([7; 32]));
        let config = config::Config {
            token_key: key(),
            sealing_key: key(),
            ..config::Config::with_data_dir("never-made".as_ref())
        };
        let (log, files) = (storage::log::MemoryLog::new(), storage::memory::MemoryFiles::new());
        let port = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let injected = server::NodeDependencies {
            client_listener: Listener::tcp(port).await?,
            peer_listener: Listener::tcp(port).await?,
            public_listener: None,
            connector: Connector::tcp(),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
            disk: server::disk::Disk::in_memory(log, files, &SystemEntropy)?,
        };
        server::start(config, injected).await
    }
}

/// Compiles the examples in the manual as doctests.
#[cfg(all(doctest, feature = "client"))]
mod manual {
    #[doc = include_str!("../docs/guides/integrate.md")]
    struct Calls;
    #[doc = include_str!("../docs/guides/permits.md")]
    struct Permits;
    #[cfg(feature = "gate")]
    #[doc = include_str!("../docs/guides/gates.md")]
    struct Gates;
    #[cfg(feature = "server")]
    #[doc = include_str!("client/doc/client.md")]
    struct Client;
    #[cfg(feature = "server")]
    #[doc = include_str!("client/doc/guard.md")]
    struct Guard;
}
