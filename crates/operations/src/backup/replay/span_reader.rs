//! Visits the commands of one span, and notes its gaps, restarts and final freezes.

use std::collections::VecDeque;
use std::sync::Arc;

use archive::erasure::Erasures;
use archive::restarts::Restart;
use archive::stage::salvage::{LOG_END, LogScan};
use archive::{Archive, Meter};
use engine::id::LogId;
use engine::partition::command::{Command, Entry};
use engine::partition::maintenance::{
    FROZEN_INCOMING, FROZEN_RESTORED, FROZEN_SUPERSEDED, Maintain, Operation, maintenance,
};
use engine::partition::view;
use engine::time::Timestamp;
use futures_util::future::try_join_all;
use procedures::OperationError;

use super::ancestry::Span;
use super::{ArchivedEntry, Visitor};

/// The partitions whose objects are listed at once. Only two of them download, and one is staged.
const OPEN_SCANS_MAX: usize = 8;

/// One span of an archive, and what its history says about it.
pub(super) struct SpanReader {
    pub(super) archive: Archive,
    pub(super) erasures: Erasures,
    /// The archives that it continues, newest first.
    pub(super) earlier: Vec<Archive>,
    pub(super) span: Span,
    pub(super) restarts: Vec<Restart>,
    pub(super) until: Option<Timestamp>,
    /// The time of the restore point at which the span begins.
    pub(super) start: Option<Timestamp>,
    /// The time through which requests are wanted, which may be long after the last entry.
    pub(super) end: Option<Timestamp>,
    /// Only a log that starts before the first thaw is known to hold every request.
    pub(super) expects_thaw: bool,
    pub(super) scratch: crate::backup::Scratch,
    pub(super) meter: Arc<Meter>,
}

/// What a reader has found besides commands.
#[derive(Default)]
pub(super) struct SpanSummary {
    pub(super) gaps: Vec<String>,
    /// The partitions of which it has read every wanted entry.
    pub(super) intact: Vec<u32>,
    /// The freeze reasons of each partition that was read to the end of its log.
    pub(super) freezes: Vec<Vec<String>>,
    /// The first recorded restart within the span, for each partition that has one before it was superseded.
    pub(super) restarts: Vec<Restart>,
}

fn is_first_thaw(entry: &Entry) -> bool {
    let Some(Command::Maintain(Maintain { operation: Some(operation), .. })) = &entry.command else {
        return false;
    };
    matches!(operation, Operation::Thaw(it) if it == FROZEN_RESTORED)
        || matches!(operation, Operation::Retire(it) if it.reason == FROZEN_INCOMING)
}

fn is_superseding(entry: &Entry) -> bool {
    matches!(
        &entry.command,
        Some(Command::Maintain(Maintain { operation: Some(Operation::Freeze(it)), .. })) if it == FROZEN_SUPERSEDED
    )
}

/// Reads on from an entry that is not applied yet. The gaps there do not concern the window.
async fn thaws_later(scan: &mut LogScan<'_>, id: LogId, entry: Entry) -> Result<bool, OperationError> {
    let (gaps, mut next) = (scan.gaps.len(), Some((id, entry)));
    while let Some((id, entry)) = next.take_if(|it| !is_first_thaw(&it.1)) {
        scan.apply(id, &entry)?;
        next = scan.next_entry().await?;
    }
    scan.gaps.truncate(gaps);
    Ok(next.is_some())
}

impl SpanReader {
    /// The first recorded restart in a period.
    fn recorded_restart(&self, after: Timestamp, before: Timestamp) -> Option<Restart> {
        let before = self.until.map_or(before, |until| until.min(before));
        self.restarts.iter().find(|it| after < it.to && it.from < before).copied()
    }

    pub(super) async fn read(&self, visitor: &mut dyn Visitor) -> Result<SpanSummary, OperationError> {
        let (Self { archive, span, scratch, .. }, mut ends) = (self, SpanSummary::default());
        // Two restore points without an entry between them.
        if let Some((start, end)) = self.start.zip(self.end).filter(|_| span.after == span.through) {
            ends.restarts.extend(self.recorded_restart(start, end));
        }
        let range = |partition| (span.after.of(partition), span.through.of(partition));
        let mut partitions = Vec::from_iter((0..archive.partitions).filter(|it| range(*it).0 < range(*it).1));
        partitions.retain(|it| visitor.reads(*it, archive.partitions));
        let file = (&scratch.disk, scratch.path.as_path());
        for some in partitions.chunks(OPEN_SCANS_MAX) {
            let opening = some.iter().map(|it| LogScan::open((archive, *it), range(*it), file, &self.meter));
            let mut scans = VecDeque::from(try_join_all(opening).await?);
            for &partition in some {
                for scan in scans.iter_mut().take(2) {
                    scan.read_ahead().await;
                }
                if let Some(scan) = scans.pop_front() {
                    Box::pin(self.read_partition(scan, (partition, range(partition)), visitor, &mut ends))
                        .await?;
                }
            }
        }
        Ok(ends)
    }

    async fn read_partition(
        &self,
        mut scan: LogScan<'_>,
        (partition, range): (u32, (u64, u64)),
        visitor: &mut dyn Visitor,
        ends: &mut SpanSummary,
    ) -> Result<(), OperationError> {
        let archive = &self.archive;
        scan.start(&self.earlier).await?;
        let mut is_at_end = range.1 == LOG_END;
        let mut lacks_thaw = self.expects_thaw && range.0 == 0;
        let first = match scan.table.as_mut().filter(|_| range.0 > 0) {
            Some(table) => table.view(view::meta)?.at,
            None => Timestamp::ZERO,
        };
        let start = scan.table.as_mut().map(|table| table.view(maintenance)).transpose()?;
        let is_superseded = start.is_some_and(|it| it.freezes.iter().any(|it| it == FROZEN_SUPERSEDED));
        let (mut last, mut superseded_at) =
            (first, (is_superseded && range.0 > 0).then_some(Timestamp::ZERO));
        while let Some((id, entry)) = scan.next_entry().await? {
            last = entry.at.into();
            superseded_at = superseded_at.or_else(|| is_superseding(&entry).then_some(last));
            lacks_thaw &= !is_first_thaw(&entry);
            if self.until.is_some_and(|until| Timestamp::from(entry.at) > until) {
                lacks_thaw = lacks_thaw && !thaws_later(&mut scan, id, entry).await?;
                is_at_end = false;
                break;
            }
            let logged =
                ArchivedEntry { archive: &archive.id, partition, id, entry, erasures: &self.erasures };
            visitor.visit(logged, &mut scan).await?;
        }
        let end = superseded_at.unwrap_or_else(|| self.end.map_or(last, |end| end.max(last)));
        ends.restarts.extend(self.recorded_restart(first, end));
        let state = scan.table.as_mut().map(|table| table.view(maintenance)).transpose()?.unwrap_or_default();
        if lacks_thaw && scan.gaps.is_empty() && !state.freezes.iter().any(|it| it == FROZEN_RESTORED) {
            scan.gaps.push("its hub may have accepted requests before the archive began".to_owned());
        }
        ends.intact.extend(scan.gaps.is_empty().then_some(partition));
        ends.gaps.extend(
            scan.gaps.iter().map(|gap| format!("archive {}, partition {partition}: {gap}", archive.id)),
        );
        ends.freezes.extend(is_at_end.then_some(state.freezes));
        Ok(())
    }
}
