//! Spawns the WAL, checkpoint, snapshot and runner threads, outside the async runtime. `Node::stop`
//! ends them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use partition::address::Address;
use partition::log_writer;
use partition::runner::Runner;
use partition::runner::handle::{RunnerHandle, or_abort};
use partition::snapshots::SnapshotTransfers;
use storage::log::Wal;

use crate::Node;
use crate::replicas::scrubber::Scrubber;
use crate::replicas::store_writer;

impl Node {
    pub(crate) fn start_threads(&mut self, log: Wal) -> std::io::Result<()> {
        let (shared_log, store_jobs) = (self.log.clone(), self.stores.clone());
        let (store_metrics, on_idle) = (self.metrics.log.clone(), self.platform.calm);
        let clock = Arc::clone(&self.platform.clock);
        let interval = self.config.storage.scrub_interval;
        let scrubber =
            Scrubber::new(self.registry.clone(), store_metrics.clone(), interval, clock.monotonic());
        shared_log.open(log, self.metrics.log.clone(), Arc::clone(&self.platform.clock));
        let mut threads = vec![
            begin("outlast-log", move || log_writer::run(&shared_log, on_idle))?,
            begin("outlast-tables", move || {
                store_writer::run(&store_jobs, &store_metrics, scrubber, (&*clock, on_idle));
            })?,
        ];
        if self.is_one_of_several() {
            let (clock, received) =
                (Arc::clone(&self.platform.clock), self.metrics.partitions.copied_bytes.clone());
            let shortages = self.peer_handler.shortages.clone();
            let copies = SnapshotTransfers::new(
                self.snapshots.clone(),
                self.registry.clone(),
                shortages,
                clock,
                received,
            );
            let work = move || {
                platform::real::lower_priority();
                copies.run();
            };
            threads.push(begin("outlast-copies", work)?);
        }
        for number in 0..self.runner_count() {
            let clock = Arc::clone(&self.platform.clock);
            let agreed = self.time().shared().clone();
            let runner_handle = RunnerHandle::new(Runner::new(Arc::clone(&clock), agreed));
            self.runners.push(runner_handle.clone());
            threads
                .push(begin(&format!("outlast-run-{number}"), move || runner_handle.run(&*clock, on_idle))?);
        }
        self.threads = Mutex::new(threads);
        Ok(())
    }

    /// The runner and slot for another partition.
    pub(crate) fn next_address(&self) -> Address {
        let slot = self.slots.fetch_add(1, Ordering::Relaxed) + 1;
        let runners = u64::try_from(self.runners.len()).unwrap_or(1).max(1);
        let runner = usize::try_from(slot % runners).unwrap_or(0);
        Address::new(self.runners[runner].clone(), slot)
    }

    /// The configured number of runners, or one per two cores, since the WAL, tables and network have their own
    /// threads.
    pub fn runner_count(&self) -> usize {
        match self.config.runner.threads {
            0 => std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)).min(8),
            threads => threads,
        }
    }
}

/// Spawns an essential thread. A panic ends the process, which would otherwise stall while reporting itself ready.
pub(crate) fn begin(name: &str, work: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).stack_size(2 << 20).spawn(|| or_abort(work))
}

/// Runs `work` on a temporary thread, or inline if none can be spawned. The allocator keeps pages per thread, so these
/// allocations do not interleave with the caller's, and freeing them releases whole pages.
pub(crate) fn apart<T: Send>(work: impl Fn() -> T + Sync) -> T {
    std::thread::scope(|scope| match std::thread::Builder::new().spawn_scoped(scope, &work) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => work(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    #[test]
    fn a_thread_that_panics_ends_the_process() {
        const IS_CHILD: &str = "OUTLAST_TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            let thread = super::begin("outlast-test", || panic!("a bug")).expect("a thread");
            thread.join().expect("this is never reached");
        }
        let mut child = Command::new(std::env::current_exe().expect("this program"));
        child.args(["--exact", "lifecycle::threads::tests::a_thread_that_panics_ends_the_process"]);
        let ended = child.env(IS_CHILD, "").output().expect("it runs").status;
        assert_eq!(ended.signal(), Some(6), "{ended}");
    }
}
