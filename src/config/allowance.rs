//! Parsing of `[principal.limits]`, which sets a principal's per-node quota.

use refrain_auth::Allowance;
use toml::Table;

use super::{
    layers::{describe_invalid, scalar_text},
    principals::{PrincipalParser, Reported},
};

/// The keys of `[principal.limits]`, each with its minimum and maximum value.
pub(super) const LIMIT_KEYS: [(&str, u32, u32); 4] = [
    ("calls_per_second", 1, 1_000_000),
    // The minimum is 100 because, at a lower rate, the rate limiter could delay a 1,000-row import
    // message beyond the client's one-minute timeout.
    ("items_per_second", 100, 10_000_000),
    ("streams", 1, 1_024),
    ("watches", 1, 1_024),
];

impl PrincipalParser<'_> {
    /// Parses the principal's `limits` table. A missing table means no limits.
    pub(super) fn allowance(&mut self, table: &Table) -> Option<Allowance> {
        let Some(value) = table.get("limits") else {
            return Some(Allowance::default());
        };
        let Some(table) = value.as_table() else {
            let expected =
                "add a `[principal.limits]` header below the principal and put the limits under it";
            self.report(", limits", "not a table", expected);
            return None;
        };
        let keys_valid = self.check_keys(table, ", limits", &LIMIT_KEYS.map(|(key, ..)| key));
        let parsed = LIMIT_KEYS.map(|(key, min, max)| {
            let Some(value) = table.get(key) else {
                return Ok(None);
            };
            let text = scalar_text(value);
            let number = text.as_deref().and_then(|text| text.parse().ok());
            let number = number.filter(|number| (min..=max).contains(number));
            number.map(Some).ok_or_else(|| {
                let expected = format!("expected a whole number from {min} to {max}");
                self.report(
                    &format!(", limits, {key}"),
                    describe_invalid(text.as_deref()),
                    expected,
                );
                Reported
            })
        });
        let [calls_per_second, items_per_second, streams, watches] = parsed;
        let allowance = Allowance {
            calls_per_second: calls_per_second.ok()?,
            items_per_second: items_per_second.ok()?,
            streams: streams.ok()?,
            watches: watches.ok()?,
        };
        keys_valid.then_some(allowance)
    }
}
