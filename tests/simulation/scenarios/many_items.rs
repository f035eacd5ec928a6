//! Tests with more than 65,535 subjects, events, rows per import, entries per snapshot and items
//! per stream.

use std::time::Duration;

use refrain::proto::v1::{
    WatchRequest, watch_response::Item, watch_service_client::WatchServiceClient,
};

use super::harness::{SNAPSHOT_INSTALLED, TIMEOUT, assert_converged, id, import, run_scenario};
use crate::operator::{add, form, wait_until};
use crate::world::channel;

/// A count that overflows `u16`.
const ITEMS: usize = 66_000;

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn log_snapshot_and_watch_handle_66_000_items() {
    let logs = run_scenario(151, 2, Some((1 << 20, 0)), |_| async move {
        form(1).await;
        let list = id("a list");
        let report = import(0, &list, 0..ITEMS).await;
        assert_eq!(report.changed, ITEMS as u64);
        // The second node receives all of the data in a snapshot.
        wait_until("a node is added", TIMEOUT, || add(0, 1)).await;
        assert_converged(2).await;
        let again = import(1, &list, 0..ITEMS).await;
        assert_eq!((again.changed, again.next_row), (0, ITEMS as u64));

        let request = WatchRequest { snapshot: true, ..WatchRequest::default() };
        let mut client = WatchServiceClient::new(channel(1));
        let mut items = client.watch(request).await.unwrap().into_inner();
        let mut records = 0;
        loop {
            let item = tokio::time::timeout(Duration::from_secs(10), items.message()).await;
            match item.unwrap().unwrap().unwrap().item.unwrap() {
                Item::Standing(_) => records += 1,
                Item::Synced(_) => break,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(records, ITEMS);
    });
    assert!(logs.count(SNAPSHOT_INSTALLED) > 0, "no snapshot was installed");
}
