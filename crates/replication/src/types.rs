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

/// Where an entry stands in the log, and in which leadership it was proposed. Ordered as logs are:
/// by term first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The leadership that proposed it.
    pub term: u64,
    /// Its position, from 1, without gaps.
    pub index: u64,
}

/// What all entries up to one have come to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sum {
    /// The last of them. All replicas say it for the same ones.
    pub upto: u64,
    /// Made of all that the caller holds by then, so the same wherever they were applied rightly.
    pub value: u64,
}

/// How a group is set up. The same on all its replicas, apart from `group.replica`.
#[derive(Debug, Clone)]
pub struct Config {
    /// Which group, and which replica of it this is.
    pub group: GroupKey,
    /// The first voters of the group. A replica that is none of them joins: it becomes a member when
    /// its log says so. Used when the replica is created; later its own log says.
    pub voters: Vec<ReplicaId>,
    /// Minimum ticks without a leader before an election. Each attempt draws its timeout from `election_ticks
    /// + 1 ..= 2 * election_ticks`.
    pub election_ticks: u32,
    /// Ticks between a leader's heartbeats; below `election_ticks`.
    pub heartbeat_ticks: u32,
    /// Ticks without a request before a leader lets its group go idle.
    pub doze_ticks: u32,
    /// Whether others may vote by now although its own log does not say so, as that of an older copy would not. An only
    /// voter then listens for a leader before it elects itself.
    pub may_have_company: bool,
    /// Seed of the election timeouts: the same seed and replica draw the same numbers.
    pub seed: u64,
    /// Sizes that bound memory and messages.
    pub limits: Limits,
}

impl Config {
    /// The usual settings for a group.
    pub fn new(group: GroupKey, voters: Vec<ReplicaId>) -> Self {
        let (election_ticks, heartbeat_ticks, doze_ticks) = (10, 2, 30);
        Self {
            group,
            voters,
            election_ticks,
            heartbeat_ticks,
            doze_ticks,
            may_have_company: false,
            seed: 0,
            limits: Limits::default(),
        }
    }
}

/// Sizes that bound memory and messages; each is at least one entry whatever it says.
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
    /// [`Input::Carrying`].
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

/// Everything that can happen to a group, apart from a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// One unit of time has passed. A single-voter group needs no ticks, and an idle group few.
    Tick,
    /// A node connected or disconnected. Wakes an idle replica, so that it detects a failed leader at normal
    /// speed.
    Stir,
    /// Bytes of an [`Outgoing`] of another replica; they are validated before they count.
    Message {
        /// Who sent it, as the connection knows.
        from: ReplicaId,
        /// The bytes, as they came.
        bytes: Bytes,
    },
    /// The records of this [`Output`] and of all before it are durable. Late and cumulative is fine.
    Persisted {
        /// [`Output::number`].
        number: u64,
    },
    /// Try to become leader now.
    Campaign,
    /// The caller needs no entry up to and including this index any more. Entries go when every
    /// member has them durably, or when too many are held, so it may have to be said again later.
    Compact {
        /// The last index that may go.
        upto: u64,
    },
    /// A state leaves for a member. The leader keeps the entries after it until that has them: however long the way
    /// takes, the state is not too old when it arrives.
    Carrying {
        to: ReplicaId,
        /// The last index in the state.
        upto: u64,
    },
    /// Requests the index that a linearizable read must wait for. A follower forwards it to its leader. The
    /// response is [`Event::ReadReady`]; there is none if the leader steps down first.
    ReadIndex {
        /// The caller's own mark, not used twice.
        id: u64,
    },
    /// The same, answered with a later heartbeat: nobody waits for it.
    AskHowFar {
        /// As above.
        id: u64,
    },
    /// Hand leadership to this voter.
    TransferTo {
        /// The voter that shall lead.
        replica: ReplicaId,
    },
    /// Change who takes part, all of it in one step. Refused where it cannot be begun; done when
    /// [`Event::Members`] says so and the membership is not joint.
    ChangeMembers(Vec<MemberChange>),
    /// The caller has the state as of this position of another replica, durably and apart from its
    /// own: it takes the place of this replica's log. [`Event::Installed`] says when it does; until
    /// then the caller's own state is the one that counts, after a crash too unless the log is
    /// compacted beyond it. A refused state is of no use any more, but for want of a leader; the
    /// leader hears how far this log is.
    Install {
        /// The last entry in that state.
        id: LogId,
        /// Who took part as of that position.
        membership: Membership,
    },
    /// The caller has applied committed entries, and this is what they have come to. The others hear of
    /// it; [`Event::Differs`] says if it is wrong.
    Applied(Sum),
}

impl Input {
    /// Whether ticks may matter soon; of messages their content says it.
    pub(crate) fn is_use(&self) -> bool {
        match self {
            Self::Campaign | Self::TransferTo { .. } | Self::ChangeMembers(_) | Self::Install { .. } => true,
            Self::Tick | Self::Stir | Self::Message { .. } | Self::Persisted { .. } => false,
            Self::Compact { .. } | Self::Carrying { .. } | Self::Applied(_) => false,
            // Answered without any tick, as long as no message is lost.
            Self::ReadIndex { .. } | Self::AskHowFar { .. } => false,
        }
    }
}

/// What the caller has to do now. Parts that may be done at once are in it; parts that must wait
/// for the disk come in a later `Output`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Output {
    /// To be given back in [`Input::Persisted`] when `records`, and those of every output before, are
    /// durable. An output without records has the number of the one before it.
    pub number: u64,
    /// To the WAL, in this order, after the records of all outputs before.
    pub records: Vec<Record>,
    /// `records` contain entries, a vote or a new term, and should be synced now. Otherwise they can wait for
    /// the next sync.
    pub urgent: bool,
    /// What [`Input::Persisted`] has to mean for `records`.
    pub proof: SyncLevel,
    /// May leave at once: nothing in them depends on `records`. May be lost, doubled, reordered.
    pub messages: Vec<Outgoing>,
    /// In order. Do not depend on `records` either.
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
    Vouched,
}

/// A message to another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    pub to: ReplicaId,
    /// For [`Input::Message`] over there.
    pub bytes: Bytes,
}

/// What a group tells its caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// These entries are committed for ever and durable on this replica; contiguous with the last.
    Committed(Vec<CommittedEntry>),
    /// This replica leads and may propose: the empty entry of its own term is committed, and
    /// everything before it has been given out in `Committed`.
    Established {
        /// The term of this leadership.
        term: u64,
    },
    /// The leadership that was established has ended. What it proposed may or may not come out in
    /// a later `Committed`; such an entry is then to be taken as anybody's.
    Deposed,
    /// Who leads, as far as this replica knows.
    LeaderIs(Option<ReplicaId>),
    /// Answer to [`Input::ReadIndex`]: a state that has applied `index` is fresh enough.
    ReadReady {
        /// The caller's mark.
        id: u64,
        /// Apply up to here, then read.
        index: u64,
    },
    /// A change of members counts from this entry on, which came out in `Committed`.
    Members {
        index: u64,
        /// Who takes part now.
        membership: Membership,
    },
    /// The state of [`Input::Install`] has taken the log's place, durably: the next entry in
    /// `Committed` follows it.
    Installed {
        /// The last entry in it.
        id: LogId,
    },
    /// A majority of the voters have come to something else than this replica ([`Input::Applied`]): its
    /// state must not be used any more.
    Differs {
        /// [`Sum::upto`].
        upto: u64,
    },
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Where it stands.
    pub id: LogId,
    /// What it is.
    pub kind: EntryKind,
    /// The proposed bytes; empty for the other kinds.
    pub data: Bytes,
}

/// What an entry is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A command proposed by the caller.
    Command,
    /// A new leader's first entry, which commits everything before it.
    Empty,
    /// A change of voters.
    Configuration,
}

/// What a replica is at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether an election could be won, without disturbing anybody.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads, but its own empty entry is not committed yet: takes no proposals.
    Elected,
    /// Leads and takes proposals.
    Established,
}
