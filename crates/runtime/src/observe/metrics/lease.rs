//! App lease gauges.
//!
//! They are refreshed before each scrape, and removed with their hub or site.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::{Gauges, Labels};

/// Hub ownership, as seen by this node.
#[derive(Debug, Default)]
pub struct LeaseMetrics {
    pub(super) owner: Gauges,
    pub(super) epoch: Gauges,
    pub(super) unowned: Gauges,
    pub(super) moving: Gauges,
    pub(super) behind: Gauges,
    pub(super) leaderless: Gauges,
    pub(super) work: Gauges,
    /// Nodes that have no connection to this node.
    pub silent: Gauge,
    /// App lease requests sent to the catalog and partitions.
    pub messages: Counter,
    shown: Mutex<ExportedSeries>,
}

/// The currently exported series.
#[derive(Debug, Default)]
struct ExportedSeries {
    hubs: BTreeSet<String>,
    sites: BTreeSet<(String, String)>,
    work: BTreeSet<Labels>,
}

/// Gauge values for one hub.
#[derive(Debug, Clone, Default)]
pub struct LeaseGauges {
    /// The hub's name.
    pub hub: String,
    /// The catalog's lease data is missing or stale, so only `leaderless` is valid.
    pub is_stale: bool,
    /// Each site and whether it owns the hub. Empty if another node reports ownership.
    pub sites: Vec<(String, bool)>,
    /// The app lease's epoch.
    pub epoch: u64,
    /// Seconds without an owner.
    pub unowned: u64,
    /// Seconds since the current move began.
    pub moving: u64,
    /// Partitions led here with an older epoch.
    pub behind: u64,
    /// Partitions without a known leader.
    pub leaderless: u64,
    /// The app that owns the hub, or "".
    pub app: String,
    /// Work items available to each site, in partitions that this node leads.
    /// Counts of turns, activities and entity batches, in that order.
    pub work: Vec<(String, [usize; 3])>,
}

impl LeaseMetrics {
    /// Replaces all exported series.
    pub fn show(&self, all: &[LeaseGauges]) {
        let of_hubs = [&self.leaderless, &self.epoch, &self.unowned, &self.moving, &self.behind];
        let mut now = ExportedSeries::default();
        for seen in all {
            let if_known = |number| (!seen.is_stale).then_some(number);
            let [epoch, unowned, moving, behind] =
                [seen.epoch, seen.unowned, seen.moving, seen.behind].map(if_known);
            for (family, number) in
                of_hubs.into_iter().zip([Some(seen.leaderless), epoch, unowned, moving, behind])
            {
                if let Some(number) = number {
                    family.get_or_create(&of_hub(&seen.hub)).set(i64::try_from(number).unwrap_or(i64::MAX));
                } else {
                    family.remove(&of_hub(&seen.hub));
                }
            }
            now.hubs.insert(seen.hub.clone());
            for (site, owns) in &seen.sites {
                self.owner.get_or_create(&at_site(&seen.hub, site)).set(i64::from(*owns));
                now.sites.insert((seen.hub.clone(), site.clone()));
            }
        }
        for (labels, count) in all.iter().flat_map(LeaseGauges::work) {
            self.work.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
            now.work.insert(labels);
        }
        let mut before = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        for (hub, site) in before.sites.difference(&now.sites) {
            self.owner.remove(&at_site(hub, site));
        }
        for labels in before.work.difference(&now.work) {
            self.work.remove(labels);
        }
        for hub in before.hubs.difference(&now.hubs) {
            for family in of_hubs {
                family.remove(&of_hub(hub));
            }
        }
        *before = now;
    }
}

impl LeaseGauges {
    fn work(&self) -> impl Iterator<Item = (Labels, usize)> {
        self.work.iter().flat_map(|(site, [turns, activities, batches])| {
            let kinds = [("turn", *turns), ("activity", *activities), ("entity", *batches)];
            kinds.map(|(kind, count)| {
                let mut labels = at_site(&self.hub, site);
                labels.extend([("app", self.app.clone()), ("kind", kind.to_owned())]);
                (labels, count)
            })
        })
    }
}

fn of_hub(hub: &str) -> Labels {
    vec![("hub", hub.to_owned())]
}

fn at_site(hub: &str, site: &str) -> Labels {
    vec![("hub", hub.to_owned()), ("site", site.to_owned())]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::Metrics;
    use super::*;

    #[test]
    fn stale_series_are_removed() {
        let metrics = Metrics::new("", Duration::ZERO);
        let sites = |west: bool| vec![("west".to_owned(), west), ("east".to_owned(), !west)];
        let seen =
            |sites| LeaseGauges { hub: "orders".to_owned(), sites, epoch: 3, ..LeaseGauges::default() };
        let lines = || -> Vec<String> {
            let text = metrics.classic();
            let of_lease = text.lines().filter(|line| line.contains("{hub=")).map(str::to_owned);
            of_lease.filter(|line| line.contains("owner") || line.contains("epoch")).collect()
        };
        metrics.leases.show(&[seen(sites(true))]);
        assert!(lines().contains(&"outlast_hub_owner{hub=\"orders\",site=\"west\"} 1".to_owned()));
        metrics.leases.show(&[seen(sites(false))]);
        assert!(lines().contains(&"outlast_hub_owner{hub=\"orders\",site=\"west\"} 0".to_owned()));
        let open = |turns| vec![("west".to_owned(), [turns, 0, 0])];
        let worked = LeaseGauges { work: open(7), app: "shop".to_owned(), ..seen(sites(false)) };
        metrics.leases.show(&[worked]);
        let turns = r#"outlast_work_at_site{hub="orders",site="west",app="shop",kind="turn"} 7"#;
        assert!(metrics.classic().lines().any(|line| line == turns), "{}", metrics.classic());
        metrics.leases.show(&[seen(Vec::new())]);
        assert!(!metrics.classic().contains("outlast_work_at_site{"));
        assert_eq!(lines(), ["outlast_lease_epoch{hub=\"orders\"} 3"], "another node reports its owner");
        metrics.leases.show(&[]);
        assert!(lines().is_empty());
    }

    #[test]
    fn only_leaderless_partitions_are_exported_while_the_lease_is_unknown() {
        let metrics = Metrics::new("", Duration::ZERO);
        let hub = "orders".to_owned();
        metrics.leases.show(&[LeaseGauges { hub: hub.clone(), unowned: 9, ..LeaseGauges::default() }]);
        metrics.leases.show(&[LeaseGauges { hub, is_stale: true, leaderless: 8, ..LeaseGauges::default() }]);
        let text = metrics.classic();
        let of_hub: Vec<&str> = text.lines().filter(|line| line.contains("{hub=")).collect();
        assert_eq!(of_hub, [r#"outlast_partitions_without_leader{hub="orders"} 8"#]);
    }
}
