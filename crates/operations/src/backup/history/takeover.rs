//! Plans a takeover: which owner a restore supersedes, and in which location.

use archive::history::{Cause, Histories, History, LocalCatalog, Record};
use archive::show_time;
use engine::catalog::HubView;
use engine::catalog::backup::{SupersededName, TAKEOVER_SINCE, Takeover};
use engine::partition::maintenance::forked_archive;
use procedures::OperationError;

use super::moves::move_warning;
use super::survey::{Survey, owner_activity};
use super::watcher::CHECK_INTERVALS;
use crate::backup::link::unfenced;
use crate::backup::restore::{LINEAGE_LEAP, RestorePlan};
use crate::backup::{BackupService, awaits_takeover, status};

const UNRECORDED_MOVES: &str = "Release 0.1.0 began this backup, and did not record moves. If the hub has used several \
    locations, restore only from the one with its latest writes: takeovers from two of them may not stop each other, and \
    a source that has moved its backup may run until it is upgraded.";

fn highest_lineage(history: &History) -> u64 {
    history.records.iter().map(|it| it.lineage).max().unwrap_or(0)
}

/// The name's other owner, if the restore continues the hub that this cluster has lost to it. `data` founds its archive.
fn lost_to<'a>(
    catalog: &'a LocalCatalog,
    name: &str,
    replaced: Option<&HubView>,
    data: Option<&Record>,
) -> Option<&'a SupersededName> {
    let lost = catalog.backups.superseded.iter().find(|it| it.name == name)?;
    let is_replaced =
        |it: &HubView| it.id.0 == lost.hub || it.origin.as_ref().is_some_and(|it| it.supersedes);
    let is_restored = |it: &Record| it.hub_id == lost.hub && it.cluster == catalog.backups.cluster;
    (replaced.is_some_and(is_replaced) || data.is_some_and(is_restored)).then_some(lost)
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
        let of_data = at_source.of_archive(&plan.point.archive.id);
        let lost =
            lost_to(&catalog, &name, replaced, of_data.and_then(|it| it.founding(&plan.point.archive.id)));
        let own = replaced.and_then(|old| catalog.history_of(old, &at_own));
        let mut survey = Survey::default();
        if lost.is_some() || own.iter().chain(&of_data).any(|it| !catalog.owns(it)) {
            let more = [own_url, lost.map_or("", |it| &it.url)];
            survey = Box::pin(self.survey_source(plan, &at_source, &more, &catalog)).await;
        }
        plan.warnings.extend(move_warning(&at_source, &plan.point.archive.id, own_url));
        // The source may be an older copy of the hub's own location.
        let restored = of_data.filter(|it| own.is_none_or(|own| own.id != it.id));
        // A takeover belongs where the owner is, not in a location that it has left.
        let is_foreign = restored.is_some_and(|it| !catalog.owns(it));
        let has_left = is_foreign
            && own
                .map(History::head)
                .is_some_and(|it| it.cause() == Cause::Detached || survey.has_left(&it.archive));
        if let Some(lost) = lost.filter(|it| !(is_foreign && survey.has_left(&it.archive)))
            && [&at_own, &at_source].iter().all(|it| it.of_archive(&lost.archive).is_none())
        {
            Box::pin(self.plan_takeover_elsewhere(plan, lost)).await;
        }
        // The history may not show yet that this copy gives way.
        let is_forked = own.is_some()
            && status(&self.node, &name).await?.freezes.iter().any(|it| forked_archive(it).is_some());
        // A restore that has not taken over yet had that location only from its source.
        if let (Some(old), Some(backup)) = (replaced.filter(|_| has_left), &mut plan.job.backup)
            && old.origin.as_ref().is_some_and(|it| it.url == own_url)
            && awaits_takeover(old, &self.node.current_hub(&name).await?.1).await?
        {
            backup.url.clone_from(&source);
        }
        let mut owned: Option<&History> = None;
        for (url, histories, history) in [(own_url, &at_own, own), (source.as_str(), &at_source, restored)] {
            let Some(history) = history else { continue };
            let origin = &mut plan.job.origin;
            let (highest, head) = (highest_lineage(history), history.head());
            // A catalog that has missed a departure no longer shows that once the hub has another archive.
            let is_lost =
                head.cause() == Cause::Detached && lost.is_some_and(|it| it.archive == head.archive);
            let is_owned = catalog.owns(history) && !is_forked && !is_lost;
            origin.lineage =
                origin.lineage.max(highest.saturating_add(if is_owned { 1 } else { LINEAGE_LEAP }));
            // The owner may go back to a time at which a predecessor had the hub in another location.
            let is_own_past = head.cause() == Cause::Detached
                && owned
                    .is_some_and(|it| highest_lineage(it) > highest && survey.includes(&it.head().archive));
            owned = is_owned.then_some(history);
            if is_owned || is_own_past || origin.supersedes || (url != source && has_left) {
                continue;
            }
            let continues_cluster_restore = replaced
                .and_then(|it| it.origin.as_ref())
                .is_some_and(|it| it.is_cluster_restore() && it.taken_archive() == head.archive);
            let of_cluster = of_cluster || continues_cluster_restore;
            let takeover = Takeover { url: url.to_owned(), of_cluster, ..Takeover::default() };
            self.aim_takeover(plan, takeover, (histories, history), &catalog).await?;
        }
        if plan.job.origin.supersedes {
            // Otherwise the hub would yield right after its thaw.
            let above = survey.highest_lineage().saturating_add(LINEAGE_LEAP);
            plan.job.origin.lineage = plan.job.origin.lineage.max(above);
        }
        Ok(())
    }

    /// Reads the other locations of the hub that is restored, and warns of those that may have later writes.
    async fn survey_source(
        &self,
        plan: &mut RestorePlan,
        histories: &Histories,
        more: &[&str],
        catalog: &LocalCatalog,
    ) -> Survey {
        let Some(history) = histories.of_archive(&plan.point.archive.id) else {
            return Survey::default();
        };
        let seen = owner_activity(histories, history).await.unwrap_or_default();
        let survey = self.stores.survey((&plan.point.url, histories, history), &seen, more).await;
        if let Some(later) = survey.later(catalog).filter(|it| it.url != history.head().moved_to) {
            let (at, source) = (show_time(later.uploaded), later.source());
            plan.warnings
                .push(format!("The hub was backed up elsewhere at {at}. For those writes, pass {source}."));
        }
        plan.warnings.extend(survey.warnings());
        survey
    }

    /// Makes the plan take over from the owner of a history, and completes `takeover` with what that owner has uploaded.
    async fn aim_takeover(
        &self,
        plan: &mut RestorePlan,
        takeover: Takeover,
        (histories, history): (&Histories, &History),
        catalog: &LocalCatalog,
    ) -> Result<(), OperationError> {
        let (origin, head) = (&mut plan.job.origin, history.head());
        origin.supersedes = true;
        if self.node.catalog().has_cluster_version(TAKEOVER_SINCE).await? {
            let (seen, archive) = (owner_activity(histories, history).await?, head.archive.clone());
            origin.takeover = Some(Box::new(Takeover { archive, seen, has_survived: true, ..takeover }));
            if let Some((_, newest)) =
                history.owners().rev().find_map(|it| histories.archives.get(&it.archive))
            {
                origin.fences = unfenced::inherited(newest, &catalog.backups.cluster);
                plan.warnings.extend(origin.fences.iter().map(unfenced::announce));
            }
        }
        plan.warnings.push(format!(
            "The thaw takes the hub over from cluster {}. If that cluster runs, it accepts writes until it next reads \
             the store, for up to {:?}, and then freezes the hub permanently. To test the backup, pass --rehearsal.",
            head.cluster,
            self.node.config().backup.interval * CHECK_INTERVALS
        ));
        plan.warnings.extend(head.is_derived.then(|| UNRECORDED_MOVES.to_owned()));
        Ok(())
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
            origin.lineage = origin.lineage.max(highest_lineage(history));
        }
        origin.lineage = origin.lineage.saturating_add(LINEAGE_LEAP);
        (origin.supersedes, origin.takeover) = (true, Some(Box::new(takeover)));
        plan.warnings.push(format!(
            "The thaw takes the hub over from the cluster that backs it up to {url}. This restore lacks that cluster's \
             writes; to get them, pass --from {}.", api::shell_word(url)
        ));
    }
}
