//! Refuses to replace a task hub that has changed since the preview of its restore, and would lose more than that shows.
//!
//! A busy hub always changes, so a plan that needs no further approval may start unchecked for a short time.

use std::time::Duration;

use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use crate::backup::manage;

/// How long after its preview a plan starts without a check.
const GRACE: Duration = Duration::from_secs(60);

/// The state of a hub just before the preview of its replacement.
#[derive(Debug, Clone)]
pub(super) struct Baseline {
    /// For each partition; `None` if it did not respond.
    last_commands: Vec<Option<u64>>,
    /// Monotonic time from which the hub is compared.
    checked_from: Duration,
}

impl Baseline {
    pub(super) async fn take(node: &Node, hub: &str) -> Result<Self, OperationError> {
        Ok(Self { last_commands: last_commands(node, hub).await?, checked_from: Duration::ZERO })
    }

    pub(super) fn begin_grace(&mut self, node: &Node) {
        self.checked_from = node.clock().monotonic() + GRACE;
    }

    pub(super) async fn check(&self, node: &Node, hub: &str) -> Result<(), OperationError> {
        if node.clock().monotonic() < self.checked_from
            || last_commands(node, hub).await? == self.last_commands
        {
            return Ok(());
        }
        let why = format!("task hub {hub:?} has changed since the preview of this restore");
        Err(OperationError::Coded(&codes::RESTORE_PLAN_OUTDATED, why))
    }
}

async fn last_commands(node: &Node, hub: &str) -> Result<Vec<Option<u64>>, OperationError> {
    let partitions = manage::status(node, hub).await?.partitions;
    Ok(partitions.into_iter().map(|status| Some(status?.last_command)).collect())
}
