//! Records a hub's starts, failures and backlog over time.
//!
//! Each node samples the partitions that it leads and keeps the samples in memory. A query adds up all nodes, so
//! its cost does not depend on the number of instances, and purges do not change the past.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{TrendPoint, TrendRange};
use engine::id::PartitionId;
use futures_util::future::join_all;
use partition::core::Partition;
use runtime::observe::rfc3339;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::Hub;

const POINTS: u64 = 60;
const READ_WAIT: Duration = Duration::from_secs(1);

/// One node's share of an interval.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Sample {
    started: u64,
    failed: u64,
    backlog: u64,
    /// How many partitions the backlog covers.
    partitions: usize,
}

/// Samples by the number of their interval since the Unix epoch.
pub(crate) type Series = BTreeMap<u64, Sample>;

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

pub(crate) async fn sample(hub: &Hub, second: u64) {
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

/// Takes a sample, and returns this node's share of a range.
pub(crate) async fn series(hub: &Hub, range: TrendRange, second: u64) -> Series {
    sample(hub, second).await;
    hub.trend.lock().await.series[range as usize].clone()
}

pub(crate) fn add_up(
    shares: &[Series],
    range: TrendRange,
    second: u64,
    partitions: usize,
) -> Vec<TrendPoint> {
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
