//! The process's memory use, relative to the limit of its control group or machine.

use std::{fs, path::Path};

use refrain_domain::Capacity;

/// Reads the usage from the `proc` and `sys` directories in `root`, which only Linux has.
pub fn usage(root: &Path) -> Option<Capacity> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).ok();
    let field = |file: &str, name: &str| {
        let text = read(file.as_ref())?;
        let kib: u64 = text.split_once(name)?.1.split_whitespace().next()?.parse().ok()?;
        Some(kib << 10)
    };
    let mut limit = field("proc/meminfo", "MemTotal:")?;
    for line in read("proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        let (mount, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let limits = groups.filter_map(|group| {
            read(&Path::new(mount).join(group).join(file))?.trim().parse().ok()
        });
        limit = limits.fold(limit, u64::min);
    }
    let remedy = "raise the node's memory limit before the node is killed";
    Some(Capacity::new("memory_bytes", field("proc/self/status", "VmRSS:")?, limit, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_enclosing_limit_applies() {
        let root = tempfile::tempdir().unwrap();
        for (path, text, limit) in [
            ("proc/meminfo", "MemTotal:  8 kB\n", None),
            ("proc/self/status", "VmRSS:\t 1 kB\n", Some(8_192)),
            ("proc/self/cgroup", "4:memory:/host/path\n0::/pod/node\n", Some(8_192)),
            ("sys/fs/cgroup/pod/node/memory.max", "max\n", Some(8_192)),
            ("sys/fs/cgroup/pod/memory.max", "4000\n", Some(4_000)),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "2000\n", Some(2_000)),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            let found = usage(root.path()).map(|memory| (memory.used, memory.limit));
            assert_eq!(found, limit.map(|limit| (1_024, limit)));
        }
    }
}
