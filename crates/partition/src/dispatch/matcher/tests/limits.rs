//! Tests of concurrency and rate limits, on one node and across several.

use engine::catalog::Rate;
use engine::id::NodeId;

use super::*;
use crate::dispatch::Coordinator;

fn limit(max_concurrent: Option<u32>, rate: Option<Rate>) -> ActivityLimit {
    ActivityLimit { name: "n".into(), max_concurrent, rate, ..ActivityLimit::default() }
}

#[test]
fn a_limit_counts_running_activities_and_blocks_no_others() {
    let mut table = Table::new();
    table.worker(0, 9);
    (0..3).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    let running = table.taken();
    table.limit(limit(Some(2), None));
    (0..3).for_each(|ordinal| table.matcher.offer(named(activity("b", ordinal), "n", "2")));
    table.matcher.offer(named(activity("c", 0), "other", ""));
    table.answer(&running[0], Ended::Accepted);
    table.wait(100);
    assert_eq!(table.works(), [activity("c", 0)]);
    assert_eq!(table.matcher.standings(&InstanceId::parse("b").unwrap())[0].stage, Stage::Limited);
    table.answer(&running[1], Ended::Accepted);
    assert_eq!(table.works(), [activity("b", 0)]);
    table.matcher.set_limits(&HubLimits { version: 2, ..HubLimits::default() });
    assert_eq!(table.works(), [activity("b", 1), activity("b", 2)]);
}

/// Runs three busy nodes for a minute, with late and lost replies and a change of coordinator. Returns the peak
/// concurrency, and the tick and node of each start.
fn run_cluster(limit: &ActivityLimit, seed: u64) -> (usize, Vec<(usize, usize)>) {
    let mut rng = TestRng(seed);
    let mut nodes = [(); 3].map(|()| Table::new());
    for table in &mut nodes {
        table.limit(limit.clone());
        table.worker(0, 50);
        (0..150).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    }
    let (mut running, mut replies, mut starts, mut peak) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for tick in 0..600 {
        let leader = tick / 300;
        for (node, table) in nodes.iter_mut().enumerate() {
            let remote = Coordinator::Remote(NodeId(leader as u64));
            table.matcher.set_coordinator(if node == leader { Coordinator::Local } else { remote }, true);
            table.wait(100);
        }
        for node in [0, 1, 2] {
            if let Some((_, usage)) = nodes[node].matcher.quota_request() {
                let reply = nodes[leader].matcher.grant_quotas(NodeId(node as u64), &usage).unwrap();
                replies.extend((rng.roll(50) > 0).then_some((node, reply)));
            }
            for out in nodes[node].taken() {
                starts.push((tick, node));
                running.push((node, out));
            }
        }
        peak = peak.max(running.len());
        for (node, reply) in replies.extract_if(.., |_| rng.roll(2) == 0) {
            nodes[node].matcher.quotas_granted(&reply);
        }
        for (node, out) in running.extract_if(.., |_| rng.roll(8) == 0) {
            nodes[node].answer(&out, Ended::Accepted);
        }
    }
    for node in 0..3 {
        assert!(
            starts.iter().filter(|(_, of)| *of == node).count() > starts.len() / 10,
            "node {node} starves"
        );
    }
    (peak, starts)
}

#[test]
fn nodes_share_a_concurrency_limit() {
    for (seed, max) in (0..9).zip([1, 2, 7].into_iter().cycle()) {
        assert_eq!(run_cluster(&limit(Some(max), None), seed).0, max as usize);
    }
}

#[test]
fn nodes_share_a_rate() {
    let (_, starts) = run_cluster(&limit(None, Some(Rate { starts: 2, seconds: 1 })), 0);
    assert!((105..=122).contains(&starts.len()), "{} starts", starts.len());
    assert!(starts.windows(6).all(|six| six[5].0 - six[0].0 >= 10), "a burst: {starts:?}");
}
