//! Links between identifiers, and the opt-outs that are inherited through them.

pub mod aliases;
pub mod graph;
pub mod links;
pub mod marks;
pub mod person;
pub mod pointers;
pub mod preview;
pub mod unlink;
