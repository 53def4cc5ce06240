//! Keeps a replay from reviving work that a client has stopped later in the window.
//!
//! Replaying the stop too would not help: a worker runs the first step before the stop arrives.

use std::collections::BTreeMap;

use api::ReplayKind;
use engine::id::InstanceId;
use engine::time::Timestamp;

use super::scan::SelectedCommand;

/// A client's command, which may stop an instance or entity.
pub(super) struct Stop {
    pub(super) kind: ReplayKind,
    /// Its time and log index. The entries of one partition may share a time.
    pub(super) order: (Timestamp, u64),
    pub(super) position: String,
}

/// The stops in a window, whatever the replay selects.
#[derive(Default)]
pub(super) struct Stops {
    /// The last termination or purge of each id.
    ended: BTreeMap<InstanceId, Stop>,
    /// The last suspension or resumption of each id.
    paused: BTreeMap<InstanceId, Stop>,
}

impl Stops {
    /// Notes a command that took effect, in any order. Other kinds are ignored.
    pub(super) fn note(&mut self, id: &InstanceId, stop: Stop) {
        let last = match stop.kind {
            ReplayKind::Terminate | ReplayKind::Purge => &mut self.ended,
            ReplayKind::Suspend | ReplayKind::Resume => &mut self.paused,
            ReplayKind::Start
            | ReplayKind::Raise
            | ReplayKind::Signal
            | ReplayKind::Restart
            | ReplayKind::Rewind => return,
        };
        if last.get(id).is_none_or(|it| it.order < stop.order) {
            last.insert(id.clone(), stop);
        }
    }

    /// Refuses a command that makes its instance or entity run, if a stop follows it.
    pub(super) fn refuse_revival(&self, command: &mut SelectedCommand) {
        if matches!(command.listed.kind, ReplayKind::Terminate | ReplayKind::Purge | ReplayKind::Suspend) {
            return;
        }
        let suspension = self.paused.get(&command.id).filter(|it| it.kind == ReplayKind::Suspend);
        let mut stops = self.ended.get(&command.id).into_iter().chain(suspension);
        if let Some(stop) = stops.find(|it| it.order > (command.at, command.entry.1)) {
            let why = format!(
                "it would revive work that the {} at {} has stopped",
                stop.kind.as_str(),
                stop.position
            );
            command.refuse_unless(&why, "to send it anyway");
        }
    }
}
