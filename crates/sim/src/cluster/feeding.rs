//! Delivers events to the cores and routes their outputs.
//!
//! As on a busy server, a partition's events are batched briefly before it settles.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::view::InstancesFilter;
use engine::rows::WorkingSet;
use engine::time::Timestamp;
use partition::core::Partition;
use partition::messages::{Event, Outputs};
use partition::replica::freshness::{AsOf, CaughtUp};
use partition::replica::{MembersWanted, Pace};
use platform::Clock;
use platform::fault::Restart;
use replication::{Group, ReplicaId, Role};

use super::World;
use super::node::{EPOCH_SECONDS, Node};
use super::process::{CATALOG, Process, StartError, key_of};
use super::queue::{MS, ProcessId, SimEvent};
use crate::checkers::unstored;
use crate::violation::{self, Violation, require};

/// Larger than any clock jump except the one-hour fault.
const FAR_AHEAD: Duration = Duration::from_secs(10 * 60);

impl World {
    pub(super) fn start(&mut self, node: usize) -> Result<(), Violation> {
        let setup = self.setup.clone();
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(node).filter(|machine| machine.process.is_none()) else {
            return Ok(());
        };
        machine.bring_up_disk();
        machine.catch_up(now);
        let process_id = machine.next_process_id(node);
        match Process::start(
            process_id,
            &setup,
            &machine.disk,
            machine.clock.clone(),
            self.faulty_disks.contains(&node),
        ) {
            Ok(process) => {
                machine.process = Some(process);
                machine.corrupted = None;
            }
            Err(_) if machine.disk.is_halted() || machine.may_halt() => return self.died_opening(node),
            Err(StartError::Full) => {
                self.queue.push(now + 20 * MS, SimEvent::Start(node));
                return Ok(());
            }
            Err(StartError::Damaged(why) | StartError::Other(why)) => {
                let is_corrupt = machine.corrupted.is_some();
                if self.evict_if_syncs_lost(node) {
                    return Ok(());
                }
                let invariant = if is_corrupt { violation::NOTICED } else { "NodeOpens" };
                return Err(Violation { invariant, detail: format!("node {node}: {why}") });
            }
        }
        self.trace.line(format_args!("{now} node {node} started, life {}", process_id.number));
        for partition in self.partitions_on(process_id) {
            self.opened(process_id, partition)?;
            self.send_desired_members(process_id, partition)?;
            if setup.sites > 0 {
                continue;
            }
            // Some learn of the owner only when they are asked to raise the lease.
            if self.random.chance(700) {
                self.feed(process_id, partition, Event::OwnedBy(self.lease.clone()))?;
            }
        }
        if setup.nodes > 1 {
            self.queue.push(self.soon(0, 10 * MS), SimEvent::Tick(process_id));
        }
        if setup.sites > 0 {
            self.begin_control(process_id);
        }
        self.notice(node, None);
        Ok(())
    }

    /// The partitions of which a process has a replica open.
    pub(crate) fn partitions_on(&self, process_id: ProcessId) -> Vec<PartitionId> {
        let process = self.nodes.get(process_id.node).and_then(|machine| machine.process.as_ref());
        process.map_or_else(Vec::new, |process| process.replicas.keys().copied().collect())
    }

    /// A replica is open.
    pub(crate) fn opened(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let (term, stored) = (hosted.core.group().term(), hosted.core.committed().index);
        let (is_recovering, replica) = (hosted.core.group().is_recovering(), hosted.replica);
        if stored > 0 {
            self.marks.reach("checkpoint survived a restart");
        }
        if is_recovering {
            self.marks.reach("replica in doubt of what it acknowledged");
        }
        self.checkers.elections.on_opened(partition, replica, term)?;
        if let Some(group) =
            group_on(&self.nodes, process_id.node, partition).filter(|_| self.is_honest(process_id.node))
        {
            self.checkers.members.on_opened(partition, group)?;
        }
        self.feed(process_id, partition, Event::Woke)
    }

    pub(crate) fn died_opening(&mut self, node: usize) -> Result<(), Violation> {
        self.marks.reach("process died while opening");
        let how = if self.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled };
        self.kill(node, how);
        Ok(())
    }

    pub(super) fn tick(&mut self, process_id: ProcessId) -> Result<(), Violation> {
        let Some(process) = self.process(process_id) else { return Ok(()) };
        process.ticks += 1;
        let is_slow = process.ticks.is_multiple_of(super::SLOWLY);
        self.queue.push(self.now + super::TICK, SimEvent::Tick(process_id));
        let at = self.nodes.get(process_id.node).map_or(Duration::ZERO, |machine| machine.clock.monotonic());
        self.partitions_on(process_id).into_iter().try_for_each(|partition| {
            let pace = self.hosted_replica(process_id, partition).map(|hosted| hosted.core.pace());
            if pace == Some(Pace::Slow) {
                self.marks.reach("clock of an unused group went slowly");
            }
            if pace == Some(Pace::Usual) || (is_slow && pace == Some(Pace::Slow)) {
                self.feed(process_id, partition, Event::Ticked(at))?;
            }
            self.check_stamp(process_id, partition)?;
            self.check_staleness(process_id, partition, at)
        })
    }

    /// One clock that is an hour off stamps nothing, unless that is undetectable: too few seed
    /// nodes responded, or others' clocks are wrong as well.
    fn check_stamp(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let now = Timestamp::new(EPOCH_SECONDS, 0).plus(Duration::from_micros(self.now));
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let stamp = hosted.core.last_stamp();
        let is_excused = self.wrong_clock.as_ref().is_some_and(|clock| clock.has_stamped);
        require(is_excused || stamp.since(now) < FAR_AHEAD, "StampsAreTrue", || {
            format!("{partition:?} is at {stamp:?} on node {} at {now:?}", process_id.node)
        })
    }

    /// Notifies the other nodes that `node` connected, disconnected or stopped leading partition `only`. During the
    /// fault phase some notifications are lost.
    pub(super) fn notice(&mut self, node: usize, only: Option<PartitionId>) {
        let others = (0..self.nodes.len()).filter(|other| *other != node);
        let process_ids: Vec<_> = others.filter_map(|other| self.process_id(other)).collect();
        for process_id in process_ids {
            if !self.healed && self.random.chance(300) {
                continue;
            }
            let at = self.soon(MS, 10 * MS);
            let partitions = self.partitions_on(process_id).into_iter();
            for partition in partitions.filter(|partition| only.is_none_or(|only| only == *partition)) {
                self.queue.push(at, SimEvent::Feed(process_id, partition, Box::new(Event::PeerChanged)));
            }
        }
    }

    /// Checks the age that a follower reports for stale reads.
    fn check_staleness(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        at: Duration,
    ) -> Result<(), Violation> {
        let highest = self.checkers.committed.highest(partition);
        let Some(hosted) = self.hosted_replica(process_id, partition).filter(|_| partition != CATALOG) else {
            return Ok(());
        };
        hosted.ticks.insert(at, highest);
        let Ok(AsOf { entry, whole: CaughtUp::At(then), .. }) = hosted.core.as_of() else { return Ok(()) };
        hosted.ticks = hosted.ticks.split_off(&then);
        let committed = hosted.ticks.values().next().copied().unwrap_or(0);
        if entry.index < highest {
            self.marks.reach("rows shown that lack something");
        }
        self.checkers.committed.on_shown(partition, committed, entry.index)
    }

    /// Sends a replica its desired membership, in runs without a catalog.
    pub(super) fn send_desired_members(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
    ) -> Result<(), Violation> {
        let Some(replicas) = self.wanted.get(&partition).filter(|_| self.setup.sites == 0).cloned() else {
            return Ok(());
        };
        let replicas = replicas.into_iter().map(ReplicaId).collect();
        self.feed(
            process_id,
            partition,
            Event::DesiredMembers(MembersWanted { replicas, ..MembersWanted::default() }),
        )
    }

    pub(crate) fn hosted_replica(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
    ) -> Option<&mut super::process::HostedReplica> {
        self.process(process_id)?.replicas.get_mut(&partition)
    }

    /// Delivers an event to a core.
    pub(crate) fn feed(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        event: Event,
    ) -> Result<(), Violation> {
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(process_id) else { return Ok(()) };
        if process.correct_time() {
            self.marks.reach("wrong clock corrected by the seeds'");
            self.partitions_on(process_id)
                .into_iter()
                .try_for_each(|it| self.feed(process_id, it, Event::TimeSet))?;
            return self.feed(process_id, partition, event);
        }
        let stamp = process.stamp();
        let can_tell = process.agreed.is_known();
        let Some(hosted) = process.replicas.get_mut(&partition) else { return Ok(()) };
        if let Some(clock) = self.wrong_clock.as_mut().filter(|clock| clock.node == process_id.node) {
            clock.has_stamped |= !can_tell && hosted.core.group().role() == Role::Established;
        }
        if matches!(event, Event::Command { .. }) && hosted.core.group().waits_for_a_voter() {
            self.marks.reach("leader asked while its witness is full");
        }
        if matches!(event, Event::Stored { .. }) {
            // The same rows come from the tables now.
            hosted.compared = None;
        }
        let fixed_end = unstored::fixed_end(self.setup.seed, &hosted.core, &event);
        hosted.core.step(event, stamp, &mut hosted.outputs);
        if let Some(end) = fixed_end {
            self.marks.reach("replica too far ahead of its tables");
            unstored::on_step(&hosted.core, end)?;
        }
        self.checkers.idle_mode.on_step(partition, hosted.core.group())?;
        let settles = !std::mem::replace(&mut hosted.settling, true);
        let has_answered = !hosted.outputs.settled.is_empty();
        if let Some(pause) = machine.pause_due.take_if(|_| has_answered) {
            machine.paused_until = now + pause;
        }
        if settles {
            let at = self.soon(0, 60);
            self.queue.push(at, SimEvent::Settle(process_id, partition));
        }
        self.check_catalog(process_id, partition)?;
        self.check_disk(process_id.node);
        Ok(())
    }

    /// Kills the node's process if its disk has halted.
    pub(crate) fn check_disk(&mut self, node: usize) {
        let Some(machine) = self.nodes.get(node) else { return };
        if machine.disk.is_halted() && machine.process.is_some() {
            self.marks.reach("process killed between two I/Os");
            let how = if self.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled };
            self.kill(node, how);
        }
    }

    pub(super) fn settle(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(process_id) else { return Ok(()) };
        let stamp = process.stamp();
        let Some(hosted) = process.replicas.get_mut(&partition) else { return Ok(()) };
        hosted.settling = false;
        let has_to_wait = unstored::timers_have_to_wait(self.setup.seed, &hosted.core);
        hosted.core.settle(stamp, &mut hosted.outputs);
        unstored::on_settled(has_to_wait, &hosted.outputs.perform)?;
        let outputs = std::mem::take(&mut hosted.outputs);
        let records = outputs.log.iter().flat_map(|output| &output.records);
        process.records.on_records(partition, hosted.core.group(), records)?;
        if let Some(reference) = self.checkers.references.get_mut(partition.0 as usize) {
            let log = process.records.log(&key_of(partition, hosted.replica));
            reference.on_settled(process_id, (log, hosted.core.committed().index), &outputs.perform)?;
        }
        if machine.disk.is_halted() {
            self.check_disk(process_id.node);
            return Ok(());
        }
        let may_halt = machine.may_halt();
        if let Some(why) =
            outputs.halted.as_ref().filter(|why| !self.tolerate_halt(process_id, partition, why))
        {
            if self.evict_if_syncs_lost(process_id.node) {
                return Ok(());
            }
            require(may_halt, "NothingHalts", || {
                format!("{partition:?} on node {}: {why}", process_id.node)
            })?;
            self.marks.reach("sync failed and the node stopped");
            // An operator restarts it after the alert.
            self.kill(process_id.node, Restart::PowerCut);
            return Ok(());
        }
        self.handle_outputs(process_id, partition, outputs, stamp)?;
        self.check_replica(process_id, partition)
    }

    fn handle_outputs(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        outputs: Outputs,
        stamp: Timestamp,
    ) -> Result<(), Violation> {
        if let Some(at) = outputs.wake_at {
            let wait = u64::try_from(at.since(stamp).as_micros()).unwrap_or(0).max(1);
            self.queue.push(self.now + wait, SimEvent::Feed(process_id, partition, Box::new(Event::Woke)));
        }
        if let Some(upto) = outputs.replaced {
            self.trace
                .line(format_args!("{} node {} got {partition:?} to {upto}", self.now, process_id.node));
            let replica = self.hosted_replica(process_id, partition).map_or(0, |hosted| hosted.replica);
            self.checkers.members.on_installed(partition, replica, upto)?;
            self.replace(process_id, partition);
        }
        self.mark_joined_turns(&outputs.log);
        self.write(process_id, partition, outputs.log, outputs.flush);
        if let Some(store) = outputs.store
            && let Some(tables) =
                self.hosted_replica(process_id, partition).map(|hosted| hosted.core.tables())
        {
            let at =
                self.soon(50, if unstored::has_slow_checkpoints(self.setup.seed) { 60 * MS } else { 3 * MS });
            self.queue.push(at, SimEvent::Store(process_id, partition, Box::new((tables, store))));
        }
        self.send_snapshots(process_id, partition, &outputs.behind)?;
        self.send(process_id, partition, outputs.messages);
        for perform in outputs.perform {
            self.perform(process_id, partition, perform)?;
        }
        outputs
            .settled
            .into_iter()
            .try_for_each(|(ticket, settled)| self.settled(process_id, partition, ticket, settled))
    }

    fn send(&mut self, process_id: ProcessId, partition: PartitionId, messages: Vec<(u64, bytes::Bytes)>) {
        let nodes = self.nodes.len();
        if partition == CATALOG && self.now < self.catalog_mute_until {
            return;
        }
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return };
        let from = (process_id.node, hosted.replica);
        let ways = messages.into_iter().flat_map(|(to, bytes)| {
            hosted.ways_to(to, nodes).into_iter().map(move |node| ((node, to), bytes.clone()))
        });
        for (to, bytes) in ways.collect::<Vec<_>>() {
            for delay in self.network.deliveries(process_id.node, to.0) {
                let bytes = bytes.clone();
                self.queue.push(self.now + delay, SimEvent::Message { to, partition, from, bytes });
            }
        }
    }

    /// Delivers a Raft message if it is addressed to this replica and comes from its sender's node.
    pub(super) fn message(
        &mut self,
        to: (usize, u64),
        partition: PartitionId,
        from: (usize, u64),
        bytes: bytes::Bytes,
    ) -> Result<(), Violation> {
        let Some(process_id) = self.process_id(to.0) else { return Ok(()) };
        let Some(hosted) = self.hosted_replica(process_id, partition) else {
            return self.step_corrupt_replica(process_id, partition, (from.1, to.1), bytes);
        };
        if hosted.replica == to.1 && hosted.learn(from.1, from.0) && !hosted.declines(&bytes) {
            self.feed(process_id, partition, Event::Received { from: from.1, bytes })
        } else {
            Ok(())
        }
    }

    /// Checks every replica.
    pub fn check_all_replicas(&mut self) -> Result<(), Violation> {
        for node in 0..self.nodes.len() {
            let Some(process_id) = self.process_id(node) else { continue };
            for partition in (0..self.setup.partitions).map(PartitionId) {
                self.check_digest(process_id, partition)?;
                self.check_rows(process_id, partition)?;
            }
            self.check_rows(process_id, CATALOG)?;
        }
        self.check_auxiliary()
    }

    /// Number of unfinished instances on the leaders, plus one per leaderless partition.
    pub fn open_instances(&self) -> u64 {
        let open = |partition: PartitionId| {
            let rows = self.rows_at_leader(partition)?;
            let counts = engine::partition::view::counts(&rows).ok()?;
            let open = counts.by_status.into_iter().filter(|(status, _)| !status.is_terminal());
            Some(open.map(|(_, count)| count).sum::<u64>())
        };
        (0..self.setup.partitions).map(PartitionId).map(|partition| open(partition).unwrap_or(1)).sum()
    }

    /// Any descendant of a purged orchestration that a leader still has.
    pub fn left_below_removed(&self) -> Option<String> {
        let below = |rows: &WorkingSet, removed: &str| {
            let filter = InstancesFilter { prefix: format!("{removed}/"), ..InstancesFilter::default() };
            let page = engine::partition::view::instances(rows, &filter, None, 1).ok()?;
            page.instances.first().map(|found| found.instance.to_string())
        };
        (0..self.setup.partitions).map(PartitionId).find_map(|partition| {
            let Some(rows) = self.rows_at_leader(partition) else { return Some(format!("{partition:?}")) };
            self.clients.removed().find_map(|removed| below(&rows, removed))
        })
    }

    /// The rows of a partition as its leader has them.
    pub(crate) fn rows_at_leader(&self, partition: PartitionId) -> Option<WorkingSet> {
        let node = self.nodes.get(self.leader(partition)?)?;
        node.process.as_ref()?.replicas.get(&partition)?.core.whole().ok()
    }

    fn check_rows(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let rows = match hosted.core.whole() {
            Ok(rows) => rows,
            // It is about to detect its disk failure and stop.
            Err(_) if self.nodes.get(process_id.node).is_some_and(Node::is_failing) => return Ok(()),
            Err(halt) => {
                let detail = format!("{partition:?} on node {}: {halt}", process_id.node);
                return Err(Violation { invariant: "NothingHalts", detail });
            }
        };
        let unsound = match partition {
            CATALOG => engine::catalog::invariants::check(&rows).map(|it| format!("{it:?}")),
            _ => engine::partition::invariants::check(&rows).map(|it| format!("{it:?}")),
        };
        require(unsound.is_none(), "RowsAreSound", || {
            format!("{partition:?} on node {}: {unsound:?}", process_id.node)
        })
    }

    fn check_digest(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let core = &mut hosted.core;
        let Some(digest) = core.digest().ok().filter(|_| core.keeps_rows()) else { return Ok(()) };
        let id = core.applied();
        hosted.compared = Some(id);
        self.checkers.digests.on_digest(partition, process_id.node, id, digest)
    }

    /// Checks all catalog rows if this replica is the first to apply an entry.
    fn check_catalog(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let machine = self.nodes.get_mut(process_id.node).filter(|_| partition == CATALOG);
        let hosted = machine.and_then(|machine| machine.process(process_id)?.replicas.get(&CATALOG));
        let is_first = |core: &&Partition| core.keeps_rows() && self.checkers.catalog.is_new(core.applied());
        let Some(core) = hosted.map(|hosted| &hosted.core).filter(is_first) else { return Ok(()) };
        // The core detects unreadable rows itself.
        let Ok(rows) = core.whole() else { return Ok(()) };
        self.checkers.catalog.on_applied(core.applied(), rows)
    }

    /// Reports a core's observable state to the checkers.
    fn check_replica(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        if self.hosted_replica(process_id, partition).is_some_and(|it| it.compared != Some(it.core.applied()))
        {
            self.check_digest(process_id, partition)?;
            self.check_catalog(process_id, partition)?;
        }
        let node = process_id.node;
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let (role, term) = (hosted.core.group().role(), hosted.core.group().term());
        let committed = hosted.core.committed();
        let recovery_term = hosted.core.group().is_recovering().then_some(term);
        let has_recovered = std::mem::replace(&mut hosted.unverified_term, recovery_term).is_some()
            && recovery_term.is_none();
        let leads = hosted.core.leads().map(|epoch| epoch.term);
        let led = std::mem::replace(&mut hosted.led, leads);
        let members = leads.map(|_| hosted.core.group().members().clone());
        // The leader's empty entry is last, so any earlier uncommitted entries were inherited.
        let inherited = hosted.core.group().last().index > hosted.core.group().commit() + 1;
        let has_mismatch = hosted.core.has_state_mismatch();
        require(!has_mismatch, "NothingIsDisputed", || format!("node {node} disputes {partition:?}"))?;
        if has_recovered {
            self.marks.reach("doubt is over");
        }
        if role == Role::Elected && inherited {
            self.marks.reach("leader change with an uncommitted inherited tail");
        }
        if matches!(role, Role::Elected | Role::Established) {
            self.checkers.elections.on_leader(partition, term, node)?;
        }
        if let Some(members) = members.filter(|_| self.setup.sites > 0 && partition != CATALOG) {
            let lost = self.lost.len().max(self.lying_disk.iter().len());
            self.checkers.grants.on_members(partition, (&members, committed.index), lost)?;
        }
        if let Some(term) = leads.filter(|_| led != leads) {
            self.trace.line(format_args!("{} node {node} leads {partition:?} in term {term}", self.now));
        }
        self.checkers.committed.on_committed(partition, node, committed)?;
        self.check_members(node, partition, committed.index)?;
        if leads.is_some() && led != leads {
            if partition == CATALOG {
                self.request_handover();
            } else {
                self.query_deposed_leaders(partition);
            }
        }
        Ok(())
    }

    fn check_members(&mut self, node: usize, partition: PartitionId, index: u64) -> Result<(), Violation> {
        let Some(group) = group_on(&self.nodes, node, partition) else { return Ok(()) };
        self.checkers.members.on_applied(partition, group, index)?;
        if !group.replica().is_witness() {
            return Ok(());
        }
        let honest =
            (0..self.nodes.len()).filter(|node| self.is_honest(*node) && !self.faulty_disks.contains(node));
        honest
            .filter_map(|node| group_on(&self.nodes, node, partition))
            .filter(|other| {
                !other.replica().is_witness() && group.members().voters.contains(&other.replica())
            })
            .try_for_each(|voter| self.checkers.members.on_witness(partition, group, voter))
    }

    /// Whether a node's disk has kept all synced writes.
    fn is_honest(&self, node: usize) -> bool {
        ![self.corrupted, self.lying_disk].contains(&Some(node))
    }
}

pub(crate) fn group_on(nodes: &[Node], node: usize, partition: PartitionId) -> Option<&Group> {
    Some(nodes.get(node)?.process.as_ref()?.replicas.get(&partition)?.core.group())
}
