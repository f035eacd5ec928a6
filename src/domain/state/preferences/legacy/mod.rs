//! The rules below feature level 17, which must never change.
//!
//! An operation tests the level at its start, and continues here in a function named after it, such
//! as `legacy_apply_change`. Steps that both rule sets share remain with the current rules, so a
//! change to such a step needs its own feature level. A few of them, such as `journaled`, also test
//! the level.

mod accounts;
mod bounces;
mod change;
mod commands;
pub mod copies;
mod erasure;
mod fold;
pub mod links;
mod lists;
mod propagate;
