//! The rules below feature level 17, which must never change.
//!
//! Each operation tests the level once, and continues here with a function named after it, such as
//! `legacy_apply_change`. Steps that both rule sets share remain with the current rules, so a change
//! to such a step needs its own feature level.

mod change;
mod commands;
mod erasure;
mod fold;
pub mod links;
mod lists;
mod propagate;
