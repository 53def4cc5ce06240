//! Checks what clients observe. An unacknowledged request may or may not take effect.
//!
//! - ReadsNeverGoBack: a client's reads of an orchestration are monotonic.
//! - OneTerminalState: a terminal state never changes.
//! - NothingAcknowledgedLost: acknowledged requests persist and yield the program's expected
//!   result.
//! - EverythingEnds: all orchestrations finish once the faults stop.

use std::collections::{BTreeMap, BTreeSet};

use engine::partition::StatusName;
use engine::partition::view::InstanceView;
use engine::time::Timestamp;

use crate::violation::{Violation, require};

/// An operation requested on an instance, acknowledged or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RequestedOp {
    Termination,
    Purge,
    Restart,
    /// It may fail, until it is fixed.
    Frail,
}

/// What is known of one instance.
#[derive(Debug, Default)]
struct InstanceFacts {
    started: bool,
    asked: BTreeSet<RequestedOp>,
    updated: Timestamp,
    ended: Option<(StatusName, Option<String>)>,
}

/// What clients have requested and observed of each instance.
#[derive(Debug, Default)]
pub struct Outcomes {
    instances: BTreeMap<String, InstanceFacts>,
}

impl Outcomes {
    /// The hub went back to an earlier state: only what clients have requested still counts.
    pub fn on_restored(&mut self) {
        for known in self.instances.values_mut() {
            *known = InstanceFacts { asked: std::mem::take(&mut known.asked), ..InstanceFacts::default() };
        }
    }

    /// Records an acknowledged start.
    pub fn on_started(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().started = true;
    }

    /// Whether a start was acknowledged or its effect observed.
    pub fn has_started(&self, instance: &str) -> bool {
        self.instances.get(instance).is_some_and(|known| known.started)
    }

    /// The terminal status that a client observed.
    pub fn ended(&self, instance: &str) -> Option<StatusName> {
        self.instances.get(instance)?.ended.as_ref().map(|(status, _)| *status)
    }

    /// Records a termination request, after which the instance may be terminated.
    pub fn on_termination(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().asked.insert(RequestedOp::Termination);
    }

    /// Records a purge request, after which the instance may be absent.
    pub fn on_purge(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().asked.insert(RequestedOp::Purge);
    }

    /// Records a restart request, after which the instance may be running again.
    pub fn on_restart(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().asked.insert(RequestedOp::Restart);
    }

    /// Records that the instance's program fails until it is fixed.
    pub fn on_frail(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().asked.insert(RequestedOp::Frail);
    }

    /// Records that the instance was fixed and rewound, after which it must not fail.
    pub fn on_fixed(&mut self, instance: &str) {
        self.instances.entry(instance.to_owned()).or_default().asked.remove(&RequestedOp::Frail);
    }

    /// Checks a committed read of the instance, which may find nothing, against its program's `expected` output.
    /// Returns whether it has ended.
    pub fn on_view(
        &mut self,
        instance: &str,
        view: Option<&InstanceView>,
        expected: &str,
    ) -> Result<bool, Violation> {
        let known = self.instances.entry(instance.to_owned()).or_default();
        let Some(view) = view else {
            let purged = known.asked.contains(&RequestedOp::Purge);
            let may_be_missing = !known.started || purged;
            require(may_be_missing, "NothingAcknowledgedLost", || format!("{instance} is gone"))?;
            return Ok(purged);
        };
        known.started = true;
        let before = std::mem::replace(&mut known.updated, view.updated);
        require(view.updated >= before, "ReadsNeverGoBack", || {
            format!("{instance} is shown as of {:?}, before as of {before:?}", view.updated)
        })?;
        let ended = (view.status, view.output.clone());
        if let Some(before) = known.ended.as_ref().filter(|_| !known.asked.contains(&RequestedOp::Restart)) {
            require(*before == ended, "OneTerminalState", || {
                format!("{instance} had ended as {before:?} and is now {ended:?}")
            })?;
        }
        match view.status {
            StatusName::Completed => {
                let as_written = ended.1.as_deref() == Some(expected);
                require(as_written, "NothingAcknowledgedLost", || {
                    format!("{instance} came to {:?}, its program to {expected}", ended.1)
                })?;
            }
            StatusName::Terminated => {
                let may = known.asked.contains(&RequestedOp::Termination);
                require(may, "NothingAcknowledgedLost", || format!("{instance} was terminated by nobody"))?;
            }
            // Not final: it will be rewound.
            StatusName::Failed if known.asked.contains(&RequestedOp::Frail) => return Ok(true),
            StatusName::Failed => {
                let detail = format!("{instance} failed: {:?}", view.failure);
                return Err(Violation { invariant: "NothingAcknowledgedLost", detail });
            }
            StatusName::Pending | StatusName::Running | StatusName::Suspended => return Ok(false),
        }
        known.ended = Some(ended);
        Ok(true)
    }
}
