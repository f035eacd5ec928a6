//! Imported lists.

pub mod entry_rows;
mod import_row;
pub mod link_imports;
pub mod link_rows;
pub mod removal;
pub mod row_plan;
pub mod rows;
