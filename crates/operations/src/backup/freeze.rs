//! `hub freeze` and `hub thaw`. Both are safe to repeat if they reached only some partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::link::frozen_by;
use archive::objects::Claim;
use engine::catalog::backup::{Origin, RestoreJob};
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{AdminOp, HubView};
use engine::partition::maintenance::{FROZEN_MANUALLY, FROZEN_RESTORED, FROZEN_SUPERSEDED, Operation};
use futures_util::future::BoxFuture;
use node::catalog::access::audit_event;
use node::catalog::layout::VotersOf;
use procedures::OperationError;

use super::{BackupService, require_edition};

/// How long a leader has to report its voters.
const VOTERS_WAIT: Duration = Duration::from_secs(3);

/// What a thaw would do, and what the operator must confirm first.
#[derive(Debug)]
pub struct Thaw {
    /// The hub.
    pub view: HubView,
    /// The freeze reasons that it clears.
    pub reasons: BTreeSet<String>,
    /// Partitions of a restored hub that have fewer voters than `replicas_min`. The caller waits, or accepts that.
    pub under_replicated: usize,
    /// The source that this hub takes over. The operator must attest that its cluster is dead.
    pub supersedes: Option<Origin>,
}

impl BackupService {
    /// Stops all writes and work of a hub until it is thawed.
    pub fn freeze<'a>(&'a self, name: &'a str, by: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            require_edition(&self.node).await?;
            let (_, hub) = self.node.current_hub(name).await?;
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::FreezeHub, name, "")).await?;
            Ok(hub.maintain_all(&Operation::Freeze(FROZEN_MANUALLY.to_owned())).await?)
        })
    }

    /// Checks whether a hub can be thawed. Changes nothing.
    pub fn plan_thaw<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Thaw, OperationError>> {
        Box::pin(async move {
            require_edition(&self.node).await?;
            // Jobs first: if one has ended by now, the name no longer leads to the hub that it replaced.
            let jobs = self.node.catalog().backups().await?.restores;
            let recoveries = self.node.catalog().recoveries().await?;
            let (view, hub) = self.node.current_hub(name).await?;
            let reasons: BTreeSet<String> =
                hub.maintenance_of_all().await?.into_iter().flat_map(|it| it.state.freezes).collect();
            if reasons.contains(FROZEN_SUPERSEDED) {
                return Err(OperationError::Superseded(name.to_owned()));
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
                let next = RecoveryJob::frozen_by(reason)
                    .map(|id| format!("`outlast recovery show {id}` gives the next step"));
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} is frozen by {reason}, which is still running; {}",
                    next.as_deref().unwrap_or("wait for it or cancel it")
                )));
            }
            let (is_restored, mut under_replicated) = (reasons.contains(FROZEN_RESTORED), 0);
            if is_restored && self.node.is_one_of_several() {
                let layout =
                    self.node.layout_with_voters(&VotersOf::Hub(name.to_owned()), VOTERS_WAIT).await?;
                let voters = |partition| layout.voters.get(&(view.id, partition)).map_or(0, Vec::len);
                under_replicated =
                    hub.partition_ids().filter(|it| voters(*it) < view.replicas_min as usize).count();
            }
            let supersedes = view.origin.clone().filter(|origin| origin.supersedes && is_restored);
            Ok(Thaw { view, reasons, under_replicated, supersedes })
        })
    }

    /// Executes a plan that the operator has confirmed.
    pub fn thaw<'a>(&'a self, plan: &'a Thaw, by: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let name = &plan.view.name;
            let (view, hub) = self.node.current_hub(name).await?;
            if view.id != plan.view.id {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} was replaced meanwhile; repeat the command"
                )));
            }
            let attested = if plan.supersedes.is_some() { "; source cluster attested dead" } else { "" };
            let reasons = Vec::from_iter(plan.reasons.iter().cloned()).join(",");
            let detail =
                format!("{reasons}; {} partitions under-replicated{attested}", plan.under_replicated);
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::ThawHub, name, &detail)).await?;
            if let Some(origin) = &plan.supersedes {
                let claim = Claim { by: blake3::hash(&view.key).to_string(), at: self.now().into() };
                let (archive, _) = self.stores.bucket(&origin.url)?.open(&origin.archive).await?;
                if archive.supersede(&claim).await?.by != claim.by {
                    return Err(OperationError::Superseded(name.clone()));
                }
                // Before the first write, so that the hub never runs without its backup.
                if view.backup.is_enabled() {
                    self.stores.describe(&view).await?;
                }
                hub.maintain_all(&Operation::Configure(view.backup.clone())).await?;
                self.stores.publish_catalog(Some(&view.backup.url)).await?;
            }
            for reason in &plan.reasons {
                hub.maintain_all(&Operation::Thaw(reason.clone())).await?;
            }
            Ok(())
        })
    }
}

/// The freeze of a restore may be cleared once that restore has ended, also if its receipt is gone.
fn may_clear(reason: &str, jobs: &[RestoreJob]) -> bool {
    let has_ended =
        |id| jobs.iter().find(|job| job.id >= id).is_some_and(|job| job.id > id || !job.is_running());
    [FROZEN_MANUALLY, FROZEN_RESTORED].contains(&reason)
        || RestoreJob::frozen_by(reason).is_some_and(has_ended)
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::RestoreStage::{Done, Staging};

    use super::*;

    #[test]
    fn a_thaw_never_clears_the_freeze_of_a_running_or_unseen_restore() {
        let jobs = [(5, Done), (6, Staging)].map(|(id, it)| RestoreJob {
            id,
            stage: it.into(),
            ..RestoreJob::default()
        });
        let reasons =
            ["manual", "restored", "restore-2", "restore-5", "restore-6", "restore-7", "superseded"];
        assert_eq!(
            reasons.map(|reason| may_clear(reason, &jobs)),
            [true, true, true, true, false, false, false]
        );
    }
}
