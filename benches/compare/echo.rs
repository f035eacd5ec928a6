//! A bare echo among the systems that are compared.

use super::caller::Nodes;
use super::echo_server::Process;
use super::load::Load;
use super::{System, Work, questions};

pub struct Echo {
    process: Process,
    nodes: Nodes,
}

impl Echo {
    pub fn start() -> anyhow::Result<Self> {
        let process = Process::start()?;
        Ok(Self {
            nodes: Nodes::at([process.address.as_str()])?,
            process,
        })
    }
}

impl System for Echo {
    fn name(&self) -> &'static str {
        "echo"
    }

    fn load(&self, work: Work, callers: usize) -> Option<Load> {
        matches!(work, Work::Check | Work::Batch | Work::Stream)
            .then(|| questions::load(&self.nodes, false, work, callers))
    }

    fn processes(&self) -> Vec<u32> {
        vec![self.process.server.id()]
    }
}
