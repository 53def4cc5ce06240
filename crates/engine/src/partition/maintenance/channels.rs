//! Repairs message channels after a partition was recovered from quorum loss. Field numbers are never reused.
//!
//! Healthy partitions never roll back. The recovered partition moves its cursors forward until
//! `acknowledged <= received <= sent` holds again in both directions.

use super::{Channel, channel, parked};
use crate::id::{Lineage, PartitionId};
use crate::mutants;
use crate::partition::state::dedup::ReceivedRow;
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::{State, keys};
use crate::partition::view;
use crate::recovery::Loss;
use crate::rows::{Loaded, Needs, Transaction, WorkingSet};

/// Makes a healthy partition ignore the old lineage of some peers, which stops its cursors for them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerRecovered {
    /// The partitions under recovery.
    #[prost(uint32, repeated, tag = "1")]
    pub peers: Vec<u32>,
    /// Their new lineage.
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
}

/// Moves one partition to a new lineage, repairs its channels and freezes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecoverLineage {
    /// Its new lineage.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// The lineage of every partition of the hub from now on.
    #[prost(uint64, repeated, tag = "2")]
    pub lineages: Vec<u64>,
    /// The channels that need a repair.
    #[prost(message, repeated, tag = "3")]
    pub repairs: Vec<ChannelRepair>,
    /// The freeze reason.
    #[prost(string, tag = "4")]
    pub freeze: String,
    /// The archive of the old lineage, to which the new one must never write.
    #[prost(string, tag = "5")]
    pub closed_archive: String,
}

/// An encodable [`Channel`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Cursors {
    /// The partition at the other end.
    #[prost(uint32, tag = "1")]
    pub peer: u32,
    /// The last message put in the outbox.
    #[prost(uint64, tag = "2")]
    pub sent: u64,
    /// The last message that the peer has acknowledged.
    #[prost(uint64, tag = "3")]
    pub acknowledged: u64,
    /// The last message received.
    #[prost(uint64, tag = "4")]
    pub received: u64,
    /// The last message sent by an entry that is known to be committed.
    #[prost(uint64, tag = "5")]
    pub committed: u64,
}

/// A non-empty range of message sequence numbers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Sequences {
    /// Inclusive.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// Inclusive.
    #[prost(uint64, tag = "2")]
    pub last: u64,
}

/// How a recovered partition's channel with one peer differs from the peer's side.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChannelRepair {
    /// The other partition.
    #[prost(uint32, tag = "1")]
    pub peer: u32,
    /// The peer's messages that only the lost replicas received.
    #[prost(message, optional, tag = "2")]
    pub lost: Option<Sequences>,
    /// Messages that the peer received from lost entries. Repeated turns may send them again.
    #[prost(message, optional, tag = "3")]
    pub repeatable: Option<Sequences>,
    /// Messages of the uncommitted tail. The peer has received either them or others under their numbers.
    #[prost(message, optional, tag = "4")]
    pub parked: Option<Sequences>,
}

impl ChannelRepair {
    /// Compares the recovered side of a channel with the peer's. `None` if they match.
    pub fn between(own: Cursors, peer: Cursors, loss: Loss) -> Option<Self> {
        let range = |after: u64, last: u64| (after < last).then(|| Sequences { first: after + 1, last });
        let uncertain = range(own.committed.max(own.acknowledged), own.sent.min(peer.received));
        let repair = Self {
            peer: own.peer,
            lost: range(own.received, peer.acknowledged)
                .filter(|_| !mutants::active(mutants::LOST_MESSAGES_AWAITED)),
            repeatable: range(own.sent, peer.received),
            parked: uncertain.filter(|_| loss != Loss::Impossible),
        };
        (repair.proves_loss() || repair.parked.is_some()).then_some(repair)
    }

    /// Messages and acknowledgements leave only after commit, so a peer that is ahead proves a lost commit.
    pub fn proves_loss(&self) -> bool {
        self.lost.is_some() || self.repeatable.is_some()
    }
}

/// The cursors of every channel that has carried a message.
pub fn cursors(rows: &WorkingSet) -> Result<Vec<Cursors>, Needs> {
    let peers = (0..view::meta(rows)?.partitions).map(PartitionId);
    Transaction::new(rows)
        .want(peers.clone().flat_map(|it| [keys::outbox_cursor(it), keys::received(it)]))?;
    let mut used = Vec::new();
    for peer in peers {
        let Channel { sent, acknowledged, received } = channel(rows, peer)?;
        if sent > 0 || received > 0 {
            used.push(Cursors { peer: peer.0, sent, acknowledged, received, committed: sent });
        }
    }
    Ok(used)
}

/// The lineage to which messages for `peer` are addressed. `None` means this partition's own.
pub fn peer_lineage(rows: &WorkingSet, peer: PartitionId) -> Result<Option<Lineage>, Needs> {
    let cursor: Option<OutboxCursor> = Transaction::new(rows).get(&keys::outbox_cursor(peer))?;
    Ok(cursor.filter(|it| it.lineage > 0).map(|it| Lineage(it.lineage)))
}

pub(super) fn peer_recovered(state: &mut State, command: &PeerRecovered) -> Loaded<()> {
    state.each(command.peers.iter(), |state, peer| raise_lineage(state, PartitionId(*peer), command.lineage))
}

pub(super) fn recover(state: &mut State, command: &RecoverLineage) -> Loaded<()> {
    state.meta.lineage = command.lineage;
    let peers = (0..).map(PartitionId).zip(&command.lineages);
    state.each(peers, |state, (peer, lineage)| raise_lineage(state, peer, *lineage))?;
    state.each(command.repairs.iter(), repair)
}

/// Creates missing cursors too: the first message on an unused channel must not decide its lineage.
fn raise_lineage(state: &mut State, peer: PartitionId, lineage: u64) -> Loaded<()> {
    let (received, outbox) = (state.received(peer)?.unwrap_or_default(), state.outbox_cursor(peer)?);
    let lineage = lineage.max(received.lineage).max(outbox.lineage);
    state.tx.put(keys::received(peer), &ReceivedRow { lineage, ..received })?;
    state.tx.put(keys::outbox_cursor(peer), &OutboxCursor { lineage, ..outbox })
}

fn repair(state: &mut State, repair: &ChannelRepair) -> Loaded<()> {
    let peer = PartitionId(repair.peer);
    if let Some(lost) = repair.lost {
        let received = state.received(peer)?.unwrap_or_default();
        state.set_received(peer, &ReceivedRow { last: lost.last, ..received })?;
    }
    if let Some(sequences) = repair.parked {
        parked::park(state, peer, sequences)?;
    }
    if let Some(Sequences { last: delivered, .. }) = repair.repeatable.or(repair.parked) {
        let cursor = state.outbox_cursor(peer)?;
        state.acknowledge(peer, cursor, delivered.min(cursor.last))?;
        let raised = OutboxCursor { last: cursor.last.max(delivered), acknowledged: delivered, ..cursor };
        state.tx.put(keys::outbox_cursor(peer), &raised)?;
    }
    Ok(())
}
