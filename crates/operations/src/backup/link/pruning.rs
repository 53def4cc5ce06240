//! Removes what earlier changes of ownership have left behind: retired hubs in this cluster, and records in the store.

use std::time::Duration;

use archive::link::Transfer;
use engine::catalog::{HubView, TOMBSTONE_SECONDS};
use node::catalog::access::BY;
use procedures::OperationError;

use super::{Link, LinkRecords};

const UNDELETE_PERIOD: Duration = Duration::from_secs(TOMBSTONE_SECONDS);

/// Whether the hub that `transfer` retired this long ago can go. Without an exact receipt, only it knows the loss.
fn is_expired(transfer: &Transfer, age: Duration, is_newest: bool) -> bool {
    let lost = transfer.lost.filter(|_| transfer.caveat().is_empty());
    lost.is_some_and(|lost| age >= UNDELETE_PERIOD || (lost == 0 && !is_newest))
}

impl LinkRecords {
    /// The link must be ready, so that both clusters have a current copy.
    pub(super) async fn prune_link(&self, link: &Link) -> Result<(), OperationError> {
        let (catalog, prefix) = (self.node.catalog(), format!("{:.44}-retired-", link.row.hub));
        if let Some(now) = self.node.time().trusted()
            && !catalog.cluster_settings().await?.needs_approval
        {
            let mut retired: Vec<HubView> = catalog.hubs().await?;
            retired.retain(|hub| hub.name.starts_with(&prefix));
            let mut is_newest = true;
            for transfer in link.record.transfers.iter().rev() {
                let is_its = |it: &&HubView| {
                    it.backup.archive == transfer.archive && it.lineage().0 == transfer.from_lineage
                };
                let Some(hub) = retired.iter().find(is_its) else { continue };
                if hub.deleted.is_some_and(|at| is_expired(transfer, now.since(at), is_newest)) {
                    Box::pin(self.node.hub_admin().remove(&hub.name, BY)).await?;
                    tracing::info!(hub = hub.name, "removed a retired copy of a linked task hub");
                }
                is_newest = false;
            }
        }
        if link.is_owner() {
            self.link_store(&link.row)?.prune(&link.record).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retired_hub_stays_while_it_may_be_needed() {
        for (lost, note, age, is_newest, expected) in [
            (Some(0), "", Duration::ZERO, false, true),
            (Some(0), "", Duration::ZERO, true, false),
            (Some(3), "", Duration::ZERO, false, false),
            (Some(3), "", UNDELETE_PERIOD, true, true),
            (Some(0), "a gap", UNDELETE_PERIOD, false, false),
            (None, "", UNDELETE_PERIOD, false, false),
        ] {
            let transfer =
                Transfer { lost, note: note.to_owned(), is_disk_checked: true, ..Transfer::default() };
            assert_eq!(
                is_expired(&transfer, age, is_newest),
                expected,
                "{lost:?} {note} {age:?} {is_newest}"
            );
        }
    }
}
