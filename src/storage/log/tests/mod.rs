//! Raft log tests: formats, model checks, corruption, crashes, I/O failures and write ordering.

mod crash;
mod damage;
mod failure;
mod formats;
mod last_record;
mod memory;
mod model;
mod order;
mod rollback;
mod scrub;
mod store;
mod support;
