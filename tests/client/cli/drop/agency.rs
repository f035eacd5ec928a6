//! `refrain drop` never sends plain HTTP through a proxy and never waits longer than `--wait`.

use std::net::TcpListener;

use test_support::agency::{Agency, Fault, KEY};

use super::{Broker, assert_success};
use crate::cli::{refrain_command, status, stderr};

#[test]
fn plain_http_bypasses_proxy_and_huge_retry_after_fails() {
    let broker = Broker::new();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.set_nonblocking(true).unwrap();
    let download = |agency: &Agency, wait| {
        let mut command = refrain_command(&broker.node);
        command.current_dir(broker.dir.path());
        for name in ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"] {
            let address = proxy.local_addr().unwrap();
            command.env(name, format!("http://{address}"));
        }
        command.env_remove("NO_PROXY").env_remove("no_proxy");
        command.env("REFRAIN_DROP_KEY", KEY);
        command.args(["drop", "download", "--wait", wait, "--server"]);
        command.arg(agency.uri()).output().unwrap()
    };
    // Test for overflow: the second `Retry-After` delay plus the time already elapsed exceeds
    // `u64::MAX` seconds.
    broker.agency.fail([Fault::RetryAfter(1), Fault::RetryAfter(u64::MAX)]);
    let output = download(&broker.agency, "1m");
    assert_eq!(status(&output), 69, "{}", stderr(&output));
    assert_success(&download(&broker.agency, "1m"));
    assert!(proxy.accept().is_err());
}
