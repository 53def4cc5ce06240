//! TablesSetThePace: a replica whose checkpoint backlog exceeds its limit appends no client or
//! leader entries and fires no timers.

use engine::partition::command::Command;
use partition::core::Partition;
use partition::messages::{Event, ReleasedEffect, Request};
use replication::Role;

use crate::violation::{Violation, require};

/// A leader's checkpoint backlog limit on seeds with slow checkpoints. A follower's is twice this.
pub(crate) const AHEAD_BYTES_MAX: usize = 2 << 10;

/// Whether this seed has slow checkpoints.
pub(crate) fn has_slow_checkpoints(seed: u64) -> bool {
    seed % 16 == 8
}

/// The end of a replica's log, if this event must not move it.
pub(crate) fn fixed_end(seed: u64, core: &Partition, event: &Event) -> Option<u64> {
    let is_fence = |request: &Request| matches!(request, Request::Partition(Command::RaiseEpoch(_)));
    let bytes_max = match event {
        Event::Command { request, .. } if core.leads().is_some() && !is_fence(request) => AHEAD_BYTES_MAX,
        Event::Received { .. } if core.group().role() == Role::Follower => 2 * AHEAD_BYTES_MAX,
        _ => return None,
    };
    (has_slow_checkpoints(seed) && core.bytes_ahead() > bytes_max).then(|| core.group().last().index)
}

/// Checks that the event did not move the end of the log.
pub(crate) fn on_step(core: &Partition, fixed_end: u64) -> Result<(), Violation> {
    let (group, ahead) = (core.group(), core.bytes_ahead());
    require(group.last().index == fixed_end, "TablesSetThePace", || {
        format!("{:?} takes entries after {fixed_end}, {ahead} bytes ahead of its tables", group.replica())
    })
}

/// Whether a replica's backlog stays over the limit for this batch. A committing entry could free the rows that it
/// replaces.
pub(crate) fn timers_have_to_wait(seed: u64, core: &Partition) -> bool {
    let stays = core.committed().index == core.group().commit();
    has_slow_checkpoints(seed) && stays && core.bytes_ahead() > AHEAD_BYTES_MAX
}

/// Checks that no timer fired in such a batch.
pub(crate) fn on_settled(has_to_wait: bool, performed: &[ReleasedEffect]) -> Result<(), Violation> {
    let fires = || performed.iter().any(|perform| matches!(perform, ReleasedEffect::TimersFired { .. }));
    require(!(has_to_wait && fires()), "TablesSetThePace", || {
        "a leader fires timers while it is too far ahead of its tables".to_owned()
    })
}
