//! Tests of the cluster version recorded in a data directory. `cargo xtask upgrade` covers mixed binaries.

use engine::cluster_version::CLUSTER_VERSION;
use platform::fault::SimDisk;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::transport::frame::{CatalogMoved, Frame, Kind};
use runtime::transport::links::FrameHandler;

use super::*;
use crate::cluster::Place;

/// The WAL format marker of a node that has not learned the cluster version.
const NONE_NOTED: &str = "outlast node log 1\n";

fn format_of(disk: &SimDisk) -> String {
    String::from_utf8(disk.contents(Path::new("/data/log/format")).expect("there is a log")).expect("a text")
}

fn noted() -> String {
    format!("outlast node log 1, edition {CLUSTER_VERSION}\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_version_is_persisted_with_its_first_frame_and_not_before() {
    let (net, disk) = (Net::new(), SimDisk::new(2));
    let node = open(&net, (2, "none"), &disk).await;
    let receive = |cluster_version| {
        let kind = Some(Kind::CatalogMoved(CatalogMoved::default()));
        FrameHandler::on_frame(&**node.gateway(), NodeId(1), Frame { kind, cluster_version });
        (node.gateway().cluster_version().get(), format_of(&disk))
    };
    disk.fail_writes(1_000);
    assert_eq!(receive(CLUSTER_VERSION), (1, NONE_NOTED.to_owned()), "a version is persisted before use");
    disk.fail_writes(0);
    let again = async {
        while receive(CLUSTER_VERSION).0 < CLUSTER_VERSION {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, again).await.expect("it is tried again");
    assert_eq!(receive(CLUSTER_VERSION), (CLUSTER_VERSION, noted()));
    // The fault may have hit its WAL too.
    drop(node.stop().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_reconciler_learns_and_persists_the_cluster_version_from_peers() {
    let (net, disk) = (Net::new(), SimDisk::new(2));
    let first = start(&net, 1, SimDisk::new(1)).await;
    let mut watch = first.node.catalog().watch();
    let raised = watch.wait_for(|layout| layout.cluster_settings.cluster_version() == CLUSTER_VERSION);
    drop(tokio::time::timeout(TIMEOUT, raised).await.expect("it is raised"));
    let second = open(&net, (2, "none"), &disk).await;
    net.join(NodeId(2), Arc::clone(second.gateway()));
    second.layouts.read().await.expect("the first node answers");
    assert_eq!(format_of(&disk), noted());
    net.leave(NodeId(2));
    second.stop().await.expect("an orderly stop");
    drop(second);

    let again = open(&net, (2, "none"), &disk).await;
    assert_eq!(
        again.gateway().cluster_version().get(),
        CLUSTER_VERSION,
        "it may send in that cluster version"
    );
    again.stop().await.expect("an orderly stop");
    first.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_accepts_a_request_that_precedes_its_reconciler() {
    let node = open(&Net::new(), (1, "none"), &SimDisk::new(1)).await;
    let credential =
        CreateCredential { name: "ann".to_owned(), roles: vec![Role::Viewer.into()], ..Default::default() };
    let command = crate::catalog::access::audited("local", catalog::Command::CreateCredential(credential));
    assert_eq!(node.catalog().propose(command).await, Ok(catalog::Reply::Noted));
    node.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_node_persists_its_cluster_version_at_startup_and_rejects_a_later_one() {
    let disk = SimDisk::new(1);
    let node = open(&Net::new(), (1, "none"), &disk).await;
    let (config, platform) = (node.config().clone(), node.platform().clone());
    node.stop().await.expect("an orderly stop");
    drop(node);
    let alone = || {
        let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
        Node::start(config.clone(), platform.clone(), metrics, Place::alone("none"))
    };
    assert_eq!(format_of(&disk), NONE_NOTED);
    let node = alone().await.expect("it starts");
    assert_eq!(format_of(&disk), noted());
    node.stop().await.expect("an orderly stop");
    drop(node);

    storage::log::persist_cluster_version(&disk, Path::new("/data/log"), CLUSTER_VERSION + 1)
        .expect("it can be written");
    let before = disk.counters().writes;
    let refused = alone().await.expect_err("it does not support that cluster version");
    assert_eq!(refused.code(), &codes::FORMAT_UNKNOWN);
    assert!(refused.to_string().contains(&format!("cluster version {}", CLUSTER_VERSION + 1)), "{refused}");
    assert_eq!(disk.counters().writes, before, "nothing was changed");
}
