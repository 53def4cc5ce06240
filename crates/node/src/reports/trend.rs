//! Samples the trend of each hub, and adds up the samples of all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{SCHEMA, Trend, TrendRange};
use engine::id::HubId;
use futures_util::future::join_all;
use peers::node_calls::{NodeCall, Service};

use crate::Hub;
use crate::hub::trend::{Series, add_up, sample, series};
use crate::reports::HubReports;
use crate::survey::missing_nodes;

const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// Takes a hub, a range and the caller's time in Unix seconds.
const SERIES: NodeCall<(u32, TrendRange, u64), Series> = NodeCall::json(Service::Trend);

/// The time that a sample is filed under. One that is taken as an interval ends belongs to that interval.
fn sample_time(reports: &HubReports) -> u64 {
    reports.time.clock().wall().as_secs().saturating_sub(2)
}

async fn local_series(reports: &HubReports, (hub, range, second): (u32, TrendRange, u64)) -> Series {
    let Some(hub) = reports.hub_registry.by_id(HubId(hub)) else { return Series::new() };
    series(&hub, range, second).await
}

/// Samples every open hub at the end of each interval. Never returns.
pub(crate) async fn keep_sampling(reports: &HubReports) {
    let step = u64::from(TrendRange::TenMinutes.step_seconds());
    loop {
        tokio::time::sleep(Duration::from_secs(step - reports.time.clock().wall().as_secs() % step)).await;
        let second = sample_time(reports);
        for hub in reports.hub_registry.list() {
            sample(&hub, second).await;
        }
    }
}

/// Answers other nodes. Never returns.
pub(crate) async fn serve(reports: &HubReports) {
    SERIES.serve(&reports.gateway, |query| local_series(reports, query)).await;
}

impl HubReports {
    /// The trend of a hub up to now, from the nodes that respond.
    pub async fn trend(&self, hub: &Hub, range: TrendRange) -> Trend {
        let second = sample_time(self);
        let query = (hub.id().0, range, second);
        let others = self.detector.connected().into_iter();
        let calls =
            others.map(|to| async move { (to, SERIES.call(&self.gateway, to, &query, ANSWER_WAIT).await) });
        let (own, others) = tokio::join!(local_series(self, query), join_all(calls));
        let mut answers = BTreeMap::from_iter(others);
        answers.insert(self.gateway.me(), Some(own));
        let missing_nodes = missing_nodes(&self.surveyor, &answers);
        let shares = Vec::from_iter(answers.into_values().flatten());
        Trend { schema: SCHEMA, points: add_up(&shares, range, second, hub.partitions.len()), missing_nodes }
    }
}
