//! The timeouts, retry policy and request defaults of a client.

use std::{sync::Arc, time::Duration};

use refrain_base::clock::{Clock, Entropy};

/// The timeouts for a whole call and for each of its attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CallTimeouts {
    pub(super) call: Duration,
    pub(super) attempt: Duration,
}

/// Upper bound on all timeouts. Longer settings are clamped so that computing a deadline cannot
/// overflow `Instant`.
pub(super) const WAIT_MAX: Duration = Duration::from_hours(8760);

/// The settings shared by all calls of a client.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) timeouts: CallTimeouts,
    pub(super) import_deadline: Duration,
    pub(super) attempts_max: usize,
    pub(super) initial_connect_timeout: Duration,
    pub(super) backoff_min: Duration,
    pub(super) backoff_max: Duration,
    pub(super) namespace: String,
    pub(super) schema_version: u32,
    pub(super) service: String,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) on_warning: crate::warnings::WarningHandler,
}
