//! Enforces a command's policy: the change lock, then two-person approval, then the command and its audit event.

use super::{AdminOp, Guard, POLICY_SINCE, Policy, Rules, Scratch};
use crate::catalog::rows::{NodeRow, node_key};
use crate::catalog::{Approval, Audited, Command, Lock, RecordAuditEvent, Refusal, Reply, State};
use crate::rows::Loaded;

/// The cluster version from which the audit event of an operation on a node holds the node's name.
const NODE_NAMES_SINCE: u32 = 7;

/// The reply to an approval or a rejection. Its audit event names the request.
fn decided(request: Result<Approval, Refusal>, event: &mut RecordAuditEvent) -> Reply {
    request.map_or_else(Reply::Refused, |it| {
        event.detail = format!("{} {} by {}", it.verb, it.on, it.by);
        Reply::Noted
    })
}

impl State<'_> {
    /// Executes a command unless the lock forbids it.
    pub(in crate::catalog) fn execute(&mut self, command: &Command) -> Loaded<Reply> {
        self.execute_under(&self.policy_of(command)?, command)
    }

    fn execute_under(&mut self, policy: &Policy, command: &Command) -> Loaded<Reply> {
        if !self.is_guarded(policy, |rules| rules.lock)? {
            return self.change(command);
        }
        if self.is_locked() {
            return Ok(Reply::Refused(Refusal::Locked));
        }
        let reply = self.change(command)?;
        // Plans that were computed before this change are out of date.
        if !matches!(reply, Reply::Refused(_) | Reply::Unchanged(_)) && self.has_cluster_version(2) {
            self.meta.cluster_settings.get_or_insert_default().version += 1;
        }
        Ok(reply)
    }

    /// Executes a caller's command if the guards allow it, and audits the outcome.
    pub(in crate::catalog) fn audited(&mut self, audited: &Audited) -> Loaded<Reply> {
        let (Some(command), Some(mut event)) = (&audited.command, audited.event()) else {
            return Ok(Reply::Refused(Refusal::Invalid));
        };
        let (nodes, policy) = (self.meta.nodes, self.policy_of(command)?);
        let node_name = self.name_of_node(&policy, &event)?;
        let reply = if let Some(refusal) = self.check_guards(&audited.by, &policy, &event)? {
            if refusal == Refusal::Locked && !event.refused {
                event.detail.push_str(if event.detail.is_empty() { "" } else { "; " });
                event.detail.push_str("the cluster is locked");
            }
            Reply::Refused(refusal)
        } else if let Command::Approve(approve) = command {
            decided(self.approve(&audited.by, approve.number)?, &mut event)
        } else if let Command::Reject(reject) = command {
            decided(self.reject(reject.number)?, &mut event)
        } else {
            self.execute_under(&policy, command)?
        };
        // Approvals name their target, and that name may soon stand for other data.
        let frees_name = [AdminOp::RemoveHub, AdminOp::ReplaceHub, AdminOp::PurgeService];
        if self.has_cluster_version(POLICY_SINCE)
            && self.cluster_settings().needs_approval
            && frees_name.contains(&policy.operation)
            && !matches!(reply, Reply::Refused(_))
        {
            self.forget_approvals(|row| row.on == event.on)?;
        }
        if let Some(name) = node_name {
            event.detail.push_str(if event.detail.is_empty() { "node " } else { "; node " });
            event.detail.push_str(&name);
        }
        // A join token's holder may retry freely, so only the attempt that added the node is audited.
        if !matches!(command, Command::RegisterNode(_)) || self.meta.nodes != nodes {
            self.append_audit_event(&audited.by, event, &reply);
        }
        Ok(reply)
    }

    /// The name of the node that an event names by id. The catalog forgets it when the node is removed.
    fn name_of_node(&self, policy: &Policy, event: &RecordAuditEvent) -> Loaded<Option<String>> {
        let on_node = [AdminOp::DrainNode, AdminOp::ResumeNode, AdminOp::RemoveNode, AdminOp::SetCapacity];
        let is_recorded = on_node.contains(&policy.operation) && self.has_cluster_version(NODE_NAMES_SINCE);
        let Some(id) = event.on.parse().ok().filter(|_| is_recorded) else { return Ok(None) };
        Ok(self.tx.get::<NodeRow>(&node_key(id))?.map(|it| it.name))
    }

    fn check_guards(
        &mut self,
        by: &str,
        policy: &Policy,
        event: &RecordAuditEvent,
    ) -> Loaded<Option<Refusal>> {
        let mut settings = self.cluster_settings();
        if self.has_cluster_version(POLICY_SINCE) {
            // First, so that a command that cannot run neither requests an approval nor uses one up.
            if event.refused || (self.is_locked() && self.is_guarded(policy, |rules| rules.lock)?) {
                return Ok(Some(Refusal::Locked));
            }
            let takes_name =
                [AdminOp::CreateHub, AdminOp::RestoreHub, AdminOp::CreateLink].contains(&policy.operation);
            if takes_name
                && self.drill_reserving(&event.on)?.is_some_and(|it| it.by != by || !it.is_running())
            {
                return Ok(Some(Refusal::Exists));
            }
            // A plan that changes the approval rule is judged by the old one, whatever the order of its steps.
            settings = self.before_plan.unwrap_or(settings);
        }
        let must_wait = settings.needs_approval
            && self.is_guarded(policy, |rules| rules.approval)?
            && !self.take_approval(by, event)?;
        Ok(must_wait.then_some(Refusal::NeedsApproval))
    }

    /// [`Command::policy`], relaxed where the current state shows that the change is harmless.
    fn policy_of(&self, command: &Command) -> Loaded<Policy> {
        let mut policy = command.policy();
        if let Command::SetBackup(change) = command {
            policy.operation = self.backup_operation(change)?;
        } else if let Command::SetRetention(change) = command {
            policy.operation = self.retention_operation(change)?;
        } else if let Command::SetRecoveryPolicy(change) = command {
            let before = self.row(&change.hub)?.and_then(|it| it.recovery);
            policy.operation = change.policy.operation_after(before.as_deref());
        }
        Ok(policy)
    }

    fn is_locked(&self) -> bool {
        self.cluster_settings().lock() == Lock::Locked && self.before_plan.is_none()
    }

    fn is_guarded(&self, policy: &Policy, guard: fn(Rules) -> Guard) -> Loaded<bool> {
        let rules = policy.operation.rules();
        if !guard(rules).applies(self.cluster_settings().cluster_version()) {
            return Ok(false);
        }
        match &policy.audit {
            Some(event) if policy.operation == AdminOp::SetLeasePolicy => Ok(!self.is_scratch_id(&event.on)?),
            Some(event) if rules.scratch == Scratch::Exempt => Ok(!self.is_scratch(&event.on)?),
            Some(_) | None => Ok(true),
        }
    }
}
