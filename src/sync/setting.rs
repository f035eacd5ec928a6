//! Defaults and parsers that the sections of the configuration file share.

use std::time::Duration;

use refrain_base::clock::duration_ms;
use serde::{Deserialize, Deserializer, de::Error as _};

pub fn default_namespace() -> String {
    "default".to_owned()
}

pub fn seconds<const SECONDS: u64>() -> Duration {
    Duration::from_secs(SECONDS)
}

/// Parses a duration such as `30s`, `5m` or `1h`.
pub fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    match duration_ms(&text, &["s", "m", "h", "d"]) {
        Some(millis @ 1..=604_800_000) => Ok(Duration::from_millis(millis)),
        _ => Err(D::Error::custom(
            "expected a duration from 1s to 7d, such as \"30s\", \"5m\" or \"1h\"",
        )),
    }
}
