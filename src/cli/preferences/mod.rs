//! Commands that act on a single person: checks, opt-outs, opt-ins and history.

pub mod change;
pub mod check;
pub mod erase;
pub mod evidence;
pub mod history;
pub mod identifiers;
pub mod link;
pub mod stamp;
