//! Local stamp verification, either by signature alone or against a live watch.

mod validation;
mod watch;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use refrain::{
    client::{
        Client, ClientBuilder,
        stamps::{GoAhead, LiveStamps, NoGoAhead, Whose},
    },
    clock::{Clock, Millis},
    proto::v1::{EventKind, Purpose},
    stamp::{Claims, Denied, SigningKey, StampError, Stamped, Wanted},
};
use tonic::Code;

use super::fake::{CLUSTER, Fake, Fault, error_status, error_status_with, key, noon};

const HEARTBEAT: Duration = Duration::from_millis(100);
const MAX_STALENESS: Duration = Duration::from_millis(300);
const PURPOSE: &str = "marketing.email";
const WANTED: Wanted<'_> = Wanted { namespace: "", purpose: PURPOSE };

/// Timeout for every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The client's wall clock, in milliseconds.
#[derive(Clone)]
struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    fn at_noon() -> Self {
        Self(Arc::new(AtomicU64::new(seconds() * 1_000)))
    }

    fn advance(&self, seconds: i64) {
        let now = self.0.load(Ordering::SeqCst);
        self.0.store(now.saturating_add_signed(seconds * 1_000), Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst))
    }
}

fn seconds() -> u64 {
    u64::try_from(noon().seconds).unwrap()
}

fn token(number: u8) -> String {
    format!("1:{}", hex::encode([number; 16]))
}

/// Returns a stamp signed with the fake cluster's key, after applying `alter` to its claims.
fn stamp(number: u8, revision: u64, alter: impl FnOnce(&mut Claims)) -> String {
    let mut claims = Claims {
        cluster_id: hex::encode(CLUSTER),
        subject: token(number),
        tokens: vec![token(number)],
        namespace: "default".to_owned(),
        purposes: vec![PURPOSE.to_owned()],
        decision: Stamped::Allow,
        revision,
        service: String::new(),
        issued_at: seconds(),
        expires_at: seconds() + 900,
        decision_id: "made-up".to_owned(),
    };
    alter(&mut claims);
    key().sign(&claims).unwrap()
}

fn seed_model(node: &Fake) {
    let mut model = node.model();
    model.stamp_keys.push(key().public());
    let purpose = Purpose { name: PURPOSE.to_owned(), ..Purpose::default() };
    model.purposes.insert(PURPOSE.to_owned(), purpose);
    model.record(EventKind::Created.into(), &[]);
}

fn builder(nodes: &[&Fake], wall: &ManualClock) -> ClientBuilder {
    Fake::client_builder(nodes).deadline(Duration::from_secs(2)).clock(Arc::new(wall.clone()))
}

/// Starts a watch that tolerates three seconds without a heartbeat, which is enough for a busy
/// machine.
async fn live(client: &Client) -> LiveStamps {
    watching(client, Duration::from_secs(1)).await
}

/// Starts a watch that tolerates 300 ms without a heartbeat.
async fn live_with_short_heartbeat(client: &Client) -> LiveStamps {
    watching(client, HEARTBEAT).await
}

async fn watching(client: &Client, heartbeat: Duration) -> LiveStamps {
    let live = client.live_stamps().heartbeat(heartbeat).start().unwrap();
    let is_live = tokio::time::timeout(TIMEOUT, live.until_live());
    is_live.await.unwrap();
    live
}

fn check_stamp(live: &LiveStamps, number: u8, revision: u64) -> Result<GoAhead, NoGoAhead> {
    live.check_now(&stamp(number, revision, |_| ()), WANTED, Whose::Token(&token(number)))
}

/// Polls until the closure returns a value. Panics on timeout.
async fn until<T>(condition: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {condition}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until the stamp is accepted.
async fn wait_allowed(live: &LiveStamps, number: u8, revision: u64) {
    until("the stamp is accepted", || check_stamp(live, number, revision).ok().map(drop)).await;
}

/// Waits until the stamp is denied for a reason that matches `cause`.
async fn wait_denied(live: &LiveStamps, number: u8, revision: u64, cause: fn(&NoGoAhead) -> bool) {
    let denial = || check_stamp(live, number, revision).err().filter(cause);
    until("the stamp is denied", denial).await;
}

fn opt_out(node: &Fake, number: u8) -> u64 {
    node.model().record(EventKind::OptOut.into(), &[token(number)])
}
