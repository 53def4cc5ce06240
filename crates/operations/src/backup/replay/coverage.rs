//! Reads spans of a hub's archives, and reports the parts that the store does not hold.

use std::sync::Arc;
use std::time::Duration;

use api::Omission;
use archive::erasure::Erasures;
use archive::restarts::Restart;
use archive::stage::salvage::LogScan;
use archive::{link, show_time};
use engine::catalog::HubView;
use engine::catalog::backup::{RestoreJob, Transfer};
use engine::id::LogId;
use engine::partition::command::Entry;
use engine::partition::maintenance::{Barrier, FROZEN_RESTORED, FROZEN_SUPERSEDED};
use engine::time::Timestamp;
use futures_util::future::LocalBoxFuture;
use procedures::OperationError;

use super::ancestry::{Bound, Span};
use super::log::{HubLog, cut, origin_with};
use super::span_reader::{SpanReader, SpanSummary};
use crate::backup::caveats::Caveats;
use crate::backup::{Scratch, flush};

/// How long a running hub has to upload its pending entries.
const FLUSH_WAIT: Duration = Duration::from_secs(30);

/// An archived command that is not applied yet.
pub(in crate::backup) struct ArchivedEntry<'a> {
    pub(in crate::backup) archive: &'a str,
    pub(in crate::backup) partition: u32,
    pub(in crate::backup) id: LogId,
    pub(in crate::backup) entry: Entry,
    /// Those of the archive's hub.
    pub(in crate::backup) erasures: &'a Erasures,
}

/// Receives the commands of each partition in order, on a thread that may block.
pub(in crate::backup) trait Visitor: Send + 'static {
    /// Whether it needs this partition of an archive. The coverage of a read describes only those that it needs.
    fn reads(&self, _partition: u32, _partitions: u32) -> bool {
        true
    }

    /// Must apply the command to `scan`.
    fn visit<'a>(
        &'a mut self,
        logged: ArchivedEntry<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>>;
}

/// What a read has learned about its spans.
#[derive(Debug, Default)]
pub(in crate::backup) struct Coverage {
    pub(in crate::backup) unknown: Vec<Omission>,
    /// The spans and partitions that lack no entry.
    pub(super) intact: Vec<(Span, u32)>,
    /// The last archive is complete through this time.
    pub(super) through: Timestamp,
    /// The archives of restored hubs that were replaced before their first thaw.
    pub(super) unused: Vec<String>,
    /// Each archive with a recorded restart within its span, and the first of them.
    pub(super) restarted: Vec<(String, Restart)>,
    /// Those of each archive.
    pub(super) caveats: Vec<Caveats>,
}

impl HubLog<'_> {
    /// Visits the commands of `spans` through `until`, after their hubs have uploaded what they can.
    pub(in crate::backup) async fn read<V: Visitor>(
        &self,
        spans: &[Span],
        until: Option<Timestamp>,
        visitor: V,
    ) -> Result<(V, Coverage), OperationError> {
        let (mut visitor, mut coverage) = (visitor, Coverage::default());
        // The archives that are complete beyond `until`. A gap after them does not concern the window.
        let mut sufficient = Vec::new();
        for span in spans {
            let is_flushed = Box::pin(self.flush(span)).await;
            // Before the read, because the last entries may still be on their way.
            let is_continued = Box::pin(self.is_continued(&span.archive)).await;
            let archive = match self.open(&span.archive).await? {
                Ok((archive, _)) => archive,
                Err(why) => {
                    let problem = format!("archive {} has expired or is damaged: {why}", span.archive);
                    coverage.unknown.push(Omission { problem, remedy: None });
                    continue;
                }
            };
            coverage.unknown.extend(self.unread_history(&span.archive));
            coverage.through = Box::pin(cut(&archive, None)).await?.map_or(Timestamp::ZERO, |it| it.at);
            let caveats = Caveats::load(&archive).await?;
            coverage.caveats.push(caveats.clone());
            let (after, earlier) = Box::pin(self.start_of(span)).await?;
            let left = self.moves.arrivals.get(&span.archive);
            let follows_gap = left.is_some_and(|it| !sufficient.contains(&it)) && earlier.is_empty();
            let passes_until = until.is_some_and(|until| until <= coverage.through);
            sufficient.extend(passes_until.then_some(&span.archive));
            let moved =
                (is_continued && span.through == Bound::END).then(|| self.stores.node().time().time_of_day());
            let times = |at| self.ancestry.restore_times(&span.archive, at);
            let reader = SpanReader {
                erasures: Box::pin(Erasures::of(&archive)).await?,
                archive: archive.clone(),
                earlier,
                span: Span { after, ..span.clone() },
                restarts: caveats.restarts,
                until,
                start: times(&span.after).min(),
                end: [until, times(&span.through).max(), moved].into_iter().flatten().min(),
                expects_thaw: self.ancestry.may_start_late(&span.archive, &self.current) || follows_gap,
                scratch: Scratch::new(self.stores.node()),
                meter: Arc::clone(&self.meter),
            };
            let work = async move || reader.read(&mut visitor).await.map(|ends| (visitor, ends));
            let (returned, SpanSummary { gaps, mut intact, freezes, restarts }) =
                self.stores.staging(&archive, work).await?;
            visitor = returned;
            for (url, why) in self.moves.unread.iter().filter(|_| !gaps.is_empty()) {
                let problem = format!(
                    "{url} may hold entries that archive {} lacks, but cannot be read: {why}",
                    span.archive
                );
                coverage.unknown.push(Omission { problem, remedy: None });
            }
            coverage.unknown.extend(gaps.into_iter().map(|problem| Omission { problem, remedy: None }));
            let restart = restarts.into_iter().min_by_key(|it| it.from);
            coverage.restarted.extend(restart.map(|it| (span.archive.clone(), it)));
            let is_final = freezes.iter().all(|reasons| reasons.iter().any(|it| self.is_final(it)));
            if !is_final && !is_continued {
                if !is_flushed && !passes_until {
                    coverage.unknown.push(self.open_end(&span.archive, coverage.through));
                    intact.clear();
                }
            } else if !freezes.is_empty()
                && freezes.iter().all(|it| it.iter().any(|it| it == FROZEN_RESTORED))
            {
                coverage.unused.push(span.archive.clone());
            }
            coverage.intact.extend(intact.into_iter().map(|it| (span.clone(), it)));
        }
        Ok((visitor, coverage))
    }

    /// Whether a move has ended an archive, and the next one begins where it ends.
    async fn is_continued(&self, archive: &str) -> bool {
        match self.successor(archive) {
            Some(arrival) => self.predecessor(arrival).await.is_some(),
            None => false,
        }
    }

    /// Whether a partition accepts no request after a freeze with this reason.
    fn is_final(&self, reason: &str) -> bool {
        reason == FROZEN_SUPERSEDED
            || link::frozen_by(reason).is_some()
            || RestoreJob::frozen_by(reason)
                .or(Transfer::frozen_by(reason))
                .is_some_and(|id| self.restores.contains(&id))
    }

    pub(super) fn writer(&self, archive: &str) -> Option<&HubView> {
        self.hubs.iter().find(|it| it.backup.is_enabled() && it.backup.archive == archive)
    }

    /// Whether a hub of this cluster writes the archive, and has now uploaded everything.
    async fn flush(&self, span: &Span) -> bool {
        let Some(writer) = self.writer(&span.archive).filter(|it| it.deleted.is_none()) else { return false };
        let Ok((view, hub)) = self.stores.node().hubs().current(&writer.name).await else { return false };
        let upload = flush::archive_barrier(&view, &hub, Barrier::default());
        matches!(tokio::time::timeout(FLUSH_WAIT, Box::pin(upload)).await, Ok(Ok(_)))
    }

    /// Reports a source archive whose history, which names the archives after it, could not be read.
    fn unread_history(&self, archive: &str) -> Option<Omission> {
        let (url, why) = self.moves.unread.get_key_value(&origin_with(&self.hubs, archive)?.url)?;
        let problem = format!("{url} may hold more archives, but its history cannot be read: {why}");
        Some(Omission { problem, remedy: None })
    }

    fn open_end(&self, archive: &str, through: Timestamp) -> Omission {
        let after = if through == Timestamp::ZERO { "its last entry".to_owned() } else { show_time(through) };
        let mut problem =
            format!("archive {archive} may lack requests that its hub acknowledged after {after}");
        problem.extend(self.moves.describe_end(archive).map(|it| format!("; {it}")));
        let is_closed = self.recovered.iter().any(|it| it == archive);
        problem.extend(is_closed.then_some("; a recovery then closed it"));
        let remedy = self.writer(archive).and_then(|HubView { name, deleted, .. }| {
            problem += &match is_closed {
                true => {
                    format!(", so no replay can list them. Task hub {name:?} has the state that survived")
                }
                false => {
                    format!("; task hub {name:?} has them unless its replicas are lost, so repeat this command once it can upload")
                }
            };
            match deleted {
                Some(_) => Some(format!("outlast hub undelete {name}")),
                None => (!is_closed).then(|| format!("outlast backup status {name}")),
            }
        });
        Omission { problem, remedy }
    }
}
