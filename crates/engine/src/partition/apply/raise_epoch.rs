//! Records a new leader term or app lease. The partition's log is the authority on its owner.
//!
//! A lower lineage or lease epoch is refused, so a delayed grant cannot undo a newer one. So is the
//! same lease epoch with a different owner.

use crate::mutants;
use crate::partition::command::RaiseEpoch;
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &RaiseEpoch) -> Loaded<Reply> {
    let meta = &mut state.meta;
    let (had, given) = ((meta.lineage, meta.lease), (command.lineage, command.lease));
    let falls = given < had && !mutants::active(mutants::LEASE_EPOCH_FALLS);
    // A partition's first lease may have begun before its owner was known.
    let is_owned = meta.lease > 1 || !meta.owner.is_empty() || !meta.app.is_empty();
    let is_another_app = command.app != meta.app && !mutants::active(mutants::LEASE_OF_TWO_APPS);
    let has_other_owner = given == had && is_owned && (command.owner != meta.owner || is_another_app);
    if falls || (has_other_owner && !mutants::active(mutants::LEASE_OF_TWO_OWNERS)) {
        return Ok(Reply::Refused(Refusal::EpochOver));
    }
    let moved = meta.partitions != 0
        && (meta.partition, meta.partitions) != (command.partition, command.partitions)
        && command.partitions != 0;
    if moved {
        return Ok(Reply::Refused(Refusal::EpochOver));
    }
    let new_lineage = meta.lineage != command.lineage;
    meta.lineage = command.lineage;
    meta.lease = command.lease;
    meta.owner.clone_from(&command.owner);
    meta.app.clone_from(&command.app);
    if meta.partitions == 0 {
        meta.partition = command.partition;
        meta.partitions = command.partitions;
    }
    if new_lineage {
        state.follow_own_lineage()?;
    }
    Ok(Reply::Done)
}
