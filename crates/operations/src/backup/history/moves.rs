//! Records that a hub has left a location, and leads a restore to the one in which its owner has continued.

use std::time::Duration;

use api::shell_word;
use archive::history::{Cause, Histories, History, LOCATIONS_MAX, Record};
use archive::show_time;
use engine::catalog::HubView;
use futures_util::future::BoxFuture;
use procedures::OperationError;

use super::Ownership;
use crate::backup::{BackupService, ObjectStores, Selector, awaits_takeover, without_advice};

/// How long a move waits for the former store, which may be gone.
const DEPARTURE_WAIT: Duration = Duration::from_secs(5);

/// The departures from a history's newest archive, oldest first. A survivor may have resumed that archive since.
fn departures(history: &History) -> impl DoubleEndedIterator<Item = &Record> {
    history.owners().filter(|it| it.cause() == Cause::Detached && it.archive == history.head().archive)
}

/// Says that the hub of an archive has continued in a location other than `own_url`.
pub(super) fn move_warning(histories: &Histories, archive: &str, own_url: &str) -> Option<String> {
    let history = histories.of_archive(archive)?;
    let to = departures(history).map(|it| &it.moved_to).rfind(|it| !it.is_empty() && *it != own_url)?;
    let (at, to) = (show_time(departures(history).next()?.time()), shell_word(to));
    Some(format!("The backup left this location by {at}. For later writes, pass --from {to}."))
}

impl ObjectStores {
    /// Records in `url` that a hub has left it. Returns a warning if that store has missed the departure.
    pub fn record_departure<'a>(&'a self, hub: &'a str, url: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let record = async {
                let (view, partitions) = self.node.current_hub(hub).await?;
                // A hub that awaits its takeover has written nothing there.
                if view.backup.url == url || view.drill != 0 || awaits_takeover(&view, &partitions).await? {
                    return Ok(true);
                }
                Ok::<_, OperationError>(self.check_ownership(&view, url).await? != Ownership::Undecided)
            };
            let why = match tokio::time::timeout(DEPARTURE_WAIT, Box::pin(record)).await {
                Ok(Ok(true)) => return None,
                Ok(Ok(false)) => "the hub was changed meanwhile".to_owned(),
                Ok(Err(why)) => without_advice(&why),
                Err(_) => format!("no response within {DEPARTURE_WAIT:?}"),
            };
            Some(format!(
                "{url} has not recorded yet that the hub has left it: {why}. The cluster keeps trying. Until \
                 `outlast backup list {hub} --from {}` shows `detached`, a takeover from there is not stopped. It \
                 may also lack the last writes, which a replay then cannot resubmit",
                shell_word(url)
            ))
        })
    }
}

impl BackupService {
    /// Makes a selector of the newest state name the owner's location, if the hub here has lost track of that.
    ///
    /// It stops before a location that cannot be read, which the plan then names in a warning.
    pub(in crate::backup) async fn follow_moves(
        &self,
        selector: &Selector,
    ) -> Result<Selector, OperationError> {
        let mut selector = selector.clone();
        if selector.from.is_some() || selector.archive.is_some() || selector.at.is_some() {
            return Ok(selector);
        }
        let hubs = self.node.catalog().hubs().await?;
        let Some(view) = hubs.iter().find(|it| it.name == selector.hub && it.deleted.is_none()) else {
            return Ok(selector);
        };
        let Some((mut url, archive)) = self.last_known_owner(view).await? else { return Ok(selector) };
        let (mut visited, mut cluster) = (vec![view.backup.url.clone()], String::new());
        while visited.len() <= LOCATIONS_MAX {
            let Ok(histories) = self.stores.histories(&url, &view.name).await else { break };
            let of_cluster = || histories.all.iter().rfind(|it| it.involves(&cluster));
            let Some(history) = histories.of_archive(&archive).or_else(of_cluster) else { break };
            selector.from = (url != view.backup.url).then(|| url.clone());
            visited.push(url);
            let mut targets = departures(history).map(|it| &it.moved_to);
            let Some(next) = targets.rfind(|it| !it.is_empty() && !visited.contains(it)) else { break };
            url = next.clone();
            cluster.clone_from(&history.head().cluster);
        }
        Ok(selector)
    }

    /// The location and archive from which to look for a later owner. `None` for a hub that has missed nothing.
    async fn last_known_owner(&self, view: &HubView) -> Result<Option<(String, String)>, OperationError> {
        let catalog = self.stores.local_catalog().await?;
        if let Some(origin) = view.origin.as_ref().filter(|it| it.supersedes)
            && awaits_takeover(view, &self.node.current_hub(&view.name).await?.1).await.unwrap_or(false)
        {
            return Ok(Some((origin.taken_url().to_owned(), origin.taken_archive().to_owned())));
        }
        let lost = catalog.backups.superseded.into_iter().find(|it| it.hub == view.id.0);
        let is_recovering = catalog.recoveries.iter().any(|it| it.hub == view.id.0 && it.is_running());
        let own = (is_recovering && view.backup.is_enabled()).then(|| view.backup.clone());
        Ok(lost.map(|it| (it.url, it.archive)).or(own.map(|it| (it.url, it.archive))))
    }
}
