//! Reads an entity as a record, and installs such a record.

use prost::Message as _;

use super::install::{Refused, Step};
use super::instance::read_event;
use super::parts::{Emit, Parts};
use super::source::{Rows, parse};
use super::{EntityRecord, Queued, Stop};
use crate::id::EntityId;
use crate::partition::state::entities::locks::{Lock, LockedRow};
use crate::partition::state::entities::mailbox::{MailKind, caller_of};
use crate::partition::state::entities::{Entity, EntityRow};
use crate::partition::state::values::ValueRow;
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Range};

pub(super) fn read(rows: Rows<'_>, (id, row): (String, EntityRow), emit: Emit<'_>) -> Result<(), Stop> {
    // The pattern names every field, so that a new one cannot be forgotten.
    #[rustfmt::skip]
    let EntityRow {
        number, ahead_number, modified, waiting, ahead, lock, state_bytes, stuck, sifting, discarding, requests,
        execution: _, turn: _, answered: _, advancing: _,
    } = row;
    let stored = state_bytes.map(|_| parse::<ValueRow>(&rows.bytes(&keys::entity_state(number))?));
    let mut state = stored.transpose()?.and_then(|it| it.text);
    rows.expand(state.as_mut())?;
    let (locked_since, locked_by) = lock.map(|it| (it.since, it.section)).unzip();
    let (part, queue, failing_calls) = (0, Vec::new(), sifting);
    let first = EntityRecord {
        id,
        part,
        state,
        modified,
        locked_by,
        locked_since,
        queue,
        stuck,
        failing_calls,
        discarding,
        requests,
    };
    let mut parts = Parts::new(first, emit);
    for (queue, head, ahead) in [(ahead_number, ahead, true), (number, waiting, false)] {
        rows.queued((keys::MAILBOX, queue), head, |item| {
            let mut queued = Queued { ahead, ..Queued::default() };
            match MailKind::try_read(item).map_err(Stop)? {
                MailKind::Operation(event) => queued.operation = Some(read_event(rows, event)?),
                MailKind::Lock(request) => {
                    queued.cancelled = rows.0.get(&keys::lock_request(number, &request.section))?.is_none();
                    queued.lock = Some(request);
                }
            }
            parts.push(queued, |it| &mut it.queue)
        })?;
    }
    parts.finish()
}

/// Removes an entity of an earlier pass, without failing its calls.
pub(super) fn remove(state: &mut State, id: &str) -> Loaded<()> {
    let Some(Entity { id, row }) = state.entity_named(id)? else { return Ok(()) };
    state.tx.want([keys::entity_state(row.number), keys::locked(&id)])?;
    let chunks =
        [(row.number, row.waiting), (row.ahead_number, row.ahead)].into_iter().flat_map(|(queue, head)| {
            head.unwrap_or_default()
                .chunks()
                .map(move |chunk| keys::of(keys::MAILBOX, queue).small(chunk).key())
        });
    let mut owned = Vec::from_iter(chunks);
    if !owned.is_empty() {
        state.tx.want(owned.iter().cloned())?;
        let requests = state.tx.range(&Range::all(keys::of(keys::LOCK_REQUEST, row.number), usize::MAX))?;
        owned.extend(requests.into_iter().map(|(key, _)| key));
    }
    owned.extend([keys::entity_state(row.number), keys::locked(&id), keys::entity(&id)]);
    state.meta.stuck_entities = state.meta.stuck_entities.saturating_sub(row.stuck.is_some().into());
    owned.into_iter().try_for_each(|key| state.tx.remove(key))
}

pub(super) fn install(state: &mut State, record: &EntityRecord) -> Step {
    let Ok(id) = EntityId::parse(&record.id) else { return Ok(Err(Refused::Invalid)) };
    let mut entity = match (state.entity(&id)?, record.part) {
        (None, 0) => create(state, &id, record)?,
        (Some(entity), 1..) => entity,
        (Some(_), 0) => return Ok(Err(Refused::Exists)),
        (None, 1..) => return Ok(Err(Refused::Invalid)),
    };
    let requests = record.queue.iter().flat_map(|it| &it.lock);
    state.tx.want(requests.map(|it| keys::lock_request(entity.row.number, &it.section)))?;
    for queued in &record.queue {
        if let Some(event) = &queued.operation {
            // Otherwise the client's retry would queue it again.
            if let Some(request) = caller_of(event).and_then(|it| it.client_request())
                && state.tx.bytes(&keys::request(&request))?.is_none()
            {
                state.await_result(&request, None)?;
            }
            let mail = MailKind::Operation(event.encode_to_vec().into());
            if queued.ahead {
                state.push_ahead(&mut entity, &mail)?
            } else {
                state.push_waiting(&mut entity, &mail)?
            }
        } else if let Some(request) = queued.lock.clone() {
            // A grant sends a message, which a later pass could not take back. It waits for the thaw.
            entity.row.advancing |= entity.row.lock.is_none();
            if queued.cancelled {
                state.push_waiting(&mut entity, &MailKind::Lock(request))?;
            } else {
                state.push_lock_request(&mut entity, request)?;
            }
        }
    }
    if entity.is_over() {
        return Ok(Ok(()));
    }
    state.meta.stuck_entities += u64::from(record.part == 0 && record.stuck.is_some());
    state.tx.put(keys::entity(&id), &entity.row).map(Ok)
}

fn create(state: &mut State, id: &EntityId, record: &EntityRecord) -> Loaded<Entity> {
    let mut entity = state.entity_or_new(id)?;
    if let Some(text) = &record.state {
        entity.row.state_bytes = Some(crate::payload::text_bytes(text));
        let row = ValueRow { text: Some(text.clone()), ..ValueRow::default() };
        state.tx.insert(keys::entity_state(entity.row.number), &row);
    }
    entity.row.modified = record.modified.or(entity.row.modified);
    entity.row.stuck.clone_from(&record.stuck);
    entity.row.sifting = record.failing_calls && record.stuck.is_some();
    entity.row.discarding = record.discarding;
    entity.row.requests.clone_from(&record.requests);
    if let Some(section) = record.locked_by.clone() {
        let since = record.locked_since.unwrap_or(state.at.into());
        state.tx.put(keys::locked(id), &LockedRow { since })?;
        entity.row.lock = Some(Lock { section, since, term: state.id.term });
    }
    Ok(entity)
}
