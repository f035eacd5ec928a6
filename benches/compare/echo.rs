//! Baseline that runs the check workloads against the gRPC echo server.

use test_support::echo_server::Process;

use super::caller::NodePool;
use super::load::Load;
use super::{System, Workload, requests};

pub struct Echo {
    process: Process,
    nodes: NodePool,
}

impl Echo {
    pub fn start() -> anyhow::Result<Self> {
        let process = Process::start()?;
        Ok(Self { nodes: NodePool::connect_lazy([process.address.as_str()])?, process })
    }
}

impl System for Echo {
    fn name(&self) -> &'static str {
        "echo"
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        matches!(workload, Workload::Check | Workload::Batch | Workload::Stream)
            .then(|| requests::load(&self.nodes, false, workload, callers))
    }

    fn processes(&self) -> Vec<u32> {
        vec![self.process.server.0.id()]
    }
}
