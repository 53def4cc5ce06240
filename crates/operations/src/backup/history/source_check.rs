//! Checks at the thaw of a takeover whether its source may still be running.

use std::time::Duration;

use api::shell_word;
use archive::history::{Cause, Record, incarnation};
use archive::{Error, show_time};
use engine::catalog::HubView;
use engine::catalog::backup::Origin;
use engine::time::Timestamp;
use procedures::OperationError;
use runtime::observe::codes;

use super::survey::{Sighting, owner_activity};
use super::watcher::CHECK_INTERVALS;
use crate::backup::BackupService;

/// Upload intervals within which even an idle owner writes a head.
const SILENT_INTERVALS: u32 = CHECK_INTERVALS + 3;
/// How long a thaw waits for the store before it asks the operator to decide.
const STORE_WAIT: Duration = Duration::from_secs(20);

const RESTORE_AGAIN: &str = "Stop the source, run that command, and thaw again. To give up its later writes, run `outlast hub thaw HUB --force`.";
const STOP_AND_FORCE: &str = "Stop that cluster, and run `outlast hub thaw HUB --force`. This hub lacks the writes that it has not backed up.";
const WAIT_FOR_STORE: &str = "Thaw again once the store responds. If the source cannot run, `outlast hub thaw HUB --force` proceeds without the store.";

/// Why a takeover needs more than the operator's attestation.
#[derive(Debug, Clone)]
pub struct Blocker {
    /// What was observed.
    pub why: String,
    /// What the operator can do.
    pub next: &'static str,
    /// Set if waiting this long suffices, unless the source uploads again.
    pub ends_in: Option<Duration>,
    /// The owner's archive; `None` if the history cannot be read.
    pub(in crate::backup) head: Option<String>,
}

/// What a thaw has found out about the source of a takeover.
#[derive(Debug, Default)]
pub(in crate::backup) struct SourceCheck {
    pub(in crate::backup) blocker: Option<Blocker>,
    /// The locations that could not be checked.
    pub(in crate::backup) warnings: Vec<String>,
}

/// Says that the hub has continued elsewhere, if it has, and how to get those writes.
fn continuation(hub: &str, head: &Record, later: Option<&Sighting>) -> Option<String> {
    let url = shell_word(later.map_or(&head.moved_to, |it| &it.url));
    let source = later.map_or_else(|| format!("--from {url}"), Sighting::source);
    let restore = format!("`outlast hub restore {hub} {source} --replace`");
    if !head.moved_to.is_empty() {
        return Some(format!(
            "its backup has moved to {url}, and this restore lacks the writes since then. To restore that \
             state instead, run {restore}"
        ));
    }
    later.map(|it| {
        let (cluster, at) = (&it.last.cluster, show_time(it.uploaded));
        format!(
            "cluster {cluster} has backed it up to {url} at {at}, and this restore lacks those writes. To restore them \
             instead, run {restore}"
        )
    })
}

impl BackupService {
    /// Looks for signs that the owner has run since the restore. Fails if a third cluster has taken over meanwhile.
    pub(in crate::backup) async fn check_takeover(
        &self,
        view: &HubView,
        origin: &Origin,
    ) -> Result<SourceCheck, OperationError> {
        let cause = match tokio::time::timeout(STORE_WAIT, Box::pin(self.find_blocker(view, origin))).await {
            Ok(Err(OperationError::Archive(error))) => error.to_string(),
            Err(_) => format!("the backup store did not respond within {STORE_WAIT:?}"),
            Ok(found) => return found,
        };
        let why = format!("its source cannot be checked or fenced: {cause}");
        let blocker = Blocker { why, next: WAIT_FOR_STORE, ends_in: None, head: None };
        Ok(SourceCheck { blocker: Some(blocker), warnings: Vec::new() })
    }

    async fn find_blocker(&self, view: &HubView, origin: &Origin) -> Result<SourceCheck, OperationError> {
        let (taken, me) = (origin.taken_archive(), incarnation(view));
        let histories = self.stores.histories(origin.taken_url(), &view.name).await?;
        let history =
            histories.of_archive(taken).ok_or_else(|| Error::Missing(format!("archives/{taken}")))?;
        let (head, planned) = (history.head(), origin.takeover.as_deref());
        // An earlier thaw was interrupted.
        if head.incarnation == me || head.archive == view.backup.archive {
            return Ok(SourceCheck::default());
        }
        if history
            .after(taken)
            .any(|it| it.cause().is_transfer() && (planned.is_some() || it.time() > view.created))
        {
            return Err(OperationError::Superseded(view.name.clone()));
        }
        let (seen, cluster) = (owner_activity(&histories, history).await?, &head.cluster);
        let catalog = self.stores.local_catalog().await?;
        let own = catalog.hubs.iter().filter(|it| it.id == view.id);
        let more = own.flat_map(|it| it.former_locations.iter().chain([&it.backup.url])).chain([&origin.url]);
        let more = Vec::from_iter(more.map(String::as_str));
        let survey =
            Box::pin(self.stores.survey((origin.taken_url(), &histories, history), &seen, &more)).await;
        if let Some(owner) = survey.takeover(origin.lineage, &catalog) {
            let (name, source) = (&view.name, owner.source());
            let why = format!(
                "another cluster has taken task hub {name:?} over since this restore; to take it from that cluster, run \
                 `outlast hub restore {name} {source} --replace`"
            );
            return Err(OperationError::Coded(&codes::HUB_SUPERSEDED, why));
        }
        let warnings = survey.warnings().collect();
        let last = Timestamp::from(seen.at).max(head.time());
        let has_uploaded = planned.map_or(last > view.created, |it| it.seen != seen)
            && !archive::mutants::active("takeover-ignores-uploads");
        let silence = self.node.config().backup.interval * SILENT_INTERVALS;
        let (left, mut ends_in) = (silence.saturating_sub(self.now().since(last.min(view.created))), None);
        let source = format!("its source, cluster {cluster},");
        let (why, next) = if let Some(why) = continuation(&view.name, head, survey.later(&catalog)) {
            (why, RESTORE_AGAIN)
        } else if let Some(claim) = history.claim.as_ref().filter(|it| it.by != me) {
            (
                format!("another cluster began to take it over at {}", show_time(claim.at.into())),
                STOP_AND_FORCE,
            )
        } else if head.cause() == Cause::Detached {
            (
                format!("{source} has disabled its backup, so the store cannot show whether it runs"),
                STOP_AND_FORCE,
            )
        } else if head.archive != taken || has_uploaded {
            let why = format!("{source} has uploaded to archive {} since the restore", head.archive);
            (why, codes::SOURCE_MAY_RUN.next)
        } else if head.cause() == Cause::Deleted || left.is_zero() {
            return Ok(SourceCheck { blocker: None, warnings });
        } else {
            ends_in = Some(left);
            let why = format!("{source} was running at {}, less than {silence:?} ago", show_time(last));
            (why, codes::SOURCE_MAY_RUN.next)
        };
        let head = Some(head.archive.clone());
        Ok(SourceCheck { blocker: Some(Blocker { why, next, ends_in, head }), warnings })
    }
}
