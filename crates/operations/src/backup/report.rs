//! Describes backups and restores in the types of the admin API.

use std::time::Duration;

use api::{BackupProgress, BackupVerification, HubBackupStatus, RestoreState, Warning};
use archive::objects::Verification;
use archive::{Cut, show_time};
use engine::catalog::HubView;
use engine::catalog::backup::{RestoreJob, RestoreStage, Transferred};
use futures_util::future::BoxFuture;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::manage::{STORE_WAIT, name_hub};
use super::{BackupService, RestorePoint};

pub(super) fn warning(code: &Code, detail: String) -> Warning {
    Warning { code: code.id.to_owned(), detail, next: code.next.to_owned() }
}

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

impl BackupService {
    /// Reports a hub that cannot be read as a problem, so that it does not hide the others.
    pub fn report_status<'a>(&'a self, view: &'a HubView) -> BoxFuture<'a, HubBackupStatus> {
        Box::pin(async move {
            let (status, verification, key) = tokio::join!(biased; self.confirmed_status(&view.name), self.last_verification(view), self.stores.check_key(&view.backup.url));
            let (rpo, freezes, problem) = match status {
                Ok(status) => (status.rpo, Vec::from_iter(status.freezes), status.problem),
                Err(error) => (None, Vec::new(), Some((error.code(), error.to_string()))),
            };
            let problem = problem.filter(|(code, _)| key.is_ok() || **code != codes::BACKUP_LAGGING);
            let problem = problem.or_else(|| Some((&codes::BACKUP_KEY, key.clone().err()?)));
            let problem = match problem {
                None => None,
                Some((code, _)) if *code == codes::HUB_SUPERSEDED => Some(Warning {
                    next: code.next.replace("HUB", &view.name),
                    ..warning(code, self.stores.locate_owner(view).await)
                }),
                Some((code, detail)) => Some(warning(code, name_hub(&detail, &view.name))),
            };
            let config = Some(&view.backup).filter(|it| it.is_enabled());
            HubBackupStatus {
                hub: view.name.clone(),
                url: config.map(|it| it.url.clone()),
                archive: config.map(|it| it.archive.clone()),
                keep_days: config.map(|it| it.keep_days),
                rpo_ms: config.and(rpo).map(millis),
                freezes,
                problem,
                verification,
                encryption_key: key.unwrap_or_default(),
            }
        })
    }

    async fn last_verification(&self, view: &HubView) -> Option<BackupVerification> {
        let archive = self.stores.archive_of(view).ok()?;
        let last = tokio::time::timeout(STORE_WAIT, archive.verification()).await.ok()?.ok()?;
        Some(verification(last))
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
