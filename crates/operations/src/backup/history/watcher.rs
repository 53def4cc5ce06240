//! The catalog leader's task that compares each hub with its history: at once, after a change, and then regularly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::HubView;
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use runtime::tasks::Supervisor;

use super::Ownership;
use crate::backup::{BackupService, is_in_use};

/// Upload intervals between two checks, as between two heads of an idle partition: a minute by default.
pub(super) const CHECK_INTERVALS: u32 = 12;

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup ownership").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| Watcher { service, watches: BTreeMap::new() });
}

struct Watcher {
    service: Arc<BackupService>,
    /// By hub and location, including locations that a hub has left and hubs that were removed.
    watches: BTreeMap<(HubId, String), Watch>,
}

struct Watch {
    view: HubView,
    /// Monotonic time of the next check; `None` once the hub's end in this location is recorded.
    due: Option<Duration>,
}

impl Watcher {
    fn follow(&mut self, hubs: &[HubView]) {
        let (now, due) = (self.service.now(), Some(Duration::ZERO));
        // A drill erases its location.
        for view in hubs.iter().filter(|it| it.drill == 0) {
            let taken = view.origin.as_ref().filter(|it| it.supersedes).map(|it| it.taken_url().to_owned());
            for url in taken.into_iter().chain(view.backup.is_enabled().then(|| view.backup.url.clone())) {
                self.watches.entry((view.id, url)).or_insert_with(|| Watch { view: view.clone(), due });
            }
        }
        self.watches.retain(|(id, _), watch| {
            let current = hubs.iter().find(|it| it.id == *id);
            match current {
                Some(view) if *view != watch.view => *watch = Watch { view: view.clone(), due },
                None if watch.view.deleted.is_none() => (watch.view.deleted, watch.due) = (Some(now), due),
                Some(_) | None => {}
            }
            current.is_some() || watch.due.is_some()
        });
    }
}

impl Job for Watcher {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let service = Arc::clone(&self.service);
            self.follow(&service.node.catalog().cached().hubs);
            let (now, mut checks) = (service.node.platform().clock.monotonic(), Vec::new());
            for ((_, url), watch) in &mut self.watches {
                if watch.due.is_some_and(|due| due <= now) {
                    checks.push(check(&service, url, watch, now));
                }
            }
            join_all(checks).await;
            let next = self.watches.values().filter_map(|it| it.due).min();
            Ok(next.map_or(Next::Idle, |due| Next::Poll(due.saturating_sub(now))))
        })
    }
}

async fn check(service: &BackupService, url: &str, watch: &mut Watch, now: Duration) {
    let (view, interval) = (&watch.view, service.node.config().backup.interval);
    let has_left = view.deleted.is_some() || view.backup.url != url;
    watch.due = match service.stores.check_ownership(view, url).await {
        Ok(Ownership::Recorded | Ownership::Superseded) if has_left => None,
        Ok(_) => Some(now + interval * CHECK_INTERVALS),
        // The archivers report a store that fails.
        Err(why) => {
            tracing::debug!(hub = view.name, %why, "the ownership check is postponed");
            Some(now + interval * if has_left { CHECK_INTERVALS } else { 1 })
        }
    };
}
