//! What a hub does without an operator after quorum loss and after data loss.

use std::fmt;

use crate::catalog::{AdminOp, Refusal, Reply, State};
use crate::rows::Loaded;

/// A hub's recovery policy. By default it waits for an operator at both steps.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecoveryPolicy {
    /// Seconds without quorum after which the cluster recovers partitions, accepting data loss. `None`: never.
    #[prost(uint32, optional, tag = "1")]
    pub quorum_loss_wait: Option<u32>,
    /// Decides whether to keep the recovered data.
    #[prost(message, optional, tag = "2")]
    pub handler: Option<DataLossHandler>,
}

impl RecoveryPolicy {
    /// The operation that sets this policy. An automatic recovery needs no approval, so enabling it does.
    pub(in crate::catalog) fn operation(&self) -> AdminOp {
        if self.quorum_loss_wait.is_some() {
            AdminOp::EnableAutomaticRecovery
        } else {
            AdminOp::SetDataLossHandler
        }
    }

    /// The operation that replaces `before` with this policy.
    pub fn operation_after(&self, before: Option<&Self>) -> AdminOp {
        let keeps_handler = self.handler.as_ref() == before.and_then(|it| it.handler.as_ref());
        if keeps_handler && self.quorum_loss_wait.is_none() {
            AdminOp::DisableAutomaticRecovery
        } else {
            self.operation()
        }
    }
}

/// An orchestration in another hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DataLossHandler {
    /// The name of that hub.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// The orchestration's name.
    #[prost(string, tag = "2")]
    pub orchestration: String,
}

/// Replaces a hub's recovery policy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetRecoveryPolicy {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// The whole new policy.
    #[prost(message, required, tag = "2")]
    pub policy: RecoveryPolicy,
}

/// This text is hashed into the audit chain and never changes.
impl fmt::Display for RecoveryPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.quorum_loss_wait {
            Some(seconds) => write!(f, "wait {seconds}s")?,
            None => f.write_str("wait infinite")?,
        }
        self.handler.iter().try_for_each(|it| write!(f, ", handler {}/{}", it.hub, it.orchestration))
    }
}

impl State<'_> {
    pub(in crate::catalog) fn set_recovery_policy(&mut self, command: &SetRecoveryPolicy) -> Loaded<Reply> {
        let Some(mut row) = self.row(&command.hub)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.is_some() {
            return Ok(Reply::Refused(Refusal::Deleted));
        }
        let policy = Some(command.policy.clone()).filter(|it| *it != RecoveryPolicy::default()).map(Box::new);
        if row.recovery == policy {
            return Ok(Reply::Unchanged(row.view()));
        }
        row.recovery = policy;
        self.store(&row)?;
        Ok(Reply::Done(row.view()))
    }
}
