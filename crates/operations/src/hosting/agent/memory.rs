//! Measures the memory of processes and of the machine. File pages do not count, since the kernel can drop them.

use runtime::config::Hosting;
use rustix::process::Pid;

use super::{cgroup, tree};

/// The number after `name` in one of the kernel's tables.
pub(super) fn field(table: &str, name: &str) -> Option<u64> {
    let line = table.lines().find(|line| line.split_whitespace().next() == Some(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

fn sum_kib(table: &str, names: &[&str]) -> Option<u64> {
    names.iter().map(|name| field(table, name).map(|kib| kib << 10)).sum()
}

/// Cheap, but counts a shared page in every process.
fn resident(pid: Pid) -> u64 {
    sum_kib(&tree::read(pid, "status"), &["RssAnon:", "RssShmem:", "VmSwap:"]).unwrap_or(0)
}

/// Bytes in use, with each shared page counted once.
pub(super) fn usage(processes: &[Pid]) -> u64 {
    let share = |pid| sum_kib(&tree::read(pid, "smaps_rollup"), &["Pss_Anon:", "Pss_Shmem:", "SwapPss:"]);
    processes.iter().map(|pid| share(*pid).unwrap_or_else(|| resident(*pid))).sum()
}

pub(super) fn exceeds(processes: &[Pid], limit: u64) -> bool {
    processes.iter().copied().map(resident).sum::<u64>() > limit && usage(processes) > limit
}

/// The bytes that services can reserve. Without `/proc` no limit can be enforced, so there are none.
#[expect(clippy::disallowed_methods, reason = "the kernel's interface, not data")]
pub(super) fn capacity(settings: &Hosting) -> u64 {
    let table = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    match (sum_kib(&table, &["MemTotal:"]), settings.memory_bytes_max) {
        (None, _) => 0,
        (Some(total), 0) => ((total.min(cgroup::node_limit().unwrap_or(total)) >> 20) * 3 / 4) << 20,
        (Some(_), configured) => configured as u64,
    }
}
