//! Clocks, IDs and limits shared by all other crates.

pub mod clock;
mod ids;
pub mod limits;
pub mod purpose_tree;
pub mod share;

pub use ids::{NodeId, Revision};
