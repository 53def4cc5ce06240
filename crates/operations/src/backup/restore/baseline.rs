//! Refuses to replace a task hub that has changed since the preview of its restore, and would lose more than that shows.

use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use crate::backup::status;

/// The state of a hub just before the preview of its replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Baseline {
    /// For each partition; `None` if it did not respond.
    last_commands: Vec<Option<u64>>,
}

impl Baseline {
    pub(super) async fn take(node: &Node, hub: &str) -> Result<Self, OperationError> {
        let partitions = status(node, hub).await?.partitions;
        Ok(Self { last_commands: partitions.into_iter().map(|status| Some(status?.last_command)).collect() })
    }

    pub(super) async fn check(&self, node: &Node, hub: &str) -> Result<(), OperationError> {
        if Self::take(node, hub).await? == *self {
            return Ok(());
        }
        let why = format!("task hub {hub:?} has changed since the preview of this restore");
        Err(OperationError::Coded(&codes::RESTORE_PLAN_OUTDATED, why))
    }
}
