//! An in-memory Raft group. The network drops, duplicates, delays and reorders messages, disks sync late, and a crash
//! keeps a prefix of the unsynced writes.
//!
//! All choices come from one generator in a fixed order, so the same seed gives the same run and `digest`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use storage::{GroupKey, Record};

use super::churn::InFlightSnapshot;
use super::{Checks, MemoryLog, Random, Violation};
use crate::{
    Config, CorruptReplica, Error, Event, Group, Input, LogId, Outgoing, Output, ReplicaId, Role, SyncLevel,
};

/// Fault rates, per thousand opportunities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Faults {
    /// A message is lost.
    pub lost: usize,
    /// A message is delivered and also stays in flight.
    pub doubled: usize,
    /// One replica crashes.
    pub crash: usize,
    /// A crash also corrupts the last synced write, unless another replica has lost data.
    pub corruption: usize,
    /// All replicas lose power.
    pub power_cut: usize,
    /// A one-way link is cut or restored.
    pub links: usize,
    /// One replica is isolated for several election timeouts.
    pub alone: usize,
    /// A membership change is requested, or a snapshot is sent or delivered. A non-zero rate also adds spare replicas
    /// and lowers log retention for lagging members.
    pub members: usize,
}

impl Faults {
    /// No faults.
    pub const NONE: Self =
        Self { lost: 0, doubled: 0, crash: 0, corruption: 0, power_cut: 0, links: 0, alone: 0, members: 0 };
    /// All faults, with fixed membership.
    pub const SOME: Self = Self {
        lost: 50,
        doubled: 50,
        crash: 4,
        corruption: 300,
        power_cut: 1,
        links: 5,
        alone: 1,
        members: 0,
    };
    /// All faults, plus membership changes.
    pub const CHURN: Self = Self { members: 150, ..Self::SOME };
}

#[derive(Debug)]
pub(super) struct Replica {
    /// `None` while it is down.
    pub(super) group: Option<Group>,
    pub(super) log: MemoryLog,
    /// Set if its log is corrupt; it stays down until a candidate covers it.
    pub(super) corrupt: Option<CorruptReplica>,
    /// The newest output that was written, and the newest that a sync has covered.
    written: u64,
    synced: u64,
    /// Writes since the last sync need a durability marker.
    needs_marker: bool,
    /// The last emitted entry, and the last that a restart need not replay.
    pub(super) emitted: LogId,
    pub(super) checkpoint: LogId,
    /// A received snapshot, staged separately from its own state.
    pub(super) staged: Option<LogId>,
    /// Ticks skipped in idle mode.
    pub(super) skipped_ticks: usize,
}

/// Extra replicas available for membership changes.
const SPARES: u64 = 2;

/// The voter of [`Cluster::with_witness`] that keeps no state.
pub const WITNESS: ReplicaId = ReplicaId(ReplicaId::WITNESSES_FROM);

/// The replicas, their disks and the network.
#[derive(Debug)]
pub struct Cluster {
    pub(super) random: Random,
    pub(super) faults: Faults,
    seed: u64,
    /// The initial voters, then all replicas.
    voters: Vec<ReplicaId>,
    pub(super) all: Vec<ReplicaId>,
    pub(super) replicas: BTreeMap<u64, Replica>,
    pub(super) network: Vec<(u64, Outgoing)>,
    pub(super) carried: Vec<InFlightSnapshot>,
    /// A snapshot transfer's duration and elapsed time, in ticks.
    pub(super) snapshot_ticks: (usize, usize),
    installed: usize,
    /// Read index responses: replica, read id and index.
    reads: Vec<(u64, u64, u64)>,
    /// One-way links that lose everything.
    pub(super) cut: Vec<(u64, u64)>,
    pub(super) checks: Checks,
    proposed: u64,
    /// The replica that has lost something durable.
    corrupted: Option<u64>,
    /// Whether the current input reports a completed sync.
    answering: bool,
    digest: u64,
}

impl Cluster {
    /// A new cluster of this many voters, numbered from 1.
    pub fn new(seed: u64, voters: u64, faults: Faults) -> Result<Self, Violation> {
        let numbers = |from: u64, count: u64| (from..from + count).map(ReplicaId).collect();
        Self::of(seed, numbers(1, voters), numbers(voters + 1, SPARES), faults)
    }

    /// Two full voters and [`WITNESS`], with one spare of each kind.
    pub fn with_witness(seed: u64, faults: Faults) -> Result<Self, Violation> {
        let spare = ReplicaId(WITNESS.0 + 1);
        Self::of(seed, vec![ReplicaId(1), ReplicaId(2), WITNESS], vec![ReplicaId(3), spare], faults)
    }

    fn of(
        seed: u64,
        voters: Vec<ReplicaId>,
        spares: Vec<ReplicaId>,
        faults: Faults,
    ) -> Result<Self, Violation> {
        let spares = spares.into_iter().filter(|_| faults.members > 0);
        let all: Vec<_> = voters.iter().copied().chain(spares).collect();
        let mut cluster = Self {
            random: Random::new(seed),
            faults,
            seed,
            checks: Checks::of(&voters),
            voters,
            all,
            replicas: BTreeMap::new(),
            network: Vec::new(),
            carried: Vec::new(),
            snapshot_ticks: (0, 0),
            installed: 0,
            reads: Vec::new(),
            cut: Vec::new(),
            proposed: 0,
            corrupted: None,
            answering: false,
            digest: 0,
        };
        for voter in cluster.all.clone() {
            let replica = Replica {
                group: None,
                log: MemoryLog::default(),
                corrupt: None,
                written: 0,
                synced: 0,
                needs_marker: false,
                emitted: LogId::default(),
                checkpoint: LogId::default(),
                staged: None,
                skipped_ticks: 0,
            };
            cluster.replicas.insert(voter.0, replica);
            cluster.start(voter.0)?;
        }
        Ok(cluster)
    }

    /// The invariant checker and its observations.
    pub fn checks(&self) -> &Checks {
        &self.checks
    }

    /// Number of snapshots installed.
    pub fn installed(&self) -> usize {
        self.installed
    }

    /// Read index responses: replica, read id and index.
    pub fn reads(&self) -> &[(u64, u64, u64)] {
        &self.reads
    }

    /// A hash of the whole run.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The established leader with the highest term, if any.
    pub fn leader(&self) -> Option<u64> {
        let leads = |replica: &Replica| {
            let group = replica.group.as_ref().filter(|group| group.role() == Role::Established);
            group.map(Group::term)
        };
        let terms = self.replicas.iter().filter_map(|(id, replica)| Some((leads(replica)?, *id)));
        terms.max().map(|(_, id)| id)
    }

    /// One replica, while it is up.
    pub fn group(&mut self, id: u64) -> Option<&mut Group> {
        self.replicas.get_mut(&id).and_then(|replica| replica.group.as_mut())
    }

    /// Runs this many random steps.
    pub fn run(&mut self, steps: usize) -> Result<(), Violation> {
        for _ in 0..steps {
            self.random_step()?;
        }
        Ok(())
    }

    fn random_step(&mut self) -> Result<(), Violation> {
        let id = self.pick();
        let crash = if self.is_electing() { 8 * self.faults.crash } else { self.faults.crash };
        if self.random.per_mille(crash) {
            return self.crash(id);
        }
        if self.random.per_mille(self.faults.power_cut) {
            return self.power_cut();
        }
        if self.random.per_mille(self.faults.links) {
            self.change_link();
        }
        if self.random.per_mille(self.faults.alone) {
            return self.leave_alone(id);
        }
        if self.faults.members > 0 && self.random.per_mille(self.faults.members) {
            return self.change(id);
        }
        match self.random.below(20) {
            0..4 => self.tick(id),
            4..12 => self.deliver(),
            12..15 => self.sync(id),
            15 | 16 => self.answer(id),
            17 => self.propose(id),
            18 => self.start(id),
            _ => self.rarely(id),
        }
    }

    /// Checkpoints a replica at its last emitted entry and requests compaction.
    pub fn checkpoint(&mut self, id: u64) -> Result<(), Violation> {
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        replica.checkpoint = replica.emitted;
        let upto = replica.checkpoint.index;
        self.step(id, Input::Compact { upto })
    }

    /// Whether a candidate is requesting votes, which must then survive a crash.
    fn is_electing(&self) -> bool {
        let mut groups = self.replicas.values().filter_map(|replica| replica.group.as_ref());
        groups.any(|group| group.role() == Role::Candidate)
    }

    fn rarely(&mut self, id: u64) -> Result<(), Violation> {
        match self.random.below(6) {
            0 => {
                let replica = ReplicaId(self.pick());
                self.step(id, Input::TransferTo { replica })
            }
            1..4 => self.checkpoint(id),
            4 => self.step(id, Input::Campaign),
            _ => self.step(id, Input::ReadIndex { id: self.proposed }),
        }
    }

    pub(super) fn pick(&mut self) -> u64 {
        let at = self.random.below(self.all.len());
        self.all.get(at).map_or(1, |replica| replica.0)
    }

    pub(super) fn config(&self, id: u64) -> Config {
        let mut config = Config::new(GroupKey { partition: 1, lineage: 1, replica: id }, self.voters.clone());
        config.seed = self.seed;
        // Short, so that idle mode overlaps with the faults.
        config.idle_mode_ticks = 4;
        // Small, so that one batch takes several messages and several outputs.
        config.limits.message_bytes_max = 100;
        config.limits.messages_in_flight_max = 4;
        config.limits.committed_bytes_max = 200;
        if self.faults.members > 0 {
            config.limits.behind_bytes_max = 600;
            config.limits.catch_up_bytes_max = 6_000;
        }
        config
    }

    pub(super) fn start(&mut self, id: u64) -> Result<(), Violation> {
        let config = self.config(id);
        let may_start = |replica: &&mut Replica| replica.group.is_none() && replica.corrupt.is_none();
        let Some(replica) = self.replicas.get_mut(&id).filter(may_start) else { return Ok(()) };
        let compacted = replica.log.durable().map(Group::compacted);
        if let Some(staged) = replica.staged.take()
            && Some(staged) == compacted
        {
            replica.checkpoint = staged;
        }
        let opened = Group::open(config, replica.log.durable().cloned(), replica.checkpoint);
        self.begin(id, opened)
    }

    pub(super) fn begin(&mut self, id: u64, opened: Result<Group, Error>) -> Result<(), Violation> {
        self.answering = false;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        let group = opened.map_err(|error| stopped(id, &error))?;
        let (members, checkpoint) = (group.members().clone(), replica.checkpoint);
        replica.group = Some(group);
        (replica.written, replica.synced, replica.emitted) = (0, 0, checkpoint);
        replica.needs_marker = false;
        self.checks.on_members(id, checkpoint.index, &members)?;
        self.take_outputs(id)
    }

    /// Crashes a replica. It stays down until restarted.
    pub fn crash(&mut self, id: u64) -> Result<(), Violation> {
        let corrupts = self.random.per_mille(self.faults.corruption) && self.may_corrupt(id);
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        replica.group = None;
        replica.emitted = replica.checkpoint;
        let pending = replica.log.pending();
        let kept = self.random.below(pending + 1);
        let torn = kept < pending && self.random.percent(50);
        match replica.log.with_corrupt_tail().filter(|log| corrupts && log.holds_id(replica.checkpoint)) {
            Some(corrupted) => {
                self.checks.on_corruption(id, &replica.log);
                self.corrupted = Some(id);
                replica.log = corrupted;
            }
            None => {
                replica.log.crash(kept);
                if torn {
                    replica.log.cut();
                }
            }
        }
        self.checks.on_crash(id, &replica.log)
    }

    /// Keeps within the fault model: only one replica at a time may lose acknowledged entries, and never a sole voter.
    fn may_corrupt(&self, id: u64) -> bool {
        let sound = |id| {
            let group = self.replicas.get(&id).and_then(|replica| replica.group.as_ref());
            group.is_some_and(|group| !group.is_recovering())
        };
        // What only one voter has acknowledged is lost with it.
        self.checks.least_voters() > 1
            && self.corrupted.is_none_or(|corrupted| corrupted == id || sound(corrupted))
    }

    pub(super) fn step(&mut self, id: u64, input: Input) -> Result<(), Violation> {
        // Items queued in an earlier term may be emitted while a later term is still being persisted.
        self.answering = matches!(input, Input::Persisted { .. });
        let Some(group) = self.group(id) else { return Ok(()) };
        // Many of these inputs are expected to be rejected.
        if let Err(error @ Error::Stopped { .. }) = group.step(input) {
            return Err(stopped(id, &error));
        }
        self.take_outputs(id)
    }

    fn propose(&mut self, id: u64) -> Result<(), Violation> {
        for _ in 0..=self.random.below(3) {
            self.proposed += 1;
            let data = Bytes::from(format!("command {} of seed {}", self.proposed, self.seed));
            if self.group(id).is_some_and(|group| group.propose(data).is_err()) {
                break;
            }
        }
        self.take_outputs(id)
    }

    pub(super) fn sync(&mut self, id: u64) -> Result<(), Violation> {
        let Some(replica) = self.replicas.get_mut(&id).filter(|replica| replica.group.is_some()) else {
            return Ok(());
        };
        if std::mem::take(&mut replica.needs_marker) {
            replica.log.mark_durable()
        } else {
            replica.log.sync()
        }
        replica.synced = replica.written;
        if self.random.percent(70) { self.answer(id) } else { Ok(()) }
    }

    pub(super) fn answer(&mut self, id: u64) -> Result<(), Violation> {
        let number = self.replicas.get(&id).map_or(0, |replica| replica.synced);
        self.step(id, Input::Persisted { number })
    }

    fn deliver(&mut self) -> Result<(), Violation> {
        if self.network.is_empty() {
            return Ok(());
        }
        // Usually deliver an old message, to make progress; sometimes any.
        let reach = if self.random.percent(20) { self.network.len() } else { self.network.len().min(4) };
        let at = self.random.below(reach);
        let (from, message) = if self.random.per_mille(self.faults.doubled) {
            self.network[at].clone()
        } else {
            self.network.remove(at)
        };
        let lost = self.random.per_mille(self.faults.lost) || self.cut.contains(&(from, message.to.0));
        if lost { Ok(()) } else { self.hand_over(from, message) }
    }

    pub(super) fn hand_over(&mut self, from: u64, message: Outgoing) -> Result<(), Violation> {
        self.step_corrupt_replica(from, &message)?;
        self.step(message.to.0, Input::Message { from: ReplicaId(from), bytes: message.bytes })
    }

    /// Isolates a replica for several election timeouts.
    fn leave_alone(&mut self, id: u64) -> Result<(), Violation> {
        if self.all.len() == 1 || self.replicas.get(&id).is_none_or(|replica| replica.group.is_none()) {
            return Ok(());
        }
        self.network.retain(|(from, message)| *from != id && message.to.0 != id);
        let before = self.group(id).map_or(0, |group| group.term());
        for _ in 0..80 {
            self.step(id, Input::Tick)?;
        }
        self.network.retain(|(from, message)| *from != id && message.to.0 != id);
        let after = self.group(id).map_or(0, |group| group.term());
        self.checks.on_alone(id, before, after)
    }

    pub(super) fn take_outputs(&mut self, id: u64) -> Result<(), Violation> {
        loop {
            let Some(group) = self.group(id) else { return Ok(()) };
            let output = group.take_output();
            let (role, term, stopped_by) = (group.role(), group.term(), group.stopped().map(str::to_owned));
            if let Some(why) = stopped_by {
                return Err(Violation { invariant: "NoReplicaStops", detail: format!("{id}: {why}") });
            }
            self.checks.on_role(id, role, term)?;
            self.check_witnesses()?;
            let Some(output) = output else { return self.check_settled(id) };
            self.note(id, &output);
            self.perform(id, output)?;
        }
    }

    fn perform(&mut self, id: u64, output: Output) -> Result<(), Violation> {
        self.checks.on_records(id, &output.records)?;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        replica.log.append(&output.records);
        replica.written = replica.written.max(output.number);
        replica.needs_marker |= output.proof == SyncLevel::MarkedDurable;
        self.network.extend(output.messages.into_iter().map(|message| (id, message)));
        output.events.into_iter().try_for_each(|event| self.on_event(id, event))
    }

    fn on_event(&mut self, id: u64, event: Event) -> Result<(), Violation> {
        match event {
            Event::Committed(entries) => {
                self.check_term(id)?;
                let logs = self.replicas.iter().map(|(id, replica)| (*id, &replica.log)).collect();
                for entry in &entries {
                    self.checks.on_committed(id, entry, &logs)?;
                }
                entries.iter().try_for_each(|entry| self.on_emitted(id, entry.id))
            }
            Event::Established { term } => {
                let emitted = self.replicas.get(&id).map_or(0, |replica| replica.emitted.index);
                self.checks.on_established(id, term, emitted)
            }
            Event::Members { index, membership } => self.checks.on_members(id, index, &membership),
            Event::Installed { id: state } => {
                let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
                if replica.staged.take() != Some(state) {
                    let detail = format!("{state:?} on {id}, which has not got it");
                    return Err(Violation { invariant: "InstalledWasBrought", detail });
                }
                (replica.checkpoint, replica.emitted) = (state, state);
                self.installed += 1;
                Ok(())
            }
            Event::ReadReady { id: read, index } => {
                self.reads.push((id, read, index));
                Ok(())
            }
            // This cluster reports no digests.
            Event::Differs { .. } | Event::Deposed | Event::LeaderIs(_) => Ok(()),
        }
    }

    fn check_settled(&self, id: u64) -> Result<(), Violation> {
        let Some(Replica { group: Some(group), log, checkpoint, .. }) = self.replicas.get(&id) else {
            return Ok(());
        };
        self.checks.on_settled((id, log), checkpoint.index, group.settled_members())
    }

    fn check_witnesses(&self) -> Result<(), Violation> {
        let witnesses = self.replicas.iter().filter(|(id, _)| ReplicaId(**id).is_witness());
        let others = |voter: &ReplicaId| Some((voter.0, &self.replicas.get(&voter.0)?.log));
        let mut logs = witnesses.map(|(id, replica)| (*id, &replica.log));
        logs.try_for_each(|witness| self.checks.on_witness(witness, &others))
    }

    fn check_term(&self, id: u64) -> Result<(), Violation> {
        let Some(replica) = self.replicas.get(&id).filter(|_| !self.answering) else { return Ok(()) };
        let term = replica.group.as_ref().map_or(0, Group::term);
        self.checks.on_given_out(id, term, replica.log.durable_term())
    }

    fn on_emitted(&mut self, id: u64, entry: LogId) -> Result<(), Violation> {
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        let last = std::mem::replace(&mut replica.emitted, entry);
        if last.index + 1 == entry.index {
            return Ok(());
        }
        let detail = format!("{entry:?} on {id}, the last was {last:?}");
        Err(Violation { invariant: "CommittedContiguous", detail })
    }

    fn note(&mut self, id: u64, output: &Output) {
        let mut digest = DefaultHasher::new();
        (self.digest, id, output.number, output.events.len()).hash(&mut digest);
        for record in &output.records {
            match record {
                Record::Entries { first, entries, .. } => (first, entries).hash(&mut digest),
                Record::State { state, .. } => state.hash(&mut digest),
                Record::Opened { .. }
                | Record::Compacted { .. }
                | Record::Sealed { .. }
                | Record::Destroyed { .. } => {}
            }
        }
        output.messages.iter().for_each(|message| (message.to.0, &message.bytes).hash(&mut digest));
        self.digest = digest.finish();
    }

    /// Crashes a replica and corrupts its last synced write.
    pub fn inject_corruption(&mut self, id: u64) -> Result<(), Violation> {
        let corruption_rate = std::mem::replace(&mut self.faults.corruption, 1000);
        self.crash(id)?;
        self.faults.corruption = corruption_rate;
        Ok(())
    }

    /// Crashes all replicas.
    pub fn power_cut(&mut self) -> Result<(), Violation> {
        self.all.clone().into_iter().try_for_each(|voter| self.crash(voter.0))
    }

    /// Marks the tail of a stopped replica's log as truncated.
    pub fn mark_tail_unverified(&mut self, id: u64) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.log.cut();
        }
    }

    /// Starts these replicas; the others stay as they are.
    pub fn start_only(&mut self, ids: &[u64]) -> Result<(), Violation> {
        ids.iter().try_for_each(|id| self.start(*id))
    }

    /// Proposes at one replica, and returns whether it accepted.
    pub fn propose_at(&mut self, id: u64, data: &'static str) -> Result<bool, Violation> {
        let data = Bytes::from_static(data.as_bytes());
        let taken = self.group(id).is_some_and(|group| group.propose(data).is_ok());
        self.take_outputs(id)?;
        Ok(taken)
    }

    /// Applies an input to one replica.
    pub fn input(&mut self, id: u64, input: Input) -> Result<(), Violation> {
        self.step(id, input)
    }
}

fn stopped(id: u64, error: &Error) -> Violation {
    Violation { invariant: "NoReplicaStops", detail: format!("{id}: {error}") }
}
