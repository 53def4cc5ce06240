//! Measures the memory of processes and of the machine. File pages do not count, since the kernel can drop them.

use procfs_core::process::{SmapsRollup, Status};
use procfs_core::{FromRead as _, Meminfo};
use runtime::config::Hosting;
use rustix::process::Pid;

use super::{cgroup, tree};

/// Cheap, but counts a shared page in every process.
fn resident(pid: Pid) -> u64 {
    let kib = |it: Status| Some(it.rssanon? + it.rssshmem? + it.vmswap?);
    tree::read(pid, "status").and_then(kib).unwrap_or(0) << 10
}

/// The process's share of the pages that it maps.
fn proportional(pid: Pid) -> Option<u64> {
    let rollup: SmapsRollup = tree::read(pid, "smaps_rollup")?;
    let bytes = &rollup.memory_map_rollup.0.first()?.extension.map;
    ["Pss_Anon", "Pss_Shmem", "SwapPss"].into_iter().map(|name| bytes.get(name)).sum()
}

/// Bytes in use, with each shared page counted once.
pub(super) fn usage(processes: &[Pid]) -> u64 {
    processes.iter().map(|pid| proportional(*pid).unwrap_or_else(|| resident(*pid))).sum()
}

pub(super) fn exceeds(processes: &[Pid], limit: u64) -> bool {
    processes.iter().copied().map(resident).sum::<u64>() > limit && usage(processes) > limit
}

/// The bytes that services can reserve. Without `/proc` no limit can be enforced, so there are none.
pub(super) fn capacity(settings: &Hosting) -> u64 {
    match (Meminfo::from_file("/proc/meminfo").ok().map(|it| it.mem_total), settings.memory_bytes_max) {
        (None, _) => 0,
        (Some(total), 0) => ((total.min(cgroup::node_limit().unwrap_or(total)) >> 20) * 3 / 4) << 20,
        (Some(_), configured) => configured as u64,
    }
}
