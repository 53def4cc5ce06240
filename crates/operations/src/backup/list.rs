//! Lists a hub's restore points. It checks what a bounded number of requests can, and reports how much that was.

use std::time::Duration;

use api::{ArchiveCheck, ArchiveList, BackupArchive, SCHEMA, TimeRange};
use archive::objects::{Descriptor, Verification};
use archive::{Archive, Error, Timeline, show_time};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, FutureExt as _, join_all, ready, try_join, try_join_all};
use procedures::OperationError;
use runtime::observe::codes;

use super::Selector;
use super::caveats::Caveats;
use super::history::HistoryReader;
use super::report::verification;
use crate::admin::warnings::warning;

/// The objects and bytes that one list reads. Archives that fit are read whole, newest first.
const READ_BUDGET: (usize, u64) = (4_096, 32 << 20);
/// After this, a slow store leaves the contents unchecked.
const READ_WAIT: Duration = Duration::from_secs(20);
const CONCURRENT_ARCHIVES: usize = 4;

impl HistoryReader {
    /// The ranges and gaps of each archive. A damaged archive does not hide the others.
    pub fn list_archives<'a>(
        &'a self,
        selector: &'a Selector,
        presence_only: bool,
    ) -> BoxFuture<'a, Result<ArchiveList, OperationError>> {
        Box::pin(async move {
            let (now, mut history) = (self.node.time().time_of_day(), self.history(selector).await?);
            let lost = self.find_lost(&mut history).await?;
            let (opened, mut archives, mut budget) = (history.archives(), Vec::new(), READ_BUDGET);
            for some in opened.chunks(CONCURRENT_ARCHIVES) {
                let loads = Vec::from_iter(some.iter().map(|(archive, _)| match lost.get(&archive.id) {
                    Some(error) => ready(Err(error.clone())).boxed(),
                    None => {
                        ArchiveSurvey::load(archive, history.replaced_at(&archive.id), presence_only).boxed()
                    }
                }));
                let mut reports = Vec::new();
                for (mut survey, (_, descriptor)) in join_all(loads).await.into_iter().zip(some) {
                    if let Ok(survey) = &mut survey {
                        survey.reserve(&mut budget);
                    }
                    reports.push(Box::pin(report(survey, descriptor, now)));
                }
                archives.extend(try_join_all(reports).await?);
            }
            self.stores.report_findings(&opened).await;
            Ok(ArchiveList { schema: SCHEMA, history: history.report(), url: history.url, archives })
        })
    }
}

/// An archive whose recent objects are listed.
struct ArchiveSurvey {
    timeline: Timeline,
    verified: Option<Verification>,
    caveats: Caveats,
    replaced: Option<Timestamp>,
    /// The number and the size of its objects; `None` if they will not be read.
    to_read: Option<(usize, u64)>,
}

impl ArchiveSurvey {
    async fn load(
        archive: &Archive,
        replaced: Option<Timestamp>,
        presence_only: bool,
    ) -> Result<Self, Error> {
        let (mut timeline, verified) = try_join(Timeline::load(archive), archive.verification()).await?;
        let (_, caveats) = try_join(timeline.ranges(), Caveats::load(archive)).await?;
        let to_read = if presence_only { None } else { timeline.size().await? };
        Ok(Self { timeline, verified, caveats, replaced, to_read })
    }

    fn reserve(&mut self, budget: &mut (usize, u64)) {
        self.to_read = self.to_read.filter(|it| it.0 <= budget.0 && it.1 <= budget.1);
        let (objects, bytes) = self.to_read.unwrap_or_default();
        *budget = (budget.0 - objects, budget.1 - bytes);
    }

    /// Fills in the ranges, and returns some damage if there is any.
    async fn finish(self, listed: &mut BackupArchive, now: Timestamp) -> Result<Option<Error>, Error> {
        let Self { mut timeline, verified, mut caveats, replaced, to_read } = self;
        let contents = to_read.is_some()
            && tokio::time::timeout(READ_WAIT, timeline.read_all()).await.ok().transpose()?.is_some();
        let from = timeline.checked_from().await?.map(show_time);
        let (ranges, damage) = (timeline.ranges().await?, timeline.damage().await?.pop());
        let range = |from, to| TimeRange { from: show_time(from), to: show_time(to) };
        listed.ranges = ranges.iter().map(|it| range(it.from, it.to)).collect();
        listed.gaps = ranges.windows(2).map(|pair| range(pair[0].to, pair[1].from)).collect();
        caveats.replaced = replaced.filter(|at| ranges.last().is_some_and(|it| it.to > *at));
        (listed.unverified_restarts, listed.warnings) = (caveats.restarts(), caveats.warnings());
        listed.checked =
            Some(ArchiveCheck { at: show_time(now), from, contents, verification: verification(verified) });
        Ok(damage)
    }
}

async fn report(
    survey: Result<ArchiveSurvey, Error>,
    descriptor: &Descriptor,
    now: Timestamp,
) -> Result<BackupArchive, Error> {
    let mut listed = BackupArchive {
        archive: descriptor.archive.clone(),
        cluster: descriptor.cluster.clone(),
        started_at: show_time(descriptor.started.into()),
        ..BackupArchive::default()
    };
    let fork = survey.as_ref().ok().and_then(|it| it.timeline.unconfirmed()).filter(|it| it.is_fork);
    let fork = fork.map(|it| warning(&codes::BACKUP_FORKED, it.explain(&descriptor.hub.name)));
    let damage = match async { survey?.finish(&mut listed, now).await }.await {
        Err(error) if error.is_damage() => Some(error),
        finished => finished?,
    };
    listed.problem =
        damage.map(OperationError::from).map(|error| warning(error.code(), error.to_string())).or(fork);
    Ok(listed)
}
