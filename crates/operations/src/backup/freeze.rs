//! `hub freeze` and `hub thaw`. Both are safe to repeat if they reached only some partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::link::frozen_by;
use engine::catalog::backup::{Origin, RestoreJob};
use engine::catalog::recovery::{RecoveryJob, RecoveryStage};
use engine::catalog::{AdminOp, HubView};
use engine::partition::maintenance::{
    FROZEN_DELETING, FROZEN_MANUALLY, FROZEN_RESTORED, FROZEN_SUPERSEDED, Operation, forked_archive,
};
use futures_util::future::BoxFuture;
use node::Hub;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::activation::{Voters, count_under_replicated};
use super::history::{Blocker, Ownership, SourceCheck, fork_error};
use super::manage::{self, HubBackup};
use super::{BackupService, require_cluster_version};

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
    /// The source that this hub takes over. The operator must attest that its cluster is dead.
    pub supersedes: Option<Origin>,
    /// Why that cluster may be running. The operator must override this explicitly.
    pub blocker: Option<Blocker>,
    /// What could not be checked about that cluster.
    pub warnings: Vec<String>,
}

impl BackupService {
    /// Stops all writes and work of a hub until it is thawed.
    pub fn freeze<'a>(&'a self, name: &'a str, by: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            require_cluster_version(&self.node).await?;
            let (_, hub) = self.node.current_hub(name).await?;
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::FreezeHub, name, "")).await?;
            Ok(hub.maintain_all(&Operation::Freeze(FROZEN_MANUALLY.to_owned())).await?)
        })
    }

    /// Checks whether a hub can be thawed. Changes nothing.
    pub fn plan_thaw<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Thaw, OperationError>> {
        Box::pin(async move {
            require_cluster_version(&self.node).await?;
            let recoveries = self.node.catalog().recoveries().await?;
            let (view, hub) = self.node.current_hub(name).await?;
            let statuses = hub.maintenance_of_all().await?;
            if let Some(error) = statuses.iter().find_map(|it| fork_error(name, &it.state)) {
                return Err(error);
            }
            let reasons: BTreeSet<String> = statuses.into_iter().flat_map(|it| it.state.freezes).collect();
            // After the freezes, so that none is newer than this list. `thaw` notices a replacement that has ended.
            let jobs = self.node.catalog().backups().await?.restores;
            if reasons.contains(FROZEN_SUPERSEDED) {
                return Err(OperationError::Coded(&codes::HUB_SUPERSEDED, self.locate_owner(&view).await));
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
            let is_restored = reasons.contains(FROZEN_RESTORED);
            let under_replicated = if is_restored {
                count_under_replicated(&self.node, &view, Voters::Minimum).await?
            } else {
                0
            };
            let supersedes = view.origin.clone().filter(|origin| origin.supersedes && is_restored);
            let SourceCheck { blocker, warnings } = match &supersedes {
                Some(origin) => self.check_takeover(&view, origin).await?,
                None => SourceCheck::default(),
            };
            Ok(Thaw { view, reasons, under_replicated, supersedes, blocker, warnings })
        })
    }

    /// Executes a plan that the operator has confirmed. With `force`, a takeover does not need to write to the store.
    pub fn thaw<'a>(
        &'a self,
        plan: &'a Thaw,
        force: bool,
        by: &'a str,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let name = &plan.view.name;
            let (view, hub) = self.node.current_hub(name).await?;
            if view.id != plan.view.id {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {name:?} was replaced meanwhile; repeat the command"
                )));
            }
            let attested = if plan.supersedes.is_some() { "; source cluster attested dead" } else { "" };
            let forced = if force { "; forced" } else { "" };
            let reasons = Vec::from_iter(plan.reasons.iter().cloned()).join(",");
            let detail =
                format!("{reasons}; {} partitions under-replicated{attested}{forced}", plan.under_replicated);
            self.node.catalog().record_audit_event(by, audit_event(AdminOp::ThawHub, name, &detail)).await?;
            if let Some(origin) = &plan.supersedes {
                match Box::pin(self.take_over(&view, &hub, origin, plan.blocker.as_ref())).await {
                    // The ownership watcher writes the record once the store accepts it.
                    Err(OperationError::Archive(why)) if force => {
                        tracing::warn!(code = codes::SOURCE_MAY_RUN.id, hub = name, %why, "a takeover may not be recorded yet");
                        hub.maintain_all(&Operation::Configure(view.backup.clone())).await?;
                    }
                    outcome => outcome?,
                }
                if Box::pin(self.stores.settle_takeover(&view, HISTORY_WAIT)).await? {
                    return Err(OperationError::Coded(
                        &codes::HUB_SUPERSEDED,
                        self.locate_owner(&view).await,
                    ));
                }
            } else {
                Box::pin(self.confirm_owner(&view, plan.reasons.contains(FROZEN_RESTORED))).await?;
                // Before the first write, or no replay could find it. The coordinator retries the descriptor.
                if view.backup.is_enabled() && plan.reasons.contains(FROZEN_RESTORED) {
                    drop(tokio::time::timeout(HISTORY_WAIT, Box::pin(self.stores.publish_hub(name))).await);
                    hub.maintain_all(&Operation::Configure(view.backup.clone())).await?;
                }
            }
            for reason in &plan.reasons {
                hub.maintain_all(&Operation::Thaw(reason.clone())).await?;
            }
            Ok(())
        })
    }

    /// The next step if the hub of a finished recovery is still frozen, which the recovery cannot change.
    pub fn remaining_freeze<'a>(&'a self, job: &'a RecoveryJob) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let name = &job.name;
            if job.stage() != RecoveryStage::Done {
                return None;
            }
            let HubBackup { view, freezes, .. } = manage::status(&self.node, name).await.ok()?;
            let next = if view.id.0 != job.hub {
                return None;
            } else if freezes.contains(FROZEN_SUPERSEDED) {
                self.locate_owner(&view).await
            } else if freezes.iter().any(|it| forked_archive(it).is_some()) {
                format!("see `outlast backup status {name}`")
            } else if freezes.contains(FROZEN_MANUALLY) || freezes.contains(FROZEN_RESTORED) {
                format!("run `outlast hub thaw {name}`")
            } else {
                return None;
            };
            Some(format!("the task hub is still frozen: {next}"))
        })
    }

    /// Fails if a history that can be read in time names a later owner.
    async fn confirm_owner(&self, view: &HubView, is_restored: bool) -> Result<(), OperationError> {
        let jobs = self.node.catalog().backups().await?.restores;
        // A hub that replaces none may continue a history outside its own location.
        let job = jobs
            .iter()
            .find(|it| is_restored && it.id == view.id.0 && it.replaces == 0 && !it.origin.rehearsal);
        let mut urls =
            BTreeSet::from([view.backup.url.as_str(), job.map_or("", |it| it.origin.url.as_str())]);
        urls.remove("");
        for url in urls {
            let check = self.stores.check_ownership(view, url);
            if let Ok(Ok(Ownership::Superseded)) = tokio::time::timeout(HISTORY_WAIT, check).await {
                return Err(OperationError::Superseded(view.name.clone()));
            }
        }
        Ok(())
    }

    /// Fences the source and starts the hub's backup.
    async fn take_over(
        &self,
        view: &HubView,
        hub: &Hub,
        origin: &Origin,
        blocker: Option<&Blocker>,
    ) -> Result<(), OperationError> {
        let (forced, configure) =
            (blocker.and_then(|it| it.head.as_deref()), Operation::Configure(view.backup.clone()));
        if let Some(Blocker { why, head: None, .. }) = blocker {
            return Err(archive::Error::Unavailable(why.clone()).into());
        }
        match self.stores.record_ownership(view, origin.taken_url(), forced).await? {
            Ownership::Recorded => {}
            Ownership::Superseded => return Err(OperationError::Superseded(view.name.clone())),
            Ownership::Undecided => {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {:?} was changed meanwhile; repeat the command",
                    view.name
                )));
            }
        }
        // Before the first write, so that the hub never runs without its backup.
        if view.backup.is_enabled() {
            self.stores.describe(view).await?;
            // The source may be a copy of this cluster with a longer audit log.
            let (now, catalog, bucket) =
                (self.now(), self.node.catalog(), self.stores.bucket(&view.backup.url)?);
            let since = (catalog.audit_events(0, 1).await?.last.number, now);
            bucket.set_catalogs_aside(&catalog.backups().await?.cluster, since, &view.backup.archive).await?;
        }
        hub.maintain_all(&configure).await?;
        self.stores.publish_catalog(Some(&view.backup.url)).await
    }
}

/// The freeze of a restore may be cleared unless that restore is running. A recovered catalog may not know it at all.
fn may_clear(reason: &str, jobs: &[RestoreJob]) -> bool {
    let has_ended = |id| !jobs.iter().any(|job| job.id == id && job.is_running());
    [FROZEN_MANUALLY, FROZEN_RESTORED, FROZEN_DELETING].contains(&reason)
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
            ["manual", "restored", "restore-2", "restore-5", "restore-6", "restore-7", "superseded"];
        assert_eq!(
            reasons.map(|reason| may_clear(reason, &jobs)),
            [true, true, true, true, false, true, false]
        );
    }
}
