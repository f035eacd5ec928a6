//! Imported lists.

pub mod link_imports;
pub mod row_plan;
pub mod rows;
