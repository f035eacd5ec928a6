//! Code generated from the proto files by `build.rs`.

#[cfg(feature = "server")]
mod codec;
mod conversions;
#[cfg(feature = "server")]
pub mod descriptors;
#[cfg(feature = "server")]
mod items;
mod raw_codec;
mod rpc;

#[cfg(feature = "server")]
pub use self::{codec::Codec, items::exceeds_item_limits};
pub use self::{
    raw_codec::RawCodec,
    rpc::{Payload, Rpc, SERVICES},
};
/// The gRPC codec for the public API.
#[cfg(not(feature = "server"))]
pub use tonic_prost::ProstCodec as Codec;

/// A gRPC metadata key. If set to `true`, `ImportOptOuts` responds as soon as the rows are
/// committed, without waiting for gates to apply them.
pub const RETURN_AT_COMMIT: &str = "refrain-return-at-commit";

/// The public API, package `refrain.v1`.
#[allow(missing_docs, clippy::pedantic, clippy::all)]
pub mod v1 {
    tonic::include_proto!("refrain.v1");

    /// The encoded file descriptor set of the public API, used for server reflection.
    pub const DESCRIPTORS: &[u8] =
        include_bytes!(concat!(env!("OUT_DIR"), "/refrain_descriptor.bin"));
}

/// The standard gRPC health checking protocol.
#[allow(missing_docs, clippy::pedantic, clippy::all)]
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}

/// Envoy's external authorization API.
#[cfg(feature = "server")]
#[allow(missing_docs, clippy::pedantic, clippy::all)]
pub mod envoy {
    tonic::include_proto!("envoy.service.auth.v3");
}

/// The protocol between the nodes of a cluster.
#[cfg(feature = "server")]
#[allow(missing_docs, clippy::pedantic, clippy::all)]
pub mod peer {
    tonic::include_proto!("refrain.peer");
}

/// The storage formats of snapshots and the replicated log.
#[cfg(feature = "gate")]
#[allow(missing_docs, clippy::pedantic, clippy::all)]
pub mod persisted {
    tonic::include_proto!("refrain.persisted");
}
