//! Plans from a real node's simulated disk, and interrupts `apply` at each of its I/Os.

use std::path::Path;
use std::sync::Arc;

use engine::catalog::Lease;
use engine::catalog::recovery::{RecoveryJob, RecoveryStage};
use engine::id::NodeId;
use engine::serving::Lineages;
use node::Platform;
use node::testing::cluster::{Net, begin, three, until};
use peers::Refusal;
use peers::identity::bootstrap;
use peers::identity::files::Files;
use platform::Disk;
use platform::fault::{Restart, SimDisk, SimEntropy};
use runtime::observe::codes;

use super::catalog::Catalog;
use super::partitions::{JobPlanner, outcome};
use super::*;

const DATA: &str = "/data";

fn on(disk: &SimDisk) -> Platform {
    Platform { disk: Arc::new(disk.clone()), entropy: Arc::new(SimEntropy::new(1)), ..Platform::real() }
}

fn report(disk: &SimDisk) -> Result<Report, Refusal> {
    inspect(&on(disk).disk, Path::new(DATA), &|_, _| {})
}

/// The disk of one of three nodes, without the CA key.
async fn survivor() -> SimDisk {
    let net = Net::new();
    let members = three(&net).await;
    begin(&*members[0].hub().await, "order").await;
    until(async || members[0].node.catalog().cached().nodes.len() == 3).await;
    let disk = members[0].disk.clone();
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
    let platform = on(&disk);
    let files = Files::new(platform.disk, Path::new(DATA));
    bootstrap::found(&files, "node-1", "127.0.0.1:7001", platform.clock.wall(), &*platform.entropy).unwrap();
    disk.remove(Path::new("/data/cluster/ca.key")).unwrap();
    disk.sync_dir(Path::new("/data/cluster")).unwrap();
    disk.restart(Restart::PowerCut);
    disk
}

fn plan_of(report: Report, abandon: &[&str]) -> Result<Plan, Refusal> {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let request = Request {
        dead: names(&["node-2", "node-3"]),
        abandon: names(abandon),
        accept_single_copy: true,
        encryption: None,
    };
    plan(&[report], &request, &on(&SimDisk::new(1)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_apply_blocks_the_node_and_resumes_with_the_old_data_in_quarantine() {
    let original = survivor().await;
    let (before, data) = (report(&original).unwrap(), Path::new(DATA));
    let plan = plan_of(before.clone(), &["orders"]).unwrap();
    let (ios, quarantine) = (|disk: &SimDisk| disk.counters().ios, data.join(plan.quarantine()));
    let run = |disk: &SimDisk| apply(&on(disk), data, &plan, &|_| {});
    let (reference, first_write) = (original.fork(0), std::cell::OnceCell::new());
    let start = ios(&reference);
    apply(&on(&reference), data, &plan, &|_| _ = first_write.set(ios(&reference))).unwrap();
    let writes = first_write.get().unwrap() - start..ios(&reference) - start;
    let after = report(&reference).unwrap().encode();
    let quarantined = inspect(&on(&reference).disk, &quarantine, &|_, _| {}).unwrap();
    assert!(quarantined.encode() == before.encode(), "the quarantine is the old data directory");
    let folders = ["log", "tables", "cluster"].map(|name| original.list(&data.join(name)).unwrap()).concat();
    let mut blocked = 0;
    for io in writes {
        let disk = original.fork(io);
        disk.crash_at_io(ios(&disk) + io);
        let _interrupted = run(&disk);
        disk.restart(if io % 3 == 0 { Restart::ProcessKilled } else { Restart::PowerCut });
        match report(&disk) {
            Ok(found) => {
                assert!([&before.encode(), &after].contains(&&found.encode()), "half applied at I/O {io}")
            }
            Err(why) => {
                assert_eq!(why.code, &codes::CLUSTER_RECOVERY_UNFINISHED, "I/O {io}: {why}");
                blocked += 1;
            }
        }
        run(&disk).unwrap_or_else(|why| panic!("I/O {io}: {why}"));
        disk.restart(Restart::PowerCut);
        assert!(report(&disk).unwrap().encode() == after, "another result after I/O {io}");
        for file in folders.iter().filter(|file| !file.ends_with("lock")) {
            let copy = quarantine.join(file.strip_prefix(data).unwrap());
            assert!(disk.contents(&copy) == original.contents(file), "{} after I/O {io}", copy.display());
        }
    }
    assert!(blocked > 50, "{blocked}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_uses_whatever_survives_and_refuses_to_guess() {
    let whole = report(&survivor().await).unwrap();
    let hubs = whole.layout().unwrap().hubs;

    let mut cached = whole.clone();
    cached.replicas.remove(0);
    cached.replicas[1].lease = Some((9, "east".to_owned(), "shop".to_owned()));
    let plan = plan_of(cached.clone(), &[]).unwrap();
    assert_eq!(plan.summary.groups[0].source, "cache");
    let mut catalog = Catalog::load(&plan.catalog.0).unwrap();
    assert_eq!(catalog.layout().unwrap().hubs, hubs);
    let Lease { epoch, owner, .. } = catalog.run(|rows| engine::catalog::leases(rows)).unwrap().remove(0);
    assert_eq!((epoch, owner.as_str()), (9, "east"));
    let nothing = plan_of(Report { layout: None, ..cached }, &[]).unwrap_err();
    assert_eq!(nothing.code, &codes::SURVIVORS_INSUFFICIENT);

    let mut partial = whole;
    partial.replicas.pop();
    assert!(plan_of(partial.clone(), &[]).unwrap_err().text.contains("--abandon orders"));
    assert_eq!(plan_of(partial, &["orders"]).unwrap().summary.groups.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_does_not_offer_a_backup_that_an_earlier_recovery_has_closed() {
    let layout = report(&survivor().await).unwrap().layout().unwrap();
    let mut hub = layout.hubs[0].clone();
    (hub.backup.url, hub.backup.archive) = ("s3://bucket".to_owned(), "current".to_owned());
    let plan_after = |earlier| {
        let (fences, template) = (&Lineages::default(), RecoveryJob::default());
        let planner =
            JobPlanner { reports: &[], layout: &layout, fences, earlier, founder: NodeId(1), template };
        planner.job(&hub).unwrap().unwrap()
    };
    let first_of = |job: RecoveryJob| outcome("orders/0".to_owned(), &job.partitions[0].selected, &[]);

    let mut earlier = RecoveryJob { backup: hub.backup.clone(), ..plan_after(Vec::new()) };
    assert_eq!(first_of(plan_after(vec![earlier.clone()])).source, "backup", "it has founded nothing yet");
    earlier.set_stage(RecoveryStage::AwaitingDecision);
    for partition in &mut earlier.partitions {
        partition.digest = Some(1);
    }
    let closed = first_of(plan_after(vec![earlier.clone()]));
    assert_eq!(closed.source, "none");
    assert!(closed.reason.contains("`outlast hub restore orders --replace`"), "{}", closed.reason);
    earlier.backup.archive = "previous".to_owned();
    assert_eq!(first_of(plan_after(vec![earlier])).source, "backup", "a new archive has begun");
}
