//! Numbers the calls of this node's clients, so that a leader knows one again that another has had.
//!
//! Published clients do not try again, so this node does it for them when a leader dies. Not here: trying
//! again (`route`), and what is remembered (`engine`). A node alone gives no numbers: there is
//! no other leader to ask.

use std::sync::atomic::{AtomicU64, Ordering};

use engine::id::NodeId;
use engine::partition::command::{Command, RequestId};
use platform::entropy::Entropy;

/// See the file's header.
#[derive(Debug, Default)]
pub struct RequestIds {
    /// Of this process alone, since the next one counts anew. `None`: there are no numbers.
    source: Option<String>,
    last: AtomicU64,
}

impl RequestIds {
    pub(super) fn new(node: NodeId, entropy: &dyn Entropy) -> Self {
        let source = Some(format!("{node}.{:x}", entropy.next_u64()));
        Self { source, last: AtomicU64::new(0) }
    }

    /// Numbers a client's command that has no id yet. Whether it will be known again if it is sent again.
    pub(super) fn number(&self, command: &mut Command) -> bool {
        // By its execution; by its token; by its content; by the lease that is raised already.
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

    /// A number that was not given before, where there are any.
    pub(crate) fn next(&self) -> Option<RequestId> {
        let source = self.source.clone()?;
        Some(RequestId { source, counter: self.last.fetch_add(1, Ordering::Relaxed) + 1 })
    }
}

/// A command is sent again. Only a start has to say so: its instance may be gone by now.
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
    fn each_call_has_a_number_of_its_own_and_keeps_it() {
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
    fn a_node_alone_numbers_nothing() {
        let mut command = event();
        assert!(!RequestIds::default().number(&mut command));
        assert_eq!(id(&mut command), None);
    }

    #[test]
    fn what_a_leader_says_to_itself_is_not_sent_again() {
        let numbering = RequestIds::new(NodeId(1), &SimEntropy::new(1));
        assert!(!numbering.number(&mut Command::FireTimers(FireTimers {})));
    }

    #[test]
    fn a_start_needs_a_number_only_when_it_is_sent_again() {
        let numbering = RequestIds::new(NodeId(1), &SimEntropy::new(1));
        let start = StartOrchestration { execution: "e".repeat(32), ..StartOrchestration::default() };
        let mut command = Command::StartOrchestration(start);
        assert!(numbering.number(&mut command));
        assert_eq!(id(&mut command), None);
        is_sent_again(&mut command);
        assert_eq!(id(&mut command), Some(RequestId::of_start(&"e".repeat(32))));
    }
}
