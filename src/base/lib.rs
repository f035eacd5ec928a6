//! Clocks, IDs and limits that all other crates share.

pub mod clock;
mod ids;
pub mod limits;
pub mod purpose_tree;

pub use ids::{NodeId, Revision};
