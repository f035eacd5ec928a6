//! Processing reports, and the violations found in them.
//!
//! | file | contents |
//! | --- | --- |
//! | `store`, `violations` | State: the reports on disk, and the uncommitted violations. |
//! | `lookup` | The call that collects a person's reports from all members. |
//! | `flush` | The tasks that store reports, and commit violations and usage counts. |

pub mod flush;
mod lookup;
pub mod store;
pub mod violations;
