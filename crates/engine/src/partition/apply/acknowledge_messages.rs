//! Applies a peer partition's durable acknowledgement of outbox messages up to a sequence number.

use crate::id::PartitionId;
use crate::limits;
use crate::partition::command::{AcknowledgeMessages, Command};
use crate::partition::effect::Effect;
use crate::partition::state::State;
use crate::recovery::RECOVERY_SINCE;
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &AcknowledgeMessages) -> Loaded<()> {
    let to = PartitionId(command.from);
    let mut cursor = state.outbox_cursor(to)?;
    let is_known = cursor.acknowledged > 0 || (cursor.lineage > 0 && state.cluster_version >= RECOVERY_SINCE);
    let is_other_lineage = is_known && cursor.lineage != command.from_lineage;
    let upto = command.upto.min(cursor.last);
    if is_other_lineage || upto <= cursor.acknowledged {
        return Ok(());
    }
    cursor.lineage = command.from_lineage;
    let page = u64::try_from(limits::CASCADE_ROWS_MAX).unwrap_or(u64::MAX);
    let now = upto.min(cursor.acknowledged.saturating_add(page));
    state.acknowledge(to, cursor, now)?;
    if now < upto {
        state.effect(Effect::follow_up(Command::AcknowledgeMessages(command.clone())));
    }
    Ok(())
}
