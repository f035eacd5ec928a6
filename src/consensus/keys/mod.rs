//! The keys with which a node signs stamps and checkpoints, and encrypts evidence.
//!
//! | file | contents |
//! | --- | --- |
//! | `secrets`, `keyring` | State: this node's secret keys, and its copies of other nodes' keys. |
//! | `evidence` | Calls that decrypt evidence and export its keys. |
//! | `replication` | Calls that send and fetch wrapping keys. |
//! | `signing` | The task that registers and rotates signing keys. |
//! | `maintenance` | The task that keeps the keyring current. |
//! | `erasure` | The task that completes an erasure by rotating the wrapping key. |
//!
//! `status::evidence` reports the evidence whose key is not replicated.

pub mod erasure;
mod evidence;
pub mod keyring;
pub mod loss;
pub mod maintenance;
pub mod replication;
pub mod secrets;
pub mod signing;
