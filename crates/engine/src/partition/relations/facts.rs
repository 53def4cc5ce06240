//! Reads one partition's sides of its relations from its rows.

use bytes::Bytes;

use crate::event::HistoryEvent;
use crate::id::{EntityId, InstanceId};
use crate::partition::command::{Message, MessageBody, Parent, Section};
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::entities::Entity;
use crate::partition::state::entities::locks::LockRequestRow;
use crate::partition::state::entities::mailbox::{MailKind, caller_of, read_operation};
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::queue::ScanControl;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// The outbox is last: a side that leaves another table during a scan is then still found there.
const TABLES: [u8; 7] = [
    keys::CHILD,
    keys::EARLIER_CHILD,
    keys::INSTANCE,
    keys::SCHEDULED,
    keys::LOCK_REQUEST,
    keys::ENTITY,
    keys::OUTBOX,
];
const PAGE_ROWS: usize = 512;

/// The part that a row plays in a relation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Side {
    AwaitsChildren = 0,
    StartedChild = 1,
    RunningChild = 2,
    ChildMessage = 3,
    HoldsLock = 4,
    AwaitsLocks = 5,
    Locked = 6,
    PendingLock = 7,
    PendingUnlock = 8,
    AwaitsCalls = 9,
    PendingCall = 10,
}

/// One side of a relation. The join depends on the order of the fields.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Fact {
    /// The parent, lock holder or caller.
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(string, tag = "2")]
    pub(super) execution: String,
    /// Identifies the relation within that execution.
    #[prost(string, tag = "3")]
    pub(super) step: String,
    #[prost(int32, tag = "4")]
    pub(super) side: i32,
    /// The child or entity, if the row names it.
    #[prost(string, tag = "5")]
    pub other: String,
    #[prost(uint32, tag = "6")]
    pub(super) calls: u32,
}

impl Fact {
    pub(super) fn new(side: Side, (instance, execution): (&str, &str), step: &str, other: &str) -> Self {
        let [instance, execution, step, other] = [instance, execution, step, other].map(str::to_owned);
        Self { instance, execution, step, side: side.into(), other, calls: 0 }
    }

    pub(super) fn side(&self) -> Side {
        Side::try_from(self.side).unwrap_or_default()
    }

    fn of_child(side: Side, parent: &Parent, child: &str) -> Self {
        let step = format!("{}.{}.{}", parent.term, parent.index, parent.ordinal);
        Self::new(side, (&parent.instance, &parent.execution), &step, child)
    }

    fn of_lock(side: Side, section: &Section, entity: &str) -> Self {
        Self::new(side, (&section.instance, &section.execution), &section.id, entity)
    }

    fn of_call(operation: &HistoryEvent) -> Option<Self> {
        let caller = caller_of(operation).filter(|it| it.client_request().is_none());
        caller.map(|it| Self::new(Side::PendingCall, (&it.instance, &it.execution), "", ""))
    }
}

/// The facts of a bounded number of rows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FactsPage {
    /// May be empty although more follow.
    #[prost(message, repeated, tag = "1")]
    pub facts: Vec<Fact>,
    /// The cursor of the next page, if there is one.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
}

/// Reads the page at `cursor`. The first page has an empty cursor.
pub fn facts(rows: &WorkingSet, cursor: &Bytes) -> Result<FactsPage, Needs> {
    let tx = Transaction::new(rows);
    let mut tables =
        TABLES.into_iter().skip_while(|table| cursor.first().is_some_and(|first| first != table));
    let Some(table) = tables.next() else { return Ok(FactsPage::default()) };
    let all = Range::all(KeyBuilder::table(table), PAGE_ROWS);
    let from = if cursor.is_empty() { all.from.clone() } else { Key::from_bytes(cursor.clone()) };
    let page = tx.range(&Range { from, ..all })?;
    // Missing rows are requested together, because each miss restarts the query.
    let (mut facts, mut missing) = (Vec::new(), Needs::default());
    for (key, bytes) in &page {
        if let Err(needs) = read_row(&tx, key, bytes, &mut facts) {
            missing.and(needs);
        }
    }
    let next = page.get(PAGE_ROWS - 1).map(|(key, _)| key.next());
    let next =
        next.or_else(|| tables.next().map(|table| KeyBuilder::table(table).key())).map(Key::into_bytes);
    if missing.is_empty() { Ok(FactsPage { facts, next }) } else { Err(missing) }
}

fn read_row(tx: &Transaction, key: &Key, bytes: &Bytes, facts: &mut Vec<Fact>) -> Loaded<()> {
    let id = || String::from_utf8_lossy(key.as_bytes().get(1..).unwrap_or_default());
    match key.table() {
        keys::CHILD | keys::EARLIER_CHILD => {
            let row = Some(decode::<ChildRow>(bytes)).filter(|row| row.standing() == ChildStatus::Open);
            facts.extend(row.map(|row| Fact::of_child(Side::StartedChild, &row.parent, &row.child)));
        }
        keys::INSTANCE => {
            read_instance(
                &Instance::from_row(InstanceId::trusted(&id()), decode::<InstanceRow>(bytes).into()),
                facts,
            );
        }
        keys::SCHEDULED => facts.extend(Fact::of_call(&decode::<ScheduledRow>(bytes).operation.event)),
        keys::LOCK_REQUEST => {
            facts.push(Fact::of_lock(Side::PendingLock, &decode::<LockRequestRow>(bytes).section, ""))
        }
        keys::ENTITY => read_entity(tx, &Entity { id: EntityId::trusted(&id()), row: decode(bytes) }, facts)?,
        _ => decode::<Message>(bytes).body.into_iter().for_each(|body| read_message(&body, facts)),
    }
    Ok(())
}

fn read_instance(instance: &Instance, facts: &mut Vec<Fact>) {
    if instance.is_ended() {
        return;
    }
    let (id, row) = (instance.id.as_str(), &instance.row);
    let own = |side, step: &str, other: &str| Fact::new(side, (id, &row.execution), step, other);
    facts.extend(row.parent.as_ref().map(|parent| Fact::of_child(Side::RunningChild, parent, id)));
    if row.open_children > 0 {
        facts.push(own(Side::AwaitsChildren, "", ""));
    }
    if row.open_calls > 0 {
        // With the turn in it, the fact differs between two scans if the instance makes progress.
        facts.push(Fact { calls: row.open_calls, ..own(Side::AwaitsCalls, &row.turn.to_string(), "") });
    }
    match row.section.as_deref() {
        Some(section) if section.granted => {
            facts.extend(section.entities.iter().map(|entity| own(Side::HoldsLock, &section.id, entity)));
        }
        Some(section) => facts.push(own(Side::AwaitsLocks, &section.id, "")),
        None => {}
    }
}

fn read_entity(tx: &Transaction, entity: &Entity, facts: &mut Vec<Fact>) -> Loaded<()> {
    facts.extend(
        entity.row.lock.as_ref().map(|lock| Fact::of_lock(Side::Locked, &lock.section, entity.id.as_str())),
    );
    for (queue, head) in
        [(entity.ahead_queue(), entity.row.ahead), (entity.waiting_queue(), entity.row.waiting)]
    {
        queue.scan(tx, head, |item| {
            if let MailKind::Operation(event) = MailKind::read(item) {
                facts.extend(Fact::of_call(&read_operation(event)));
            }
            ScanControl::Further
        })?;
    }
    Ok(())
}

fn read_message(body: &MessageBody, facts: &mut Vec<Fact>) {
    match body {
        MessageBody::StartChild(it) => facts.push(Fact::of_child(Side::ChildMessage, &it.parent, "")),
        MessageBody::RewindChild(it) => facts.push(Fact::of_child(Side::ChildMessage, &it.start.parent, "")),
        MessageBody::ChildEnded(it) => facts.push(Fact::of_child(Side::ChildMessage, &it.parent, "")),
        MessageBody::LockEntities(it) => facts.push(Fact::of_lock(Side::PendingLock, &it.section, "")),
        MessageBody::LocksGranted(it) => facts.push(Fact::of_lock(Side::PendingLock, &it.section, "")),
        MessageBody::UnlockEntity(it) => {
            facts.push(Fact::of_lock(Side::PendingUnlock, &it.section, &it.entity))
        }
        MessageBody::CancelLocks(it) => {
            let remaining = it.request.entities.iter().skip(it.request.position as usize);
            facts.extend(
                remaining.map(|entity| Fact::of_lock(Side::PendingUnlock, &it.request.section, entity)),
            );
        }
        MessageBody::EntityOperation(it) => facts.extend(Fact::of_call(&it.event)),
        MessageBody::EntityReplied(it) => {
            facts.push(Fact::new(Side::PendingCall, (&it.instance, &it.execution), "", ""))
        }
        MessageBody::SendEvent(_)
        | MessageBody::TerminateInstance(_)
        | MessageBody::PurgeInstance(_)
        | MessageBody::ForgetChild(_)
        | MessageBody::ForwardEvents(_)
        | MessageBody::StartDetached(_) => {}
    }
}
