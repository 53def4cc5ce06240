//! The runner threads, which own the partition cores.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use partition::address::{Address, Delivery};
use partition::runner::Runner;
use partition::runner::handle::RunnerHandle;
use runtime::config::Config;

use crate::Platform;
use crate::system::threads::spawn_essential;
use crate::time::TrustedTime;

/// A node's runners, and the assignment of partitions to them.
#[derive(Debug)]
pub struct Runners {
    pub(crate) handles: Vec<RunnerHandle>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    slots: AtomicU64,
}

impl Runners {
    /// Starts the configured number of runners, or one per two cores, since the WAL, tables and network have their own
    /// threads.
    pub(crate) fn start(config: &Config, platform: &Platform, time: &TrustedTime) -> std::io::Result<Self> {
        let count = match config.runner.threads {
            0 => std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)).min(8),
            threads => threads,
        };
        let (mut handles, mut threads) = (Vec::new(), Vec::new());
        for number in 0..count {
            let (clock, on_idle) = (Arc::clone(&platform.clock), platform.calm);
            let handle = RunnerHandle::new(Runner::new(Arc::clone(&clock), time.shared().clone()));
            handles.push(handle.clone());
            threads.push(spawn_essential(&format!("outlast-run-{number}"), move || {
                handle.run(&*clock, on_idle)
            })?);
        }
        Ok(Self { handles, threads: Mutex::new(threads), slots: AtomicU64::new(0) })
    }

    /// The number of runner threads.
    pub fn count(&self) -> usize {
        self.handles.len()
    }

    /// The runner and slot for another partition.
    pub(crate) fn next_address(&self) -> Address {
        let slot = self.slots.fetch_add(1, Ordering::Relaxed) + 1;
        let runners = u64::try_from(self.handles.len()).unwrap_or(1).max(1);
        let runner = usize::try_from(slot % runners).unwrap_or(0);
        Address::new(self.handles[runner].clone(), slot)
    }

    /// Tells the runners to stop, and returns their threads.
    pub(crate) fn stop(&self) -> Vec<JoinHandle<()>> {
        self.handles.iter().for_each(|runner| runner.post(Delivery::Stop));
        std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
