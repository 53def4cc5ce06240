//! An entity's pending operations and lock requests, in arrival order.
//!
//! There are two queues, because the lock holder has priority: while the entity is locked, only
//! `ahead` is dispatched.
//!
//! ```text
//! dispatched next ◀── ahead ──┬── waiting ◀── all other operations and lock requests
//!                             │
//!            operations of the lock holder
//! ```
//!
//! The front of the combined queue never changes while a batch is in flight: new items go behind
//! it, and a cancelled lock request stays until it is skipped. A result for n operations therefore
//! always refers to the first n.

use std::cell::Cell;

use bytes::Bytes;
use prost::Message;

use crate::event::{EventKind, HistoryEvent};
use crate::partition::command::{LockEntities, RequestId};
use crate::partition::state::entities::{Entity, length};
use crate::partition::state::queue::{Queue, QueueChunk, ScanControl};
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Transaction};

/// A mailbox item.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Mail {
    #[prost(oneof = "MailKind", tags = "1, 2")]
    kind: Option<MailKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum MailKind {
    /// An encoded `HistoryEvent`: an operation, signalled or called.
    #[prost(bytes, tag = "1")]
    Operation(Bytes),
    #[prost(message, tag = "2")]
    Lock(LockEntities),
}

impl MailKind {
    /// An item of a chunk that was checked when it was loaded.
    pub(crate) fn read(item: Bytes) -> Self {
        Self::try_read(item).expect("mail is decoded once when loaded and comes from encode otherwise")
    }

    pub(crate) fn try_read(item: Bytes) -> Result<Self, String> {
        let mail = Mail::decode(item).map_err(|error| error.to_string())?;
        mail.kind.ok_or_else(|| "mail of no kind".to_owned())
    }

    fn to_item(&self) -> Bytes {
        Bytes::from(Mail { kind: Some(self.clone()) }.encode_to_vec())
    }

    /// Validates all items of a stored chunk.
    pub(crate) fn check(chunk: &QueueChunk) -> Result<(), String> {
        chunk.items.iter().try_for_each(|item| match Self::try_read(item.clone())? {
            Self::Operation(event) => {
                HistoryEvent::decode(event).map(|_| ()).map_err(|error| error.to_string())
            }
            Self::Lock(_) => Ok(()),
        })
    }
}

/// The calling instance of a client's call, whose execution is the source of its request id. No instance has this id,
/// and workers only pass it on.
pub(crate) const CLIENT: &str = "\u{1f}client";

/// The recipient of an operation's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) instance: String,
    pub(crate) execution: String,
    pub(crate) request: String,
    /// The called entity.
    pub(crate) entity: String,
}

impl Caller {
    /// The request id, if the caller is a client.
    pub(crate) fn client_request(&self) -> Option<RequestId> {
        (self.instance == CLIENT).then(|| RequestId { source: self.execution.clone(), counter: 0 })
    }
}

/// Decodes a queued operation.
pub(crate) fn read_operation(event: Bytes) -> HistoryEvent {
    HistoryEvent::decode(event).expect("mail is decoded once when loaded and comes from encode otherwise")
}

/// The recipient of an operation's result; `None` for a signal.
pub(crate) fn caller_of(operation: &HistoryEvent) -> Option<Caller> {
    let Some(EventKind::EntityOperationCalled(called)) = &operation.kind else { return None };
    Some(Caller {
        instance: called.parent_instance_id.clone()?,
        execution: called.parent_execution_id.clone()?,
        request: called.request_id.clone(),
        entity: called.target_instance_id.clone().unwrap_or_default(),
    })
}

impl Entity {
    pub(crate) fn waiting_queue(&self) -> Queue<'_> {
        Queue { table: keys::MAILBOX, number: self.row.number, owner: self.id.as_str() }
    }

    pub(crate) fn ahead_queue(&self) -> Queue<'_> {
        Queue { table: keys::MAILBOX, number: self.row.ahead_number, owner: self.id.as_str() }
    }

    /// Visits the operations that may be dispatched, in order.
    pub(crate) fn scan_operations(
        &self,
        tx: &Transaction,
        mut visit: impl FnMut(Bytes) -> ScanControl,
    ) -> Loaded<()> {
        let last = Cell::new(ScanControl::Further);
        let mut operation = |item| {
            last.set(match MailKind::read(item) {
                MailKind::Operation(event) => visit(event),
                MailKind::Lock(_) => ScanControl::Enough,
            });
            last.get()
        };
        self.ahead_queue().scan(tx, self.row.ahead, &mut operation)?;
        if self.row.lock.is_some() {
            return Ok(());
        }
        if last.get() == ScanControl::Further {
            self.waiting_queue().scan(tx, self.row.waiting, operation)?;
        }
        Ok(())
    }
}

impl State<'_> {
    /// Appends an item to `ahead` if it comes from the lock holder, otherwise to `waiting`.
    pub(crate) fn push_mail(&mut self, entity: &mut Entity, mail: &MailKind) -> Loaded<()> {
        let ahead = match mail {
            MailKind::Operation(event) => {
                let caller = caller_of(&read_operation(event.clone()));
                caller.is_some_and(|caller| entity.is_locked_by(&caller.instance, &caller.execution))
            }
            MailKind::Lock(_) => false,
        };
        if ahead { self.push_ahead(entity, mail) } else { self.push_waiting(entity, mail) }
    }

    /// Appends an item to the `waiting` queue.
    pub(crate) fn push_waiting(&mut self, entity: &mut Entity, mail: &MailKind) -> Loaded<()> {
        let mut head = entity.row.waiting.unwrap_or_default();
        self.push_back(&entity.waiting_queue(), &mut head, &mail.to_item())?;
        entity.row.waiting = Some(head);
        Ok(())
    }

    /// Appends an item to the `ahead` queue.
    pub(crate) fn push_ahead(&mut self, entity: &mut Entity, mail: &MailKind) -> Loaded<()> {
        let mut head = entity.row.ahead.unwrap_or_default();
        self.push_back(&entity.ahead_queue(), &mut head, &mail.to_item())?;
        entity.row.ahead = Some(head);
        Ok(())
    }

    /// Takes at most `count` of the operations that wait before the first lock request.
    pub(crate) fn take_waiting_operations(
        &mut self,
        entity: &mut Entity,
        count: usize,
    ) -> Loaded<Vec<Bytes>> {
        let mut operations = Vec::new();
        entity.waiting_queue().scan(&self.tx, entity.row.waiting, |item| match MailKind::read(item) {
            MailKind::Operation(event) if operations.len() < count => {
                operations.push(event);
                ScanControl::Further
            }
            MailKind::Operation(_) | MailKind::Lock(_) => ScanControl::Enough,
        })?;
        let mut head = entity.row.waiting.unwrap_or_default();
        let taken = u32::try_from(operations.len()).unwrap_or(u32::MAX);
        self.take_front(&entity.waiting_queue(), &mut head, taken)?;
        entity.row.waiting = Some(head);
        Ok(operations)
    }

    /// Dequeues at most `count` calls from `ahead`. They precede all signals there, because only a holder's calls enter
    /// it, and no lock is granted until it is empty.
    pub(crate) fn take_calls_ahead(&mut self, entity: &mut Entity, count: usize) -> Loaded<Vec<Caller>> {
        let mut callers = Vec::new();
        entity.ahead_queue().scan(&self.tx, entity.row.ahead, |item| {
            let MailKind::Operation(event) = MailKind::read(item) else { return ScanControl::Enough };
            let Some(caller) = caller_of(&read_operation(event)) else { return ScanControl::Enough };
            callers.push(caller);
            if callers.len() < count { ScanControl::Further } else { ScanControl::Enough }
        })?;
        self.take_operations(entity, u32::try_from(callers.len()).unwrap_or(u32::MAX))?;
        Ok(callers)
    }

    /// Dequeues the first `count` operations.
    pub(crate) fn take_operations(&mut self, entity: &mut Entity, count: u32) -> Loaded<Vec<Bytes>> {
        let from_ahead = count.min(length(entity.row.ahead));
        let mut taken = Vec::new();
        if from_ahead > 0 {
            let mut head = entity.row.ahead.unwrap_or_default();
            taken = self.take_front(&entity.ahead_queue(), &mut head, from_ahead)?;
            entity.row.ahead = Some(head);
        }
        if from_ahead < count {
            let mut head = entity.row.waiting.unwrap_or_default();
            taken.extend(self.take_front(&entity.waiting_queue(), &mut head, count - from_ahead)?);
            entity.row.waiting = Some(head);
        }
        let operation = |item| match MailKind::read(item) {
            MailKind::Operation(event) => Some(event),
            MailKind::Lock(_) => None,
        };
        Ok(taken.into_iter().filter_map(operation).collect())
    }

    /// Dequeues all items.
    pub(crate) fn take_mail(&mut self, entity: &mut Entity) -> Loaded<Vec<MailKind>> {
        let (mut ahead, mut waiting, mut taken) = (entity.row.ahead, entity.row.waiting, Vec::new());
        for (queue, head) in [(entity.ahead_queue(), &mut ahead), (entity.waiting_queue(), &mut waiting)] {
            if let Some(head) = head {
                taken.extend(self.take_front(&queue, head, head.length())?);
            }
        }
        (entity.row.ahead, entity.row.waiting) = (ahead, waiting);
        Ok(taken.into_iter().map(MailKind::read).collect())
    }

    /// Puts operations back at the front of the mailbox, in order.
    pub(crate) fn put_operations_back(&mut self, entity: &mut Entity, events: Vec<Bytes>) -> Loaded<()> {
        let items = events.into_iter().map(|event| MailKind::Operation(event).to_item()).collect();
        if entity.row.lock.is_some() || length(entity.row.ahead) > 0 {
            let mut head = entity.row.ahead.unwrap_or_default();
            self.push_front(&entity.ahead_queue(), &mut head, items)?;
            entity.row.ahead = Some(head);
        } else {
            let mut head = entity.row.waiting.unwrap_or_default();
            self.push_front(&entity.waiting_queue(), &mut head, items)?;
            entity.row.waiting = Some(head);
        }
        Ok(())
    }

    fn first_lock_request(&self, entity: &Entity) -> Loaded<Option<LockEntities>> {
        let mut first = None;
        entity.waiting_queue().scan(&self.tx, entity.row.waiting, |item| {
            if let MailKind::Lock(request) = MailKind::read(item) {
                first = Some(request);
            }
            ScanControl::Enough
        })?;
        Ok(first)
    }

    /// Drops the first pending item if it is a cancelled lock request, and returns whether it did.
    pub(crate) fn drop_cancelled_request(&mut self, entity: &mut Entity) -> Loaded<bool> {
        let Some(request) = self.first_lock_request(entity)? else { return Ok(false) };
        let is_wanted = self.tx.bytes(&keys::lock_request(entity.row.number, &request.section))?.is_some();
        Ok(!is_wanted && self.take_lock_request(entity)?.is_some())
    }

    /// Dequeues the first waiting item if it is a lock request.
    pub(crate) fn take_lock_request(&mut self, entity: &mut Entity) -> Loaded<Option<LockEntities>> {
        let Some(request) = self.first_lock_request(entity)? else { return Ok(None) };
        let mut head = entity.row.waiting.unwrap_or_default();
        self.take_front(&entity.waiting_queue(), &mut head, 1)?;
        entity.row.waiting = Some(head);
        Ok(Some(request))
    }
}
