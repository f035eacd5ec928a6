//! Commands for operating nodes and clusters.

mod bring_in;
pub mod cert;
pub mod doctor;
pub mod health;
mod members;
pub mod principal;
mod replaced;
pub mod serve;
mod status;
mod upgrade;
mod verified;

pub use members::ClusterCommand;
