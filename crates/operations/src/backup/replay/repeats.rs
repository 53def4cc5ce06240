//! Finds in the receiving hub's own backup which of the selected commands it has applied before.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ReplayOutcome, ReplayRequest};
use archive::show_time;
use engine::catalog::HubView;
use engine::limits::REQUEST_WINDOW_SECONDS;
use engine::time::Timestamp;
use procedures::OperationError;

use super::log::HubLog;
use super::scan::{Found, Tally};
use crate::backup::BackupService;

impl BackupService {
    /// A hub may have forgotten the idempotency keys that it saw before this time.
    pub(super) fn keys_remembered_since(&self) -> Timestamp {
        self.now().minus(Duration::from_secs(REQUEST_WINDOW_SECONDS))
    }

    /// Settles the commands that the receiving hub has applied under their keys. Fails if it may have missed some.
    pub(super) async fn mark_repeats(
        &self,
        own: &HubLog<'_>,
        target: &HubView,
        found: &mut [Found],
        options: &ReplayRequest,
    ) -> Result<(), OperationError> {
        let Some(since) = found.iter().find(|it| it.is_pending()).map(|it| it.at) else { return Ok(()) };
        self.stores.archive_of(target)?;
        let keys: BTreeMap<_, _> =
            found.iter().filter(|it| it.is_pending()).map(|it| (it.key, None)).collect();
        // Only the state before a request shows that it was a retry, whose original may be this much older.
        let has_retries = found.iter().any(|it| it.is_pending() && !it.is_verified);
        let margin = Duration::from_secs(if has_retries { REQUEST_WINDOW_SECONDS } else { 0 });
        let (recent, began) = own.kept_since(since.minus(margin)).await?;
        let branches = found.iter().filter(|it| it.is_pending()).map(|it| it.archive.as_str()).collect();
        let spans = own.ancestry.since_branching(&own.current, &recent, &branches);
        let (Tally { keys, .. }, mut coverage) = own.read(&spans, None, Tally { keys, requests: 0 }).await?;
        let remembered = self.keys_remembered_since();
        for command in found.iter_mut().filter(|it| it.is_pending()) {
            command.listed.outcome = match keys.get(&command.key).copied().flatten() {
                // The hub would repeat its first answer.
                Some(at) if at > remembered && !options.dry_run => ReplayOutcome::Applied,
                Some(_) => ReplayOutcome::Present,
                None => ReplayOutcome::Pending,
            };
        }
        let late =
            began.filter(|at| *at > since).map(|at| format!("the hub's backup began at {}", show_time(at)));
        let gap = coverage.unknown.pop().map(|it| it.problem).or(late).filter(|_| since <= remembered);
        gap.map_or(Ok(()), |it| Err(OperationError::RestoreRefused(it)))
    }
}
