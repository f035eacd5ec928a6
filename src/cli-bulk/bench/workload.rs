//! Benchmark workload: builds requests, spreads them over the connections and records the results.

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering},
};

use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use refrain_base::ignore_poison;
use refrain_client::{Allowed, Client, Denied, Error, identifier};
use refrain_proto::v1::{CheckRequest, Identifier, SetOptOutRequest};
use tokio::time::Instant;

use super::{
    mix::{CallKind, CallMix},
    tally::Tally,
};

/// State shared by all concurrent callers.
pub struct Workload {
    /// One client per connection, each pinned to a single node and configured without retries.
    ///
    /// Using the client library instead of the generated gRPC stubs barely affects the results.
    /// With retries disabled, the library adds about a microsecond per call to clone the request
    /// and start a timer.
    pub connections: Vec<Client>,
    pub mix: CallMix,
    /// Template for every request. Only the identifiers vary between calls.
    pub template: CheckRequest,
    pub batch_size: u32,
    pub people: u32,
    /// Sequence number of the next call. It seeds the RNG for that call, so every run sends the
    /// same requests.
    pub next: AtomicU64,
    pub tally: Mutex<Tally>,
}

enum BenchRequest {
    Check(CheckRequest),
    OptOut(SetOptOutRequest),
    BatchCheck(Vec<CheckRequest>),
}

impl Workload {
    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        ignore_poison(self.tally.lock())
    }

    /// Sends the next call, records its result and returns whether it succeeded.
    ///
    /// Latency is measured from the scheduled time `due`, or from the send time if `due` is `None`.
    pub async fn send_next(self: Arc<Self>, due: Option<Instant>) -> bool {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut rng = SmallRng::seed_from_u64(number);
        let kind = self.mix.pick(&mut rng);
        let request = self.request(kind, &mut rng);
        let index = number % self.connections.len() as u64;
        let client = &self.connections[usize::try_from(index).unwrap_or_default()];
        let due = due.unwrap_or_else(Instant::now);
        self.tally().record_start(kind, due);
        let result = send(client, request).await;
        let latency = due.elapsed();
        let succeeded = result.is_ok();
        self.tally().record_result(kind, due, latency, result);
        succeeded
    }

    /// Sends one unmeasured call of each kind in the mix. Unlike measured calls, these may be
    /// retried.
    pub async fn preflight(&self, client: &Client) -> Result<(), Error> {
        for kind in self.mix.kinds() {
            let mut rng = SmallRng::seed_from_u64(0);
            send(client, self.request(kind, &mut rng)).await?;
        }
        Ok(())
    }

    fn request(&self, kind: CallKind, rng: &mut SmallRng) -> BenchRequest {
        let mut person = || vec![person(rng.random_range(0..self.people))];
        let mut check = || CheckRequest { identifiers: person(), ..self.template.clone() };
        match kind {
            CallKind::Check => BenchRequest::Check(check()),
            CallKind::BatchCheck => {
                BenchRequest::BatchCheck((0..self.batch_size).map(|_| check()).collect())
            }
            CallKind::OptOut => BenchRequest::OptOut(SetOptOutRequest {
                identifiers: person(),
                purposes: vec![self.template.purpose.clone()],
                service: self.template.service.clone(),
                schema_version: self.template.schema_version,
                ..SetOptOutRequest::default()
            }),
        }
    }
}

/// Returns a synthetic email identifier. The `.invalid` TLD is reserved (RFC 2606), so it never
/// matches a real address.
fn person(number: u32) -> Identifier {
    identifier::email(format!("person-{number}@refrain-bench.invalid"))
}

/// Sends a request. A batch succeeds only if all of its items do.
async fn send(client: &Client, request: BenchRequest) -> Result<(), Error> {
    match request {
        BenchRequest::Check(check) => ignore_decision(client.check(check).await),
        BenchRequest::OptOut(opt_out) => client.opt_out(opt_out).await.map(drop),
        BenchRequest::BatchCheck(checks) => {
            let results = client.batch_check(checks).await;
            results.into_iter().try_for_each(ignore_decision)
        }
    }
}

/// Treats both ALLOW and DENY as success, and fails only if the check returned no decision.
fn ignore_decision(result: Result<Allowed, Denied>) -> Result<(), Error> {
    match result {
        Err(denied) => denied.error().cloned().map_or(Ok(()), Err),
        Ok(_) => Ok(()),
    }
}
