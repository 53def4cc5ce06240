//! `hub freeze` and `hub thaw`. Both are safe to repeat if they reached only some partitions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::link::frozen_by;
use engine::catalog::backup::{Backups, RestoreJob, Transfer, TransferStage};
use engine::catalog::recovery::{RecoveryJob, RecoveryStage};
use engine::catalog::{AdminOp, HubView};
use engine::partition::maintenance::{
    FROZEN_DELETING, FROZEN_IMPORTED, FROZEN_INCOMING, FROZEN_MANUALLY, FROZEN_RESTORED, FROZEN_SUPERSEDED,
    FROZEN_TAKING_OVER, Operation,
};
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::activation::{DescriptorUpload, Voters, count_under_replicated};
use super::history::{Blocker, Registers, Takeover, Takeovers, fork_error, needs_takeover};
use super::link::LinkRecords;
use super::publish::Publisher;
use super::status::{HubBackup, status};

/// Writes never wait for the store, so neither does a thaw that takes nothing over.
const HISTORY_WAIT: Duration = Duration::from_secs(3);

/// What a thaw would do, and what the operator must confirm first.
#[derive(Debug)]
pub struct Thaw {
    /// The hub.
    pub view: HubView,
    /// The freeze reasons that it clears.
    pub reasons: BTreeSet<String>,
    /// Partitions of a restored hub that have fewer voters than `replicas_min`. The caller waits, or accepts that.
    pub under_replicated: usize,
    /// Set if another hub owns the register. The operator must attest that its cluster is dead.
    pub takeover: Option<Takeover>,
}

/// Freezes and thaws hubs.
#[derive(Debug, Clone)]
pub struct Freezer {
    pub(super) node: Arc<Node>,
    pub(super) registers: Registers,
    pub(super) publisher: Publisher,
    pub(super) takeovers: Takeovers,
    pub(super) links: LinkRecords,
}

impl Freezer {
    /// Stops all writes and work of a hub until it is thawed.
    pub fn freeze<'a>(&'a self, name: &'a str, by: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let (_, hub) = self.node.hubs().current(name).await?;
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::FreezeHub, name, "")).await?;
            hub.maintain_all(&Operation::Freeze(FROZEN_MANUALLY.to_owned())).await?;
            // A resize that has paused the hub has already read its freezes.
            let jobs = self.node.catalog().backups().await?.transfers;
            let has_paused = |it: &&Transfer| it.paused.is_some() && it.stage() != TransferStage::Failed;
            if jobs.iter().filter(has_paused).any(|it| it.replaces == hub.id().0 && it.name == name) {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} is being resized; repeat the command"
                )));
            }
            Ok(())
        })
    }

    /// Records an undeletion in the hub's register, which thaws it. Returns a warning if the hub stays frozen.
    pub fn resume<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Option<(&'static Code, String)>> {
        Box::pin(async move {
            drop(tokio::time::timeout(HISTORY_WAIT, self.registers.check_register(name)).await);
            let (view, hub) = self.node.hubs().current(name).await.ok()?;
            let statuses = hub.maintenance_of_all().await.ok()?;
            let has = |reason: &str| statuses.iter().flat_map(|it| &it.state.freezes).any(|it| it == reason);
            if has(FROZEN_SUPERSEDED) {
                let why = format!("the hub is frozen: {}", self.registers.locate_owner(&view).await);
                return Some((&codes::HUB_SUPERSEDED, why));
            }
            let why = format!(
                "the hub is frozen until {} records the undeletion. If no other cluster has restored it, \
                 `outlast hub thaw {name}` runs it without that store",
                view.backup.url
            );
            (has(FROZEN_DELETING) && !has(FROZEN_RESTORED)).then_some((&codes::LINK_UNFENCED, why))
        })
    }

    /// Checks whether a hub can be thawed. It changes nothing that the regular check of the register would not.
    pub fn plan_thaw<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Thaw, OperationError>> {
        Box::pin(async move {
            let recoveries = self.node.catalog().recoveries().await?;
            drop(tokio::time::timeout(HISTORY_WAIT, self.registers.check_register(name)).await);
            let (view, hub) = self.node.hubs().current(name).await?;
            let statuses = hub.maintenance_of_all().await?;
            let mut contested = statuses.iter().filter(|it| it.state.is_contested());
            if let Some(error) = contested.find_map(|it| fork_error(name, &it.state)) {
                return Err(error);
            }
            let reasons: BTreeSet<String> = statuses.into_iter().flat_map(|it| it.state.freezes).collect();
            // After the freezes, so that none is newer than this list. `thaw` notices a replacement that has ended.
            let Backups { restores: jobs, transfers, .. } = self.node.catalog().backups().await?;
            let is_moving = |it: &Transfer| {
                it.is_running() && (it.id == view.id.0 || reasons.contains(&it.freeze_reason()))
            };
            if view.final_name() != view.name || transfers.iter().any(is_moving) {
                return Err(OperationError::Coded(
                    &codes::TRANSFER_REFUSED,
                    format!(
                        "task hub {name:?} is frozen by an import or a resize; wait for that, or repeat it if it was interrupted"
                    ),
                ));
            }
            if view.backup.link.is_some() && reasons.iter().any(|reason| frozen_by(reason).is_some()) {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} is frozen by a switchover or failover; see `outlast link status {name}`"
                )));
            }
            if let Some(reason) = reasons
                .iter()
                .filter(|reason| frozen_by(reason).is_none())
                .find(|reason| !may_clear(reason, &jobs) && !RecoveryJob::has_released(&recoveries, reason))
            {
                let next = engine::recovery::frozen_by(reason)
                    .map(|id| format!("`outlast recovery show {id}` gives the next step"));
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} is frozen by {reason}, which is still running; {}",
                    next.as_deref().unwrap_or("wait for it or cancel it")
                )));
            }
            Box::pin(self.links.check_not_stepping_down(&view)).await?;
            let is_restored = reasons.contains(FROZEN_RESTORED);
            let under_replicated = if is_restored {
                count_under_replicated(&self.node, &view, Voters::Minimum).await?
            } else {
                0
            };
            let takeover = Box::pin(self.takeovers.plan_thaw_takeover(&view, &reasons)).await?;
            Ok(Thaw { view, reasons, under_replicated, takeover })
        })
    }

    /// Executes a plan that the operator has confirmed. With `force`, a takeover does not need to write to the store.
    ///
    /// Returns a blocker if the takeover is recorded, and the hub has to wait for its previous owner.
    pub fn thaw<'a>(
        &'a self,
        plan: &'a Thaw,
        force: bool,
        by: &'a str,
    ) -> BoxFuture<'a, Result<Option<Blocker>, OperationError>> {
        Box::pin(async move {
            let name = &plan.view.name;
            let (view, hub) = self.node.hubs().current(name).await?;
            if view.id != plan.view.id {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} was replaced meanwhile; repeat the command"
                )));
            }
            let attested = if plan.takeover.is_some() { "; source cluster attested dead" } else { "" };
            let forced = if force { "; forced" } else { "" };
            let reasons = Vec::from_iter(plan.reasons.iter().cloned()).join(",");
            let detail =
                format!("{reasons}; {} partitions under-replicated{attested}{forced}", plan.under_replicated);
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::ThawHub, name, &detail)).await?;
            // A freeze by the register that is newer than the plan stays.
            let mut reasons = plan.reasons.clone();
            if let Some(takeover) = &plan.takeover {
                let blocker =
                    Box::pin(self.takeovers.take_over((name, &hub), (takeover, &reasons), force)).await?;
                if blocker.is_some() {
                    return Ok(blocker);
                }
                reasons.retain(|it| !needs_takeover(it));
                reasons.insert(FROZEN_TAKING_OVER.to_owned());
            } else if view.backup.is_enabled() && reasons.contains(FROZEN_RESTORED) {
                Box::pin(self.publisher.start_backup(&view, &hub, DescriptorUpload::Attempted)).await?;
            }
            for reason in reasons {
                hub.maintain_all(&Operation::Thaw(reason)).await?;
            }
            Ok(None)
        })
    }

    /// The next step if the hub of a finished recovery is still frozen, which the recovery cannot change.
    pub fn remaining_freeze<'a>(&'a self, job: &'a RecoveryJob) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let name = &job.name;
            if job.stage() != RecoveryStage::Done {
                return None;
            }
            let HubBackup { view, freezes, .. } = status(&self.node, name).await.ok()?;
            let next = if view.id.0 != job.hub {
                return None;
            } else if freezes.iter().any(|it| needs_takeover(it)) {
                format!(
                    "{}. If that owner is gone, run `outlast hub thaw {name}`",
                    self.registers.locate_owner(&view).await
                )
            } else if freezes.contains(FROZEN_MANUALLY) || freezes.contains(FROZEN_RESTORED) {
                format!("run `outlast hub thaw {name}`")
            } else {
                return None;
            };
            Some(format!("the task hub is still frozen: {next}"))
        })
    }
}

/// The freeze of a restore may be cleared unless that restore is running. A recovered catalog may not know it at all.
fn may_clear(reason: &str, jobs: &[RestoreJob]) -> bool {
    let has_ended = |id| !jobs.iter().any(|job| job.id == id && job.is_running());
    [FROZEN_MANUALLY, FROZEN_RESTORED, FROZEN_IMPORTED, FROZEN_INCOMING, FROZEN_DELETING, FROZEN_TAKING_OVER]
        .contains(&reason)
        || Transfer::frozen_by(reason).is_some()
        || needs_takeover(reason)
        || RestoreJob::frozen_by(reason).is_some_and(has_ended)
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::RestoreStage::{Done, Staging};

    use super::*;

    #[test]
    fn a_thaw_never_clears_the_freeze_of_a_running_restore() {
        let jobs = [(5, Done), (6, Staging)].map(|(id, it)| RestoreJob {
            id,
            stage: it.into(),
            ..RestoreJob::default()
        });
        let reasons =
            ["manual", "restored", "restore-2", "restore-5", "restore-6", "restore-7", "recovery-1"];
        assert_eq!(
            reasons.map(|reason| may_clear(reason, &jobs)),
            [true, true, true, true, false, true, false]
        );
    }
}
