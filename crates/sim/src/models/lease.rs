//! The allowed transitions of a lease record, regardless of requester or reason.
//!
//! `lease_worlds` shows that they preserve a single owner. The `steps` checker compares each
//! simulated catalog change with them.

/// A lease epoch and its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwnedEpoch<P> {
    /// Higher than every earlier epoch.
    pub epoch: u64,
    /// The holder of the lease in this epoch.
    pub owner: P,
}

/// A lease's owner, and its target if it is moving.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Record<P> {
    /// The epoch that every partition has reached.
    pub granted: OwnedEpoch<P>,
    /// The epoch that partitions are being raised to.
    pub moving: Option<OwnedEpoch<P>>,
}

/// One change of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step<P> {
    /// Moves to a site other than the current owner or target.
    Send(P),
    /// Aborts the move and returns to the owner.
    GiveUp,
    /// Keeps the owner or target, but raises the epoch above this one, which some partition has.
    Renew(u64),
    /// Completes the move, once every partition has its epoch.
    Grant,
}

impl<P: Clone + Eq> Record<P> {
    /// The epoch and owner that partitions should have.
    pub fn given(&self) -> &OwnedEpoch<P> {
        self.moving.as_ref().unwrap_or(&self.granted)
    }

    /// The record after a step; `None` if the step is not allowed.
    pub fn after(&self, step: &Step<P>) -> Option<Self> {
        let given = self.given();
        let (above, owner) = match (step, &self.moving) {
            (Step::Send(to), _) if *to != given.owner => (0, to),
            (Step::GiveUp, Some(moving)) if moving.owner != self.granted.owner => (0, &self.granted.owner),
            (Step::Renew(known), None) => (*known, &given.owner),
            (Step::Renew(known), Some(moving)) if *known >= moving.epoch => (*known, &given.owner),
            (Step::Grant, Some(moving)) => return Some(Self { granted: moving.clone(), moving: None }),
            (Step::Send(_) | Step::GiveUp | Step::Renew(_) | Step::Grant, _) => return None,
        };
        let moving = OwnedEpoch { epoch: given.epoch.max(above) + 1, owner: owner.clone() };
        Some(Self { granted: self.granted.clone(), moving: Some(moving) })
    }

    /// Whether `later` is reachable in at most `steps` steps. `others` are the possible intermediate owners.
    pub fn can_become(&self, later: &Self, steps: u64, others: &[P]) -> bool {
        if self == later {
            return true;
        }
        let (from, to) = (self.given().epoch, later.given().epoch);
        if steps == 0 || from > to {
            return false;
        }
        let sent = others.iter().cloned().map(Step::Send);
        let renewed = (from..to).map(Step::Renew);
        let mut all = sent.chain(renewed).chain([Step::GiveUp, Step::Grant]);
        all.any(|step| self.after(&step).is_some_and(|next| next.can_become(later, steps - 1, others)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(epoch: u64, owner: char) -> OwnedEpoch<char> {
        OwnedEpoch { epoch, owner }
    }

    #[test]
    fn record_reaches_only_states_that_its_steps_allow() {
        let rest = Record { granted: at(1, 'w'), moving: None };
        let gone = Record { moving: Some(at(2, 'e')), ..rest };
        let there = Record { granted: at(2, 'e'), moving: None };
        let back = Record { moving: Some(at(3, 'w')), ..rest };
        let can = |from: &Record<char>, to: &Record<char>, steps| from.can_become(to, steps, &['w', 'e']);
        assert!(can(&rest, &gone, 1) && can(&gone, &there, 1) && can(&gone, &back, 1));
        assert!(!can(&rest, &there, 1) && can(&rest, &there, 2), "it has no owner at first");
        assert!(!can(&gone, &rest, 9) && !can(&there, &gone, 9), "epochs only rise");
        let taken = Record { granted: at(2, 'w'), moving: None };
        assert!(!can(&gone, &taken, 1), "an epoch has one owner");
    }
}
