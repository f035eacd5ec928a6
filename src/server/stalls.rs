//! Measures stalls of the async runtime as the lateness of a timer.

use std::time::Duration;

use refrain_telemetry::metrics::Meters;
use tokio::time::{Instant, sleep_until};

use crate::limits::{LONG_STALL, STALL_PROBE_INTERVAL, STALL_WINDOW};

/// Publishes the longest stall of the current and the previous window, so that every scrape within
/// a window's length sees it.
pub async fn measure(meters: Meters) {
    let (mut previous, mut current) = (Duration::ZERO, Duration::ZERO);
    let mut window_started_at = Instant::now();
    loop {
        let due = Instant::now() + STALL_PROBE_INTERVAL;
        sleep_until(due).await;
        let stall = due.elapsed();
        if window_started_at.elapsed() >= STALL_WINDOW {
            (previous, current, window_started_at) = (current, Duration::ZERO, Instant::now());
        }
        current = current.max(stall);
        meters.set_longest_stall(current.max(previous));
        if stall >= LONG_STALL {
            meters.record_long_stall(stall);
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_telemetry::metrics::MetricsPage;
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stall_is_reported_for_one_to_two_windows() {
        let meters = Meters::default();
        let value = |name: &str| {
            let page = MetricsPage::with_meters(&meters).text().unwrap();
            let found = page.lines().find_map(|line| line.strip_prefix(name));
            format!("{:.1}", found.unwrap().trim().parse::<f64>().unwrap())
        };
        tokio::spawn(measure(meters.clone()));
        sleep(STALL_WINDOW / 2).await;
        assert_eq!(value("refrain_longest_stall_seconds"), "0.0");
        advance(Duration::from_secs(2)).await;
        sleep(STALL_WINDOW).await;
        assert_eq!(value("refrain_longest_stall_seconds"), "2.0");
        sleep(STALL_WINDOW).await;
        assert_eq!(value("refrain_longest_stall_seconds"), "0.0");
        assert_eq!(value("refrain_stalled_seconds_total"), "2.0");
    }
}
