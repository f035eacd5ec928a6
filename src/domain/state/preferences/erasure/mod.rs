//! The erasure of people. See `docs/design/erasure.md`.

pub mod erase;
pub mod erased;
pub mod scope;
