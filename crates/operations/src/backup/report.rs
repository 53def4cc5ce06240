//! Describes backups and restores in the types of the admin API.

use std::time::Duration;

use api::{BackupProgress, BackupVerification, RestoreState, Warning};
use archive::objects::Verification;
use archive::{Cut, show_time};
use engine::catalog::backup::{RestoreJob, RestoreStage, Transferred};
use procedures::OperationError;

use super::RestorePoint;
use crate::admin::warnings::warning;

pub(super) fn recorded(text: &str) -> Option<Warning> {
    OperationError::recorded(text).map(|error| warning(error.code(), error.to_string()))
}

/// Rounds up, so that a bound stays a bound.
pub(super) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// A cut of the named archive.
pub(super) fn cut(hub: &str, url: &str, archive: &str, cut: &Cut) -> api::RestorePoint {
    api::RestorePoint {
        hub: hub.to_owned(),
        url: url.to_owned(),
        archive: archive.to_owned(),
        at: show_time(cut.at),
        retreat_ms: millis(cut.retreat),
        indexes: cut.points.iter().map(|it| it.index).collect(),
        ..api::RestorePoint::default()
    }
}

/// A cut that was found in a store.
pub fn point(point: &RestorePoint) -> api::RestorePoint {
    let cut = cut(&point.descriptor.hub.name, &point.url, &point.archive.id, &point.cut);
    api::RestorePoint {
        unverified_restarts: point.caveats.restarts(),
        warnings: point.caveats.warnings(),
        ..cut
    }
}

/// Extrapolates the remaining time from the average rate.
pub fn progress(Transferred { bytes, total }: Transferred, elapsed: Duration) -> BackupProgress {
    let left = (elapsed.as_millis() * u128::from(total.saturating_sub(bytes))).checked_div(bytes.into());
    let eta_seconds = left.filter(|left| *left > 0).and_then(|left| left.div_ceil(1_000).try_into().ok());
    BackupProgress { bytes, total_bytes: total, eta_seconds }
}

/// The progress or receipt of a restore.
pub(super) fn restore(job: &RestoreJob) -> api::Restore {
    let (began, updated): (_, engine::time::Timestamp) = (job.began.into(), job.updated.into());
    let (state, elapsed) = match job.stage() {
        RestoreStage::Staging if !job.error.is_empty() => (RestoreState::Staging, Duration::ZERO),
        RestoreStage::Staging => (RestoreState::Staging, updated.since(began)),
        RestoreStage::Done => (RestoreState::Done, Duration::ZERO),
        RestoreStage::Aborting => (RestoreState::Aborting, Duration::ZERO),
        RestoreStage::Failed => (RestoreState::Failed, Duration::ZERO),
    };
    api::Restore {
        id: job.id,
        hub: job.hub.name.clone(),
        state,
        url: job.origin.url.clone(),
        archive: job.origin.archive.clone(),
        at: show_time(job.at.into()),
        indexes: job.origin.cut.iter().map(|it| it.index).collect(),
        lineage: job.origin.lineage,
        replaced: (job.replaces != 0 && state == RestoreState::Done).then(|| job.replaced_name()),
        unarchived: recorded(&job.unarchived).filter(|_| state == RestoreState::Done).map(|cause| Warning {
            code: cause.code,
            detail: format!(
                "an unknown number of the replaced hub's last writes may not be in the backup: {}",
                cause.detail
            ),
            next: format!(
                "The replaced hub keeps them until it is removed: `outlast hub undelete {}`",
                job.replaced_name()
            ),
        }),
        progress: progress(job.transferred, elapsed),
        error: recorded(&job.error),
        by: job.by.clone(),
        started_at: show_time(began),
        updated_at: show_time(updated),
        digests: job.digests.iter().map(|digest| format!("{digest:016x}")).collect(),
    }
}

pub(super) fn verification(last: Option<Verification>) -> BackupVerification {
    last.map_or_else(BackupVerification::default, |last| BackupVerification {
        at: Some(show_time(last.at.into())),
        error: recorded(&last.error),
        verified: last.verified.map(|at| show_time(at.into())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_needs_a_rate_and_remaining_bytes() {
        let eta = |bytes| progress(Transferred { bytes, total: 100 }, Duration::from_secs(10)).eta_seconds;
        assert_eq!([0, 25, 99, 100, 101].map(eta), [None, Some(30), Some(1), None, None]);
    }
}
