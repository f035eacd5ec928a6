//! Refrain, a self-hosted opt-out authority: the client for services that ask, and the node that answers.
//!
//! A service begins with [`client::Client`]; the messages are in [`proto::v1`], and [`proof`] verifies the journal's checkpoints. The node itself is private, except for what
//! `node` exports to the program and the tests.
//!
//! The manual is in the repository: `README.md` is a quick start, `docs/calls.md` is for callers, and `docs/architecture.md`
//! describes the modules, and how a write and a read go through them.

#[cfg(feature = "server")]
mod admission;
#[cfg(feature = "server")]
mod api;
#[cfg(feature = "server")]
mod authority;
#[cfg(feature = "client")]
#[warn(missing_docs)]
pub mod client;
pub mod clock;
#[cfg(feature = "server")]
mod config;
#[cfg(feature = "server")]
mod consensus;
#[cfg(feature = "server")]
mod doctor;
#[cfg(feature = "gate")]
#[cfg_attr(
    not(feature = "server"),
    allow(unused, reason = "a gate decides, and applies nothing")
)]
mod domain;
#[cfg(feature = "server")]
mod feed;
#[cfg(all(any(test, fuzzing), feature = "server"))]
pub mod fuzzing;
#[cfg(feature = "server")]
mod json;
#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "most are the server's")
)]
mod limits;
#[cfg(feature = "server")]
mod metrics;
pub mod net;
pub mod proof;
pub mod proto;
#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "the client needs a part")
)]
mod purpose_tree;
#[cfg(feature = "server")]
mod receipt;
#[cfg(feature = "server")]
mod server;
pub mod stamp;
#[cfg(feature = "server")]
mod storage;
#[cfg(feature = "server")]
mod table;
#[cfg(feature = "server")]
mod traces;
#[cfg(feature = "server")]
mod words;

/// What the program `refrain` and the tests use of the node. It may change with any version.
#[doc(hidden)]
#[cfg(feature = "server")]
pub mod node {
    use std::sync::Arc;

    use crate::{
        clock::{SystemClock, SystemEntropy},
        net::{Connector, Listener},
    };

    pub mod admission {
        pub use crate::admission::*;
    }
    pub mod config {
        pub use crate::config::*;
    }
    pub mod json {
        pub use crate::json::*;
    }
    pub mod limits {
        pub use crate::limits::*;
    }
    pub mod metrics {
        pub use crate::metrics::*;
    }
    pub mod receipt {
        pub use crate::receipt::*;
    }
    pub mod server {
        pub use crate::server::*;
    }
    pub mod api {
        pub use crate::api::sidecar;
        pub use crate::domain::decision_id;
    }
    pub mod consensus {
        pub use crate::consensus::Setting;
    }
    pub mod domain {
        pub use crate::domain::{
            Body, Change, Decision, Event, EventKind, FEATURE_LEVEL, IdentifierType, Millis,
            Namespace, Principal, Proposal, PurposeName, Refusal, Region, ServiceName,
            SubjectToken, TokenKey, normalise, plain, value_sha256, without_country,
        };
    }
    pub mod doctor {
        pub use crate::doctor::*;
    }
    pub mod table {
        pub use crate::table::*;
    }
    pub mod words {
        pub use crate::words::*;
    }
    pub mod storage {
        pub use crate::storage::{data_folder, files, kept, log, memory, secrets, space};
    }

    /// A node in memory, for the examples in the documentation.
    pub async fn example() -> anyhow::Result<server::Running> {
        let key = || config::SecretSource::Given(config::Secret::new([7; 32]));
        let config = config::Config {
            token_key: key(),
            sealing_key: key(),
            ..config::Config::in_folder("never-made".as_ref())
        };
        let (log, files) = (
            storage::log::MemoryLog::new(),
            storage::memory::MemoryFiles::new(),
        );
        let port = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let injected = server::Injected {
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

/// The examples of the manual, so that they compile.
#[cfg(all(doctest, feature = "client"))]
mod manual {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../docs/calls.md")]
    struct Calls;
    #[doc = include_str!("../docs/permits.md")]
    struct Permits;
    #[cfg(feature = "gate")]
    #[doc = include_str!("../docs/gates.md")]
    struct Gates;
}
