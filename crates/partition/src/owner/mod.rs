//! Tracks the partition's owner, which its own log records following the catalog's grants.
//!
//! Before dispatching work, a new leader raises the log to the latest lease that its node knows,
//! never lowering it. A higher lease that arrives later is recorded immediately. Pending replies
//! stay pending.

use engine::partition::command::Command;
use engine::partition::effect::{Effect, Effects, Reply};
use engine::time::Timestamp;

use super::core::{Halt, Partition};
use super::messages::{Outputs, ReleasedEffect, Request};
use crate::dispatch::Owner;

impl Partition {
    /// The first entry of a leadership.
    pub(super) fn raise_first(
        &mut self,
        own: Owner,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let reported = self.known_owner.clone().filter(|reported| reported.comes_after(&own));
        self.raise(&reported.unwrap_or(own), now, outputs)
    }

    /// Handles an ownership update, ignoring stale ones.
    pub(super) fn on_owned_by(
        &mut self,
        owner: &Owner,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if self.known_owner.as_ref().is_some_and(|reported| reported.epoch > owner.epoch) {
            return Ok(());
        }
        self.known_owner = Some(owner.clone());
        if self.leader.is_none() {
            return Ok(());
        }
        let own = Owner::from(&self.load_meta()?);
        if owner.comes_after(&own) { self.raise(owner, now, outputs) } else { Ok(()) }
    }

    fn raise(&mut self, owner: &Owner, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(epoch) = self.leads() else { return Ok(()) };
        match self.machine.raise_epoch(epoch, owner) {
            Some(request) => self.propose(request, None, now, outputs),
            None => Ok(()),
        }
    }

    /// Fills in the lineage and partitions, which the requester of a lease raise does not know.
    pub(super) fn as_own(&self, request: Request) -> Request {
        match (request, self.leads()) {
            (Request::Partition(Command::RaiseEpoch(requested)), Some(epoch)) => {
                let own = self.machine.raise_epoch(epoch, &Owner::from(&requested));
                own.unwrap_or(Request::Partition(Command::RaiseEpoch(requested)))
            }
            (request, _) => request,
        }
    }

    /// Handles an applied lease raise. Work dispatched from now on belongs to the new epoch.
    pub(super) fn on_raised(&mut self, owner: Owner, effects: &Effects, outputs: &mut Outputs) {
        let is_done = effects.iter().any(|effect| matches!(effect, Effect::Reply(Reply::Done)));
        if let (true, Some(leader)) = (is_done, &mut self.leader) {
            leader.epoch.lease = owner.epoch;
            outputs.perform.push(ReleasedEffect::OwnedBy(owner));
        }
    }
}
