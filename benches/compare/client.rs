//! Single checks through the Rust client, with and without `combine_checks`.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::ensure;
use refrain::client::Client;

use super::{PEOPLE, System, Workload, is_opted_out, load::Load, refrain::Refrain, requests};

pub const PLAIN: &str = "Rust client";
pub const COMBINED: &str = "Rust client (combined)";

/// One client of a cluster's leader, which all callers share.
pub struct RustClient {
    name: &'static str,
    client: Client,
    processes: Vec<u32>,
}

impl RustClient {
    pub fn new(cluster: &Refrain, combine: bool) -> anyhow::Result<Self> {
        let builder = Client::builder().endpoint(cluster.leader_address());
        Ok(Self {
            name: if combine { COMBINED } else { PLAIN },
            client: builder.combine_checks(combine).build()?,
            processes: cluster.processes(),
        })
    }
}

impl System for RustClient {
    fn name(&self) -> &str {
        self.name
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        let (client, next) = (self.client.clone(), AtomicU64::new(0));
        let call = move |_| {
            let client = client.clone();
            let person = next.fetch_add(1, Ordering::Relaxed) % PEOPLE;
            async move {
                let denied = match client.check(requests::check(person)).await {
                    Err(denied) if denied.error().is_some() => return Err(denied.into()),
                    result => result.is_err(),
                };
                ensure!(denied == is_opted_out(person), "wrong decision for {person}");
                anyhow::Ok(())
            }
        };
        (workload == Workload::Check).then(|| Load::new(callers, 1, call))
    }

    fn processes(&self) -> Vec<u32> {
        self.processes.clone()
    }
}
