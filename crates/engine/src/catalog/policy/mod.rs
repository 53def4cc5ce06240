//! The policy of each command: cluster version, change lock, two-person approval and audit event.
//!
//! [`Command::policy`] maps a command to a row of `table`, and `guard` enforces that row.

mod guard;
mod table;

pub use table::{AdminOp, Guard, Rules, Scratch};

use super::audit::TEXT_BYTES_MAX;
use super::backup::{BACKUP_SINCE, ENCRYPTION_SINCE, LinkStep, REGISTER_SINCE, TAKEOVER_SINCE};
use super::credentials::MONITOR_SINCE;
use super::drills::{DRILLS_SINCE, DrillStep};
use super::hub_limits::FAIRNESS_SINCE;
use super::services::{ChangeService, RESOURCES_SINCE, SERVICES_SINCE};
use super::upgrade::{EVIDENCE_SINCE, NEEDS_WORK_SINCE};
use super::{
    AFTER_BACKUP_SINCE, Command, CreateCredential, CreateHub, FENCES_SINCE, FOLLOW_WORKERS_SINCE,
    HUB_SETTINGS_SINCE, HubLimits, KEEPS_SITES_SINCE, LIMITS_SINCE, Lock, NodeState, REQUESTS_SINCE,
    RecordAuditEvent, Role, UNDELETE_DRAINED_SINCE, is_node_name,
};
use crate::partition::command::{CANCELLATION_SINCE, HOLDING_SINCE};
use crate::partition::erasure::ERASURE_SINCE;
use crate::partition::transfer::TRANSFER_SINCE;
use crate::recovery::RECOVERY_SINCE;

/// First cluster version that checks the lock before approval, audits every refusal by a guard, and stores which drill owns a
/// hub.
pub const POLICY_SINCE: u32 = 6;

/// Operation, target and detail of an audit event. The texts are hashed into the audit chain and never change.
pub type AuditText = (AdminOp, String, String);

/// What must hold for a command to be executed, and how it is recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Determines the guards. If the current state matters, this is the strictest candidate.
    pub operation: AdminOp,
    /// First cluster version that knows the command and all fields that it uses.
    pub since: u32,
    /// `None` if the command cannot be wrapped in [`Command::Audited`].
    pub audit: Option<RecordAuditEvent>,
}

impl Policy {
    fn of(operation: AdminOp, on: &(impl ToString + ?Sized), detail: &str) -> Self {
        (operation, on.to_string(), detail.to_owned()).into()
    }

    fn unaudited(operation: AdminOp) -> Self {
        Self { operation, since: operation.rules().since, audit: None }
    }

    fn bookkeeping(since: u32) -> Self {
        Self { since, ..Self::unaudited(AdminOp::Bookkeeping) }
    }

    fn job_step(text: Option<AuditText>, since: u32) -> Self {
        text.map_or(Self::bookkeeping(since), Self::from)
    }

    fn needs(self, cluster_version: u32, is_used: bool) -> Self {
        Self { since: if is_used { self.since.max(cluster_version) } else { self.since }, ..self }
    }

    fn of_event(event: &RecordAuditEvent) -> Self {
        let RecordAuditEvent { verb, on, detail, refused } = event;
        let known = AdminOp::OUTSIDE_CATALOG.iter().find(|it| it.rules().verb == verb && !refused);
        let fits = is_node_name(verb) && on.len() <= TEXT_BYTES_MAX && detail.len() <= TEXT_BYTES_MAX;
        let policy = Self::unaudited(known.copied().unwrap_or(AdminOp::Bookkeeping));
        Self { audit: fits.then(|| event.clone()), ..policy }.needs(POLICY_SINCE, *refused)
    }
}

impl From<AuditText> for Policy {
    fn from((operation, on, detail): AuditText) -> Self {
        let verb = operation.rules().verb.to_owned();
        let audit = Some(RecordAuditEvent { verb, on, detail, refused: false });
        Self { audit, ..Self::unaudited(operation) }
    }
}

impl Command {
    /// The command's policy. There is no default, so a new command does not compile without one.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub fn policy(&self) -> Policy {
        use AdminOp as Op;
        match self {
            Self::CreateHub(it) => Policy::of(Op::CreateHub, &it.name, "")
                .needs(2, it.policy.is_some())
                .needs(3, it.placement.is_some())
                .needs(HUB_SETTINGS_SINCE, has_settings(it))
                .needs(LIMITS_SINCE, it.limits.is_some())
                .needs(HOLDING_SINCE, it.limits.as_ref().is_some_and(|it| it.holds))
                .needs(AFTER_BACKUP_SINCE, it.limits.iter().any(|it| it.after_backup().next().is_some()))
                .needs(RECOVERY_SINCE, it.volatile || it.recovery.is_some())
                .needs(FOLLOW_WORKERS_SINCE, !it.app.is_empty())
                .needs(FOLLOW_WORKERS_SINCE, it.policy.iter().any(|it| it.follow_workers.is_some())),
            Self::DeleteHub(it) => Policy::of(Op::DeleteHub, &it.name, ""),
            Self::UndeleteHub(it) => Policy::of(Op::UndeleteHub, &it.name, "")
                .needs(UNDELETE_DRAINED_SINCE, !it.drained.is_empty()),
            Self::RemoveHub(it) => Policy::of(Op::RemoveHub, &it.name, ""),
            Self::SetPlacementPolicy(it) => Policy::of(Op::SetPlacement, &it.name, &it.policy.to_string()),
            Self::SetReplication(it) => Policy::of(Op::SetReplication, &it.name, &it.to_string()),
            Self::SetLimits(it) => Policy::from(it.audit_text())
                .needs(HOLDING_SINCE, it.holds.is_some())
                .needs(FAIRNESS_SINCE, it.fair_by_tag.is_some() || it.priority_by_tag.is_some())
                .needs(CANCELLATION_SINCE, it.activity.iter().any(|it| it.heartbeat_timeout_ms.is_some()))
                .needs(AFTER_BACKUP_SINCE, it.activity.iter().any(|it| it.after_backup.is_some())),
            Self::SetRetention(it) => it.audit_text().into(),
            Self::SetSubscription(it) => it.audit_text().into(),

            Self::RegisterNode(it) if it.replaces != 0 => {
                Policy::of(Op::RejoinNode, &it.name, &format!("replaces node {}", it.replaces))
            }
            Self::RegisterNode(it) => Policy::of(Op::RegisterNode, &it.name, "").needs(2, it.witness),
            Self::SetNodeState(it) => {
                let operation =
                    if it.state() == NodeState::Draining { Op::DrainNode } else { Op::ResumeNode };
                Policy::of(operation, &it.node, "").needs(3, it.version.is_some())
            }
            Self::SetNodeCapacity(it) => {
                let mut detail = listed(it.capacity.as_slice());
                detail.extend((it.reserve > 0).then(|| format!(" reserve {}", it.reserve)));
                Policy::of(Op::SetCapacity, &it.node, &detail).needs(SERVICES_SINCE, it.reserve > 0)
            }
            Self::RemoveNode(it) => Policy::of(Op::RemoveNode, &it.node, ""),
            Self::PlaceReplicas(it) => {
                Policy::of(Op::PlaceReplicas, &format!("{}/{}", it.hub, it.partition), &listed(&it.nodes))
            }

            Self::MoveLease(it) => {
                let to = it.app.as_ref().map_or_else(|| it.to.clone(), |app| format!("{}/{app}", it.to));
                Policy::of(Op::MoveLease, &it.hub, &to).needs(FOLLOW_WORKERS_SINCE, it.reason != 0)
            }
            Self::GrantLease(it) => Policy::of(Op::GrantLease, &it.hub, &it.to),
            Self::SetLeasePolicy(it) => Policy::of(Op::SetLeasePolicy, &it.hub, "")
                .needs(2, it.policy.needs_cluster_version_2())
                .needs(KEEPS_SITES_SINCE, it.keeps_sites)
                .needs(FOLLOW_WORKERS_SINCE, it.policy.follow_workers.is_some()),
            Self::NoteOwner(it) => {
                Policy::of(Op::NoteOwner, &it.hub, if it.is_gone { "gone" } else { "back" })
            }
            Self::NoteReturn(it) if it.is_approved => Policy::of(Op::ApproveFailback, &it.hub, ""),
            Self::NoteReturn(it) => Policy::of(Op::ProposeFailback, &it.hub, ""),

            Self::CreateCredential(it) => Policy::of(Op::CreateCredential, &it.name, &granted(it))
                .needs(SERVICES_SINCE, it.roles().any(|role| role == Role::Deployer))
                .needs(MONITOR_SINCE, it.roles().any(|role| role == Role::Monitor)),
            Self::RemoveCredential(it) => Policy::of(Op::RevokeCredential, &it.name, ""),
            Self::SetClusterSettings(it) => {
                let operation = if it.needs_approval { Op::SetClusterSettings } else { Op::DisableApproval };
                let detail =
                    format!("locked {} second person {}", it.lock() == Lock::Locked, it.needs_approval);
                Policy::of(operation, "cluster", &detail)
            }
            Self::BreakLock(it) if (1..=TEXT_BYTES_MAX).contains(&it.reason.len()) => {
                Policy::of(Op::BreakLock, "cluster", &it.reason)
            }
            Self::BreakLock(_) => Policy::unaudited(Op::BreakLock),
            Self::Approve(it) => Policy::of(Op::Approve, &it.number, ""),
            Self::Reject(it) => Policy::of(Op::Reject, &it.number, ""),
            Self::RecordAuditEvent(it) => Policy::of_event(it),

            Self::SetBackup(it) => it.audit_text().into(),
            Self::BeginRestore(it) => Policy::from(it.audit_text())
                .needs(HUB_SETTINGS_SINCE, has_settings(&it.hub))
                .needs(TRANSFER_SINCE, it.hub.key_partitions > 0)
                .needs(TAKEOVER_SINCE, it.origin.rehearsal || it.origin.takeover.is_some())
                .needs(AFTER_BACKUP_SINCE, it.hub.limits.iter().any(|it| it.after_backup().next().is_some())),
            Self::BranchArchive(it) => {
                Policy::bookkeeping(TAKEOVER_SINCE).needs(REGISTER_SINCE, !it.cut.is_empty())
            }
            Self::SetSuperseded(_) => Policy::bookkeeping(TAKEOVER_SINCE),
            Self::TakeOver(_) => Policy::bookkeeping(REGISTER_SINCE),
            Self::ImportAuditEvents(_) => Policy::bookkeeping(super::audit::AUDIT_IMPORT_SINCE),
            Self::EncryptBackups(_) => Policy::bookkeeping(ENCRYPTION_SINCE),
            Self::UpdateRestore(it) => Policy::job_step(it.audit_text(), it.since()),
            Self::ChangeTransfer(it) => Policy::job_step(it.audit_text(), TRANSFER_SINCE),
            Self::ChangeErasure(it) => Policy::job_step(it.audit_text(), ERASURE_SINCE),
            Self::ChangeLink(it) => {
                Policy::job_step(it.audit_text(), BACKUP_SINCE).needs(it.since(), true).needs(
                    HUB_SETTINGS_SINCE,
                    matches!(&it.step, Some(LinkStep::Promote(it)) if has_settings(&it.hub)),
                )
            }
            Self::SetRecoveryPolicy(it) => Policy::of(it.policy.operation(), &it.hub, &it.policy.to_string()),
            Self::BeginRecovery(it) => Policy::of(Op::BeginRecovery, &it.name, &format!("plan {}", it.plan)),
            Self::UpdateRecovery(it) => Policy::job_step(it.audit_text(), it.since()),
            Self::ChangeService(it) => {
                Policy::from(it.audit_text()).needs(RESOURCES_SINCE, it.uses_resources())
            }
            Self::BeginUpgrade(it) => Policy::from(it.audit_text())
                .needs(RESOURCES_SINCE, it.change.as_ref().is_some_and(ChangeService::uses_resources))
                .needs(EVIDENCE_SINCE, it.upgrade.group != 0 || it.upgrade.baseline.workers.is_some())
                .needs(NEEDS_WORK_SINCE, it.upgrade.progress.needs_work),
            Self::UpdateUpgrade(it) => Policy::of(Op::UpdateUpgrade, &it.id, &it.summary)
                .needs(EVIDENCE_SINCE, !it.progress.unjudged.is_empty())
                .needs(NEEDS_WORK_SINCE, it.progress.needs_work),
            Self::ChangeDrills(it) => {
                Policy::job_step(it.step.as_ref().and_then(DrillStep::audit_text), DRILLS_SINCE)
            }

            Self::ReportHealth(_) | Self::WithdrawReport(_) => Policy::unaudited(Op::ReportHealth),
            Self::RecordUnknownWrites(_) => Policy::bookkeeping(2),
            Self::NoteWorker(_) => Policy::bookkeeping(FOLLOW_WORKERS_SINCE),
            Self::AssignService(_) => Policy::bookkeeping(SERVICES_SINCE),
            Self::RaiseFences(_) | Self::NoteSeedSet(_) => Policy::bookkeeping(FENCES_SINCE),
            // Proposed only while all nodes support them, but before the cluster version says so.
            Self::RaiseClusterVersion(_) | Self::RaiseUnlessHeld(_) => Policy::bookkeeping(1),

            // The commands inside are guarded and audited one by one.
            Self::Audited(it) => Policy::bookkeeping(it.command.as_ref().map_or(1, |it| it.policy().since))
                .needs(REQUESTS_SINCE, it.request.is_some()),
            Self::ApplyPlan(it) => {
                let steps = it.steps.iter().flat_map(|step| &step.command).map(|it| it.policy().since);
                Policy::bookkeeping(steps.fold(2, u32::max)).needs(REQUESTS_SINCE, it.request.is_some())
            }
        }
    }
}

fn has_settings(hub: &CreateHub) -> bool {
    hub.limits.as_ref().is_some_and(HubLimits::has_settings)
}

fn listed(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn granted(command: &CreateCredential) -> String {
    let hubs = if command.hubs.is_empty() { "*".to_owned() } else { listed(&command.hubs) };
    let app = if command.app.is_empty() { String::new() } else { format!(" app {}", command.app) };
    format!("roles {} hubs {hubs}{app}", listed(&command.roles))
}
