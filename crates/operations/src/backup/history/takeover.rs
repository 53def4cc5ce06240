//! Takeovers: which owner a restore supersedes, and whether that owner may still be running at the thaw.

use std::time::Duration;

use api::shell_word;
use archive::history::{Cause, Histories, History, activity, incarnation};
use archive::{Error, show_time};
use engine::catalog::HubView;
use engine::catalog::backup::{Activity, Origin, SupersededName, TAKEOVER_SINCE, Takeover};
use engine::partition::maintenance::forked_archive;
use engine::time::Timestamp;
use procedures::OperationError;

use super::moves::move_warning;
use super::watcher::CHECK_INTERVALS;
use crate::backup::link::unfenced;
use crate::backup::restore::{LINEAGE_LEAP, RestorePlan};
use crate::backup::{BackupService, awaits_takeover, status};

/// Upload intervals within which even an idle owner writes a head.
const SILENT_INTERVALS: u32 = CHECK_INTERVALS + 3;
/// How long a thaw waits for the store before it asks the operator to decide.
const STORE_WAIT: Duration = Duration::from_secs(20);

/// Why a takeover needs more than the operator's attestation.
#[derive(Debug, Clone)]
pub struct Blocker {
    /// What was observed.
    pub why: String,
    /// Set if waiting this long suffices, unless the source uploads again.
    pub ends_in: Option<Duration>,
    /// The owner's archive; `None` if the history cannot be read.
    pub(in crate::backup) head: Option<String>,
}

async fn owner_activity(histories: &Histories, history: &History) -> Result<Activity, Error> {
    match histories.archives.get(&history.head().archive) {
        Some((archive, _)) => activity(archive).await,
        None => Ok(Activity::default()),
    }
}

impl BackupService {
    /// Makes a restore a takeover if it continues a hub that this catalog does not own. A copy continues none.
    pub(in crate::backup) async fn plan_takeover(
        &self,
        plan: &mut RestorePlan,
        replaced: Option<&HubView>,
        of_cluster: bool,
    ) -> Result<(), OperationError> {
        let (name, source) = (plan.job.hub.name.clone(), plan.point.url.clone());
        let at_source = self.stores.histories(&source, &name).await?;
        let own_url = replaced.map_or("", |it| it.backup.url.as_str());
        let at_own = match own_url {
            "" => Histories::default(),
            url if url == source => at_source.clone(),
            // That store may be the one that was lost. If it returns with a later owner, the hub freezes.
            url => self.stores.histories(url, &name).await.unwrap_or_default(),
        };
        let catalog = self.stores.local_catalog().await?;
        let data =
            at_source.of_archive(&plan.point.archive.id).and_then(|it| it.founding(&plan.point.archive.id));
        let continues = |lost: &&SupersededName| {
            replaced
                .is_some_and(|it| it.id.0 == lost.hub || it.origin.as_ref().is_some_and(|it| it.supersedes))
                || data.is_some_and(|it| it.hub_id == lost.hub && it.cluster == catalog.backups.cluster)
        };
        let lost = catalog.backups.superseded.iter().find(|it| it.name == name).filter(continues);
        if let Some(lost) = lost
            && [&at_own, &at_source].iter().all(|it| it.of_archive(&lost.archive).is_none())
        {
            Box::pin(self.plan_takeover_elsewhere(plan, lost)).await;
        }
        let own = replaced.and_then(|old| catalog.history_of(old, &at_own));
        // The source may be an older copy of the hub's own location.
        let restored =
            at_source.of_archive(&plan.point.archive.id).filter(|it| own.is_none_or(|own| own.id != it.id));
        // The history may not show yet that this copy gives way.
        let is_forked = own.is_some()
            && status(&self.node, &name).await?.freezes.iter().any(|it| forked_archive(it).is_some());
        // A takeover belongs where the owner is, not in a location that it has left.
        let has_left = own.is_some_and(|it| it.head().cause() == Cause::Detached)
            && restored.is_some_and(|it| !catalog.owns(it));
        // A restore that has not taken over yet had that location only from its source.
        if let (Some(old), Some(backup)) = (replaced.filter(|_| has_left), &mut plan.job.backup)
            && old.origin.as_ref().is_some_and(|it| it.url == own_url)
            && awaits_takeover(old, &self.node.current_hub(&name).await?.1).await?
        {
            backup.url.clone_from(&source);
        }
        plan.warnings.extend(move_warning(&at_source, &plan.point.archive.id, own_url));
        let origin = &mut plan.job.origin;
        for (url, histories, history) in [(own_url, &at_own, own), (source.as_str(), &at_source, restored)] {
            let Some(history) = history else { continue };
            let highest = history.records.iter().map(|it| it.lineage).max().unwrap_or(0);
            let head = history.head();
            // A catalog that has missed a departure no longer shows that once the hub has another archive.
            let is_lost =
                head.cause() == Cause::Detached && lost.is_some_and(|it| it.archive == head.archive);
            let is_owned = catalog.owns(history) && !is_forked && !is_lost;
            origin.lineage =
                origin.lineage.max(highest.saturating_add(if is_owned { 1 } else { LINEAGE_LEAP }));
            if is_owned || origin.supersedes || (url != source && has_left) {
                continue;
            }
            origin.supersedes = true;
            if self.node.catalog().has_cluster_version(TAKEOVER_SINCE).await? {
                let of_cluster = of_cluster
                    || replaced
                        .and_then(|it| it.origin.as_ref())
                        .is_some_and(|it| it.is_cluster_restore() && it.taken_archive() == head.archive);
                let (seen, archive) = (owner_activity(histories, history).await?, head.archive.clone());
                origin.takeover = Some(Box::new(Takeover { url: url.to_owned(), archive, seen, of_cluster }));
                if let Some((_, newest)) =
                    history.owners().rev().find_map(|it| histories.archives.get(&it.archive))
                {
                    origin.fences = unfenced::inherited(newest, &catalog.backups.cluster);
                    plan.warnings.extend(origin.fences.iter().map(unfenced::announce));
                }
            }
            plan.warnings.push(self.takeover_warning(&head.cluster));
        }
        Ok(())
    }

    fn takeover_warning(&self, cluster: &str) -> String {
        format!(
            "The thaw takes the hub over from cluster {cluster}. If that cluster runs, it accepts writes until it next \
             reads the store, for up to {:?}, and then freezes the hub permanently. To test the backup, pass --rehearsal.",
            self.node.config().backup.interval * CHECK_INTERVALS
        )
    }

    /// A superseded hub does not lose its fence by moving its backup. If the former store is down, the thaw says so.
    async fn plan_takeover_elsewhere(&self, plan: &mut RestorePlan, lost: &SupersededName) {
        let (SupersededName { name, url, .. }, origin) = (lost, &mut plan.job.origin);
        let histories = self.stores.histories(url, name).await.unwrap_or_default();
        let mut takeover =
            Takeover { url: url.clone(), archive: lost.archive.clone(), ..Takeover::default() };
        if let Some(history) = histories.of_archive(&lost.archive) {
            takeover.archive.clone_from(&history.head().archive);
            takeover.seen = owner_activity(&histories, history).await.unwrap_or_default();
            origin.lineage = history.records.iter().map(|it| it.lineage).fold(origin.lineage, u64::max);
        }
        origin.lineage = origin.lineage.saturating_add(LINEAGE_LEAP);
        (origin.supersedes, origin.takeover) = (true, Some(Box::new(takeover)));
        plan.warnings.push(format!(
            "The thaw takes the hub over from the cluster that backs it up to {url}. This restore lacks that cluster's \
             writes; to get them, pass --from {url}."
        ));
    }

    /// Looks for signs that the owner has run since the restore. Fails if a third cluster has taken over meanwhile.
    pub(in crate::backup) async fn check_takeover(
        &self,
        view: &HubView,
        origin: &Origin,
    ) -> Result<Option<Blocker>, OperationError> {
        let cause = match tokio::time::timeout(STORE_WAIT, Box::pin(self.find_blocker(view, origin))).await {
            Ok(Err(OperationError::Archive(error))) => error.to_string(),
            Err(_) => format!("the backup store did not respond within {STORE_WAIT:?}"),
            Ok(found) => return found,
        };
        Ok(Some(Blocker {
            why: format!("its source cannot be checked or fenced: {cause}"),
            ends_in: None,
            head: None,
        }))
    }

    async fn find_blocker(&self, view: &HubView, origin: &Origin) -> Result<Option<Blocker>, OperationError> {
        let (taken, me) = (origin.taken_archive(), incarnation(view));
        let histories = self.stores.histories(origin.taken_url(), &view.name).await?;
        let history =
            histories.of_archive(taken).ok_or_else(|| Error::Missing(format!("archives/{taken}")))?;
        let (head, planned) = (history.head(), origin.takeover.as_deref());
        // An earlier thaw was interrupted.
        if head.incarnation == me || head.archive == view.backup.archive {
            return Ok(None);
        }
        if history
            .after(taken)
            .any(|it| it.cause().is_transfer() && (planned.is_some() || it.time() > view.created))
        {
            return Err(OperationError::Superseded(view.name.clone()));
        }
        let (seen, cluster) = (owner_activity(&histories, history).await?, &head.cluster);
        let last = Timestamp::from(seen.at).max(head.time());
        let has_uploaded = planned.map_or(last > view.created, |it| it.seen != seen)
            && !archive::mutants::active("takeover-ignores-uploads");
        let silence = self.node.config().backup.interval * SILENT_INTERVALS;
        let (left, mut ends_in) = (silence.saturating_sub(self.now().since(last.min(view.created))), None);
        let why = if let Some(claim) = history.claim.as_ref().filter(|it| it.by != me) {
            format!("another cluster began to take it over at {}", show_time(claim.at.into()))
        } else if head.cause() == Cause::Detached && head.moved_to.is_empty() {
            format!(
                "its source, cluster {cluster}, has disabled its backup, so the store cannot show whether it runs"
            )
        } else if head.cause() == Cause::Detached {
            let (name, url) = (&view.name, shell_word(&head.moved_to));
            format!(
                "its backup has moved to {url}, and this restore lacks the writes since then. To get them, run \
                 `outlast hub restore {name} --from {url} --replace`"
            )
        } else if head.archive != taken || has_uploaded {
            format!(
                "its source, cluster {cluster}, has uploaded to archive {} since the restore",
                head.archive
            )
        } else if origin.is_cluster_restore() || head.cause() == Cause::Deleted || left.is_zero() {
            return Ok(None);
        } else {
            // Nobody has declared that cluster lost, and the operator may have wanted a copy.
            ends_in = Some(left);
            format!(
                "its source, cluster {cluster}, was running at {}, less than {silence:?} ago",
                show_time(last)
            )
        };
        Ok(Some(Blocker { why, ends_in, head: Some(head.archive.clone()) }))
    }
}
