//! Starts and stops the WAL, checkpoint and snapshot threads.

use std::sync::{Arc, PoisonError, mpsc};

use partition::jobs::{SnapshotJob, StoreJob};
use partition::log_writer;
use partition::snapshots::SnapshotTransfers;
use storage::log::Wal;

use crate::node_storage::scrubber::Scrubber;
use crate::node_storage::{NodeStorage, store_writer};
use crate::system::threads::spawn_essential;

impl NodeStorage {
    pub(crate) fn start_threads(&self, log: Wal) -> std::io::Result<()> {
        let (shared_log, store_jobs) = (self.log.clone(), self.stores.clone());
        let (store_metrics, on_idle) = (self.metrics.log.clone(), self.platform.calm);
        let clock = Arc::clone(&self.platform.clock);
        let interval = self.config.storage.scrub_interval;
        let scrubber =
            Scrubber::new(self.registry.clone(), store_metrics.clone(), interval, clock.monotonic());
        shared_log.open(log, self.metrics.log.clone(), Arc::clone(&self.platform.clock));
        let mut threads = vec![
            spawn_essential("outlast-log", move || log_writer::run(&shared_log, on_idle))?,
            spawn_essential("outlast-tables", move || {
                store_writer::run(&store_jobs, &store_metrics, scrubber, (&*clock, on_idle));
            })?,
        ];
        if self.gateway.is_clustered() {
            let (clock, received) =
                (Arc::clone(&self.platform.clock), self.metrics.partitions.copied_bytes.clone());
            let shortages = self.shortages.clone();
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
            threads.push(spawn_essential("outlast-copies", work)?);
        }
        self.threads.lock().unwrap_or_else(PoisonError::into_inner).extend(threads);
        Ok(())
    }

    /// Closes the WAL, and waits for the writers and the runners to end. All replicas must have been released.
    pub(crate) async fn stop_threads(&self) -> Result<(), storage::Error> {
        self.stores.send(StoreJob::Stop);
        self.snapshots.send(SnapshotJob::Stop);
        let (done, closed) = mpsc::sync_channel(1);
        self.log.send(log_writer::Job::Close { done });
        self.volatile.close();
        let mut threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        threads.extend(self.runners.stop());
        let joined = tokio::task::spawn_blocking(move || {
            for thread in threads {
                thread.join().expect("a thread that panics ends the process");
            }
            closed.recv().unwrap_or(Ok(()))
        });
        joined.await.unwrap_or(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    #[test]
    fn a_thread_that_panics_ends_the_process() {
        const IS_CHILD: &str = "OUTLAST_TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            let thread = super::spawn_essential("outlast-test", || panic!("a bug")).expect("a thread");
            thread.join().expect("this is never reached");
        }
        let mut child = Command::new(std::env::current_exe().expect("this program"));
        child.args(["--exact", "node_storage::threads::tests::a_thread_that_panics_ends_the_process"]);
        let ended = child.env(IS_CHILD, "").output().expect("it runs").status;
        assert_eq!(ended.signal(), Some(6), "{ended}");
    }
}
