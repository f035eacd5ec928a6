//! Preference changes. A write runs through `request`, `latest`, `change` and `fold`.

pub mod accept_opt_outs;
mod authors;
pub mod change;
pub mod fan_out;
pub mod fold;
mod groups;
mod latest;
pub mod redundancy;
mod regions;
pub mod repeats;
pub mod request;
pub mod side_effects;
pub mod stale_opt_ins;
