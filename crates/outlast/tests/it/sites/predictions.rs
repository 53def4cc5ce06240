//! Compares what `cluster plan --lose` predicts for generated layouts with what happens when the node is killed.
//!
//! One cluster runs many task hubs, each with its own workers and lease policy, so that one loss tests them all.

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::receiver::Receiver;
use super::wait_until_connected;
use crate::cluster::Cluster;
use crate::until::until_it_is;

const SITES: [&str; 3] = ["west", "east", "south"];
const HUBS: usize = 16;

#[derive(Debug)]
struct Layout {
    hub: String,
    /// The nodes that have a worker. The first one's site is the owner.
    workers: Vec<usize>,
    /// Commands that configure the hub.
    settings: Vec<String>,
    is_frozen: bool,
}

impl Layout {
    fn generate(number: usize, lost: usize, rng: &mut StdRng) -> Self {
        let (hub, mut workers) = (format!("h{number}"), vec![0, 1, 2]);
        workers.shuffle(rng);
        // The loss of the owner has the most outcomes.
        if rng.random_bool(0.6) {
            workers.sort_by_key(|it| *it != lost);
        }
        workers.truncate(rng.random_range(1..=3));
        let (owner, last) = (SITES[workers[0]], SITES[workers[workers.len() - 1]]);
        let choices = [
            (0.3, vec![format!("lease ownership {hub} every-site")]),
            (0.2, vec![format!("lease pause-failover {hub} --for 1h")]),
            (
                0.2,
                vec![
                    format!("lease grant {hub} --site {last}"),
                    format!("lease activity {hub} step site={last}"),
                ],
            ),
            (if last == owner { 0.0 } else { 0.2 }, vec![format!("lease drain {last} --hub {hub}")]),
        ];
        let settings = choices.into_iter().filter(|it| rng.random_bool(it.0)).flat_map(|it| it.1).collect();
        Self { hub, workers, settings, is_frozen: rng.random_bool(0.1) }
    }
}

fn run(cluster: &Cluster, node: usize, command: &str) -> Value {
    cluster.poll_json(node, &Vec::from_iter(command.split(' ')), Value::is_object)
}

/// The outcome for each layout if a node is lost.
fn predict(cluster: &Cluster, (asked, lost): (usize, usize), layouts: &[Layout]) -> Vec<String> {
    let plan = run(cluster, asked, &format!("cluster plan --lose n{}", lost + 1));
    let listed = plan["hubs"].as_array().expect("the plan has a prediction");
    let of = |hub: &str| listed.iter().find(|it| it["hub"] == hub).and_then(|it| it["outcome"].as_str());
    layouts.iter().map(|it| of(&it.hub).unwrap_or("keeps_running").to_owned()).collect()
}

fn compare(seed: u64, lost: usize) {
    let (webhook, mut rng) = (Receiver::start(), StdRng::seed_from_u64(seed));
    let layouts = Vec::from_iter((0..HUBS).map(|number| Layout::generate(number, lost, &mut rng)));
    let (mut cluster, survivor) = (Cluster::of_three_sites(webhook.url(), "2s"), (lost + 1) % 3);
    let (runtime, mut workers) = (tokio::runtime::Runtime::new().expect("a runtime"), Vec::new());
    for Layout { hub, workers: nodes, settings, is_frozen } in &layouts {
        run(&cluster, nodes[0], &format!("hub create {hub} --partitions 1"));
        workers.extend(
            nodes.iter().map(|it| runtime.block_on(crate::rust::worker(cluster.nodes[*it].server(), hub))),
        );
        settings.iter().for_each(|it| drop(run(&cluster, survivor, it)));
        if *is_frozen {
            run(&cluster, survivor, &format!("hub freeze {hub} --yes"));
        }
    }
    wait_until_connected(&cluster);
    let is_known = |it: &String| !["unknown", "no_workers"].contains(&it.as_str());
    let predicted =
        until_it_is(|| predict(&cluster, (survivor, lost), &layouts), |all| all.iter().all(is_known));
    let owner = |cluster: &Cluster, it: &Layout| {
        run(cluster, survivor, &format!("lease show {}", it.hub))["owner"].clone()
    };
    let owners = Vec::from_iter(layouts.iter().map(|it| owner(&cluster, it)));
    for outcome in ["keeps_running", "pauses", "stops"] {
        assert!(
            predicted.iter().any(|it| it == outcome),
            "seed {seed} has no hub that {outcome}: {predicted:?}"
        );
    }

    cluster.kill(lost);
    let cases = || layouts.iter().zip(&predicted).filter(|(it, _)| !it.is_frozen);
    let show = |it: &Layout, id: &str| format!("--hub {} instance show {id}", it.hub);
    // The second round gives a hub that was wrongly expected to stop more time than a failover takes.
    for id in ["first", "second"] {
        for (it, _) in cases() {
            run(&cluster, survivor, &format!("--hub {} instance start steps --id {id} --input 2", it.hub));
        }
        for (it, outcome) in cases().filter(|(_, outcome)| !outcome.contains("stop")) {
            eprintln!("{outcome}: {it:?}");
            until_it_is(|| run(&cluster, survivor, &show(it, id)), |it| it["status"] == "completed");
        }
    }
    for ((it, outcome), before) in layouts.iter().zip(&predicted).zip(owners) {
        let actual = if it.is_frozen || run(&cluster, survivor, &show(it, "first"))["status"] != "completed" {
            "stops"
        } else if owner(&cluster, it) == before || it.settings.iter().any(|it| it.ends_with("every-site")) {
            "keeps_running"
        } else {
            "pauses"
        };
        assert_eq!(actual, outcome.replace("already_stopped", "stops"), "seed {seed}: {it:?}");
    }

    // What is down already counts: the next loss takes the quorum.
    let next = predict(&cluster, (survivor, (lost + 2) % 3), &layouts);
    let expected = predicted.iter().map(|it| if it.contains("stop") { "stop" } else { "stops" });
    assert!(
        next.iter().zip(expected).all(|(next, expected)| next.contains(expected)),
        "{next:?} after {predicted:?}"
    );
}

#[test]
fn predictions_match_the_loss_of_the_first_node() {
    compare(1, 0);
}

#[test]
fn predictions_match_the_loss_of_another_node() {
    compare(2, 1);
}
