//! A task hub whose workers at every site receive work.

use std::collections::BTreeSet;

use super::receiver::Receiver;
use crate::cluster::{Cluster, ORDERS, Shop, orders};
use crate::program::{Program, python};

#[test]
fn orders_continue_without_a_failover_when_a_site_is_lost() {
    let webhook = Receiver::start();
    // No failover can explain the progress.
    let mut cluster = Cluster::of_three_sites(webhook.url(), "10m");
    cluster.run_json(2, &["lease", "ownership", "default", "every-site"]);
    cluster.poll_json(2, &["partition", "list", "default"], |listed| {
        let leaders =
            listed["partitions"].as_array().into_iter().flatten().filter_map(|it| it["leader"].as_u64());
        leaders.collect::<BTreeSet<_>>().len() == 3
    });
    let mut shop = Shop::open(&cluster, (0, 2));
    let other = Program::start(&mut orders(&cluster, "worker", 1));
    cluster.poll_json(2, &["lease", "show", "default"], |it| {
        it["outlook"]["failover"]["outcome"] == "keeps_running"
    });
    let status = cluster.run_json(2, &["status"]);
    assert!(!status["warnings"].to_string().contains("every"), "{status}");
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.kill(0);
    shop.close();
    drop(other);
}

#[test]
fn app_keeps_strangers_out_and_a_conflicting_setting_is_named() {
    let webhook = Receiver::start();
    let cluster = Cluster::of_three_sites(webhook.url(), "10m");
    cluster.run_json(0, &["lease", "handover", "default", "--app", "shop", "--force"]);
    cluster.run_json(0, &["lease", "prefer", "default", "west"]);
    cluster.run_json(0, &["lease", "failback", "default", "--after", "900"]);
    let every_site = ["lease", "ownership", "default", "every-site"];
    let mut refused = cluster.nodes[0].server().outlast(&every_site);
    assert!(!refused.ended().success() && refused.transcript().contains("lease failback default --never"));
    cluster.run_json(0, &["lease", "failback", "default", "--never"]);
    cluster.run_json(0, &every_site);
    let pinned = cluster.run_expecting_exit(0, &["lease", "activity", "default", "charge", "owner"], 2);
    assert!(pinned.contains("site=NAME"), "{pinned}");

    let worker = |app: &str| Program::start(python("apps.py").args([&cluster.grpc(1), app]));
    let mut stranger = worker("laptop");
    stranger
        .wait_for("it is refused", |line| line.contains("this worker belongs to east/laptop").then_some(()));
    cluster.run_json(2, &["instance", "start", "hello", "--id", "a"]);
    cluster.poll_json(2, &["instance", "show", "a"], |it| it["waiting_for"].to_string().contains("shop"));
    let _own = worker("shop");
    cluster.poll_json(2, &["instance", "show", "a"], |it| it["status"] == "completed");
}

#[test]
fn lease_show_says_why_a_hub_does_not_fail_over() {
    let webhook = Receiver::start();
    let mut cluster = Cluster::of_three_sites(webhook.url(), "2s");
    let _workers = [0, 1].map(|node| Program::start(python("apps.py").arg(cluster.grpc(node))));
    let says = |cluster: &Cluster, words: &str| {
        cluster.poll_json(2, &["lease", "show", "default"], |it| it["outlook"].to_string().contains(words));
    };
    says(&cluster, "it fails over to site east after 2s");
    cluster.run_json(2, &["lease", "pause-failover", "default", "--for", "1h"]);
    cluster.run_json(2, &["lease", "prefer", "default", "west"]);
    cluster.kill(0);
    says(&cluster, "its failover is paused until");
    cluster.run_json(2, &["lease", "pause-failover", "default", "--for", "0"]);
    says(&cluster, "automatic failback is off");
}
