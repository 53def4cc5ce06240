//! Completes a hub's backup before a command ends its uploads: a deletion, or disabling or moving the backup.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{ErasureStage, RegisterRow};
use engine::catalog::{ApplyPlan, HubView, Reply};
use engine::partition::maintenance::{FROZEN_DELETING, Operation};
use futures_util::future::BoxFuture;
use runtime::observe::codes;
use tokio::time::timeout;

use crate::catalog::CatalogClient;
use crate::hub::last_upload::{Occasion, STATUS_WAIT};
use crate::hubs::Hubs;
use crate::hubs::admin::HubAdmin;
use crate::tasks::run_detached;
use crate::{Hub, HubError};

/// How long a command waits for the upload.
const COMMAND_WAIT: Duration = Duration::from_secs(30);

/// The same if it proceeds in any case.
const WAIVED_WAIT: Duration = Duration::from_secs(5);

/// How a command's last upload has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LastUpload {
    /// The command ends no uploads.
    Unnecessary,
    /// The store has every write that was acknowledged before the step began.
    Done,
    /// It has failed for this reason, and the operator accepts that.
    Waived(String),
}

impl LastUpload {
    /// What the backup may lack.
    pub fn warning(self) -> Option<String> {
        match self {
            Self::Waived(why) => Some(why),
            Self::Unnecessary | Self::Done => None,
        }
    }
}

/// Keeps a hub frozen from its last upload until its deletion has failed, or its store has recorded an undeletion.
///
/// Dropping it thaws the hub, which is safe only before the deletion is proposed. So [`LastUploads`] consumes it to
/// propose one.
#[derive(Debug, Default)]
#[must_use]
pub struct DeletionFreeze(Option<Arc<Hub>>);

impl Drop for DeletionFreeze {
    fn drop(&mut self) {
        if let (Some(hub), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(thaw(hub));
        }
    }
}

async fn thaw(hub: Arc<Hub>) {
    drop(timeout(STATUS_WAIT, hub.maintain_all(&Operation::Thaw(FROZEN_DELETING.to_owned()))).await);
}

/// Runs the last upload of a hub on behalf of a command.
#[derive(Debug)]
pub struct LastUploads {
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_admin: Arc<HubAdmin>,
    pub(crate) hubs: Arc<Hubs>,
}

impl LastUploads {
    /// Uploads the rest of a hub's log before its backup is moved or disabled.
    pub fn upload_before_change<'a>(
        &'a self,
        name: &'a str,
        allow_incomplete: bool,
    ) -> BoxFuture<'a, Result<LastUpload, HubError>> {
        Box::pin(async move {
            // The catalog refuses to delete a linked hub or to disable its backup, and its link carries out a move.
            let has_backup = |it: &HubView| {
                it.deleted.is_none() && it.drill == 0 && it.backup.is_enabled() && it.backup.link.is_none()
            };
            if !self.catalog.hubs().await?.iter().any(|it| it.name == name && has_backup(it)) {
                return Ok(LastUpload::Unnecessary);
            }
            let within = if allow_incomplete { WAIVED_WAIT } else { COMMAND_WAIT };
            let upload = async {
                let (view, hub) = self.hubs.current(name).await?;
                hub.upload_rest(&view, within, Occasion::Command).await?;
                Ok::<_, HubError>(LastUpload::Done)
            };
            match upload.await {
                Err(why) if allow_incomplete => {
                    tracing::warn!(code = codes::BACKUP_INCOMPLETE.id, %why, "a backup ends incomplete");
                    Ok(LastUpload::Waived(why.to_string()))
                }
                Err(why) => Err(why),
                // The waiver is for a store that is lost, and this one is not.
                Ok(done) => self.check_not_erasing(name).await.map(|()| done),
            }
        })
    }

    async fn check_not_erasing(&self, name: &str) -> Result<(), HubError> {
        let erasures = self.catalog.backups().await?.erasures;
        if erasures.iter().any(|it| it.ids.hub == name && it.stage() < ErasureStage::Cleaning) {
            return Err(HubError::Erasing(name.to_owned()));
        }
        Ok(())
    }

    /// Uploads the rest of a hub's log before its deletion. The hub is then frozen, and uploads what it has accepted
    /// meanwhile. The first pass keeps a store that is down from stopping the hub.
    pub fn upload_before_deletion<'a>(
        &'a self,
        name: &'a str,
        allow_incomplete: bool,
    ) -> BoxFuture<'a, Result<(LastUpload, DeletionFreeze), HubError>> {
        Box::pin(async move {
            let first = self.upload_before_change(name, allow_incomplete).await?;
            if first == LastUpload::Unnecessary {
                return Ok((first, DeletionFreeze::default()));
            }
            let (_, hub) = self.hubs.current(name).await?;
            let freeze = DeletionFreeze(Some(Arc::clone(&hub)));
            let operation = Operation::Freeze(FROZEN_DELETING.to_owned());
            if first != LastUpload::Done {
                // The hub may lack a quorum.
                drop(timeout(STATUS_WAIT, hub.maintain_all(&operation)).await);
                return Ok((first, freeze));
            }
            hub.maintain_all(&operation).await?;
            Ok((self.upload_before_change(name, allow_incomplete).await?, freeze))
        })
    }

    /// [`HubAdmin::delete`] after [`Self::upload_before_deletion`].
    pub fn upload_and_delete_hub<'a>(
        &'a self,
        name: &'a str,
        allow_incomplete: bool,
        by: &'a str,
    ) -> BoxFuture<'a, Result<LastUpload, HubError>> {
        Box::pin(async move {
            let (upload, freeze) = self.upload_before_deletion(name, allow_incomplete).await?;
            let (admin, name, by) = (Arc::clone(&self.hub_admin), name.to_owned(), by.to_owned());
            self.delete_frozen(vec![freeze], async move { admin.delete(&name, &by).await }).await?;
            Ok(upload)
        })
    }

    /// [`HubAdmin::apply_plan`] after [`Self::upload_before_deletion`] of the hubs that the plan deletes.
    pub fn apply_plan(
        &self,
        plan: ApplyPlan,
        freezes: Vec<DeletionFreeze>,
    ) -> BoxFuture<'_, Result<Reply, HubError>> {
        let admin = Arc::clone(&self.hub_admin);
        Box::pin(self.delete_frozen(freezes, async move { admin.apply_plan(plan).await }))
    }

    /// Runs a deletion, even if the caller leaves. Then thaws each hub, unless the deletion has given up its register:
    /// another cluster may then take over at once.
    async fn delete_frozen<T: Send + 'static>(
        &self,
        freezes: Vec<DeletionFreeze>,
        deletion: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let hubs: Vec<Arc<Hub>> = freezes.into_iter().filter_map(|mut freeze| freeze.0.take()).collect();
        let catalog = Arc::clone(&self.catalog);
        run_detached(async move {
            let outcome = deletion.await;
            for hub in hubs {
                let has_given_up = |it: &RegisterRow| it.hub == hub.id().0 && it.head.is_some();
                if catalog.backups().await.is_ok_and(|it| !it.registers.iter().any(has_given_up)) {
                    thaw(hub).await;
                }
            }
            outcome
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::Command;
    use engine::catalog::backup::SetBackup;
    use engine::cluster_version::CLUSTER_VERSION;
    use engine::id::PartitionId;
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;
    use crate::testing::cluster::{Net, start, until};

    async fn freeze(hub: &Arc<Hub>) -> DeletionFreeze {
        let operation = Operation::Freeze(FROZEN_DELETING.to_owned());
        until(async || hub.maintain_all(&operation).await.is_ok()).await;
        DeletionFreeze(Some(Arc::clone(hub)))
    }

    async fn is_frozen(hub: &Hub) -> bool {
        let status = hub.maintenance(PartitionId(0)).await.expect("it has a leader");
        status.state.freezes.iter().any(|it| it == FROZEN_DELETING)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn hub_stays_frozen_if_the_caller_leaves_while_its_deletion_commits() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        let (node, deleted) = (&member.node, member.hub().await);
        let spared = node.hubs().get_or_create("spared").await.expect("it is created");
        until(async || node.catalog().has_cluster_version(CLUSTER_VERSION).await == Ok(true)).await;
        // No uploader runs, so the location is never accessed.
        let (hub, url) = ("orders".to_owned(), "file:///backup".to_owned());
        let backup = Command::SetBackup(SetBackup { hub, url, keep_days: 7, nonce: "nonce".into() });
        node.catalog().change_hub("orders", backup).await.expect("the hub gets a register");

        let freezes = vec![freeze(&deleted).await, freeze(&spared).await];
        let (admin, (proceed, may_proceed)) = (Arc::clone(node.hub_admin()), oneshot::channel());
        let deletion = async move {
            may_proceed.await.expect("the test continues");
            admin.delete("orders", "ann").await
        };
        assert!(node.last_uploads().delete_frozen(freezes, deletion).now_or_never().is_none());
        proceed.send(()).expect("the deletion outlives its caller");

        // The freezes end in order.
        until(async || !is_frozen(&spared).await).await;
        assert!(node.hub_registry().by_id(deleted.id()).is_none(), "it is deleted");
        assert!(is_frozen(&deleted).await);
        drop((deleted, spared));
        member.end(&net).await;
        net.cable.unplug();
    }
}
