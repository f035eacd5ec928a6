//! The erasure of people. See `docs/design/erasure.md`.

mod accounts;
mod devices;
pub mod erase;
pub mod erased;
mod reasons;
pub mod scope;
mod whole_person;
