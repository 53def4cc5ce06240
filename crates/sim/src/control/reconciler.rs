//! A node becomes what the catalog says: replicas open, learn where the others are, and leave.
//!
//! Not here: deciding which (`server::node::cluster::reconciler`).

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::PartitionId;
use replication::Membership;
use server::node::cluster::node_lease::seeds;
use server::node::cluster::reconciler::{has_left, kept_or_placed, others, stays};
use server::node::layout::Layout;
use server::partition::messages::{Event, Query, QueryResult, ReplicationProgress};
use server::partition::replica::MembersWanted;

use super::{Asked, Call, group};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, LogWriter, Process, StartError, node_id};
use crate::cluster::queue::{MS, ProcessId, SimEvent};
use crate::violation::{Violation, require};

/// After so long others take a silent node's place.
const REPLACE_AFTER: Duration = Duration::from_millis(1_500);
/// How often the catalog is asked.
const FOLLOW_EVERY: u64 = 150 * MS;
/// A node that starts opens what it had when it asks for this time, and has not heard the catalog yet.
const UNHEARD_ROUNDS: u64 = 4;

impl World {
    /// A node asks what the catalog says.
    pub(crate) fn follow(&mut self, life: ProcessId) -> Result<(), Violation> {
        let at = self.soon(FOLLOW_EVERY / 2, FOLLOW_EVERY);
        self.queue.push(at, SimEvent::Follow(life));
        self.scrub(life);
        let hubs = [group(CATALOG).0, HUB].map(|hub| Query::Placements { hub, name: None });
        let questions = [Query::Nodes, Query::Hubs].into_iter().chain(hubs);
        let Some(control) = self.control(life) else { return Ok(()) };
        control.calls.retain(|_, call| {
            !matches!(call, Call::Layout | Call::Leaves(_) | Call::Mends(_) | Call::Settles(_))
        });
        control.reading = (Layout::default(), questions.size_hint().0);
        questions.for_each(|question| self.ask_group(life, CATALOG, Asked::Question(question), Call::Layout));
        self.open_as_kept(life)
    }

    /// One more round has begun. Where the catalog stays unheard, a node goes by what it said to an earlier process.
    fn open_as_kept(&mut self, life: ProcessId) -> Result<(), Violation> {
        let Some(control) = self.control(life) else { return Ok(()) };
        control.rounds += 1;
        let is_due = control.rounds == UNHEARD_ROUNDS && control.layout.nodes.is_empty();
        let machine = self.nodes.get(life.node).filter(|_| is_due);
        let Some(kept) = machine.and_then(|machine| machine.kept.clone()) else { return Ok(()) };
        let layout = Layout { is_kept: true, ..kept };
        self.marks.reach("node opened what it had without the catalog");
        if let Some(seeds) = seeds(&layout) {
            self.know_seeds(life, seeds);
        }
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let held = self.process(life).and_then(|process| process.held(partition));
            if let Some(seated) =
                kept_or_placed(&layout, group(partition), node_id(life.node), held.as_slice())
            {
                self.seat(life, partition, &seated)?;
            }
        }
        if let Some(control) = self.control(life) {
            control.layout = layout;
        }
        Ok(())
    }

    /// A part of the layout is here; with the last one, it is followed.
    pub(super) fn layout_told(&mut self, life: ProcessId, answer: QueryResult) -> Result<(), Violation> {
        let (now, mut heard) = (self.monotonic(life.node), BTreeSet::from_iter(self.heard_by(life.node)));
        if let Some(failed) = self.runs_failed() {
            heard.remove(&node_id(failed));
        }
        let Some(control) = self.control(life) else { return Ok(()) };
        let (layout, missing) = &mut control.reading;
        match answer {
            QueryResult::Nodes(charter, nodes) => (layout.charter, layout.nodes) = (charter, nodes),
            QueryResult::Hubs(hubs) => layout.hubs = hubs,
            QueryResult::Placements(placements) => layout.add_placements(placements),
            _ => {}
        }
        *missing -= 1;
        if *missing > 0 {
            return Ok(());
        }
        let mut layout = std::mem::take(layout);
        control.silence.look(&layout.nodes, &heard, now);
        layout.absent = control.silence.absent(REPLACE_AFTER);
        control.layout = layout.clone();
        if let Some(seeds) = seeds(&layout) {
            self.know_seeds(life, seeds);
        }
        if let Some(machine) = self.nodes.get_mut(life.node) {
            machine.kept = Some(layout.clone());
        }
        self.become_as(life, &layout)
    }

    fn become_as(&mut self, life: ProcessId, layout: &Layout) -> Result<(), Violation> {
        for partition in self.groups() {
            let is_closed = self.process(life).is_some_and(|process| process.closed.contains_key(&partition));
            if is_closed || self.resident(life, partition).is_some() {
                continue;
            }
            let held = self.process(life).and_then(|process| process.held(partition));
            let goes = held.is_some_and(|replica| !stays(layout, group(partition), replica));
            // Where nobody says in time whether it has left, its group may need it.
            if goes && self.control(life).is_some_and(|control| control.asked_for.insert(partition)) {
                self.ask_group(life, partition, Asked::Question(Query::Members), Call::Leaves(partition));
            } else if let Some(seated) =
                kept_or_placed(layout, group(partition), node_id(life.node), held.as_slice())
            {
                self.seat(life, partition, &seated)?;
            }
        }
        for partition in self.partitions_on(life) {
            let Some(resident) = self.resident(life, partition) else { continue };
            let Some(placement) = layout.placement(group(partition).0, group(partition).1) else { continue };
            resident.learn_all(others(placement));
            resident.learn(resident.replica, life.node);
            let is_to_stay = stays(layout, group(partition), resident.replica);
            let wanted = MembersWanted::of(placement, resident.replica, &resident.nodes, |node| {
                !layout.absent.is_silent(node) || server::node::cluster::placer::is_given_up(layout, node)
            });
            self.feed(life, partition, Event::Wanted(wanted))?;
            if !is_to_stay {
                self.ask_group(life, partition, Asked::Question(Query::Members), Call::Leaves(partition));
            }
        }
        self.mend(life, layout);
        if self.leads(life, CATALOG) {
            self.place(life, BTreeSet::new());
        }
        Ok(())
    }

    pub(super) fn seat(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        seated: &server::node::cluster::reconciler::ReplicaSpec,
    ) -> Result<(), Violation> {
        let setup = self.setup.clone();
        let Some(machine) = self.nodes.get_mut(life.node) else { return Ok(()) };
        let (disk, is_harmed) = (machine.disk.clone(), self.harmed.contains(&life.node));
        let Some(process) = machine.process(life) else { return Ok(()) };
        let opened = process.open(&setup, &disk, partition, seated);
        if let (Err(StartError::Damaged(why)), true) = (&opened, is_harmed && !disk.is_halted()) {
            process.closed.insert(partition, seated.replica.0);
            self.marks.reach("damaged replica did not open");
            self.trace.line(format_args!("{} node {} closes {partition:?}: {why}", self.now, life.node));
            return Ok(());
        }
        if disk.is_halted() {
            self.look_at_disk(life.node);
            return Ok(());
        }
        let has_failed = self.nodes.get(life.node).is_some_and(|machine| machine.may_halt());
        match opened {
            Ok(()) => {
                let replica = seated.replica.0;
                self.trace
                    .line(format_args!("{} node {} seats {partition:?} {replica}", self.now, life.node));
                self.opened(life, partition)
            }
            Err(StartError::Full) => Ok(()),
            // A server leaves it closed until somebody starts the node anew.
            Err(StartError::Other(_)) if has_failed => self.died_opening(life.node),
            Err(StartError::Damaged(_) | StartError::Other(_)) if self.is_given_up(life.node) => Ok(()),
            Err(StartError::Damaged(why) | StartError::Other(why)) => {
                let detail = format!("{partition:?} on node {}: {why}", life.node);
                Err(Violation { invariant: "NodeOpens", detail })
            }
        }
    }

    /// A replica that is to be elsewhere goes, once its group has no part for it any more.
    pub(super) fn leave(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        members: &Membership,
        following: &ReplicationProgress,
    ) -> Result<(), Violation> {
        let Some(process) = self.process(life) else { return Ok(()) };
        if let Some(resident) = process.residents.get_mut(&partition)
            && !resident.core.is_spare(&following.position)
        {
            let kept = || format!("node {} keeps {partition:?}", life.node);
            return require(!resident.core.is_disputed(), "NothingIsDisputed", kept);
        }
        let open = process.residents.get(&partition).map(|resident| resident.replica);
        if let Some(replica) = open.or_else(|| process.held(partition)).filter(|it| has_left(members, *it)) {
            self.remove(life, (partition, replica));
        }
        Ok(())
    }

    /// A replica has no part in its group any more.
    pub(super) fn remove(&mut self, life: ProcessId, (partition, replica): (PartitionId, u64)) {
        let Some(machine) = self.nodes.get_mut(life.node) else { return };
        let disk = machine.disk.clone();
        // The log thread takes one thing after the other: this waits until it has time.
        let has_time = |process: &&mut Process| process.writer == LogWriter::Idle && process.jobs.is_empty();
        let Some(process) = machine.process(life).filter(has_time) else { return };
        if self.failed == Some(life) {
            self.marks.reach("replica left a node whose log has failed");
        }
        // Where the disk refuses, the process is about to end.
        let is_unfinished = process.forget(&disk, (partition, replica)).is_err() && disk.is_halted();
        // The next start opens it before it can know that it has left. A server takes a missing file for damage.
        self.harmed.extend(is_unfinished.then_some(life.node));
        self.marks.reach("replica left its node");
        self.trace.line(format_args!("{} node {} leaves {partition:?}", self.now, life.node));
        self.look_at_disk(life.node);
    }
}
