//! Tests for the checkers.
//!
//! Scripted histories show that each checker can both pass and fail. Generated histories are valid
//! and must always pass. When a generated history is corrupted by a mutation, the expected checker
//! must report a violation.

mod agreement;
mod client_histories;
mod correct;
mod history_builder;
mod mutations;
mod mutators;
mod node_histories;
mod single_copy;
