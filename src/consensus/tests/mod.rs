//! In-process cluster tests and openraft's storage conformance suite.

mod clocks;
mod cluster;
mod conformance;
mod disk_space;
mod erasure;
mod leadership;
mod membership_events;
mod network;
mod packing;
mod pipe;
mod proposals;
mod quorum;
mod rollback;
mod slow_link;
mod snapshots;
mod spool;
