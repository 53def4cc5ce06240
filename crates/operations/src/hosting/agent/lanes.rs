//! Decides which versions of a service run on this node. Each of two lanes runs one process at a time.
//!
//! A new version is installed in the free lane while the old one serves. The old one stops once the new one is ready,
//! or just before it starts if they cannot run together.

use std::sync::{Mutex, MutexGuard, PoisonError};

use api::{ServiceInstance, ServiceInstanceState as State};
use engine::catalog::services::{Definition, Probe, ServiceVersion};
use tokio::sync::watch;

use super::StopMode;

/// What should run. Every notification stops the lane's process.
#[derive(Debug, Default)]
pub(super) struct Desired {
    pub(super) version: Option<ServiceVersion>,
    pub(super) stop: StopMode,
    /// It may run beside the process of the other lane.
    overlaps: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) desired: watch::Sender<Desired>,
    /// `None` while nothing is assigned or running.
    status: watch::Sender<Option<ServiceInstance>>,
}

impl Lane {
    pub(super) fn version(&self) -> Option<ServiceVersion> {
        self.desired.borrow().version.clone()
    }

    pub(super) fn status(&self) -> Option<ServiceInstance> {
        self.status.borrow().clone()
    }

    fn is_ready(&self) -> bool {
        self.status()
            .zip(self.version())
            .is_some_and(|(it, desired)| it.state == State::Ready && it.version == desired.number)
    }

    fn stop(&self) {
        self.assign(None, false);
    }

    fn assign(&self, version: Option<&ServiceVersion>, overlaps: bool) {
        if self.version().as_ref() != version {
            self.desired.send_replace(Desired {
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
}

impl Lanes {
    /// A lane, and the other one.
    pub(super) fn pair(&self, lane: usize) -> (&Lane, &Lane) {
        (&self.both[lane], &self.both[1 - lane])
    }

    fn newest(&self) -> MutexGuard<'_, usize> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `spare_memory` is what no assigned version has reserved.
    pub(super) fn assign(&self, version: Option<&ServiceVersion>, spare_memory: u64) {
        let mut index = self.newest();
        let (newest, other) = self.pair(*index);
        let fits_beside = |lane: &Lane| {
            lane.version().zip(version).is_some_and(|(old, new)| {
                ports_differ(&old.definition, &new.definition) && old.definition.memory_bytes <= spare_memory
            })
        };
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
            other.assign(version, fits_beside(newest));
            *index = 1 - *index;
        } else {
            newest.assign(version, fits_beside(other));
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

    /// The process that callers should use.
    pub(super) fn status(&self) -> Option<ServiceInstance> {
        let index = self.newest();
        let (newest, other) = self.pair(*index);
        newest.status().filter(|_| other.version().is_none()).or_else(|| other.status())
    }

    /// The process that is to replace it.
    pub(super) fn successor(&self) -> Option<ServiceInstance> {
        let index = self.newest();
        let (newest, other) = self.pair(*index);
        other.version().and(newest.status())
    }

    /// Also skips any backoff. False if the instance is not assigned.
    pub(super) fn restart(&self, stop: StopMode) -> bool {
        let mut index = self.newest();
        let (newest, other) = self.pair(*index);
        let version = newest
            .version()
            .filter(|it| it.definition.memory_bytes == 0 && ports_differ(&it.definition, &it.definition));
        if version.is_some() && stop == StopMode::Graceful && newest.is_ready() && other.status().is_none() {
            other.assign(version.as_ref(), true);
            *index = 1 - *index;
            return true;
        }
        let restart = |lane: &Lane| {
            lane.status.send_modify(|status| status.iter_mut().for_each(|it| it.state = State::Stopping));
            lane.desired.send_if_modified(|desired| {
                desired.stop = stop;
                desired.version.is_some()
            })
        };
        self.both.each_ref().map(restart).contains(&true)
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
