//! The rules for links and copies below feature level 17, which must never change, and the handling
//! of the records that they left.

pub mod copies;
pub mod erasure;
pub mod links;
pub mod lists;
pub mod propagate;
