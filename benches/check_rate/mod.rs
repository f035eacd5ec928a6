//! Measures the check throughput while a node does other work.

use std::time::{Duration, Instant};

use anyhow::ensure;
use futures::future::try_join_all;
use refrain::client::Client;
use test_support::builders::check_request;

const CHECK_TIME: Duration = Duration::from_secs(2);

pub fn median(rates: &mut [f64]) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

/// Returns the number of checks per second that 32 callers make.
pub async fn check_rate(client: &Client) -> anyhow::Result<f64> {
    let end = Instant::now() + CHECK_TIME;
    let callers = (0..32).map(async |caller| {
        let mut count = 0_u32;
        while Instant::now() < end {
            let check = check_request(&format!("{caller}-{count}@example.com"), "analytics");
            let denied = client.check(check).await.err();
            ensure!(denied.is_none(), "{denied:?}");
            count += 1;
        }
        Ok(count)
    });
    let checks: u32 = try_join_all(callers).await?.iter().sum();
    Ok(f64::from(checks) / CHECK_TIME.as_secs_f64())
}
