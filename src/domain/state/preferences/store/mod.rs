//! The tables of records, links and regions, and their row encodings.

pub mod link_row;
pub mod partitions;
pub mod record;
pub mod records;
pub mod region_row;
pub mod regions;
pub mod table;
