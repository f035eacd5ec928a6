//! Entry point of the `refrain` binary. Cargo compiles a binary only after all libraries, so the
//! commands are in `refrain_cli`.

/// Use mimalloc, because glibc's allocator fragments the heap under a node's workload: many small
/// strings and large messages, allocated across threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    refrain_cli::run()
}
