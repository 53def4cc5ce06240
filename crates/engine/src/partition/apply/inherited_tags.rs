//! A sub-orchestration inherits its parent's tags, as in the Durable Task Framework.

use std::collections::BTreeMap;

use crate::event::{Action, ActionKind};
use crate::limits;
use crate::partition::state::State;
use crate::partition::state::instances::Instance;

/// The first cluster version in which tags are inherited.
const INHERITED_SINCE: u32 = 7;
/// Tells the Durable Task Framework that the parent does not wait for this one child.
const FIRE_AND_FORGET: &str = "FireAndForget";

fn inherited<'a>(
    state: &State,
    parent: &'a Instance,
) -> impl Iterator<Item = (&'a String, &'a String)> + use<'a> {
    let inherits = state.cluster_version >= INHERITED_SINCE;
    parent.row.tags.iter().filter(move |(key, _)| inherits && *key != FIRE_AND_FORGET)
}

/// A child's tags. Its own override those of the parent.
pub(super) fn of_child(
    state: &State,
    parent: &Instance,
    own: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut tags = own.clone();
    for (key, value) in inherited(state, parent) {
        tags.entry(key.clone()).or_insert_with(|| value.clone());
    }
    tags
}

/// Describes the limit that the children of these actions would exceed by inheriting, if any.
pub(super) fn excess(state: &State, parent: &Instance, actions: &[Action]) -> Option<String> {
    inherited(state, parent).next()?;
    let mut bytes = 0;
    for action in actions {
        let Some(ActionKind::CreateSubOrchestration(child)) = &action.kind else { continue };
        let mut count = child.tags.len();
        for (key, value) in inherited(state, parent).filter(|(key, _)| !child.tags.contains_key(*key)) {
            count += 1;
            bytes += key.len() + value.len();
        }
        if count > limits::TAGS_MAX {
            let (name, limit) = (&child.name, limits::TAGS_MAX);
            return Some(format!(
                "the sub-orchestration {name} has {count} tags with its parent's, more than {limit}"
            ));
        }
        if bytes > limits::INHERITED_TAG_BYTES_MAX {
            let limit = limits::INHERITED_TAG_BYTES_MAX;
            return Some(format!("the turn's sub-orchestrations inherit more than {limit} bytes of tags"));
        }
    }
    None
}
