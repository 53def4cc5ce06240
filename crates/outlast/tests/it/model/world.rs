//! The state of one seed: its clusters, the store and the model. It prints its steps if the seed fails.

use std::path::Path;

use jiff::Timestamp;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::checks::Point;
use super::client::{Client, Reply, is_store_error, is_unavailable, log};
use super::history::{History, Ids};
use super::links::Standby;
use super::nodes::{Cluster, REQUEST_LOG};
use super::plan::{Operation, Step, Topology};
use super::store::{Fault, Store};
use crate::scratch::Scratch;
use crate::until::until_with_backoff;

/// A cluster that has the hub, and must stop serving it.
pub(super) struct Rival {
    pub(super) cluster: Cluster,
    pub(super) kind: RivalKind,
    /// The index of the branch that it has.
    pub(super) branch: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RivalKind {
    FormerOwner,
    /// A former owner that was linked, and may therefore retire its hub.
    LinkedOwner,
    DeadMajority,
    DiskCopy,
}

pub(super) struct World {
    pub(super) owner: Cluster,
    pub(super) rival: Option<Rival>,
    pub(super) standby: Option<Standby>,
    /// Whether the owner has deleted the link during this step.
    pub(super) has_ended_link: bool,
    /// Becomes the rival when it is started, with these instances.
    pub(super) disk_copy: Option<(Rival, Ids)>,
    pub(super) topology: Topology,
    pub(super) store: Store,
    /// Where the owner backs up.
    pub(super) bucket: String,
    /// The locations that the backup has left.
    pub(super) former_urls: Vec<String>,
    /// The bucket that returns with the old owner.
    pub(super) lost_bucket: Option<String>,
    /// The backup location when a node was last lost.
    pub(super) stale_url: String,
    /// The fault with which the current operation began.
    pub(super) fault: Option<Fault>,
    pub(super) history: History,
    /// The restore points as of the last check.
    pub(super) listed: Vec<Point>,
    pub(super) rng: StdRng,
    names: u32,
    seed: u64,
    trace: Vec<String>,
    pub(super) scratch: Scratch,
}

impl World {
    pub(super) fn start(seed: u64, topology: Topology) -> Self {
        let scratch =
            std::env::var_os("MODEL_DIR").map_or_else(Scratch::new, |it| Scratch::within(Path::new(&it)));
        let (store, size) = (Store::start(), if topology == Topology::Standalone { 1 } else { 3 });
        let mut world = Self {
            owner: Cluster::new("c0".to_owned(), size, &scratch.join(""), store.address),
            rival: None,
            standby: None,
            has_ended_link: false,
            disk_copy: None,
            topology,
            store,
            bucket: "bucket".to_owned(),
            former_urls: Vec::new(),
            lost_bucket: None,
            stale_url: String::new(),
            fault: None,
            history: History::default(),
            rng: StdRng::seed_from_u64(seed),
            listed: Vec::new(),
            names: 0,
            seed,
            trace: Vec::new(),
            scratch,
        };
        world.note(format!("seed {seed}: {topology:?}"));
        world.owner.bootstrap();
        world.create_hub();
        world.confirm_branch();
        world
    }

    pub(super) fn run(&mut self, Step { operation, fault, seed }: Step) {
        self.note(format!("{operation:?}{}", fault.map(|it| format!(" during {it:?}")).unwrap_or_default()));
        (self.fault, self.rng) = (fault, StdRng::seed_from_u64(seed));
        self.store.set_fault_of(&self.owner.name, fault);
        self.write();
        self.history.live_mut().live.end = Timestamp::now();
        self.store.set_fault(fault);
        match operation {
            Operation::Write => self.write(),
            Operation::Snapshot => self.back_up("?snapshot=true"),
            Operation::Replace => self.replace(),
            Operation::ReplaceFromFormer => self.replace_from_former(),
            Operation::RestoreCopy => self.restore_copy(),
            Operation::RestoreCluster => self.restore_cluster(),
            Operation::TakeOver => self.take_over(),
            Operation::FailBack => self.fail_back(),
            Operation::Replay => self.replay(),
            Operation::Recreate => self.recreate(),
            Operation::LoseObject => self.lose_object(),
            Operation::Crash => self.crash(),
            Operation::LoseNode => self.lose_node(),
            Operation::RecoverPartitions => self.recover_partitions(),
            Operation::RecoverCluster => self.recover_cluster(),
            Operation::ReturnNode => self.owner.start(),
            Operation::ReturnCluster => self.return_rival(),
            Operation::ReturnCopy => self.return_copy(),
            Operation::RaceCopy => self.race_copy(),
            Operation::Link => self.link(),
            Operation::Unlink => self.unlink(),
            Operation::SwitchOver => self.switch_over(),
            Operation::FailOver => self.fail_over(),
            Operation::Depose => drop(self.depose()),
            Operation::ForceDelete => self.force_delete(false),
            Operation::SplitBrain => self.force_delete(true),
            Operation::MoveBackup | Operation::MoveUnlinked => self.move_backup(),
            Operation::LoseStore => self.lose_store(false),
            Operation::LoseRegion => self.lose_store(true),
            Operation::ReturnOwner => self.return_owner(),
        }
        self.end_fault();
        if self.history.live().live.start == Timestamp::MAX {
            self.confirm_branch();
        }
    }

    /// Learns the archive of a new branch by running `backup create`, as the runbooks do.
    fn confirm_branch(&mut self) {
        self.back_up("");
        self.history.live_mut().live.start = Timestamp::now();
        self.note(format!("  continues in archive {}", self.history.live().archive));
    }

    pub(super) fn url(&self) -> String {
        format!("s3://{}", self.bucket)
    }

    pub(super) fn end_fault(&mut self) {
        self.fault = None;
        self.store.set_fault(None);
    }

    /// Runs a request that may fail during a store fault, and must succeed after it.
    #[track_caller]
    pub(super) fn must(&self, what: &str, request: &dyn Fn(&Client) -> Reply) -> Value {
        self.attempt(what, request).unwrap_or_else(|problem| panic!("{what} failed: {problem}"))
    }

    /// Returns the owner's first reply that neither a store fault nor an election explains.
    #[track_caller]
    pub(super) fn attempt(&self, what: &str, request: &dyn Fn(&Client) -> Reply) -> Reply {
        let mut is_excused = self.fault.is_some();
        until_with_backoff(|| match request(&self.owner.client()) {
            Err(problem) if is_unavailable(&problem) => Err(format!("{what}: {problem}")),
            Err(problem) if std::mem::take(&mut is_excused) || is_store_error(&problem) => {
                self.store.set_fault(None);
                Err(format!("{what}: {problem}"))
            }
            reply => Ok(reply),
        })
    }

    pub(super) fn new_name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// A standalone node that has not been started.
    pub(super) fn new_cluster(&mut self) -> Cluster {
        Cluster::new(self.new_name("c"), 1, &self.scratch.join(""), self.store.address)
    }

    /// An index below `count`. It draws one number whatever the count is, which may depend on timing.
    pub(super) fn pick(&mut self, count: usize) -> usize {
        (usize::from(self.rng.random::<u16>()) * count) >> 16
    }

    pub(super) fn note(&mut self, line: String) {
        log(&self.scratch.join(REQUEST_LOG), &format!("# {line}"));
        self.trace.push(line);
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(self.store.save(&self.scratch.join("store")));
            eprintln!(
                "{}\nrequests: {}\nrepeat: MODEL_SEEDS={} cargo test --workspace --test it model::seeded",
                self.trace.join("\n  "),
                self.scratch.join(REQUEST_LOG).display(),
                self.seed
            );
        }
    }
}
