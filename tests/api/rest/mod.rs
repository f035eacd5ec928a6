//! Tests of every REST route against a real server over plain HTTP/1.1.

mod administration;
mod changes;
mod decision;
mod documents;
mod links;
pub mod lookups;
mod malformed;
mod overrides;
mod preference;
mod routes;
mod stamp;
mod walk;
