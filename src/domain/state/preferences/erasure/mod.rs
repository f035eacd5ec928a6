//! The erasure of people. See `docs/design/erasure.md`.

mod accounts;
mod devices;
pub mod erase;
pub mod erased;
pub mod scope;
