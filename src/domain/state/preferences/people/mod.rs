//! Links between identifiers, and the opt-outs that are inherited through them.

pub mod links;
pub mod person;
pub mod propagate;
