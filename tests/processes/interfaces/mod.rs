//! API tests on a three-node cluster. A write through one node must be visible on the others.

mod grpc;
mod overrides;
mod rest;
mod stamps;
pub mod trio;
