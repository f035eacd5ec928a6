//! Frozen programs that represent users' code and must keep compiling.
//!
//! Compiling is the test; nothing runs. `guarded_axum`, `queue` and `readme` are byte-for-byte copies of the examples and
//! of the README's snippet at commit d311e2d (`readme` adds an opening line). The other modules use the public API of that
//! commit with explicit types.
//!
//! Never edit these modules: a compile error here means that a change breaks users. Cover new API in a new file. The
//! attributes below exempt the files from rustfmt and from current and future lints.

#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod client;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod clock;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod guarded_axum;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod net;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod proof;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod proto;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod queue;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod readme;
#[rustfmt::skip]
#[allow(warnings, clippy::all)]
mod stamp;
