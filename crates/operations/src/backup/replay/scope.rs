//! Limits a read of an archive to the partitions of some instances.

use std::collections::BTreeSet;

use engine::id::InstanceId;

use super::{Replay, instance_or_entity};

/// The instances and entities that a read concerns. Only their partitions are staged.
#[derive(Default)]
pub(super) enum Scope {
    #[default]
    All,
    Only(BTreeSet<InstanceId>),
}

impl Scope {
    pub(super) fn of(request: &Replay) -> Self {
        let ids: Option<BTreeSet<_>> =
            request.options.instances.iter().map(|it| instance_or_entity(it)).collect();
        ids.filter(|it| !it.is_empty()).map_or(Self::All, Self::Only)
    }

    pub(super) fn reads(&self, partition: u32, partitions: u32) -> bool {
        match self {
            Self::All => true,
            Self::Only(ids) => ids.iter().any(|it| it.partition(partitions).0 == partition),
        }
    }

    pub(super) fn includes(&self, id: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(ids) => instance_or_entity(id).is_some_and(|it| ids.contains(&it)),
        }
    }
}
