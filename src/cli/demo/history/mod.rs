//! Sample history for the console. Before the demo's processes start, the first node runs inside
//! the demo with a clock that is set back, and records several months of made-up activity.

mod activity;

use std::{
    fmt::Write as _,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use refrain_auth::{Permission, TokenHash};
use refrain_base::clock::{Clock, DAY_MS, Millis, SystemClock, SystemEntropy};
use refrain_cli_client::CommandError;
use refrain_client::Client;
use refrain_config::{Config, ServeArgs};
use refrain_net::{Connector, Listener};
use refrain_server::{NodeDependencies, disk::Disk};
use refrain_storage::data_dir::DataDir;
use tokio::time::{Instant, sleep};

use self::activity::Activity;
use super::{DEMO_TIMEOUT, node::DemoNode, reporter::DemoReporter};

/// The length of the history in days. It always covers the whole previous quarter.
const DAYS: u64 = 190;

/// The system clock, set back by an adjustable number of milliseconds.
struct PastClock(AtomicU64);

impl Clock for PastClock {
    fn now(&self) -> Millis {
        Millis(SystemClock.now().0 - self.0.load(Ordering::Relaxed))
    }
}

/// Creates a single-node cluster with sample history in the data directory of `node`.
pub async fn record(
    node: &mut DemoNode,
    dir: &Path,
    reporter: &DemoReporter<'_>,
) -> Result<(), CommandError> {
    let task = reporter.task("recording sample history");
    let secret = uuid::Uuid::new_v4();
    let token = |principal: &str| format!("{principal}-{secret}");
    let settings = dir.join("history.toml");
    std::fs::write(&settings, principals(token))?;
    let failed =
        |error: anyhow::Error| CommandError::other(format!("cannot record history: {error:#}"));
    let config = Config::load_without_env(&ServeArgs {
        config: Some(settings),
        data: Some(node.data.display().to_string()),
        token_key_file: Some(node.token_key.display().to_string()),
        ..ServeArgs::default()
    });
    let config = config.map_err(|error| failed(error.into()))?;
    let clock = Arc::new(PastClock(AtomicU64::new((DAYS + 1) * DAY_MS)));
    let any_port = ([127, 0, 0, 1], 0).into();
    let dependencies = NodeDependencies {
        client_listener: Listener::tcp(any_port).await?,
        peer_listener: Listener::tcp(any_port).await?,
        public_listener: None,
        connector: Connector::tcp(),
        clock: clock.clone(),
        entropy: Arc::new(SystemEntropy),
        disk: Disk::open(&node.data, false, &SystemEntropy).map_err(failed)?,
    };
    let running = refrain_server::start(config, dependencies).await.map_err(failed)?;
    node.client = running.client_address.to_string();
    node.peer = running.peer_address.to_string();

    let client = |principal: &str| -> Result<Client, CommandError> {
        let builder = super::client_builder([&*node]).bearer(token(principal));
        Ok(builder.clock(clock.clone()).build()?)
    };
    let activity = Activity {
        shop: client("shop")?,
        support: client("support")?,
        officer: client("privacy-officer")?,
        clock: clock.clone(),
    };
    activity.prepare().await?;
    for days_ago in (0..=DAYS).rev() {
        clock.0.store(days_ago * DAY_MS, Ordering::Relaxed);
        activity.day(days_ago).await?;
    }
    drop(activity);
    running.shutdown();
    running.wait().await.map_err(failed)?;
    // Background tasks release the data directory shortly after the node has stopped.
    let deadline = Instant::now() + DEMO_TIMEOUT;
    while let Err(error) = DataDir::open(&node.data) {
        if Instant::now() >= deadline {
            return Err(failed(error.into()));
        }
        sleep(Duration::from_millis(10)).await;
    }
    task.done("sample history recorded", format!("{DAYS} days of made-up activity"))
}

/// Returns a configuration file with the principals that appear in the history.
fn principals(token: impl Fn(&str) -> String) -> String {
    let permissions = Permission::ALL.map(|permission| permission.to_string());
    let mut text = String::new();
    for name in ["shop", "support", "privacy-officer"] {
        let hash = TokenHash::of(token(name).as_bytes()).to_hex();
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "[[principal]]\nname = {name:?}\ntoken_sha256 = {hash:?}\n\
             [[principal.grant]]\npermissions = {permissions:?}"
        );
    }
    text
}
