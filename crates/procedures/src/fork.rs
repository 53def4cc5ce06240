//! Tells a segment that a copy of this cluster has uploaded from one of an earlier leader.

use std::time::Duration;

use archive::fork::FoundSegment;
use archive::objects::{LogEntry, Mark};
use archive::{Archive, Error, writer};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use partition::maintenance::MaintenanceStatus;

/// The newest segment of a partition, unless its progress records it.
pub fn unrecorded_segment<'a>(
    archive: &'a Archive,
    partition: u32,
    status: &MaintenanceStatus,
) -> BoxFuture<'a, Result<Option<FoundSegment>, Error>> {
    let progress = &status.state.progress;
    Box::pin(FoundSegment::newest(archive, partition, if progress.run == 0 { 0 } else { progress.upto }))
}

/// Whether this cluster cannot have uploaded a segment. Its leaders upload only committed entries, at `upto + 1`.
///
/// `confirmed` must come from a quorum read that began after the segment was read. `local` is the status of any replica
/// with its first unarchived entries, which may lag.
pub fn is_foreign(
    segment: &FoundSegment,
    confirmed: &MaintenanceStatus,
    local: Option<&(MaintenanceStatus, Vec<LogEntry>)>,
) -> bool {
    let (progress, next) = (&confirmed.state.progress, segment.commands().next().map(|it| it.1));
    progress.run == 0
        || segment.first > progress.upto + 1
        || segment.commands().any(|(index, _)| index > confirmed.last_command)
        || (segment.first == confirmed.first_retained && next.is_some() && next != confirmed.pending_since)
        || local.is_some_and(|(status, entries)| {
            status.first_retained == segment.first
                && entries.iter().zip(&segment.entries).any(|it| it.0 != it.1)
        })
}

/// The mark that a quorum read proves.
pub fn confirmed_mark(confirmed: &MaintenanceStatus) -> Mark {
    let mut mark = Mark::new(&confirmed.state.progress, &[]);
    if !writer::needs_run(&confirmed.state.progress, confirmed.first_retained) {
        let before = |at| Timestamp::from(at).minus(Duration::from_nanos(1)).into();
        mark.through = confirmed.pending_since.map_or(confirmed.now, before);
    }
    mark
}

/// The mark that covers an unrecorded segment, if a replica has committed its entries.
pub fn unrecorded_mark(
    segment: &FoundSegment,
    (status, entries): &(MaintenanceStatus, Vec<LogEntry>),
) -> Option<Mark> {
    (status.first_retained == segment.first && entries.starts_with(&segment.entries))
        .then(|| Mark::new(&status.state.progress, &segment.entries))
}
