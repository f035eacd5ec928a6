//! Links between identifiers, and the steps that follow from a change to them or to their
//! statements.
//!
//! `ties` stores links, and `web` gathers those around a subject for a decision. `links` and
//! `graph` read the rings in which feature levels before 20 stored theirs.

pub mod aliases;
pub mod derived;
pub mod graph;
pub mod keep;
pub mod linking;
pub mod links;
pub mod marks;
pub mod notices;
pub mod person;
pub mod pointers;
pub mod preview;
pub mod search;
pub mod separate;
pub mod ties;
pub mod traversal;
pub mod unlink;
pub mod web;
