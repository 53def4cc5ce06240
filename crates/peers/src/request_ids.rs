//! Assigns request ids to client commands, so that a new leader can deduplicate retries.
//!
//! Published clients do not retry, so this node retries for them after a leader failure (`route`). A
//! single-node deployment assigns no ids, because it has no other leader.

use std::sync::atomic::{AtomicU64, Ordering};

use engine::id::NodeId;
use engine::partition::command::{Command, RequestId};
use platform::entropy::Entropy;

/// This process's request id generator.
#[derive(Debug, Default)]
pub struct RequestIds {
    /// Unique per process, because the counter restarts with each. `None` disables ids.
    source: Option<String>,
    last: AtomicU64,
}

impl RequestIds {
    pub(super) fn new(node: NodeId, entropy: &dyn Entropy) -> Self {
        let source = Some(format!("{node}.{:x}", entropy.next_u64()));
        Self { source, last: AtomicU64::new(0) }
    }

    /// Assigns an id to a client command that has none. Returns whether the command is safe to retry.
    pub(super) fn number(&self, command: &mut Command) -> bool {
        // These are deduplicated by execution, token, content or lease epoch.
        let is_known = matches!(
            command,
            Command::StartOrchestration(_)
                | Command::CompleteOrchestrationTurn(_)
                | Command::CompleteActivity(_)
                | Command::CompleteEntityBatch(_)
                | Command::StorePayload(_)
                | Command::RaiseEpoch(_)
        );
        let Some(request) = command.request_mut().filter(|_| !is_known) else { return is_known };
        if request.is_none() {
            *request = self.next();
        }
        request.is_some()
    }

    /// A fresh id, unless ids are disabled.
    pub fn next(&self) -> Option<RequestId> {
        let source = self.source.clone()?;
        Some(RequestId { source, counter: self.last.fetch_add(1, Ordering::Relaxed) + 1 })
    }
}

/// Marks a command as a retry. Only a start needs this, because its instance may have been purged since.
pub(super) fn is_sent_again(command: &mut Command) {
    if let Command::StartOrchestration(start) = command {
        start.request.get_or_insert_with(|| RequestId::of_start(&start.execution));
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::command::{FireTimers, RaiseEvent, StartOrchestration};
    use platform::fault::SimEntropy;

    use super::*;

    fn event() -> Command {
        Command::RaiseEvent(RaiseEvent::default())
    }

    fn id(command: &mut Command) -> Option<RequestId> {
        command.request_mut().and_then(|request| request.clone())
    }

    #[test]
    fn each_call_gets_a_unique_id_and_keeps_it() {
        let entropy = SimEntropy::new(1);
        let (first, second) = (RequestIds::new(NodeId(3), &entropy), RequestIds::new(NodeId(3), &entropy));
        let mut ids = Vec::new();
        for numbering in [&first, &first, &second] {
            let mut command = event();
            assert!(numbering.number(&mut command));
            let given = id(&mut command);
            assert!(numbering.number(&mut command));
            assert_eq!(id(&mut command), given);
            assert!(!ids.contains(&given), "{given:?} is given twice");
            ids.push(given);
        }
    }

    #[test]
    fn a_single_node_deployment_assigns_no_ids() {
        let mut command = event();
        assert!(!RequestIds::default().number(&mut command));
        assert_eq!(id(&mut command), None);
    }

    #[test]
    fn a_leaders_internal_commands_are_not_retried() {
        let numbering = RequestIds::new(NodeId(1), &SimEntropy::new(1));
        assert!(!numbering.number(&mut Command::FireTimers(FireTimers {})));
    }

    #[test]
    fn a_start_needs_an_id_only_when_it_is_retried() {
        let numbering = RequestIds::new(NodeId(1), &SimEntropy::new(1));
        let start = StartOrchestration { execution: "e".repeat(32), ..StartOrchestration::default() };
        let mut command = Command::StartOrchestration(start);
        assert!(numbering.number(&mut command));
        assert_eq!(id(&mut command), None);
        is_sent_again(&mut command);
        assert_eq!(id(&mut command), Some(RequestId::of_start(&"e".repeat(32))));
    }
}
