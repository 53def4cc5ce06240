//! Warns of a hub that was created under a name which another cluster has taken over. Both accept writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::shell_word;
use archive::history::{Cause, Histories, History, LocalCatalog, Record};
use engine::catalog::backup::SupersededName;
use engine::catalog::{Command, HubView};
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes::{self, Code};
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;

use super::watcher::CHECK_INTERVALS;
use crate::backup::{BackupService, ObjectStores, is_in_use, report};

fn is_successor(view: &HubView, entry: &SupersededName) -> bool {
    view.name == entry.name && view.id.0 > entry.hub && view.deleted.is_none()
}

fn warning(view: &HubView, entry: &SupersededName) -> Option<(&'static Code, String)> {
    let (name, url, archive) = (&entry.name, shell_word(&entry.url), shell_word(&entry.archive));
    let is_declared = view
        .origin
        .as_ref()
        .is_some_and(|it| it.supersedes || it.attested || it.rehearsal || view.backup.link.is_some());
    (is_successor(view, entry) && !is_declared).then(|| {
        let cause = format!(
            "another cluster took over {name:?}, and this is a separate hub of that name; delete it, or take the other \
             back with `outlast hub restore {name} --from {url} --archive {archive} --replace`"
        );
        (&codes::HUB_NAME_REUSED, cause)
    })
}

impl BackupService {
    /// Says where a superseded hub's owner is recorded, which may be a store that the hub has left.
    pub(in crate::backup) async fn locate_owner(&self, view: &HubView) -> String {
        let entries = self.node.catalog().backups().await.map(|it| it.superseded).unwrap_or_default();
        let url = entries.iter().find(|it| it.hub == view.id.0).map_or(&view.backup.url, |it| &it.url);
        let (name, url) = (&view.name, shell_word(if url.is_empty() { "URL" } else { url }));
        format!("another cluster owns task hub {name:?}; see `outlast backup list {name} --from {url}`")
    }

    /// The warning for a hub, if it needs one. It does not read the store.
    pub fn name_warning<'a>(&'a self, hub: &'a str) -> BoxFuture<'a, Option<api::Warning>> {
        Box::pin(async move {
            let catalog = self.node.catalog();
            let entry = catalog.backups().await.ok()?.superseded.into_iter().find(|it| it.name == hub)?;
            let (code, cause) = catalog.hubs().await.ok()?.iter().find_map(|it| warning(it, &entry))?;
            Some(report::warning(code, cause))
        })
    }
}

impl ObjectStores {
    /// Makes the catalog remember that another cluster owns the history of the hub with this id, or forget it.
    pub(super) async fn note_owner(
        &self,
        (hub, url): (u32, &str),
        history: &History,
        catalog: &LocalCatalog,
    ) -> Result<(), OperationError> {
        let head = history.head();
        // A stale catalog seems to own a departure once its hub has another archive, and that proves nothing.
        if head.cause() == Cause::Detached && catalog.owns(history) {
            return Ok(());
        }
        let is_free =
            catalog.owns(history) || head.cause() == Cause::Deleted || history.is_expired(&head.archive);
        let archive = if is_free { String::new() } else { head.archive.clone() };
        let entry = SupersededName { name: history.hub.clone(), hub, url: url.to_owned(), archive };
        let known = catalog.backups.superseded.iter().find(|it| it.name == entry.name);
        // The location to which this history points says more about the owner.
        let is_outdated =
            |it: &SupersededName| *it != entry && it.hub <= hub && (is_free || it.url != head.moved_to);
        if known.map_or(!is_free, is_outdated) {
            self.node.catalog().commit_step(Command::SetSuperseded(entry), None).await?;
        }
        Ok(())
    }

    /// Forgets the other owner of a name, because a link is bringing its hub back.
    pub(in crate::backup) async fn forget_owner(&self, name: &str) -> Result<(), OperationError> {
        let entries = self.node.catalog().backups().await?.superseded;
        let known = entries.into_iter().find(|it| it.name == name);
        if let Some(entry) = known {
            let cleared = SupersededName { archive: String::new(), ..entry };
            self.node.catalog().commit_step(Command::SetSuperseded(cleared), None).await?;
        }
        Ok(())
    }

    /// For a new history: an earlier hub of its name may have been taken over while it did not read this location.
    pub(super) async fn note_earlier_owner(
        &self,
        url: &str,
        histories: &Histories,
        catalog: &LocalCatalog,
    ) -> Result<(), OperationError> {
        for history in &histories.all {
            let last = history.owners().rfind(|it| it.cluster == catalog.backups.cluster);
            if let Some(last) = last.filter(|it| it.cluster != history.head().cluster) {
                self.note_owner((last.hub_id, url), history, catalog).await?;
            }
        }
        Ok(())
    }

    /// A warning needs the owner's own location for its remedy. A takeover needs the one that shows the move.
    async fn follow_owner(&self, entry: &SupersededName, is_warning: bool) -> Result<(), OperationError> {
        let histories = self.histories(&entry.url, &entry.name).await?;
        let Some(history) = histories.of_archive(&entry.archive) else { return Ok(()) };
        self.note_owner((entry.hub, &entry.url), history, &self.local_catalog().await?).await?;
        let Record { moved_to: url, incarnation, .. } = history.head();
        if !is_warning || url.is_empty() || incarnation.is_empty() {
            return Ok(());
        }
        let histories = self.histories(url, &entry.name).await?;
        let continues = |it: &&History| it.owners().any(|it| it.incarnation == *incarnation);
        let Some(history) = histories.all.iter().rfind(continues) else { return Ok(()) };
        self.note_owner((entry.hub, url), history, &self.local_catalog().await?).await
    }
}

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup name check").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| NameCheck { service, findings: BTreeMap::new() });
}

struct NameCheck {
    service: Arc<BackupService>,
    /// By hub name.
    findings: BTreeMap<String, BackupReporter>,
}

impl Job for NameCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (node, mut in_use) = (&self.service.node, Vec::new());
            let (entries, layout) = (node.catalog().backups().await?.superseded, node.catalog().cached());
            let mut earlier = std::mem::take(&mut self.findings);
            for entry in &entries {
                let Some(view) = layout.hubs.iter().find(|it| is_successor(it, entry)) else { continue };
                let warning = warning(view, entry);
                in_use.push((entry, warning.is_some()));
                if let Some((code, cause)) = warning {
                    let finding = earlier
                        .remove(&view.name)
                        .unwrap_or_else(|| node.metrics().backups.reporter(&view.name));
                    if finding.report(None, Some((code, cause.clone()))) {
                        tracing::warn!(code = code.id, hub = view.name, cause, "{}", code.title);
                    }
                    self.findings.insert(view.name.clone(), finding);
                }
            }
            drop(earlier);
            for (entry, is_warning) in in_use {
                if let Err(why) = Box::pin(self.service.stores.follow_owner(entry, is_warning)).await {
                    tracing::debug!(hub = entry.name, %why, "the owner of a reused name is unknown");
                }
            }
            Ok(Next::Poll(node.config().backup.interval * CHECK_INTERVALS))
        })
    }
}
