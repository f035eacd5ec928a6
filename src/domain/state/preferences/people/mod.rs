//! Links between identifiers, and the opt-outs that are inherited through them.

pub mod aliases;
pub mod connectors;
pub mod derived;
pub mod devices;
pub mod graph;
pub mod inherit;
pub mod limit;
pub mod links;
pub mod marks;
mod nearby;
pub mod old_copies;
pub mod person;
pub mod pointers;
pub mod preview;
pub mod sources;
pub mod unlink;
