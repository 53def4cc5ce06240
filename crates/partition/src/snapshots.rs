//! The thread that sends and receives snapshots.
//!
//! A snapshot travels in parts, with only a few in flight, so a slow receiver costs no memory. A sender without
//! acknowledgements sends a probe after its parts and resends the lost ones, so a transfer survives a broken session.
//! If either side is gone, the leader restarts the transfer: it requests missing snapshots at every tick. `partition`
//! installs snapshots, and `storage::tables::snapshot` handles the files.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use engine::id::{HubId, NodeId, PartitionId};
use platform::clock::Clock;
use prometheus_client::metrics::counter::Counter;
use replication::Membership;
use runtime::observe::codes;
use runtime::transport::frame::{self, Kind, Row, RowsTaken, SnapshotBegin, SnapshotEnd};
use runtime::transport::links::Lane;
use storage::Applied;
use storage::tables::snapshot::{SnapshotWriter, Totals};

use super::disk_space::SpaceShortages;
use super::registry::ReplicaRegistry;
use crate::address::Address;
use crate::core::Halt;
use crate::jobs::{OutgoingSnapshot, SnapshotJob};
use crate::mailbox::Mailbox;
use crate::messages::Event;
use crate::replica::ReplicaHandle;

/// The approximate size of a part. A single row may be larger.
const PART_BYTES: usize = 256 << 10;
/// Parts in flight per receiver, so that transfer and writing overlap.
const PARTS_AHEAD: usize = 12;
/// Concurrent large snapshots per receiving node. More would each take longer, and delay their leaders' compaction.
const LARGE_SNAPSHOTS_MAX: usize = 2;
/// A transfer without progress for this long is aborted.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How often to check for timeouts and probe unresponsive receivers.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between snapshots for one replica, which may not be ready for another yet.
const REST: Duration = Duration::from_secs(1);

/// Handles a failure to read a snapshot. If the tables are corrupt, another voter takes over and sends it, and this
/// replica is replaced afterwards. It does not halt: its vote may be needed, and no corrupt row is used.
fn yield_leadership(
    registry: &ReplicaRegistry,
    replica_handle: &ReplicaHandle,
    members: &Membership,
    why: &Halt,
) {
    let code = why.storage().map_or(codes::UNAVAILABLE.id, storage::Error::code);
    tracing::error!(code, error = %why, "cannot read a snapshot for another replica");
    if !why.is_damage() {
        return;
    }
    replica_handle.damaged();
    let others = members.voters.iter().map(|voter| voter.0).filter(|it| *it != replica_handle.key.replica);
    if let Some((_, address)) = registry.get(replica_handle.hub, replica_handle.partition) {
        address.send(Event::HandOver { to: others.collect() });
    }
}

#[derive(Debug)]
struct Sending {
    node: NodeId,
    send: OutgoingSnapshot,
    /// The next part.
    next: u32,
    /// Unacknowledged parts, in order.
    ahead: VecDeque<frame::Rows>,
    ended: bool,
    last_contact: Duration,
    asked: Duration,
}

#[derive(Debug)]
struct Receiving {
    from: NodeId,
    copy: u64,
    replica_handle: Arc<ReplicaHandle>,
    address: Address,
    file: SnapshotWriter,
    applied: Applied,
    members: Membership,
    next: u32,
    last_contact: Duration,
}

/// A replica whose next snapshot is delayed.
#[derive(Debug)]
struct SnapshotBackoff {
    until: Duration,
    replica_handle: Arc<ReplicaHandle>,
    to: u64,
    /// Its node, if it is only waiting for a large transfer to that node to end.
    behind: Option<NodeId>,
}

/// All incoming and outgoing transfers of a node.
#[derive(Debug)]
pub struct SnapshotTransfers {
    mailbox: Mailbox<SnapshotJob>,
    registry: ReplicaRegistry,
    shortages: SpaceShortages,
    clock: Arc<dyn Clock>,
    sending: BTreeMap<u64, Sending>,
    /// Oldest first.
    resting: Vec<SnapshotBackoff>,
    receiving: BTreeMap<(HubId, PartitionId), Receiving>,
    snapshots: u64,
    /// Snapshot bytes written on this node.
    received: Counter,
}

impl SnapshotTransfers {
    pub fn new(
        mailbox: Mailbox<SnapshotJob>,
        registry: ReplicaRegistry,
        shortages: SpaceShortages,
        clock: Arc<dyn Clock>,
        received: Counter,
    ) -> Self {
        let (sending, receiving, resting) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        Self { mailbox, registry, shortages, clock, sending, resting, receiving, snapshots: 0, received }
    }

    /// Runs until told to stop.
    pub fn run(mut self) {
        let mut jobs = Vec::new();
        loop {
            let idle = self.sending.is_empty() && self.receiving.is_empty() && self.resting.is_empty();
            self.mailbox.receive(&mut jobs, || (!idle).then_some(POLL_INTERVAL));
            for job in jobs.drain(..) {
                match job {
                    SnapshotJob::Send(send) => self.begin(*send),
                    SnapshotJob::Failed { replica_handle, to, members, why } => {
                        yield_leadership(&self.registry, &replica_handle, &members, &why);
                        self.rest(replica_handle, to, None);
                    }
                    SnapshotJob::Taken { from, taken } => self.taken(from, &taken),
                    SnapshotJob::Part { from, part } => self.part(from, part),
                    SnapshotJob::Stop => return,
                }
            }
            self.give_up();
            self.probe_unresponsive();
        }
    }

    fn begin(&mut self, send: OutgoingSnapshot) {
        let Some(node) = send.replica_handle.node_of(send.to) else {
            return send.replica_handle.end_snapshot_transfer(send.to);
        };
        let long = self.sending.values().filter(|other| other.node == node && other.send.is_long());
        if send.is_long() && long.count() >= LARGE_SNAPSHOTS_MAX {
            // The leader will request a newer snapshot.
            return self.rest(send.replica_handle, send.to, Some(node));
        }
        self.snapshots += 1;
        let (copy, last_contact) = (self.snapshots, self.clock.monotonic());
        let sending = Sending {
            node,
            send,
            next: 0,
            ahead: VecDeque::new(),
            ended: false,
            last_contact,
            asked: last_contact,
        };
        self.sending.insert(copy, sending);
        self.send_on(copy);
    }

    /// Sends parts until the window is full.
    fn send_on(&mut self, copy: u64) {
        let Some(sending) = self.sending.get_mut(&copy) else { return };
        while !sending.ended && sending.ahead.len() < PARTS_AHEAD {
            match sending.part(copy) {
                Ok(part) => {
                    // Do not hold a snapshot for a node that is unreachable from the start.
                    if !sending.post(part.clone()) && part.begin.is_some() {
                        return self.end(copy);
                    }
                    sending.ahead.push_back(part);
                }
                Err(error) => {
                    yield_leadership(
                        &self.registry,
                        &sending.send.replica_handle,
                        &sending.send.members,
                        &Halt::Tables(error),
                    );
                    return self.end(copy);
                }
            }
        }
    }

    fn taken(&mut self, from: NodeId, taken: &RowsTaken) {
        let last_contact = self.clock.monotonic();
        let Some(sending) = self.sending.get_mut(&taken.copy).filter(|sending| sending.node == from) else {
            return;
        };
        sending.last_contact = last_contact;
        // Log only once the first part is accepted: a replica that refuses is offered a snapshot every second.
        if !taken.refused && sending.ahead.front().is_some_and(|part| part.begin.is_some()) {
            let OutgoingSnapshot { replica_handle, to, rows, .. } = &sending.send;
            tracing::info!(
                hub = replica_handle.hub.0,
                partition = replica_handle.partition.0,
                replica = to,
                node = from.0,
                rows = rows.totals().rows,
                "sending a snapshot to a replica"
            );
        }
        sending.ahead.retain(|part| part.part > taken.part);
        if taken.refused || (sending.ended && sending.ahead.is_empty()) {
            return self.end(taken.copy);
        }
        for lost in sending.ahead.iter().filter(|part| part.part < taken.lost_below) {
            sending.post(lost.clone());
        }
        self.send_on(taken.copy);
    }

    fn end(&mut self, copy: u64) {
        let Some(Sending { node, send, .. }) = self.sending.remove(&copy) else { return };
        // The link is not left idle for the rest of a pause.
        if let Some(next) = self.resting.iter().position(|resting| resting.behind == Some(node)) {
            let SnapshotBackoff { replica_handle, to, .. } = self.resting.remove(next);
            replica_handle.end_snapshot_transfer(to);
        }
        self.rest(send.replica_handle, send.to, None);
    }

    fn rest(&mut self, replica_handle: Arc<ReplicaHandle>, to: u64, behind: Option<NodeId>) {
        self.resting.push(SnapshotBackoff {
            until: self.clock.monotonic() + REST,
            replica_handle,
            to,
            behind,
        });
    }

    fn part(&mut self, from: NodeId, part: frame::Rows) {
        let place = (HubId(part.hub), PartitionId(part.partition));
        let (copy, number) = (part.copy, part.part);
        let answer = |refused| Kind::RowsTaken(RowsTaken { copy, part: number, refused, lost_below: 0 });
        let Some((replica_handle, address)) = self.registry.get(place.0, place.1) else { return };
        if replica_handle.key.lineage != part.lineage || replica_handle.key.replica != part.to {
            return;
        }
        if let Some(lost_below) = part.asks_after {
            let known = self.receiving.get(&place).filter(|it| it.from == from && it.copy == copy);
            let last = known.and_then(|receiving| receiving.next.checked_sub(1));
            let taken = RowsTaken { copy, part: last.unwrap_or(0), refused: last.is_none(), lost_below };
            let _lost = replica_handle.links.send(from, Lane::Urgent, Kind::RowsTaken(taken));
            return;
        }
        if let Some(begin) = &part.begin {
            self.drop_received(place);
            match Receiving::begin(from, copy, (&replica_handle, address), begin, &self.shortages) {
                Some(mut receiving) => {
                    receiving.last_contact = self.clock.monotonic();
                    self.receiving.insert(place, receiving);
                }
                None => {
                    let _lost = replica_handle.links.send(from, Lane::Urgent, answer(true));
                    return;
                }
            }
        }
        let last_contact = self.clock.monotonic();
        let Some(receiving) = self.receiving.get_mut(&place) else { return };
        if receiving.from != from || receiving.copy != copy || receiving.next != number {
            return;
        }
        if replica_handle.is_forked() {
            let _lost = replica_handle.links.send(from, Lane::Urgent, answer(true));
            return self.drop_received(place);
        }
        receiving.last_contact = last_contact;
        receiving.next += 1;
        let bytes: usize = part.rows.iter().map(|row| row.key.len() + row.value.len()).sum();
        self.received.inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
        let rows = part.rows.into_iter().map(|row| (row.key, row.value)).collect();
        let put = receiving.file.put(rows);
        let put = put.and_then(|()| part.digest.map_or(Ok(()), |sent| receiving.file.check(sent)));
        if let Err(error) = &put {
            tracing::warn!(code = error.code(), %error, "cannot write an incoming snapshot");
            self.drop_received(place);
            self.shortages.failed(&replica_handle, error);
        } else if let Some(end) = part.end {
            self.whole(place, &end);
        }
        // If this is lost, the leader requests another snapshot when needed.
        let _lost = replica_handle.links.send(from, Lane::Urgent, answer(put.is_err()));
    }

    /// Hands a complete snapshot to the replica, which decides whether to install it.
    fn whole(&mut self, place: (HubId, PartitionId), end: &SnapshotEnd) {
        let Some(receiving) = self.receiving.remove(&place) else { return };
        let Receiving { replica_handle, address, file, applied, members, .. } = receiving;
        let index = applied.index;
        match file.finish(applied, Totals { rows: end.rows, digest: end.digest }) {
            Ok(tables) => {
                tracing::info!(hub = place.0.0, partition = place.1.0, index, "received a snapshot");
                self.shortages.fitted(&replica_handle);
                address.send(Event::SnapshotStaged { tables: Arc::new(tables), members });
            }
            Err(error) => {
                tracing::warn!(code = error.code(), %error, "incoming snapshot is incomplete");
                replica_handle.discard_staged_snapshot();
                self.shortages.failed(&replica_handle, &error);
            }
        }
    }

    fn drop_received(&mut self, place: (HubId, PartitionId)) {
        if let Some(receiving) = self.receiving.remove(&place) {
            receiving.replica_handle.discard_staged_snapshot();
        }
    }

    fn probe_unresponsive(&mut self) {
        let now = self.clock.monotonic();
        for (copy, sending) in &mut self.sending {
            if sending.last_contact.max(sending.asked) + POLL_INTERVAL <= now {
                sending.asked = now;
                sending
                    .post(frame::Rows { asks_after: Some(sending.next), ..sending.empty(*copy, u32::MAX) });
            }
        }
    }

    fn give_up(&mut self) {
        let now = self.clock.monotonic();
        self.resting.retain(|SnapshotBackoff { until, replica_handle, to, .. }| {
            let rests = now < *until;
            if !rests {
                replica_handle.end_snapshot_transfer(*to);
            }
            rests
        });
        let silent = |last_contact: Duration| now.saturating_sub(last_contact) > SILENCE_MAX;
        let sent: Vec<u64> = self
            .sending
            .iter()
            .filter(|(_, sending)| silent(sending.last_contact))
            .map(|(copy, _)| *copy)
            .collect();
        sent.into_iter().for_each(|copy| self.end(copy));
        let received: Vec<_> = self
            .receiving
            .iter()
            .filter(|(_, receiving)| silent(receiving.last_contact))
            .map(|(place, _)| *place)
            .collect();
        for place in received {
            tracing::warn!(
                code = codes::UNAVAILABLE.id,
                hub = place.0.0,
                partition = place.1.0,
                "incoming snapshot timed out; the leader will resend it"
            );
            self.drop_received(place);
        }
    }
}

impl OutgoingSnapshot {
    /// Whether the snapshot exceeds one window.
    fn is_long(&self) -> bool {
        self.rows.bytes().is_none_or(|bytes| bytes > (PARTS_AHEAD * PART_BYTES) as u64)
    }
}

impl Sending {
    /// `false` if there is no session or its queue is full. The next probe detects the loss.
    fn post(&self, part: frame::Rows) -> bool {
        self.send.replica_handle.links.send(self.node, Lane::Bulk, Kind::Rows(part))
    }

    fn empty(&self, copy: u64, part: u32) -> frame::Rows {
        let OutgoingSnapshot { replica_handle, to, .. } = &self.send;
        let (hub, partition, lineage) =
            (replica_handle.hub.0, replica_handle.partition.0, replica_handle.key.lineage);
        frame::Rows { copy, hub, partition, lineage, to: *to, part, ..frame::Rows::default() }
    }

    fn part(&mut self, copy: u64) -> Result<frame::Rows, storage::Error> {
        let OutgoingSnapshot { rows, members, .. } = &mut self.send;
        let begin = (self.next == 0).then(|| {
            let Applied { index, term, meta } = rows.applied();
            SnapshotBegin { index, term, meta, members: members.encode(), bytes: rows.bytes().unwrap_or(0) }
        });
        let page = rows.page(PART_BYTES)?;
        let (totals, digest) = (rows.totals(), Some(rows.digest_so_far()));
        self.ended = page.is_empty();
        let end = self.ended.then_some(SnapshotEnd { rows: totals.rows, digest: totals.digest });
        let part = self.next;
        self.next += 1;
        let rows = page.into_iter().map(|(key, value)| Row { key, value }).collect();
        Ok(frame::Rows { rows, begin, end, digest, ..self.empty(copy, part) })
    }
}

impl Receiving {
    /// `None` if the replica is installing another snapshot, has halted or forked, or lacks disk space.
    fn begin(
        from: NodeId,
        copy: u64,
        (replica_handle, address): (&Arc<ReplicaHandle>, Address),
        begin: &SnapshotBegin,
        shortages: &SpaceShortages,
    ) -> Option<Self> {
        let members = Membership::decode(begin.members.clone())?;
        let applied = Applied { index: begin.index, term: begin.term, meta: begin.meta.clone() };
        // This thread never waits for a runner. The replica handle shows the result a few parts later.
        drop(address.compare(applied.clone()));
        if !shortages.admits(replica_handle, begin.bytes) || !replica_handle.begin_snapshot_staging() {
            return None;
        }
        match SnapshotWriter::begin(
            Arc::clone(&replica_handle.disk),
            &replica_handle.path,
            replica_handle.options.clone(),
        ) {
            Ok(file) => {
                let (replica_handle, last_contact) = (Arc::clone(replica_handle), Duration::ZERO);
                Some(Self {
                    from,
                    copy,
                    replica_handle,
                    address,
                    file,
                    applied,
                    members,
                    next: 0,
                    last_contact,
                })
            }
            Err(error) => {
                tracing::warn!(code = error.code(), %error, "cannot start receiving a snapshot");
                replica_handle.discard_staged_snapshot();
                shortages.failed(replica_handle, &error);
                None
            }
        }
    }
}
