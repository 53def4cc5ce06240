//! Reports pending fences, passes them on to a hub's next owner, and dismisses those whose store is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use api::Warning;
use archive::history::Cause;
use archive::objects::Descriptor;
use engine::catalog::backup::{Backups, PendingFence};
use engine::catalog::{AdminOp, HubView};
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::{LinkRemover, decode_record, refused};
use crate::admin::warnings::warning;
use crate::backup::Location;

/// How long a store has to show that it is not lost.
const STORE_WAIT: Duration = Duration::from_secs(5);

/// Whether a fence concerns another writer. A record for the hub's own store only delays its backup.
pub(in crate::backup) fn is_reported(fence: &PendingFence, hub: Option<&HubView>) -> bool {
    fence.register.as_ref().is_none_or(|it| {
        let is_elsewhere = hub.is_none_or(|hub| hub.backup.url != fence.url);
        it.record.cause().is_takeover() || (is_elsewhere && it.record.cause() != Cause::Deleted)
    })
}

/// One warning for each hub and store.
pub(super) fn warnings<'a>(
    fences: impl IntoIterator<Item = &'a PendingFence>,
    hubs: &[HubView],
) -> Vec<Warning> {
    let mut reported = BTreeMap::new();
    for fence in fences {
        let hub = hubs.iter().find(|it| it.name == fence.hub && it.deleted.is_none());
        if is_reported(fence, hub) {
            let known = reported.entry((&fence.hub, &fence.url)).or_insert(fence);
            *known = if fence.register.is_none() { fence } else { *known };
        }
    }
    reported.into_values().map(describe).collect()
}

fn describe(PendingFence { hub, url, is_promotion, register, .. }: &PendingFence) -> Warning {
    let detail = match register {
        Some(pending) if !pending.record.cause().is_transfer() => format!(
            "task hub {hub:?} has left {url}; until this cluster can write there, a takeover from there would give the \
             hub two owners"
        ),
        None if !is_promotion => format!(
            "a link of task hub {hub:?} was deleted by force; until this cluster can write to {url}, a failover there \
             would give the hub two owners"
        ),
        Some(_) | None => {
            format!("the old owner of task hub {hub:?} is not fenced until this cluster can write to {url}")
        }
    };
    warning(&codes::LINK_UNFENCED, detail)
}

/// The fences that `cluster` takes on with a hub. It needs no link's against itself.
pub(in crate::backup) fn inherited(source: &Descriptor, cluster: &str) -> Vec<PendingFence> {
    let mut fences = source.fences.clone();
    fences.retain(|it| {
        it.register.is_some() || decode_record(&it.record).is_ok_and(|it| it.standby.cluster != cluster)
    });
    fences
}

/// The warnings in the plan of a takeover or failover that inherits these fences.
pub(in crate::backup) fn announce(fences: &[PendingFence]) -> Vec<String> {
    warnings(fences, &[])
        .iter()
        .map(|it| format!("This cluster inherits a pending fence: {}.", it.detail))
        .collect()
}

impl LinkRemover {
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
        if self.node.catalog().hubs().await?.iter().any(|it| it.name == hub && it.backup.url == url)
            && fences.iter().any(|it| it.register.is_some())
        {
            return Err(refused(format!(
                "the hub is still backed up to {url}; first move it with `outlast backup enable {hub} --to URL`"
            )));
        }
        let archive = match &fence.register {
            Some(pending) => pending.after.as_ref().map_or(&pending.record.archive, |it| &it.archive).clone(),
            None => decode_record(&fence.record)?.archive,
        };
        let read = async { self.stores.bucket(&url).ok()?.open(&archive).await.ok() };
        if !force && matches!(tokio::time::timeout(STORE_WAIT, Box::pin(read)).await, Ok(Some(_))) {
            return Err(refused(format!(
                "{url} is not lost, and the other cluster could serve the hub through it; let this cluster write \
                 there, or add --force"
            )));
        }
        let event = audit_event(AdminOp::ForceDeleteLink, hub, &format!("{url}; forget store"));
        self.node.catalog().record_audit_event(by, event).await?;
        for fence in fences {
            self.registers.settle_fence(hub, fence.id).await?;
        }
        Ok(())
    }
}
