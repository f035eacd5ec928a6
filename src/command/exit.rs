//! Exit codes of the CLI. See [`HELP`] for their meanings.

pub const OK: u8 = 0;
pub const FAILED: u8 = 1;
pub const ALARM: u8 = 2;
pub const DENIED: u8 = 3;
// The remaining codes follow `sysexits.h`.
pub const USAGE: u8 = 64;
pub const DATA: u8 = 65;
pub const UNAVAILABLE: u8 = 69;
pub const TEMPORARY: u8 = 75;
pub const REJECTED: u8 = 77;

/// Table of exit codes, appended to the `--help` output.
pub const HELP: &str = "Exit status:
   0  success; for `check` and `stamp verify`, ALLOW
   1  other error; node not ready (`health`), verification failed (`verify`),
      guarantee violated (`probe`)
   2  alarm active (`cluster status`), fix needed (`doctor`), download due (`drop status`),
      inconclusive (`audit`), the cluster differs from the file (`apply`, `migrate compare`)
   3  DENY (`check`, `stamp verify`), invalid stamp (`stamp verify`), failed (`audit`)
  64  invalid flag, argument or setting
  65  invalid data: unknown purpose or namespace, invalid identifier, rejected rows
  69  no node is reachable or available; nothing was changed
  75  outcome unknown; retry with the same request ID
  77  rejected: permission denied, or not allowed in the cluster's current state
Do not process the data unless the status is 0.";
