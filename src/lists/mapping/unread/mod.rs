//! Guards that examine the values of the columns that a mapping does not read.

mod conflicts;
mod every_row;
mod identifiers;

pub use self::{conflicts::Watch, identifiers::missing_phone};
