//! Finds the critical section in which an instance failed, so that a rewind can take its locks again.

use super::plan::Plan;
use crate::event::{EntityLockRequested, EventKind};
use crate::id::EntityId;

/// A section that the kept history leaves open.
#[derive(Debug)]
pub(super) struct Unfinished {
    /// Without the entities that it has unlocked.
    pub(super) request: EntityLockRequested,
    /// The code has seen the grant.
    pub(super) is_entered: bool,
    /// Calls in it that returned a value, which may be outdated by now.
    pub(super) reads: usize,
}

pub(super) fn find(plan: &Plan) -> Option<Unfinished> {
    let mut open: Option<Unfinished> = None;
    for event in plan.history.iter().map(|(_, event)| event).chain(&plan.inbox) {
        match (&event.kind, &mut open) {
            (Some(EventKind::EntityLockRequested(request)), _) => {
                open = Some(Unfinished { request: request.clone(), is_entered: false, reads: 0 });
            }
            (Some(EventKind::EntityLockGranted(_)), Some(section)) => section.is_entered = true,
            (Some(EventKind::EntityOperationCompleted(done)), Some(section)) => {
                section.reads += usize::from(!matches!(done.output.as_deref(), None | Some("" | "null")));
            }
            (Some(EventKind::EntityUnlockSent(sent)), Some(Unfinished { request, is_entered, .. })) => {
                let unlocked = sent.target_instance_id.as_deref().and_then(|id| EntityId::parse(id).ok());
                request.lock_set.retain(|id| *is_entered && EntityId::parse(id).ok() != unlocked);
            }
            _ => {}
        }
    }
    open.filter(|section| !section.request.lock_set.is_empty())
}
