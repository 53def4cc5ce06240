//! Entity queries: the next batch, one entity, a call's result, a page of entities, and lock holders.

use bytes::Bytes;

use crate::id::{EntityId, Epoch};
use crate::limits;
use crate::partition::callers::Request;
use crate::partition::command::{OperationResult, RequestId, Section};
use crate::partition::state::entities::locks::LockRequestRow;
use crate::partition::state::entities::{Entity, EntityRow};
use crate::partition::state::history::events_in_full;
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::payloads::put_in_place;
use crate::partition::state::queue::ScanControl;
use crate::partition::state::requests::RequestRow;
use crate::partition::state::values::ValueRow;
use crate::payload::whole_bytes;
use crate::rows::{Cached, Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

/// An entity's operations to hand to a worker.
#[derive(Debug, Clone, PartialEq)]
pub struct Batch {
    /// The entity id.
    pub entity: EntityId,
    /// The entity's incarnation.
    pub execution: String,
    /// The batch's number in this incarnation, from 1.
    pub turn: u64,
    /// JSON text; absent if the entity has no state.
    pub state: Option<String>,
    /// Encoded events, `EntityOperationSignaled` or `EntityOperationCalled`, in order.
    pub operations: Vec<Bytes>,
    /// The last log index that it reflects, filled in by the leader. 0 confines its result to the leader's term.
    pub built_at: u64,
}

/// An entity's current state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntityView {
    /// The entity id.
    pub entity: EntityId,
    /// When it last changed.
    pub modified: Timestamp,
    /// The number of items in its mailbox.
    pub backlog: u32,
    /// The lock holder, if any.
    pub lock: Option<LockView>,
    /// Bytes of its state; `None`: it has none.
    pub state_bytes: Option<u32>,
    /// JSON text; set only if requested.
    pub state: Option<String>,
    /// Why no worker can run it.
    pub stuck: Option<String>,
    /// Its signals to itself are discarded.
    pub is_stopped: bool,
    /// The last signals and calls that had a credential, newest first.
    pub requests: Vec<Request>,
}

/// A lock that is held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockView {
    /// The holder.
    pub section: Section,
    /// When it was acquired.
    pub since: Timestamp,
}

/// Selects entities. Empty or absent fields match everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EntitiesFilter {
    /// Id prefix.
    pub prefix: String,
    /// Inclusive lower bound of the modification time.
    pub modified_from: Option<Timestamp>,
    /// Exclusive upper bound of the modification time.
    pub modified_to: Option<Timestamp>,
    /// The category to list.
    pub kind: EntitiesKind,
}

/// A category of entities to list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EntitiesKind {
    /// Entities that have state.
    #[default]
    WithState,
    /// Includes entities that have only a lock or queued items.
    All,
    /// Entities that no worker can run, with or without state.
    Stuck,
}

/// A page of entities.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntitiesPage {
    /// In id order. May be short, or even empty, although more follow.
    pub entities: Vec<EntityView>,
    /// The cursor of the next page, if there is one.
    pub next: Option<EntityId>,
}

/// A locked entity and its waiters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockedEntity {
    /// The entity id.
    pub entity: EntityId,
    /// The current lock.
    pub holder: LockView,
    /// Up to [`WAITERS_MAX`] of the waiting critical sections.
    pub waiters: Vec<LockView>,
}

/// Maximum waiters listed per entity.
pub const WAITERS_MAX: usize = 64;

/// The batch that is ready for dispatch, if any. `epoch` must be the partition's own.
pub fn batch(rows: &WorkingSet, id: &EntityId, epoch: Epoch) -> Result<Option<Batch>, Needs> {
    let tx = Transaction::new(rows);
    let meta: Cached<MetaRow> = tx.kept(&keys::meta())?.unwrap_or_default();
    let ours = epoch.lineage.0 == meta.lineage && epoch.lease.0 == meta.lease;
    let Some(entity) = load(&tx, id)?.filter(|entity| ours && entity.has_batch()) else { return Ok(None) };
    let mut operations: Vec<Bytes> = Vec::new();
    let mut bytes = 0;
    entity.scan_operations(&tx, |event| {
        bytes = whole_bytes(&event).saturating_add(bytes);
        let full = operations.len() >= limits::BATCH_OPERATIONS_MAX || bytes > limits::BATCH_BYTES_MAX;
        if full && !operations.is_empty() {
            return ScanControl::Enough;
        }
        operations.push(event);
        ScanControl::Further
    })?;
    let operations = events_in_full(&tx, operations)?;
    let state = state(&tx, &entity)?;
    let Entity { id, row } = entity;
    Ok(Some(Batch { entity: id, execution: row.execution, turn: row.turn, state, operations, built_at: 0 }))
}

fn load(tx: &Transaction, id: &EntityId) -> Loaded<Option<Entity>> {
    Ok(tx.get::<EntityRow>(&keys::entity(id))?.map(|row| Entity { id: id.clone(), row }))
}

fn state(tx: &Transaction, entity: &Entity) -> Loaded<Option<String>> {
    if entity.row.state_bytes.is_none() {
        return Ok(None);
    }
    let mut text = tx.get::<ValueRow>(&keys::entity_state(entity.row.number))?.and_then(|row| row.text);
    text.as_mut().map_or(Ok(()), |text| put_in_place(tx, text))?;
    Ok(text)
}

/// Looks up an entity, including its state if `with_state` is set.
pub fn entity(rows: &WorkingSet, id: &EntityId, with_state: bool) -> Result<Option<EntityView>, Needs> {
    let tx = Transaction::new(rows);
    let Some(entity) = load(&tx, id)? else { return Ok(None) };
    let state = if with_state { state(&tx, &entity)? } else { None };
    let is_stopped = tx.bytes(&keys::stopped(id.as_str()))?.is_some();
    Ok(Some(EntityView { state, is_stopped, ..bare(entity) }))
}

/// The result of a client's call. `None` until the operation has run, and once its request has expired.
pub fn call_result(rows: &WorkingSet, request: &RequestId) -> Result<Option<OperationResult>, Needs> {
    let tx = Transaction::new(rows);
    let Some(mut result) = tx.get::<RequestRow>(&keys::request(request))?.and_then(|row| row.result) else {
        return Ok(None);
    };
    result.output.as_mut().map_or(Ok(()), |text| put_in_place(&tx, text))?;
    Ok(Some(*result))
}

fn bare(entity: Entity) -> EntityView {
    let backlog = entity.backlog();
    let Entity { id, row } = entity;
    let lock = row.lock.map(|lock| LockView { section: lock.section, since: lock.since.into() });
    EntityView {
        entity: id,
        modified: row.modified.map(Timestamp::from).unwrap_or_default(),
        backlog,
        lock,
        state_bytes: row.state_bytes,
        state: None,
        stuck: row.stuck,
        is_stopped: false,
        requests: row.requests,
    }
}

impl EntitiesFilter {
    fn accepts(&self, view: &EntityView) -> bool {
        let of_kind = match self.kind {
            EntitiesKind::WithState => view.state_bytes.is_some(),
            EntitiesKind::All => true,
            EntitiesKind::Stuck => view.stuck.is_some(),
        };
        of_kind
            && self.modified_from.is_none_or(|from| view.modified >= from)
            && self.modified_to.is_none_or(|to| view.modified < to)
    }
}

fn entity_of(key: &Key) -> Option<EntityId> {
    let text = key.as_bytes().get(1..).and_then(|id| std::str::from_utf8(id).ok())?;
    Some(EntityId::trusted(text))
}

/// Entities after `after`, in order of their ids. Looks at a bounded number of rows, so a page may be
/// short although more follow.
pub fn entities(
    rows: &WorkingSet,
    filter: &EntitiesFilter,
    after: Option<&EntityId>,
    limit: usize,
) -> Result<EntitiesPage, Needs> {
    let tx = Transaction::new(rows);
    let all = Range::all(KeyBuilder::table(keys::ENTITY).text(&filter.prefix), limits::CASCADE_ROWS_MAX);
    let from =
        after.map_or_else(|| all.from.clone(), |after| keys::entity(after).next().max(all.from.clone()));
    let page = tx.range(&Range { from, ..all })?;
    let mut entities = Vec::new();
    let mut last = None;
    for (key, bytes) in &page {
        if entities.len() >= limit {
            return page_of(&tx, entities, last);
        }
        let Some(id) = entity_of(key) else { continue };
        let view = bare(Entity { id, row: decode(bytes) });
        last = Some(view.entity.clone());
        if filter.accepts(&view) {
            entities.push(view);
        }
    }
    let next = last.filter(|_| page.len() >= limits::CASCADE_ROWS_MAX);
    page_of(&tx, entities, next)
}

fn page_of(tx: &Transaction, mut entities: Vec<EntityView>, next: Option<EntityId>) -> Loaded<EntitiesPage> {
    tx.want(entities.iter().map(|it| keys::stopped(it.entity.as_str())))?;
    for view in &mut entities {
        view.is_stopped = tx.bytes(&keys::stopped(view.entity.as_str()))?.is_some();
    }
    Ok(EntitiesPage { entities, next })
}

/// Locked entities after `after`, in id order, with their waiters.
pub fn locks(rows: &WorkingSet, after: Option<&EntityId>, limit: usize) -> Result<Vec<LockedEntity>, Needs> {
    let tx = Transaction::new(rows);
    let all = Range::all(KeyBuilder::table(keys::LOCKED), limit);
    let from = after.map_or_else(|| all.from.clone(), |after| keys::locked(after).next());
    let page = tx.range(&Range { from, ..all })?;
    let ids: Vec<EntityId> = page.iter().filter_map(|(key, _)| entity_of(key)).collect();
    tx.want(ids.iter().map(keys::entity))?;
    // Request all missing rows at once, because each miss restarts the query and stalls the
    // partition.
    let (mut found, mut missing) = (Vec::new(), Needs::default());
    for id in ids {
        let Some(entity) = load(&tx, &id)? else { continue };
        match (waiters(&tx, &entity), bare(entity).lock) {
            (Ok(waiters), Some(holder)) => found.push(LockedEntity { entity: id, holder, waiters }),
            (Ok(_), None) => {}
            (Err(needs), _) => missing.and(needs),
        }
    }
    if missing.is_empty() { Ok(found) } else { Err(missing) }
}

fn waiters(tx: &Transaction, entity: &Entity) -> Loaded<Vec<LockView>> {
    // Each request is in the mailbox too (`LocksAreFound`).
    if entity.backlog() == 0 {
        return Ok(Vec::new());
    }
    let requests = tx.range(&Range::all(keys::of(keys::LOCK_REQUEST, entity.row.number), WAITERS_MAX))?;
    let waiter = |(_, bytes): &(Key, Bytes)| {
        let row: LockRequestRow = decode(bytes);
        LockView { section: row.section, since: row.since.into() }
    };
    Ok(requests.iter().map(waiter).collect())
}
