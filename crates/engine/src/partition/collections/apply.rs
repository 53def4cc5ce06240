//! Applies a transaction.

use super::rows::{collection_key, entry_key, position_key};
use super::{ACTIVE_PROCESS, Collection, Item, Kind, Operation, Transact, Verb, Version};
use crate::mutants;
use crate::partition::effect::{Refusal, Reply};
use crate::partition::singletons;
use crate::partition::state::State;
use crate::rows::Loaded;

/// Must be the entry's first change, because a conflict undoes all of them.
pub(crate) fn transact(state: &mut State, command: &Transact) -> Loaded<Reply> {
    if let Some(fence) = command.fence {
        let active = singletons::singleton(state.tx.before(), ACTIVE_PROCESS, state.at)?;
        if active.is_none_or(|it| it.number != fence) && !mutants::active(mutants::STALE_PROCESS_COMMITS) {
            return Ok(Reply::Refused(Refusal::Fenced));
        }
    }
    preload(state, &command.operations)?;
    for (ordinal, operation) in (0..).zip(&command.operations) {
        if !execute(state, operation, ordinal)? {
            if !mutants::active(mutants::CONFLICT_KEEPS_EARLIER_WRITES) {
                state.tx.undo();
            }
            return Ok(Reply::Refused(Refusal::Conflict));
        }
    }
    Ok(if state.tx.rows_changed() == 0 { Reply::Unchanged } else { Reply::Done })
}

/// Requests the rows in two rounds, instead of restarting the transaction for each missing one.
fn preload(state: &State, operations: &[Operation]) -> Loaded<()> {
    state.tx.want(operations.iter().map(|it| collection_key(it.kind(), &it.collection)))?;
    let mut dequeued = std::collections::BTreeMap::<&str, u64>::new();
    let mut keys = Vec::new();
    for operation in operations {
        let name = operation.collection.as_str();
        if operation.kind() == Kind::Dictionary {
            keys.push(entry_key(name, &operation.key));
        } else if operation.verb() != Verb::Put {
            let queue: Collection = state.tx.get(&collection_key(Kind::Queue, name))?.unwrap_or_default();
            let taken = dequeued.entry(name).or_default();
            keys.push(position_key(name, queue.head + *taken));
            *taken += u64::from(operation.verb() == Verb::Remove);
        }
    }
    state.tx.want(keys)
}

/// Returns false on a conflict.
fn execute(state: &mut State, operation: &Operation, ordinal: u64) -> Loaded<bool> {
    let (kind, verb, name) = (operation.kind(), operation.verb(), operation.collection.as_str());
    let summary_key = collection_key(kind, name);
    let mut summary: Collection = state.tx.get(&summary_key)?.unwrap_or_default();
    let is_enqueue = (kind, verb) == (Kind::Queue, Verb::Put);
    let is_dequeue = (kind, verb) == (Kind::Queue, Verb::Remove);
    let key = match kind {
        Kind::Dictionary => entry_key(name, &operation.key),
        Kind::Queue if is_enqueue => position_key(name, summary.head + summary.count),
        Kind::Queue => position_key(name, summary.head),
    };
    let old: Option<Item> = if is_enqueue { None } else { state.tx.get(&key)? };
    let is_checked = verb == Verb::Check || (is_dequeue && !mutants::active(mutants::QUEUE_HEAD_UNCHECKED));
    if is_checked && old.as_ref().map(|it| it.version) != operation.version {
        return Ok(false);
    }
    if verb == Verb::Check || (verb == Verb::Remove && old.is_none()) {
        return Ok(true);
    }
    summary.name.clone_from(&operation.collection);
    summary.version = Version { lineage: state.meta.lineage, index: state.id.index, ordinal };
    summary.modified = state.at.into();
    if let Some(old) = old {
        summary.count -= 1;
        summary.bytes -= old.value.len() as u64;
        summary.head += u64::from(is_dequeue);
        state.tx.remove(key.clone())?;
    }
    if verb == Verb::Put {
        summary.count += 1;
        summary.bytes += operation.value.len() as u64;
        let (version, modified) = (summary.version, summary.modified);
        state.tx.insert(key, &Item { key: String::new(), value: operation.value.clone(), version, modified });
    }
    if summary.count == 0 {
        state.tx.remove(summary_key)?;
    } else {
        state.tx.put(summary_key, &summary)?;
    }
    Ok(true)
}
