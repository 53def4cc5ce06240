//! Decides which versions of a service run on this node. Each of two lanes runs one process at a time.
//!
//! A new process is prepared in the free lane while the old one serves. The old one stops once the new one is ready,
//! or just before it starts if they cannot run together.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use api::{ServiceInstance, ServiceInstanceState as State};
use engine::catalog::services::{Definition, Probe, ServiceVersion};
use tokio::sync::watch;

use super::StopMode;
use super::connecting::Worker;

/// What should run. Every notification stops the lane's process.
#[derive(Debug, Default)]
pub(super) struct DesiredState {
    pub(super) version: Option<ServiceVersion>,
    pub(super) stop: StopMode,
    /// It may run beside the process of the other lane.
    overlaps: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) desired: watch::Sender<DesiredState>,
    /// `None` while nothing is assigned or running.
    status: watch::Sender<Option<ServiceInstance>>,
    /// Of the latest process.
    pub(super) worker: watch::Sender<Worker>,
    /// A worker was restarted, and no successor has connected yet.
    pub(super) needs_worker: AtomicBool,
}

impl Lane {
    pub(super) fn version(&self) -> Option<ServiceVersion> {
        self.desired.borrow().version.clone()
    }

    pub(super) fn status(&self) -> Option<ServiceInstance> {
        self.status.borrow().clone()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.status()
            .zip(self.version())
            .is_some_and(|(it, desired)| it.state == State::Ready && it.version == desired.number)
    }

    pub(super) fn has_worker(&self) -> bool {
        self.is_ready() && *self.worker.borrow() == Worker::Connected
    }

    fn mark_stopping(&self) {
        self.status.send_modify(|status| status.iter_mut().for_each(|it| it.state = State::Stopping));
    }

    fn restart(&self, stop: StopMode) -> bool {
        self.mark_stopping();
        self.desired.send_if_modified(|desired| {
            desired.stop = stop;
            desired.version.is_some()
        })
    }

    fn stop(&self) {
        self.assign(None, false);
    }

    fn assign(&self, version: Option<&ServiceVersion>, overlaps: bool) {
        if self.version().as_ref() != version {
            self.mark_stopping();
            self.needs_worker.store(false, Ordering::SeqCst);
            self.desired.send_replace(DesiredState {
                version: version.cloned(),
                stop: StopMode::Graceful,
                overlaps,
            });
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Lanes {
    both: [Lane; 2],
    /// The lane of the assigned version.
    newest: Mutex<usize>,
    /// What no assigned version has reserved.
    spare_memory: AtomicU64,
}

impl Lanes {
    /// A lane, and the other one.
    pub(super) fn pair(&self, lane: usize) -> (&Lane, &Lane) {
        (&self.both[lane], &self.both[1 - lane])
    }

    fn newest(&self) -> MutexGuard<'_, usize> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fits_beside(&self, lane: &Lane, version: Option<&ServiceVersion>) -> bool {
        lane.version().zip(version).is_some_and(|(old, new)| {
            ports_differ(&old.definition, &new.definition)
                && old.definition.memory_bytes <= self.spare_memory.load(Ordering::SeqCst)
        })
    }

    pub(super) fn assign(&self, version: Option<&ServiceVersion>, spare_memory: u64) {
        let mut index = self.newest();
        let (newest, other) = self.pair(*index);
        self.spare_memory.store(spare_memory, Ordering::SeqCst);
        if newest.version().as_ref() == version {
            return;
        }
        if version.is_some() && other.version().as_ref() == version {
            // A rollback finds the previous version still running.
            newest.stop();
            *index = 1 - *index;
        } else if version.is_none() {
            self.both.iter().for_each(Lane::stop);
        } else if newest.is_ready() {
            other.assign(version, self.fits_beside(newest, version));
            *index = 1 - *index;
        } else {
            newest.assign(version, self.fits_beside(other, version));
        }
    }

    /// Returns once the lane may start its process.
    pub(super) async fn make_way(&self, lane: usize) {
        let (own, other) = self.pair(lane);
        {
            let index = self.newest();
            if *index != lane || own.desired.borrow().overlaps {
                return;
            }
            other.stop();
        }
        drop(other.status.subscribe().wait_for(Option::is_none).await);
    }

    /// Records a lane's state, and stops the previous version once its successor is ready.
    pub(super) fn publish(&self, lane: usize, status: Option<ServiceInstance>) {
        let index = self.newest();
        self.both[lane].status.send_replace(status);
        let (newest, other) = self.pair(*index);
        if newest.is_ready() {
            other.stop();
        }
    }

    /// The process that callers should use, with the failures of a successor that cannot replace it.
    pub(super) fn status(&self) -> Option<ServiceInstance> {
        let index = self.newest();
        let (newest, other) = self.pair(*index);
        match (newest.status(), other.status()) {
            (Some(new), _) if other.version().is_none() => Some(new),
            (Some(ServiceInstance { failing: true, restarts, last_failure, .. }), Some(old)) => {
                Some(ServiceInstance { failing: true, restarts, last_failure, ..old })
            }
            (_, old) => old,
        }
    }

    /// The worker of that process.
    pub(super) fn worker(&self) -> Worker {
        let index = self.newest();
        let (newest, other) = self.pair(*index);
        let serving = if other.version().is_some() { other } else { newest };
        *serving.worker.borrow()
    }

    /// The process that is to replace it.
    pub(super) fn successor(&self) -> Option<ServiceInstance> {
        let index = self.newest();
        let (newest, other) = self.pair(*index);
        other.version().and(newest.status())
    }

    /// Also skips any backoff. False if the instance is not assigned.
    pub(super) fn restart(&self, stop: StopMode, needs_worker: bool) -> bool {
        let mut index = self.newest();
        let (newest, other) = self.pair(*index);
        if stop == StopMode::Graceful && newest.is_ready() {
            let version = newest.version();
            other.assign(version.as_ref(), self.fits_beside(newest, version.as_ref()));
            other.needs_worker.store(needs_worker, Ordering::SeqCst);
            *index = 1 - *index;
            return true;
        }
        if stop == StopMode::Kill {
            other.restart(stop);
        }
        newest.needs_worker.store(needs_worker, Ordering::SeqCst);
        newest.restart(stop)
    }

    /// Whether no version is assigned and no process is left.
    pub(super) fn is_idle(&self) -> bool {
        self.both.iter().all(|lane| lane.version().is_none() && lane.status().is_none())
    }

    pub(super) async fn until_stopped(&self) {
        for lane in &self.both {
            drop(lane.status.subscribe().wait_for(Option::is_none).await);
        }
    }
}

/// Only a probe shows that a program listens on the port that it is given, and not on one of its own choice.
fn ports_differ(old: &Definition, new: &Definition) -> bool {
    let is_probed = |it: &Definition| matches!(it.probe, Some(Probe::Tcp(()) | Probe::Http(_)));
    is_probed(old) && is_probed(new) && (new.port == 0 || new.port != old.port)
}
