//! Runs a command on a Tokio runtime.

use futures::future::LocalBoxFuture;
use tokio::runtime::Builder;

use super::CommandResult;

/// A running command. The body of an unboxed `async fn` is compiled in the crate that awaits it, at
/// that crate's optimization level.
pub type CommandFuture<'a> = LocalBoxFuture<'a, CommandResult>;

/// Builds the runtime and runs `command` to completion.
///
/// Keep this function free of type parameters. The scheduler loop of a single-threaded runtime is
/// compiled with it, and a node needs that loop to be optimized for speed.
pub fn block_on_with(mut runtime: Builder, command: CommandFuture<'_>) -> CommandResult {
    let runtime = runtime.enable_all().build()?;
    let result = runtime.block_on(command);
    // Do not wait for remaining tasks, or for a thread that is blocked reading standard input.
    runtime.shutdown_background();
    result
}
