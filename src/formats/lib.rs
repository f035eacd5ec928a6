//! Representations of API messages shared by REST, the console and the CLI: JSON, receipts and
//! display labels.

pub mod backup_label;
pub mod json;
pub mod labels;
pub mod receipt;
pub mod signed_file;
pub mod site_audit;
pub mod statistics;
