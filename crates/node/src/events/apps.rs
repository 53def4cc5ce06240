//! Publishes an event when workers of several apps receive one hub's work.
//!
//! Runs on the leader of the hub's first partition, which sees the workers of all nodes. A new leader repeats the
//! event.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::catalog::Lease;
use engine::partition::feed::Lifecycle;
use engine::partition::feed::command::LeaseEvent;

use super::lease::append;
use crate::Hub;
use crate::events::Webhooks;
use crate::reports::work_reports::working_apps;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The minimum interval between events about one pair of apps.
const REPEAT_AFTER: Duration = Duration::from_secs(3_600);
/// Pairs per interval. Unauthenticated workers choose their app's name.
const PAIRS_MAX: usize = 64;

/// Runs until cancelled.
pub(super) async fn watch(webhooks: &Webhooks, hub: &Hub) {
    let mut published: BTreeMap<(String, String), Duration> = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let lease = hub.lease().borrow().clone();
        let Some(lease) = lease else {
            continue;
        };
        let now = webhooks.platform.clock.monotonic();
        published.retain(|_, at| *at + REPEAT_AFTER > now);
        for event in conflicts(hub, &lease) {
            let pair = (event.from_app.clone(), event.to_app.clone());
            if published.len() < PAIRS_MAX && !published.contains_key(&pair) && append(hub, event).await {
                published.insert(pair, now);
            }
        }
    }
}

/// Pairs the first working app, by name, with each of the others.
fn conflicts(hub: &Hub, lease: &Lease) -> Vec<LeaseEvent> {
    let workers = hub.dispatch().worker_groups();
    let mut apps = working_apps(lease, workers.keys().map(|(site, app)| (site.as_str(), app.as_str())));
    let Some((first_app, first_site)) = apps.pop_first() else { return Vec::new() };
    let events = apps.into_iter().map(|(app, site)| LeaseEvent {
        what: Lifecycle::SeveralApps.into(),
        epoch: lease.epoch,
        from: first_site.to_owned(),
        from_app: first_app.to_owned(),
        to: site.to_owned(),
        to_app: app.to_owned(),
        ..LeaseEvent::default()
    });
    events.collect()
}
