//! Records a hub's starts, failures and backlog over time.
//!
//! Each node samples the partitions that it leads and keeps the samples in memory. A query adds up all nodes, so
//! its cost does not depend on the number of instances, and purges do not change the past.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{SCHEMA, Trend, TrendPoint, TrendRange};
use engine::id::{HubId, PartitionId};
use futures_util::future::join_all;
use partition::core::Partition;
use peers::node_calls::{NodeCall, Service};
use runtime::observe::rfc3339;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::survey::missing_nodes;
use crate::{Hub, Node};

const POINTS: u64 = 60;
const READ_WAIT: Duration = Duration::from_secs(1);
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// One node's share of an interval.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Sample {
    started: u64,
    failed: u64,
    backlog: u64,
    /// How many partitions the backlog covers.
    partitions: usize,
}

/// Samples by the number of their interval since the Unix epoch.
type Series = BTreeMap<u64, Sample>;

/// Takes a hub, a range and the caller's time in Unix seconds.
const SERIES: NodeCall<(u32, TrendRange, u64), Series> = NodeCall::json(Service::Trend);

/// A node's samples of one hub.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    series: [Series; TrendRange::ALL.len()],
    /// The last backlog of each partition that this node leads.
    backlogs: BTreeMap<PartitionId, u64>,
}

impl Recorder {
    fn record(&mut self, second: u64, started: u64, failed: u64) {
        for range in TrendRange::ALL {
            let (series, number) =
                (&mut self.series[range as usize], second / u64::from(range.step_seconds()));
            let sample = series.entry(number).or_default();
            sample.started += started;
            sample.failed += failed;
            (sample.backlog, sample.partitions) = (self.backlogs.values().sum(), self.backlogs.len());
            series.retain(|other, _| other.abs_diff(number) <= POINTS);
        }
    }
}

/// The time that a sample is filed under. One that is taken as an interval ends belongs to that interval.
fn sample_time(node: &Node) -> u64 {
    node.clock().wall().as_secs().saturating_sub(2)
}

async fn sample(hub: &Hub, second: u64) {
    let mut recorder = hub.trend.lock().await;
    let is_led_here = |id: &PartitionId| hub.route(*id).is_some_and(|it| it.is_led() && it.is_at().is_none());
    let led: Vec<PartitionId> = hub.partition_ids().filter(is_led_here).collect();
    let [started, failed, other] = hub.links.transitions.take();
    // The partitions of an idle hub are not disturbed.
    if started + failed + other > 0 || !recorder.backlogs.keys().eq(&led) {
        recorder.backlogs.clear();
        // First, because the caller may leave during the reads.
        recorder.record(second, started, failed);
        let read = |id: PartitionId| async move {
            Some((id, timeout(READ_WAIT, hub.visit(id, Partition::backlog)).await.ok()?.ok()??))
        };
        let backlogs = join_all(led.into_iter().map(read)).await;
        recorder.backlogs.extend(backlogs.into_iter().flatten());
    }
    recorder.record(second, 0, 0);
}

async fn local_series(node: &Node, (hub, range, second): (u32, TrendRange, u64)) -> Series {
    let Some(hub) = node.open_hub_of(HubId(hub)) else { return Series::new() };
    sample(&hub, second).await;
    let recorder = hub.trend.lock().await;
    recorder.series[range as usize].clone()
}

/// Samples every open hub at the end of each interval. Never returns.
pub(crate) async fn keep_sampling(node: &Node) {
    let step = u64::from(TrendRange::TenMinutes.step_seconds());
    loop {
        tokio::time::sleep(Duration::from_secs(step - node.clock().wall().as_secs() % step)).await;
        let second = sample_time(node);
        for hub in node.open_hub_list() {
            sample(&hub, second).await;
        }
    }
}

/// Answers other nodes. Never returns.
pub(crate) async fn serve(node: &Node) {
    SERIES.serve(node.gateway(), |query| local_series(node, query)).await;
}

fn add_up(shares: &[Series], range: TrendRange, second: u64, partitions: usize) -> Vec<TrendPoint> {
    let step = u64::from(range.step_seconds());
    let point = |number: u64| {
        let samples = || shares.iter().filter_map(|series| series.get(&number));
        let is_complete = samples().map(|it| it.partitions).sum::<usize>() == partitions;
        TrendPoint {
            at: rfc3339::since_1970(Duration::from_secs(number * step)),
            started: samples().map(|it| it.started).sum(),
            failed: samples().map(|it| it.failed).sum(),
            backlog: is_complete.then(|| samples().map(|it| it.backlog).sum()),
        }
    };
    ((second / step).saturating_sub(POINTS - 1)..=second / step).map(point).collect()
}

impl Node {
    /// The trend of a hub up to now, from the nodes that respond.
    pub async fn trend(&self, hub: &Hub, range: TrendRange) -> Trend {
        let second = sample_time(self);
        let query = (hub.id().0, range, second);
        let others = self.peer_handler.connected().into_iter();
        let calls =
            others.map(|to| async move { (to, SERIES.call(self.gateway(), to, &query, ANSWER_WAIT).await) });
        let (own, others) = tokio::join!(local_series(self, query), join_all(calls));
        let mut answers = BTreeMap::from_iter(others);
        answers.insert(self.gateway().me(), Some(own));
        let missing_nodes = missing_nodes(self, &answers);
        let shares = Vec::from_iter(answers.into_values().flatten());
        Trend { schema: SCHEMA, points: add_up(&shares, range, second, hub.partitions.len()), missing_nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_and_an_unobserved_partition_makes_the_backlog_unknown() {
        let leading = |id| Recorder { backlogs: [(PartitionId(id), 7)].into(), ..Recorder::default() };
        let (mut old, mut restarted) = (leading(0), leading(1));
        (0..7_200).step_by(10).for_each(|second| old.record(second, 2, 1));
        restarted.record(7_190, 5, 0);
        assert!(old.series.iter().all(|series| series.len() as u64 <= POINTS + 1));
        let shares = [old, restarted].map(|it| it.series[TrendRange::Hour as usize].clone());
        let points = add_up(&shares, TrendRange::Hour, 7_199, 2);
        let last = Vec::from_iter(points[58..].iter().map(|it| (it.started, it.failed, it.backlog)));
        assert_eq!(last, [(12, 6, None), (17, 6, Some(14))]);
    }
}
