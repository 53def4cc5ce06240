//! Coverage marks: counters that show that rare situations were reached.
//!
//! A mark that many seeds never reach indicates a gap in the generator, not correct code.

use std::collections::BTreeMap;

/// How often each mark was reached.
#[derive(Debug, Default, Clone)]
pub struct Marks(BTreeMap<&'static str, u64>);

/// The marks that a full run of partition seeds must reach.
pub const PARTITIONS: &[&str] = &[
    "process killed between two I/Os",
    "power cut of all nodes",
    "process died while opening",
    "sync failed and the node stopped",
    "disk full refused a record",
    "disk full and room again",
    "checkpoint stored",
    "a table file rested",
    "replica too far ahead of its tables",
    "checkpoint survived a restart",
    "clock jumped",
    "work keeps coming in peace",
    "leader isolated from its followers",
    "other members wanted",
    "lease moved",
    "lease moved with turns out",
    "leader stood still",
    "heir lost before it led",
    "clock of an unused group went slowly",
    "leader of an unused group lost",
    "disk of a leader hung",
    "leader stepped aside",
    "voter to go while its witness is full",
    "leader deposed with a dirty working set",
    "leader change with an uncommitted inherited tail",
    "answer unknown to the client",
    "client call repeated",
    "answer lost on its way to the client",
    "client call while two believe to lead",
    "leader asked after another was elected",
    "rows shown that lack something",
    "turn handed out again",
    "turns shared an entry",
    "work item handed out twice",
    "completion refused as stale",
    "activity ran ahead of its turn",
    "activity ran whose turn was lost",
    "turn that takes only some of its events",
    "turn held",
    "client call delivered twice",
    "call that cannot be told from its repetition",
    "scheduled start",
    "instance suspended and resumed",
    "instance terminated",
    "instance purged",
    "instance purged by its age",
    "purge by age in vain",
    "purge by age races with a new beginning",
    "instance rewound",
    "instance reset",
    "instance restarted",
    "continue-as-new with events waiting",
    "event for another orchestration",
    "child in another partition",
    "activity failed",
    "timer fired",
    "lifecycle event posted again",
    "lifecycle event refused for good",
    "leader gone before its post was answered",
    "entity batch of several operations",
    "entity batch answered in part",
    "entity answered",
    "critical section entered",
    "tick proposed twice",
    "singleton held by the next",
    "edition raised",
    "part of a payload lost",
    "payload missing where it is named",
    "payload for another partition",
    "payload that nothing names removed",
    "segment recycled",
    "flipped bit noticed",
    "damaged log salvaged",
    "log rotted while it was written",
    "rot kept a segment from being recycled",
    "log went on after a quarantine",
    "last append rotted before anything vouched for it",
    "replica in doubt of what it acknowledged",
    "doubt is over",
    "doubt ended by a person",
    "rotted replica refused to open",
    "rows of another replica took the place of a log",
    "process ends while other rows take a log's place",
    "last append rotted right after a vote",
    "lease claimed for another owner",
];

/// The marks of cluster runs.
pub const WHOLE: &[&str] = &[
    "members change while rows are on their way",
    "leader stopped for long",
    "site cut off",
    "links left in a ring",
    "halves joined by one node",
    "node drained",
    "half of all nodes stopped",
    "move asked for to a node that is barred by now",
    "node lost with its disk",
    "voter lost while the witness moves",
    "site lost for good",
    "another number of replicas wanted",
    "rows rotted under a move",
    "replica moved by hand",
    "replica rebuilt by hand",
    "node back whose disk had lied",
    "only replica put back",
    "older copy hears none who could tell it",
    "what a lying disk lost is noticed",
    "log rotted on a node of a cluster",
    "row rotted",
    "row on a bad sector",
    "rot found by the scrubber",
    "replica halted for damage",
    "damaged replica did not open",
    "damaged replica given up",
    "leader whose rows cannot be copied makes way",
    "rows of two replicas rotted",
    "logs of most replicas rotted",
    "damaged replica begins blank",
    "replica left a node whose log has failed",
    "replica left its node",
    "hub handed over",
    "hand-over given up",
    "lease granted",
    "lease leaves a site that is gone",
    "leader sent to the owner's site",
    "feed told of the lease",
    "report of health overtaken",
    "majority of the seeds stopped",
    "seed ends when it has kept that a history is over",
    "seed says that a history is over",
    "node serves nobody for want of seeds",
    "work goes on without the catalog",
    "all work ended without the catalog",
    "node opened what it had without the catalog",
    "leader asked while its witness is full",
    "clock an hour off",
    "clocks go at different paces",
    "wrong clock corrected by the seeds'",
];

/// The marks of backup runs.
pub const BACKUPS: &[&str] = &[
    "leader elected while frozen",
    "archive progress lost a race",
    "deposed leader uploaded a segment",
    "archive has a gap",
    "store lost a segment",
    "store lost part of a snapshot",
    "late restore step accepted",
    "late restore step refused",
    "hub frozen and thawed",
    "restore points on both sides of a gap",
    "cut moved back for consistency",
    "retention deleted objects",
    "restored with messages in flight",
    "founder crashed while opening its tables",
    "restored with open orchestrations",
    "hub restored under a new name",
    "hub replaced",
    "founder crashed during a restore",
    "aborted replacement thawed its hub",
    "restore moved to another founder",
    "create-only put found an object",
    "failed write took effect later",
];

/// The marks of resize runs.
pub const RESIZES: &[&str] = &[
    "resized with open orchestrations",
    "resized with messages in flight",
    "resize copied a removal",
    "resize crashed in its pause",
    "resize crashed after its switch",
    "running resize aborted",
];

/// The marks of linked clusters.
pub const LINKS: &[&str] = &[
    "switchover completed",
    "switchover aborted",
    "cluster crashed during a switchover",
    "failover lost writes",
    "failover before the first snapshot",
];

/// The marks of rolling upgrades.
pub const UPGRADES: &[&str] = &[
    "upgrade finalized",
    "upgrade rolled back",
    "upgrade waits for a quorum",
    "service released",
    "service rolled back",
    "release killed its node",
    "rollback spares the last ready instance",
    "instance waits for its successor",
    "catalog leader changed during an upgrade",
    "fast clock leads before the seeds report",
    "time held after a start far past the log",
    "operator confirmed the clock",
    "upgrade overdue after a long downtime",
];

/// The marks of runs with flapping workers.
pub const FLAPPING: &[&str] = &[
    "lease follows its workers",
    "flap budget used up",
    "forced move holds the lease",
    "standby of another app passed over",
    "policy holds the lease",
];

/// The marks of recovery runs.
pub const RECOVERIES: &[&str] = &[
    "possible loss was real",
    "kept tail had been overwritten",
    "kept tail had been committed",
    "data loss impossible",
    "data loss possible",
    "data loss certain",
    "recovered from the archive",
    "recovered with a witness's entries",
    "recovered in a joint configuration",
    "recovered with a recovering survivor",
    "recovered with a node that returned",
    "recovered beside a healthy partition",
    "recovered several partitions",
    "recovery skipped lost messages",
    "recovery parked messages",
    "old lineage runs behind the fence",
    "recovery planned again",
    "recovery refused for lack of data",
    "lost node needs an attestation",
    "crash while founding a recovered partition",
    "crash while sealing",
    "crash while staging",
    "crash while adopting",
];

impl Marks {
    /// Counts a mark once.
    pub fn reach(&mut self, mark: &'static str) {
        self.reach_times(mark, 1);
    }

    /// Adds `times` to a mark's count.
    pub fn reach_times(&mut self, mark: &'static str, times: u64) {
        if times > 0 {
            debug_assert!(
                [PARTITIONS, WHOLE, FLAPPING, UPGRADES, BACKUPS, LINKS, RECOVERIES, RESIZES]
                    .iter()
                    .any(|list| list.contains(&mark)),
                "mark {mark:?} is in a list"
            );
            *self.0.entry(mark).or_default() += times;
        }
    }

    /// Adds another run's counts.
    pub fn add(&mut self, other: &Self) {
        for (mark, times) in &other.0 {
            *self.0.entry(mark).or_default() += times;
        }
    }

    /// How often a mark was reached.
    pub fn reached(&self, mark: &str) -> u64 {
        self.0.get(mark).copied().unwrap_or(0)
    }

    /// One line per mark, in list order.
    pub fn table(&self) -> String {
        let line = |mark: &&str| format!("{:>10}  {mark}\n", self.reached(mark));
        PARTITIONS
            .iter()
            .chain(WHOLE)
            .chain(FLAPPING)
            .chain(UPGRADES)
            .chain(BACKUPS)
            .chain(LINKS)
            .chain(RECOVERIES)
            .chain(RESIZES)
            .map(line)
            .collect()
    }
}
