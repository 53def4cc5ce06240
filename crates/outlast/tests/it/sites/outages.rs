//! Tests paused owners and partitioned sites. One site owns the task hub, and no acknowledged work is lost or
//! duplicated.
//!
//! The parent module covers killed and stopped owners.

use std::time::{Duration, Instant};

use tokio::runtime::Runtime;

use super::receiver::Receiver;
use super::{has_one_owner, is};
use crate::cluster::{Cluster, ORDERS, Shop, orders};
use crate::links::{offering, three_hosts};
use crate::program::Program;

const DELAY: Duration = Duration::from_millis(5);

#[test]
fn owner_paused_during_work_changes_nothing_when_it_resumes() {
    let mut webhook = Receiver::start();
    let cluster = Cluster::of_three_sites(webhook.url(), "2s");
    let mut shop = Shop::open(&cluster, (0, 2));
    let standby = Program::start(&mut orders(&cluster, "worker", 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    let slept = Instant::now();
    cluster.nodes[0].signal("STOP");
    webhook.wait_for("another has it", |event| is(event, "acquired", "east"));
    shop.client.wait_for_lines(ORDERS / 2, "finished");
    cluster.nodes[0].signal("CONT");
    eprintln!("the owner slept for {:?}", slept.elapsed());
    has_one_owner(&cluster, "east");
    shop.close();
    drop(standby);
}

#[test]
fn two_partitioned_sites_have_one_owner_whichever_the_third_can_reach() {
    let (mut webhook, runtime) = (Receiver::start(), Runtime::new().expect("threads can be started"));
    let (net, reached) = three_hosts(&runtime, DELAY);
    // Twice the time needed to find the relay. Until then, the owner is unreachable from the other site, which may lead
    // the catalog.
    let cluster = Cluster::of_three_sites_at(reached, (webhook.url(), "5s"), offering(&net));
    let mut shop = Shop::open(&cluster, (0, 2));
    let standby = Program::start(&mut orders(&cluster, "worker", 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    // The third site reaches both, so the owner stays.
    net.cut(0, 1, true);
    net.cut(1, 0, true);
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    has_one_owner(&cluster, "west");
    // The third site reaches only one of them.
    net.isolate(&[0], true);
    webhook.wait_for("another has it", |event| is(event, "acquired", "east"));
    shop.client.wait_for_lines(ORDERS / 2, "finished");
    net.isolate(&[0], false);
    has_one_owner(&cluster, "east");
    shop.close();
    drop(standby);
}
