//! Entity lock holders and waiters.
//!
//! ```text
//! (free) --(a lock request is first in the mailbox)--> locked --(unlocked, cancelled, released)--> (free)
//! ```
//!
//! A request visits entities in id order, so a waiter holds only lower ids and deadlock is
//! impossible. A waiting request has two rows: a mailbox item that keeps its position, and a row
//! keyed by critical section that marks it as live. Cancellation deletes only the second.

use crate::id::{EntityId, InstanceId};
use crate::limits;
use crate::mutants;
use crate::partition::command::{LockEntities, LocksGranted, MessageBody, Section};
use crate::partition::state::entities::mailbox::MailKind;
use crate::partition::state::entities::{Entity, length};
use crate::partition::state::queue::ScanControl;
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Row};
use crate::time::StoredTimestamp;

/// The first cluster version in which an entry skips at most one page of an entity's cancelled requests, however many messages
/// it has for that entity. Follow-up entries skip the rest.
const ONE_PAGE_SINCE: u32 = 4;

/// A lock that is held.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Lock {
    #[prost(message, required, tag = "1")]
    pub(crate) section: Section,
    #[prost(message, required, tag = "2")]
    pub(crate) since: StoredTimestamp,
    /// The term of the entry that locked it.
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
}

/// An index entry for a locked entity.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LockedRow {
    #[prost(message, required, tag = "1")]
    pub(crate) since: StoredTimestamp,
}

impl Row for LockedRow {}

/// A live lock request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LockRequestRow {
    #[prost(message, required, tag = "1")]
    pub(crate) section: Section,
    #[prost(message, required, tag = "2")]
    pub(crate) since: StoredTimestamp,
}

impl Row for LockRequestRow {}

impl Entity {
    pub(crate) fn is_locked_by(&self, instance: &str, execution: &str) -> bool {
        let holder = self.row.lock.as_ref().map(|lock| &lock.section);
        holder.is_some_and(|holder| holder.instance == instance && holder.execution == execution)
    }

    fn is_held_for(&self, section: &Section) -> bool {
        self.row.lock.as_ref().is_some_and(|lock| lock.section == *section)
    }
}

impl State<'_> {
    /// Queues a lock request.
    pub(crate) fn push_lock_request(&mut self, entity: &mut Entity, request: LockEntities) -> Loaded<()> {
        let row = LockRequestRow { section: request.section.clone(), since: self.at.into() };
        self.tx.put(keys::lock_request(entity.row.number, &request.section), &row)?;
        self.push_mail(entity, &MailKind::Lock(request))
    }

    /// Marks a request as no longer waiting. Returns `false` if it was already cancelled or never arrived.
    pub(crate) fn end_lock_request(&mut self, entity: &Entity, section: &Section) -> Loaded<bool> {
        let key = keys::lock_request(entity.row.number, section);
        let waits = self.tx.bytes(&key)?.is_some();
        self.tx.remove(key)?;
        Ok(waits)
    }

    /// Releases a lock. Returns `false` if this section does not hold it.
    pub(crate) fn release_lock(&mut self, entity: &mut Entity, section: &Section) -> Loaded<bool> {
        if !entity.is_held_for(section) {
            return Ok(false);
        }
        entity.row.lock = None;
        entity.row.sifting = entity.row.stuck.is_some();
        self.tx.remove(keys::locked(&entity.id))?;
        Ok(true)
    }

    /// Grants an unlocked entity to the lock request at the head of its mailbox, if any.
    pub(super) fn hand_on_lock(&mut self, entity: &mut Entity) -> Loaded<()> {
        self.lose_lock_by_mistake(entity)?;
        if entity.row.advancing && self.cluster_version >= ONE_PAGE_SINCE {
            return Ok(());
        }
        entity.row.advancing = false;
        let mut passed = 0;
        while entity.row.lock.is_none() && length(entity.row.ahead) == 0 {
            if passed >= limits::CASCADE_ROWS_MAX {
                entity.row.advancing = true;
                break;
            }
            if passed == 1 {
                self.want_lock_requests(entity)?;
            }
            let Some(request) = self.take_lock_request(entity)? else { break };
            passed += 1;
            if self.end_lock_request(entity, &request.section)? {
                self.lock(entity, request)?;
            } else {
                entity.row.sifting = entity.row.stuck.is_some();
            }
        }
        Ok(())
    }

    /// Prefetches the rows of the first page of lock requests. Cancellations tend to come in groups, and each miss
    /// restarts the entry.
    fn want_lock_requests(&self, entity: &Entity) -> Loaded<()> {
        let mut wanted = Vec::new();
        entity.waiting_queue().scan(&self.tx, entity.row.waiting, |item| {
            let MailKind::Lock(request) = MailKind::read(item) else { return ScanControl::Enough };
            wanted.push(keys::lock_request(entity.row.number, &request.section));
            if wanted.len() < limits::CASCADE_ROWS_MAX { ScanControl::Further } else { ScanControl::Enough }
        })?;
        self.tx.want(wanted)
    }

    fn lock(&mut self, entity: &mut Entity, request: LockEntities) -> Loaded<()> {
        let since = self.at.into();
        self.tx.put(keys::locked(&entity.id), &LockedRow { since })?;
        entity.row.sifting = false;
        entity.row.lock = Some(Lock { section: request.section.clone(), since, term: self.id.term });
        entity.row.modified = Some(since);
        self.send_lock_request(request.onward())
    }

    /// Sends a lock request to its next entity, or tells its section that it holds all locks.
    pub(crate) fn send_lock_request(&mut self, request: LockEntities) -> Loaded<()> {
        let next = usize::try_from(request.position).ok().and_then(|next| request.entities.get(next));
        match next.map(|next| EntityId::parse(next)) {
            Some(Ok(next)) => request
                .addressee(&next)
                .map_or(Ok(()), |to| self.send(&to, MessageBody::LockEntities(request))),
            Some(Err(_)) => Ok(()),
            None => {
                let Ok(holder) = InstanceId::parse(&request.section.instance) else { return Ok(()) };
                let granted = LocksGranted { section: request.section };
                self.send(&holder, MessageBody::LocksGranted(granted))
            }
        }
    }

    fn lose_lock_by_mistake(&mut self, entity: &mut Entity) -> Loaded<()> {
        let older = entity.row.lock.as_ref().is_some_and(|lock| lock.term < self.id.term);
        if older && mutants::active(mutants::LOCK_LOST_ON_LEADER_CHANGE) {
            entity.row.lock = None;
            self.tx.remove(keys::locked(&entity.id))?;
        }
        Ok(())
    }
}
