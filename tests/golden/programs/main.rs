//! Frozen programs that represent users' code and must keep compiling.
//!
//! Compiling is the test; nothing runs. `guarded_axum`, `queue` and `readme` are copies of the
//! examples and of the README's snippet at commit d311e2d. The other modules use `refrain::client`
//! and `refrain::proto` of that commit with explicit types. Request messages may gain fields, so
//! their literals end with `..Default::default()`.
//!
//! Never edit these modules: a compile error here means that a change breaks users. Cover new API
//! in a new file. The attributes below exempt the files from rustfmt and from current and future
//! lints.

#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod client;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod guarded_axum;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod proto;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod queue;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod readme;
