//! Commands for the cluster's rules: purposes, namespaces, schema floors, overrides and two-person
//! approval.

pub mod apply;
pub mod changes;
pub mod identifier_types;
pub mod namespace;
pub mod overrides;
pub mod purpose;
pub mod schema;
