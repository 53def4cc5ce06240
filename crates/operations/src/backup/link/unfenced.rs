//! Reports pending fences, passes them on to a hub's next owner, and dismisses those whose store is lost.

use std::time::Duration;

use api::Warning;
use archive::objects::Descriptor;
use engine::catalog::backup::{Backups, LinkRow, LinkStep, PendingFence};
use engine::catalog::{AdminOp, HubView};
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::{decode_record, refused};
use crate::backup::report::warning;
use crate::backup::{BackupService, Location, ObjectStores};

/// How long a store has to show that it is not lost.
const STORE_WAIT: Duration = Duration::from_secs(5);

pub(super) fn describe(PendingFence { hub, url, is_promotion, .. }: &PendingFence) -> Warning {
    let detail = if *is_promotion {
        format!("the old owner of task hub {hub:?} is not fenced until this cluster can write to {url}")
    } else {
        format!(
            "a link of task hub {hub:?} was deleted by force; until this cluster can write to {url}, a failover there \
             would give the hub two owners"
        )
    };
    warning(&codes::LINK_UNFENCED, detail)
}

/// The fences that `cluster` takes on with a hub. It needs none against itself.
pub(in crate::backup) fn inherited(source: &Descriptor, cluster: &str) -> Vec<PendingFence> {
    let mut fences = source.fences.clone();
    fences.retain(|it| decode_record(&it.record).is_ok_and(|it| it.standby.cluster != cluster));
    fences
}

/// The warning in the plan of a takeover that inherits a fence.
pub(in crate::backup) fn announce(fence: &PendingFence) -> String {
    format!("This cluster inherits a pending fence: {}.", describe(fence).detail)
}

impl ObjectStores {
    /// The fences for a hub's descriptor.
    pub(in crate::backup) async fn fences_to_publish(
        &self,
        view: &HubView,
        backups: &Backups,
    ) -> Result<Vec<PendingFence>, OperationError> {
        let (url, mut fences) = (&view.backup.url, Vec::new());
        let bucket = self.bucket(url)?;
        for fence in &backups.fences {
            // A store that has returned gets its fence at once, but a new one may have the lost one's URL.
            if fence.hub == view.name
                && (fence.url != *url
                    || !bucket.archive_ids().await?.contains(&decode_record(&fence.record)?.archive))
            {
                fences.push(fence.clone());
            }
        }
        // A hub that has yielded keeps them, so that a restore of it yields too.
        if fences.is_empty() && backups.superseded.iter().any(|it| it.hub == view.id.0 && it.url != *url) {
            match bucket.open(&view.backup.archive).await {
                Ok((_, known)) => return Ok(known.fences),
                Err(why) if !why.is_damage() => return Err(why.into()),
                Err(_) => {}
            }
        }
        Ok(fences)
    }
}

impl BackupService {
    /// Drops a hub's pending fences in a store that the operator declares permanently lost.
    pub(super) async fn forget_store(
        &self,
        hub: &str,
        store: &str,
        force: bool,
        by: &str,
    ) -> Result<(), OperationError> {
        let url = store.parse::<Location>()?.url().to_owned();
        let Backups { mut fences, links, .. } = self.node.catalog().backups().await?;
        fences.retain(|it| it.hub == hub && it.url == url);
        let Some(fence) = fences.first() else {
            return Err(refused(format!(
                "task hub {hub:?} has no pending fence in {url}; `outlast link status` lists them"
            )));
        };
        if links.iter().any(|it| it.hub == hub && it.url == url && it.offline.is_some()) {
            return Err(refused(format!(
                "the link still waits for {url}; first move it with `outlast backup enable {hub} --to URL`"
            )));
        }
        let archive = decode_record(&fence.record)?.archive;
        let read = async { self.stores.bucket(&url).ok()?.open(&archive).await.ok() };
        if !force && matches!(tokio::time::timeout(STORE_WAIT, Box::pin(read)).await, Ok(Some(_))) {
            return Err(refused(format!(
                "{url} is not lost, and the other cluster could serve the hub through it; let this cluster write \
                 there, or add --force"
            )));
        }
        let event = audit_event(AdminOp::ForceDeleteLink, hub, &format!("{url}; forget store"));
        self.node.catalog().record_audit_event(by, event).await?;
        let row = LinkRow { hub: hub.to_owned(), ..LinkRow::default() };
        for fence in fences {
            self.step_link(&row, LinkStep::Settle(fence.id)).await?;
        }
        Ok(())
    }
}
