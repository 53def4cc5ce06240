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
use partition::replica::freshness::{AsOf, Whole};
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
        let life = machine.next_life(node);
        match Process::start(life, &setup, &machine.disk, machine.clock.clone(), self.harmed.contains(&node))
        {
            Ok(process) => {
                machine.process = Some(process);
                machine.rotted = None;
            }
            Err(_) if machine.disk.is_halted() || machine.may_halt() => return self.died_opening(node),
            Err(StartError::Full) => {
                self.queue.push(now + 20 * MS, SimEvent::Start(node));
                return Ok(());
            }
            Err(StartError::Damaged(why) | StartError::Other(why)) => {
                let is_rotted = machine.rotted.is_some();
                if self.is_given_up(node) {
                    return Ok(());
                }
                let invariant = if is_rotted { violation::NOTICED } else { "NodeOpens" };
                return Err(Violation { invariant, detail: format!("node {node}: {why}") });
            }
        }
        self.trace.line(format_args!("{now} node {node} started, life {}", life.number));
        for partition in self.partitions_on(life) {
            self.opened(life, partition)?;
            self.tell_wanted(life, partition)?;
            if setup.sites > 0 {
                continue;
            }
            // Some learn of the owner only when they are asked to raise the lease.
            if self.random.chance(700) {
                self.feed(life, partition, Event::OwnedBy(self.lease.clone()))?;
            }
        }
        if setup.nodes > 1 {
            self.queue.push(self.soon(0, 10 * MS), SimEvent::Tick(life));
        }
        if setup.sites > 0 {
            self.begin_control(life);
        }
        self.notice(node, None);
        Ok(())
    }

    /// The partitions of which a process has a replica open.
    pub(crate) fn partitions_on(&self, life: ProcessId) -> Vec<PartitionId> {
        let process = self.nodes.get(life.node).and_then(|machine| machine.process.as_ref());
        process.map_or_else(Vec::new, |process| process.residents.keys().copied().collect())
    }

    /// A replica is open.
    pub(crate) fn opened(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let (term, stored) = (resident.core.group().term(), resident.core.committed().index);
        let (doubtful, replica) = (resident.core.group().is_doubtful(), resident.replica);
        if stored > 0 {
            self.marks.reach("checkpoint survived a restart");
        }
        if doubtful {
            self.marks.reach("replica in doubt of what it acknowledged");
        }
        self.checkers.elections.on_opened(partition, replica, term)?;
        if let Some(group) = group_on(&self.nodes, life.node, partition).filter(|_| self.is_honest(life.node))
        {
            self.checkers.members.on_opened(partition, group)?;
        }
        self.feed(life, partition, Event::Woke)
    }

    pub(crate) fn died_opening(&mut self, node: usize) -> Result<(), Violation> {
        self.marks.reach("process died while opening");
        let how = if self.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled };
        self.kill(node, how);
        Ok(())
    }

    pub(super) fn tick(&mut self, life: ProcessId) -> Result<(), Violation> {
        let Some(process) = self.process(life) else { return Ok(()) };
        process.ticks += 1;
        let is_slow = process.ticks.is_multiple_of(super::SLOWLY);
        self.queue.push(self.now + super::TICK, SimEvent::Tick(life));
        let at = self.nodes.get(life.node).map_or(Duration::ZERO, |machine| machine.clock.monotonic());
        self.partitions_on(life).into_iter().try_for_each(|partition| {
            let pace = self.resident(life, partition).map(|resident| resident.core.pace());
            if pace == Some(Pace::Slow) {
                self.marks.reach("clock of an unused group went slowly");
            }
            if pace == Some(Pace::Usual) || (is_slow && pace == Some(Pace::Slow)) {
                self.feed(life, partition, Event::Ticked(at))?;
            }
            self.look_at_stamp(life, partition)?;
            self.look_at_age(life, partition, at)
        })
    }

    /// One clock that is an hour off stamps nothing, unless that is undetectable: too few seed
    /// nodes responded, or others' clocks are wrong as well.
    fn look_at_stamp(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let now = Timestamp::new(EPOCH_SECONDS, 0).plus(Duration::from_micros(self.now));
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let stamp = resident.core.last_stamp();
        let is_excused = self.wrong_clock.as_ref().is_some_and(|clock| clock.has_stamped);
        require(is_excused || stamp.since(now) < FAR_AHEAD, "StampsAreTrue", || {
            format!("{partition:?} is at {stamp:?} on node {} at {now:?}", life.node)
        })
    }

    /// Notifies the other nodes that `node` connected, disconnected or stopped leading partition `only`. During the
    /// fault phase some notifications are lost.
    pub(super) fn notice(&mut self, node: usize, only: Option<PartitionId>) {
        let others = (0..self.nodes.len()).filter(|other| *other != node);
        let lives: Vec<_> = others.filter_map(|other| self.life(other)).collect();
        for life in lives {
            if !self.healed && self.random.chance(300) {
                continue;
            }
            let at = self.soon(MS, 10 * MS);
            let partitions = self.partitions_on(life).into_iter();
            for partition in partitions.filter(|partition| only.is_none_or(|only| only == *partition)) {
                self.queue.push(at, SimEvent::Feed(life, partition, Box::new(Event::Stirred)));
            }
        }
    }

    /// Checks the age that a follower reports for stale reads.
    fn look_at_age(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        at: Duration,
    ) -> Result<(), Violation> {
        let highest = self.checkers.committed.highest(partition);
        let Some(resident) = self.resident(life, partition).filter(|_| partition != CATALOG) else {
            return Ok(());
        };
        resident.ticks.insert(at, highest);
        let Ok(AsOf { entry, whole: Whole::At(then), .. }) = resident.core.as_of() else { return Ok(()) };
        resident.ticks = resident.ticks.split_off(&then);
        let committed = resident.ticks.values().next().copied().unwrap_or(0);
        if entry.index < highest {
            self.marks.reach("rows shown that lack something");
        }
        self.checkers.committed.on_shown(partition, committed, entry.index)
    }

    /// Sends a replica its desired membership, in runs without a catalog.
    pub(super) fn tell_wanted(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(replicas) = self.wanted.get(&partition).filter(|_| self.setup.sites == 0).cloned() else {
            return Ok(());
        };
        let replicas = replicas.into_iter().map(ReplicaId).collect();
        self.feed(life, partition, Event::Wanted(MembersWanted { replicas, ..MembersWanted::default() }))
    }

    pub(crate) fn resident(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
    ) -> Option<&mut super::process::HostedReplica> {
        self.process(life)?.residents.get_mut(&partition)
    }

    /// Delivers an event to a core.
    pub(crate) fn feed(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        event: Event,
    ) -> Result<(), Violation> {
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(life.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(life) else { return Ok(()) };
        if process.correct_time() {
            self.marks.reach("wrong clock corrected by the seeds'");
            self.partitions_on(life).into_iter().try_for_each(|it| self.feed(life, it, Event::TimeSet))?;
            return self.feed(life, partition, event);
        }
        let stamp = process.stamp();
        let can_tell = process.agreed.is_known();
        let Some(resident) = process.residents.get_mut(&partition) else { return Ok(()) };
        if let Some(clock) = self.wrong_clock.as_mut().filter(|clock| clock.node == life.node) {
            clock.has_stamped |= !can_tell && resident.core.group().role() == Role::Established;
        }
        if matches!(event, Event::Asked { .. }) && resident.core.group().waits_for_a_voter() {
            self.marks.reach("leader asked while its witness is full");
        }
        if matches!(event, Event::Stored { .. }) {
            // The same rows come from the tables now.
            resident.compared = None;
        }
        let fixed_end = unstored::fixed_end(self.setup.seed, &resident.core, &event);
        resident.core.step(event, stamp, &mut resident.outputs);
        if let Some(end) = fixed_end {
            self.marks.reach("replica too far ahead of its tables");
            unstored::on_step(&resident.core, end)?;
        }
        self.checkers.idle_mode.on_step(partition, resident.core.group())?;
        let settles = !std::mem::replace(&mut resident.settling, true);
        let has_answered = !resident.outputs.settled.is_empty();
        if let Some(pause) = machine.pause_due.take_if(|_| has_answered) {
            machine.paused_until = now + pause;
        }
        if settles {
            let at = self.soon(0, 60);
            self.queue.push(at, SimEvent::Settle(life, partition));
        }
        self.look_at_catalog(life, partition)?;
        self.look_at_disk(life.node);
        Ok(())
    }

    /// Kills the node's process if its disk has halted.
    pub(crate) fn look_at_disk(&mut self, node: usize) {
        let Some(machine) = self.nodes.get(node) else { return };
        if machine.disk.is_halted() && machine.process.is_some() {
            self.marks.reach("process killed between two I/Os");
            let how = if self.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled };
            self.kill(node, how);
        }
    }

    pub(super) fn settle(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(life.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(life) else { return Ok(()) };
        let stamp = process.stamp();
        let Some(resident) = process.residents.get_mut(&partition) else { return Ok(()) };
        resident.settling = false;
        let has_to_wait = unstored::timers_have_to_wait(self.setup.seed, &resident.core);
        resident.core.settle(stamp, &mut resident.outputs);
        unstored::on_settled(has_to_wait, &resident.outputs.perform)?;
        let outputs = std::mem::take(&mut resident.outputs);
        let records = outputs.log.iter().flat_map(|output| &output.records);
        process.records.on_records(partition, resident.core.group(), records)?;
        if let Some(reference) = self.checkers.references.get_mut(partition.0 as usize) {
            let log = process.records.log(&key_of(partition, resident.replica));
            reference.on_settled(life, (log, resident.core.committed().index), &outputs.perform)?;
        }
        if machine.disk.is_halted() {
            self.look_at_disk(life.node);
            return Ok(());
        }
        let may_halt = machine.may_halt();
        if let Some(why) = outputs.halted.as_ref().filter(|why| !self.goes_on_without(life, partition, why)) {
            if self.is_given_up(life.node) {
                return Ok(());
            }
            require(may_halt, "NothingHalts", || format!("{partition:?} on node {}: {why}", life.node))?;
            self.marks.reach("sync failed and the node stopped");
            // An operator restarts it after the alert.
            self.kill(life.node, Restart::PowerCut);
            return Ok(());
        }
        self.deal_with(life, partition, outputs, stamp)?;
        self.look(life, partition)
    }

    fn deal_with(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        outputs: Outputs,
        stamp: Timestamp,
    ) -> Result<(), Violation> {
        if let Some(at) = outputs.wake_at {
            let wait = u64::try_from(at.since(stamp).as_micros()).unwrap_or(0).max(1);
            self.queue.push(self.now + wait, SimEvent::Feed(life, partition, Box::new(Event::Woke)));
        }
        if let Some(upto) = outputs.replaced {
            self.trace.line(format_args!("{} node {} got {partition:?} to {upto}", self.now, life.node));
            let replica = self.resident(life, partition).map_or(0, |resident| resident.replica);
            self.checkers.members.on_installed(partition, replica, upto)?;
            self.replace(life, partition);
        }
        self.look_at_editions(&outputs.log)?;
        self.write(life, partition, outputs.log, outputs.flush);
        if let Some(store) = outputs.store
            && let Some(tables) = self.resident(life, partition).map(|resident| resident.core.tables())
        {
            let at =
                self.soon(50, if unstored::has_slow_checkpoints(self.setup.seed) { 60 * MS } else { 3 * MS });
            self.queue.push(at, SimEvent::Store(life, partition, Box::new((tables, store))));
        }
        self.carry(life, partition, &outputs.behind)?;
        self.send(life, partition, outputs.messages);
        for perform in outputs.perform {
            self.perform(life, partition, perform)?;
        }
        outputs
            .settled
            .into_iter()
            .try_for_each(|(ticket, settled)| self.settled(life, partition, ticket, settled))
    }

    fn send(&mut self, life: ProcessId, partition: PartitionId, messages: Vec<(u64, bytes::Bytes)>) {
        let nodes = self.nodes.len();
        if partition == CATALOG && self.now < self.catalog_mute_until {
            return;
        }
        let Some(resident) = self.resident(life, partition) else { return };
        let from = (life.node, resident.replica);
        let ways = messages.into_iter().flat_map(|(to, bytes)| {
            resident.ways_to(to, nodes).into_iter().map(move |node| ((node, to), bytes.clone()))
        });
        for (to, bytes) in ways.collect::<Vec<_>>() {
            for delay in self.network.deliveries(life.node, to.0) {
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
        let Some(life) = self.life(to.0) else { return Ok(()) };
        let Some(resident) = self.resident(life, partition) else {
            return self.suspects_hear(life, partition, (from.1, to.1), bytes);
        };
        if resident.replica == to.1 && resident.learn(from.1, from.0) && !resident.declines(&bytes) {
            self.feed(life, partition, Event::Received { from: from.1, bytes })
        } else {
            Ok(())
        }
    }

    /// Checks every replica.
    pub fn look_at_all(&mut self) -> Result<(), Violation> {
        for node in 0..self.nodes.len() {
            let Some(life) = self.life(node) else { continue };
            for partition in (0..self.setup.partitions).map(PartitionId) {
                self.look_closely(life, partition)?;
                self.look_at_rows(life, partition)?;
            }
            self.look_at_rows(life, CATALOG)?;
        }
        self.look_at_errands()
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
        node.process.as_ref()?.residents.get(&partition)?.core.whole().ok()
    }

    fn look_at_rows(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let rows = match resident.core.whole() {
            Ok(rows) => rows,
            // It is about to detect its disk failure and stop.
            Err(_) if self.nodes.get(life.node).is_some_and(Node::is_failing) => return Ok(()),
            Err(halt) => {
                let detail = format!("{partition:?} on node {}: {halt}", life.node);
                return Err(Violation { invariant: "NothingHalts", detail });
            }
        };
        let unsound = match partition {
            CATALOG => engine::catalog::invariants::check(&rows).map(|it| format!("{it:?}")),
            _ => engine::partition::invariants::check(&rows).map(|it| format!("{it:?}")),
        };
        require(unsound.is_none(), "RowsAreSound", || {
            format!("{partition:?} on node {}: {unsound:?}", life.node)
        })
    }

    fn look_closely(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let core = &mut resident.core;
        let Some(digest) = core.digest().ok().filter(|_| core.keeps_rows()) else { return Ok(()) };
        let id = core.applied();
        resident.compared = Some(id);
        self.checkers.digests.on_digest(partition, life.node, id, digest)
    }

    /// Checks all catalog rows if this replica is the first to apply an entry.
    fn look_at_catalog(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let machine = self.nodes.get_mut(life.node).filter(|_| partition == CATALOG);
        let resident = machine.and_then(|machine| machine.process(life)?.residents.get(&CATALOG));
        let is_first = |core: &&Partition| core.keeps_rows() && self.checkers.catalog.is_new(core.applied());
        let Some(core) = resident.map(|resident| &resident.core).filter(is_first) else { return Ok(()) };
        // The core detects unreadable rows itself.
        let Ok(rows) = core.whole() else { return Ok(()) };
        self.checkers.catalog.on_applied(core.applied(), rows)
    }

    /// Reports a core's observable state to the checkers.
    fn look(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        if self.resident(life, partition).is_some_and(|it| it.compared != Some(it.core.applied())) {
            self.look_closely(life, partition)?;
            self.look_at_catalog(life, partition)?;
        }
        let node = life.node;
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let (role, term) = (resident.core.group().role(), resident.core.group().term());
        let committed = resident.core.committed();
        let doubt = resident.core.group().is_doubtful().then_some(term);
        let doubt_is_over = std::mem::replace(&mut resident.doubt, doubt).is_some() && doubt.is_none();
        let leads = resident.core.leads().map(|epoch| epoch.term);
        let led = std::mem::replace(&mut resident.led, leads);
        let members = leads.map(|_| resident.core.group().members().clone());
        // The leader's empty entry is last, so any earlier uncommitted entries were inherited.
        let inherited = resident.core.group().last().index > resident.core.group().commit() + 1;
        let is_disputed = resident.core.is_disputed();
        require(!is_disputed, "NothingIsDisputed", || format!("node {node} disputes {partition:?}"))?;
        if doubt_is_over {
            self.marks.reach("doubt is over");
        }
        if role == Role::Elected && inherited {
            self.marks.reach("leader change with an uncommitted inherited tail");
        }
        if matches!(role, Role::Elected | Role::Established) {
            self.checkers.elections.on_leader(partition, term, node)?;
        }
        if let Some(members) = members.filter(|_| self.setup.sites > 0 && partition != CATALOG) {
            let lost = self.lost.len().max(self.liar.iter().len());
            self.checkers.grants.on_members(partition, (&members, committed.index), lost)?;
        }
        if let Some(term) = leads.filter(|_| led != leads) {
            self.trace.line(format_args!("{} node {node} leads {partition:?} in term {term}", self.now));
        }
        self.checkers.committed.on_committed(partition, node, committed)?;
        self.look_at_members(node, partition, committed.index)?;
        if leads.is_some() && led != leads {
            if partition == CATALOG {
                self.ask_for_hand_over();
            } else {
                self.ask_older_leaders(partition);
            }
        }
        Ok(())
    }

    fn look_at_members(&mut self, node: usize, partition: PartitionId, index: u64) -> Result<(), Violation> {
        let Some(group) = group_on(&self.nodes, node, partition) else { return Ok(()) };
        self.checkers.members.on_applied(partition, group, index)?;
        if !group.replica().is_witness() {
            return Ok(());
        }
        let honest =
            (0..self.nodes.len()).filter(|node| self.is_honest(*node) && !self.harmed.contains(node));
        honest
            .filter_map(|node| group_on(&self.nodes, node, partition))
            .filter(|other| {
                !other.replica().is_witness() && group.members().voters.contains(&other.replica())
            })
            .try_for_each(|voter| self.checkers.members.on_witness(partition, group, voter))
    }

    /// Whether a node's disk has kept all synced writes.
    fn is_honest(&self, node: usize) -> bool {
        ![self.rotted, self.liar].contains(&Some(node))
    }
}

pub(crate) fn group_on(nodes: &[Node], node: usize, partition: PartitionId) -> Option<&Group> {
    Some(nodes.get(node)?.process.as_ref()?.residents.get(&partition)?.core.group())
}
