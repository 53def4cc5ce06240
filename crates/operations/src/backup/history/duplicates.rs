//! Warns if release 0.1.0 has let a hub continue in two clusters, and the other one still runs.
//!
//! That release restored copies under the hub's own name, and did not connect its locations. The stores cannot show
//! which cluster the operator means to keep, so neither is frozen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::history::{Histories, History};
use engine::catalog::HubView;
use engine::id::HubId;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;

use super::survey::Sighting;
use super::watcher::CHECK_INTERVALS;
use crate::backup::{BackupService, LOCATION_WAIT, ObjectStores, awaits_takeover, is_in_use};

/// After this many checks without an upload, the other cluster counts as stopped. An idle one uploads once per check.
const SILENT_CHECKS: u32 = 3;
/// Rounds between two checks after that. The history of a lost cluster never ends.
const QUIET_ROUNDS: u32 = 10;
/// Hubs that are checked at once.
const CHECKS_MAX: usize = 8;

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup duplicates").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| DuplicateCheck { service, hubs: BTreeMap::new() });
}

struct DuplicateCheck {
    service: Arc<BackupService>,
    hubs: BTreeMap<HubId, Watch>,
}

#[derive(Default)]
struct Watch {
    /// No other history of the hub is open, so it needs no further check.
    is_alone: bool,
    /// Rounds since another cluster was seen to run.
    quiet: u32,
    /// By archive of another cluster.
    uploads: BTreeMap<String, Uploads>,
    finding: Option<BackupReporter>,
}

struct Uploads {
    last: Timestamp,
    /// Checks since `last` has advanced.
    silent: u32,
}

/// The hub's open histories in other clusters.
#[derive(Default)]
struct Others {
    open: Vec<Sighting>,
    /// Whether a location has not answered, or the hub does not accept writes yet.
    is_partial: bool,
}

impl Watch {
    /// Counts a round, and returns whether it checks this hub.
    fn next_round(&mut self) -> bool {
        self.quiet += 1;
        !self.is_alone && (self.quiet <= SILENT_CHECKS || self.quiet.is_multiple_of(QUIET_ROUNDS))
    }

    /// Notes another check of an archive, and returns whether its cluster runs. That compares no clocks.
    fn is_running(&mut self, archive: &str, last: Timestamp) -> bool {
        let uploads =
            self.uploads.entry(archive.to_owned()).or_insert(Uploads { last, silent: SILENT_CHECKS });
        uploads.silent = if last > uploads.last { 0 } else { uploads.silent.saturating_add(1) };
        uploads.last = uploads.last.max(last);
        uploads.silent < SILENT_CHECKS
    }

    async fn check(&mut self, service: &BackupService, view: &HubView) {
        let mut others = match Box::pin(service.stores.other_writers(view)).await {
            Ok(others) => others,
            Err(why) => {
                return tracing::debug!(hub = view.name, %why, "the check for duplicates is postponed");
            }
        };
        self.is_alone = others.open.is_empty() && !others.is_partial;
        others.open.retain(|it| self.is_running(&it.last.archive, it.uploaded));
        let Some(other) = others.open.first() else {
            // One failed read does not clear the warning.
            self.finding.take_if(|_| !others.is_partial || self.quiet >= SILENT_CHECKS);
            return;
        };
        self.quiet = 0;
        let (code, name) = (&codes::HUB_NAME_REUSED, &view.name);
        let cause = format!(
            "release 0.1.0 let {name:?} continue in two clusters, and the other one uploads to {}; delete one of the \
             hubs. To read the other's data here, run `outlast hub restore {name} {} --as {name:.44}-other`",
            other.url,
            other.source()
        );
        let finding = self.finding.get_or_insert_with(|| service.node.metrics().backups.reporter(name));
        if finding.report(None, Some((code, cause.clone()))) {
            tracing::warn!(code = code.id, hub = name, cause, "{}", code.title);
        }
    }
}

impl Job for DuplicateCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (service, layout) = (&*self.service, self.service.node.catalog().cached());
            let is_watched = |it: &&HubView| {
                it.deleted.is_none() && it.drill == 0 && !it.origin.as_ref().is_some_and(|it| it.rehearsal)
            };
            let views = BTreeMap::from_iter(layout.hubs.iter().filter(is_watched).map(|it| (it.id, it)));
            self.hubs = views.keys().map(|id| (*id, self.hubs.remove(id).unwrap_or_default())).collect();
            let mut checks = Vec::new();
            for (watch, view) in self.hubs.values_mut().zip(views.into_values()) {
                if watch.next_round() {
                    checks.push(watch.check(service, view));
                }
                if checks.len() == CHECKS_MAX {
                    join_all(std::mem::take(&mut checks)).await;
                }
            }
            join_all(checks).await;
            Ok(Next::Pause(service.node.config().backup.interval * CHECK_INTERVALS))
        })
    }
}

fn has_derived_records(history: &History) -> bool {
    history.records.iter().any(|it| it.is_derived)
}

impl ObjectStores {
    /// The hub's histories at `url`, or none if their records show that release 0.1.0 had no part in them.
    async fn released_histories(
        &self,
        url: &str,
        hub: &str,
        sources: &BTreeSet<(String, String)>,
    ) -> Result<Histories, OperationError> {
        let stored = Histories::load_records(&self.bucket(url)?, hub).await?;
        let is_recorded = !stored.all.is_empty()
            && sources.iter().all(|(at, archive)| at != url || stored.of_archive(archive).is_some());
        match is_recorded && !stored.all.iter().any(has_derived_records) {
            true => Ok(Histories::default()),
            false => self.histories(url, hub).await,
        }
    }

    /// Follows the histories of release 0.1.0 in the hub's own locations and in those that it was restored from.
    async fn other_writers(&self, view: &HubView) -> Result<Others, OperationError> {
        let (catalog, audited) = (self.local_catalog().await?, self.audited_locations().await?);
        let (sources, mut is_partial) = (audited.sources(&view.name), audited.awaits_thaw(&view.name));
        drop(audited);
        let own = catalog.hubs.iter().filter(|it| it.id == view.id);
        let own = own.flat_map(|it| it.former_locations.iter().chain([&it.backup.url]));
        let urls = BTreeSet::from_iter(own.chain(sources.iter().map(|it| &it.0)).filter(|it| !it.is_empty()));
        let is_related = |history: &&History| {
            let mut archives = sources.iter().map(|it| &it.1).chain([&view.backup.archive]);
            has_derived_records(history)
                && (history.involves(&catalog.backups.cluster)
                    || archives.any(|it| history.founding(it).is_some()))
        };
        let mut open = BTreeMap::new();
        for url in urls {
            let read = Box::pin(self.released_histories(url, &view.name, &sources));
            let Ok(Ok(histories)) = tokio::time::timeout(LOCATION_WAIT, read).await else {
                is_partial = true;
                continue;
            };
            let related: Vec<_> = histories.all.iter().filter(is_related).collect();
            for history in related {
                let survey = Box::pin(self.survey_inclusive(url, &histories, history)).await;
                is_partial |= !survey.is_complete();
                let ignores_end = histories.may_ignore_end(history).await;
                is_partial |= ignores_end.is_err();
                let unaware = ignores_end.is_ok_and(|it| it).then_some(&history.head().archive);
                for other in survey.into_foreign(&catalog.hubs) {
                    if !other.last.cause().is_end() || unaware == Some(&other.last.archive) {
                        open.insert(other.last.archive.clone(), other);
                    }
                }
            }
        }
        if open.is_empty() {
            return Ok(Others { open: Vec::new(), is_partial });
        }
        if awaits_takeover(view, &self.node.current_hub(&view.name).await?.1).await? {
            return Ok(Others { open: Vec::new(), is_partial: true });
        }
        Ok(match self.is_fenced(view).await? {
            true => Others::default(),
            false => Others { open: open.into_values().collect(), is_partial },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn another_cluster_runs_from_its_first_new_upload_until_it_has_been_silent() {
        let mut watch = Watch::default();
        let running = [5, 5, 6, 6, 0, 6, 6, 7]
            .map(|seconds| watch.is_running("a", Timestamp::ZERO.plus(Duration::from_secs(seconds))));
        assert_eq!(running, [false, false, true, true, true, false, false, true]);
    }

    #[test]
    fn a_silent_cluster_is_checked_less_often() {
        let mut watch = Watch::default();
        assert_eq!(Vec::from_iter((1..=25).filter(|_| watch.next_round())), [1, 2, 3, 10, 20]);
    }
}
