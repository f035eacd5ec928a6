//! Raw disk baseline. An append followed by `fdatasync` is the lower bound for any durable write.

use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, Mutex};

use super::{System, Workload, load::Load};

const RECORD: [u8; 200] = [b'x'; 200];

pub struct Disk {
    file: Arc<Mutex<File>>,
}

impl Disk {
    pub fn new() -> anyhow::Result<Self> {
        let file = tempfile::tempfile_in(env!("CARGO_TARGET_TMPDIR"))?;
        Ok(Self { file: Arc::new(Mutex::new(file)) })
    }
}

impl System for Disk {
    fn name(&self) -> &'static str {
        "disk"
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        let file = Arc::clone(&self.file);
        let sync = move |_| {
            let file = Arc::clone(&file);
            async move {
                let append = move || {
                    let mut file = file.lock().map_err(|_| anyhow::anyhow!("poisoned"))?;
                    file.write_all(&RECORD)?;
                    anyhow::Ok(file.sync_data()?)
                };
                tokio::task::spawn_blocking(append).await?
            }
        };
        (workload == Workload::Sync).then(|| Load::new(callers, 1, sync))
    }

    fn processes(&self) -> Vec<u32> {
        Vec::new()
    }
}
