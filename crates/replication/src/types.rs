//! Inputs and outputs of a [`crate::Group`].
//!
//! The fields of [`Output`] document the order in which the caller must handle them. Nothing that depends on
//! a write appears in an `Output` before that write is durable.

use bytes::Bytes;
use storage::{GroupKey, Record};

use crate::membership::{MemberChange, Membership};

/// One voter of a group: [`GroupKey::replica`] of its log. Never 0, never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

impl ReplicaId {
    /// Ids from here on denote witnesses. The role never changes and every peer must know it, even right
    /// after a restart, so the id encodes it.
    pub const WITNESSES_FROM: u64 = 1_000_000_000_000;

    /// Whether this is a witness.
    pub const fn is_witness(self) -> bool {
        self.0 >= Self::WITNESSES_FROM
    }
}

/// An entry's term and index, ordered by term first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The term in which it was proposed.
    pub term: u64,
    /// Its position, from 1, without gaps.
    pub index: u64,
}

/// A digest of the state after applying a prefix of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sum {
    /// The last applied index. All replicas report at the same indexes.
    pub upto: u64,
    /// A hash of the caller's whole state, equal on all correct replicas.
    pub value: u64,
}

/// A group's configuration. The same on all replicas, except for `group.replica`.
#[derive(Debug, Clone)]
pub struct Config {
    /// Identifies the group and this replica.
    pub group: GroupKey,
    /// The initial voters, used only when the replica is created; afterwards its log defines the membership. A replica
    /// not listed here joins when a log entry adds it.
    pub voters: Vec<ReplicaId>,
    /// Minimum ticks without a leader before an election. Each attempt draws its timeout from `election_ticks
    /// + 1 ..= 2 * election_ticks`.
    pub election_ticks: u32,
    /// Ticks between a leader's heartbeats; below `election_ticks`.
    pub heartbeat_ticks: u32,
    /// Ticks without a request before a leader lets its group go idle.
    pub idle_mode_ticks: u32,
    /// Whether there may be voters that this log does not list, as after a restore from an older copy. A sole voter
    /// then waits for a leader before it elects itself.
    pub may_have_company: bool,
    /// The voter that campaigns on every tick until the group's first election, so that a new group waits for no
    /// timeout. If it is down, the others elect as usual.
    pub first_candidate: Option<ReplicaId>,
    /// Seed of the election timeouts: the same seed and replica draw the same numbers.
    pub seed: u64,
    /// Sizes that bound memory and messages.
    pub limits: Limits,
}

impl Config {
    /// The default settings for a group.
    pub fn new(group: GroupKey, voters: Vec<ReplicaId>) -> Self {
        let (election_ticks, heartbeat_ticks, idle_mode_ticks) = (10, 2, 30);
        Self {
            group,
            voters,
            election_ticks,
            heartbeat_ticks,
            idle_mode_ticks,
            may_have_company: false,
            first_candidate: None,
            seed: 0,
            limits: Limits::default(),
        }
    }

    /// Chooses the [first candidate](Self::first_candidate) by the seed, which spreads the leaders of many groups.
    /// A witness is never chosen, and a sole voter needs no choice.
    pub fn choose_first_candidate(&mut self) {
        let full = Vec::from_iter(self.voters.iter().copied().filter(|voter| !voter.is_witness()));
        let chosen = self.seed.checked_rem(full.len() as u64).and_then(|at| usize::try_from(at).ok());
        self.first_candidate = chosen.filter(|_| self.voters.len() > 1).map(|at| full[at]);
    }
}

/// Sizes that bound memory and messages. Each allows at least one entry, whatever its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one proposal; a larger one is refused.
    pub entry_bytes_max: usize,
    /// Bytes of entries in one message to a follower.
    pub message_bytes_max: u64,
    /// Maximum in-flight appends per follower.
    pub messages_in_flight_max: usize,
    /// Bytes proposed and not yet committed; beyond it a proposal is refused.
    pub uncommitted_bytes_max: u64,
    /// Bytes of entries in one [`Event::Committed`].
    pub committed_bytes_max: u64,
    /// Bytes of entries retained for lagging members, which otherwise need a snapshot. A leader retains four
    /// times as much for a responsive member. A witness rejects new entries instead of compacting.
    pub behind_bytes_max: u64,
    /// The same limit from the start of a snapshot transfer until the member has caught up: see
    /// [`Input::SnapshotStarted`].
    pub catch_up_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            entry_bytes_max: 32 << 20,
            message_bytes_max: 256 << 10,
            messages_in_flight_max: 64,
            uncommitted_bytes_max: 64 << 20,
            committed_bytes_max: 8 << 20,
            behind_bytes_max: u64::MAX,
            catch_up_bytes_max: u64::MAX,
        }
    }
}

/// Every input to a group except proposals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// One unit of time has passed. A single-voter group needs no ticks, and an idle group few.
    Tick,
    /// A node connected or disconnected. Wakes an idle replica, so that it detects a failed leader at normal
    /// speed.
    Wake,
    /// Another replica's [`Outgoing`] message. It is validated before use.
    Message {
        /// The sender, as identified by the connection.
        from: ReplicaId,
        /// The message as received.
        bytes: Bytes,
    },
    /// The records of this [`Output`] and of all before it are durable. Late and cumulative is fine.
    Persisted {
        /// [`Output::number`].
        number: u64,
    },
    /// Try to become leader now.
    Campaign,
    /// The caller no longer needs entries up to this index. They are dropped once every member has them durably or too
    /// many are retained, so the request may have to be repeated.
    Compact {
        /// The last index that may be compacted.
        upto: u64,
    },
    /// Like [`Self::Compact`], but members that lack the entries get a snapshot. A witness still waits for the voters.
    Discard {
        /// The last index to compact.
        upto: u64,
    },
    /// A snapshot transfer to a member has started. The leader retains later entries until the member has them, so that
    /// a slow snapshot is still usable on arrival.
    SnapshotStarted {
        to: ReplicaId,
        /// The snapshot's last index.
        upto: u64,
    },
    /// Requests the index that a linearizable read must wait for. A follower forwards it to its leader. The
    /// response is [`Event::ReadReady`]; there is none if the leader steps down first.
    ReadIndex {
        /// A unique id chosen by the caller.
        id: u64,
    },
    /// Like [`Input::ReadIndex`], but not urgent: a later heartbeat confirms it.
    LazyReadIndex {
        /// A unique id chosen by the caller.
        id: u64,
    },
    /// Transfers leadership to a voter.
    TransferTo {
        /// The transfer target.
        replica: ReplicaId,
    },
    /// Applies these membership changes atomically, or is rejected if they cannot start. Complete when
    /// [`Event::Members`] reports a membership that is not joint.
    ChangeMembers(Vec<MemberChange>),
    /// Replaces the log with a snapshot that the caller has staged durably, separately from its own state.
    ///
    /// The caller's own state stays authoritative until [`Event::Installed`], even after a crash, unless the log is
    /// compacted beyond it. A rejected snapshot is useless unless only a leader was missing. The leader is sent this
    /// log's position.
    Install {
        /// The snapshot's last entry.
        id: LogId,
        /// The membership at that entry.
        membership: Membership,
    },
    /// The digest of the caller's state after applying committed entries. It is sent to the other replicas;
    /// [`Event::Differs`] reports if it is wrong.
    Applied(Sum),
}

impl Input {
    /// Whether this input wakes an idle replica. For messages, their content decides separately.
    pub(crate) fn is_use(&self) -> bool {
        match self {
            Self::Campaign | Self::TransferTo { .. } | Self::ChangeMembers(_) | Self::Install { .. } => true,
            Self::Tick | Self::Wake | Self::Message { .. } | Self::Persisted { .. } => false,
            Self::Compact { .. } | Self::Discard { .. } => false,
            Self::SnapshotStarted { .. } | Self::Applied(_) => false,
            // Answered without any tick, as long as no message is lost.
            Self::ReadIndex { .. } | Self::LazyReadIndex { .. } => false,
        }
    }
}

/// Work that the caller can do now. Anything that must wait for a sync comes in a later `Output`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Output {
    /// Pass this to [`Input::Persisted`] once `records` and those of all earlier outputs are durable. An output without
    /// records repeats the previous number.
    pub number: u64,
    /// Append to the WAL in this order, after the records of all earlier outputs.
    pub records: Vec<Record>,
    /// `records` contain entries, a vote or a new term, and should be synced now. Otherwise they can wait for
    /// the next sync.
    pub urgent: bool,
    /// The durability that `records` need before [`Input::Persisted`].
    pub proof: SyncLevel,
    /// Independent of `records`, so they can be sent at once. They may be lost, duplicated or reordered.
    pub messages: Vec<Outgoing>,
    /// Handle in order. Also independent of `records`.
    pub events: Vec<Event>,
}

/// What makes records count as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SyncLevel {
    /// They are synced.
    #[default]
    Synced,
    /// Synced and covered by a durability marker, so corruption cannot be mistaken for a torn write. Used for
    /// votes and terms that peers will see.
    MarkedDurable,
}

/// A message to another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    pub to: ReplicaId,
    /// The payload of the receiver's [`Input::Message`].
    pub bytes: Bytes,
}

/// A notification from a group to its caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// These entries are committed and durable on this replica. They directly follow the previous batch.
    Committed(Vec<CommittedEntry>),
    /// This replica leads and may propose: the empty entry of its own term is committed, and
    /// all earlier entries have been emitted in `Committed`.
    Established {
        /// The term of this leadership.
        term: u64,
    },
    /// This replica is no longer the established leader. Its pending proposals may still appear in a later `Committed`,
    /// and must then be treated like any other leader's.
    Deposed,
    /// The current leader, if known.
    LeaderIs(Option<ReplicaId>),
    /// Answer to [`Input::ReadIndex`]: a state that has applied `index` is fresh enough.
    ReadReady {
        /// The request's id.
        id: u64,
        /// Apply up to here, then read.
        index: u64,
    },
    /// A membership change takes effect at this entry, which was emitted in `Committed`.
    Members {
        index: u64,
        /// The new membership.
        membership: Membership,
    },
    /// The snapshot from [`Input::Install`] has durably replaced the log. The next entry in `Committed` follows it.
    Installed {
        /// The snapshot's last entry.
        id: LogId,
    },
    /// A majority of the voters agree on a different digest ([`Input::Applied`]). This replica's state must no longer
    /// be used.
    Differs {
        /// [`Sum::upto`].
        upto: u64,
    },
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Its term and index.
    pub id: LogId,
    /// Whether it is a command or one of Raft's own entries.
    pub kind: EntryKind,
    /// The proposed bytes; empty for the other kinds.
    pub data: Bytes,
}

/// The type of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A command proposed by the caller.
    Command,
    /// A new leader's first entry, which commits everything before it.
    Empty,
    /// A change of voters.
    Configuration,
}

/// A replica's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Runs a pre-vote, which does not disrupt other replicas.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads, but its own empty entry is not committed yet: takes no proposals.
    Elected,
    /// Leads and takes proposals.
    Established,
}
