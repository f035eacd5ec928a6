//! The path and the messages of each RPC.
//!
//! tonic's generated clients and servers are generic, so each crate compiles the transport and the
//! codec again for every RPC that it uses. With these traits, callers share one transport for
//! encoded messages, and only this crate compiles the codecs.

use prost::{DecodeError, Message as _, bytes::Bytes};
use tonic::Status;

use crate::{health, v1};

/// The request or the response of an RPC.
pub trait Payload: Send + Sync {
    /// Returns the encoded message.
    fn to_bytes(&self) -> Bytes;

    /// Replaces the contents with those of an encoded message.
    fn read(&mut self, encoded: &[u8]) -> Result<(), Status>;

    /// Decodes a message.
    fn from_bytes(encoded: &[u8]) -> Result<Self, Status>
    where
        Self: Default,
    {
        let mut message = Self::default();
        message.read(encoded)?;
        Ok(message)
    }
}

/// The request of an RPC. No two RPCs have the same request type.
pub trait Rpc: Payload + Default + 'static {
    /// The HTTP path, such as `/refrain.v1.DecisionService/Check`.
    const PATH: &'static str;
    /// The response, or one item of a streaming response.
    type Response: Payload + Default + 'static;
}

/// A message that stays encoded.
impl Payload for Bytes {
    fn to_bytes(&self) -> Bytes {
        self.clone()
    }

    fn read(&mut self, encoded: &[u8]) -> Result<(), Status> {
        *self = Self::copy_from_slice(encoded);
        Ok(())
    }
}

/// Returns the same error as tonic's codec.
#[cold]
#[expect(clippy::needless_pass_by_value, reason = "an argument of `map_err`")]
fn malformed(error: DecodeError) -> Status {
    Status::internal(error.to_string())
}

macro_rules! rpc {
    ($path:literal, $request:ty, $response:ty) => {
        impl Rpc for $request {
            const PATH: &'static str = $path;
            type Response = $response;
        }
        rpc!($request);
        rpc!($response);
    };
    ($message:ty) => {
        impl Payload for $message {
            fn to_bytes(&self) -> Bytes {
                self.encode_to_vec().into()
            }

            fn read(&mut self, encoded: &[u8]) -> Result<(), Status> {
                self.clear();
                self.merge(encoded).map_err(malformed)
            }
        }
    };
}

rpc!("/grpc.health.v1.Health/Check", health::HealthCheckRequest, health::HealthCheckResponse);
include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));
