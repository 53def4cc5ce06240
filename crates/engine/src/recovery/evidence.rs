//! What one replica reports about its log and rows. Field numbers are never reused.

use super::Source;
use crate::id::{LogId, NodeId, WITNESSES_FROM};

/// The state of one replica.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Evidence {
    /// The node that holds it.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Its id, which also tells whether it is a witness.
    #[prost(uint64, tag = "2")]
    pub replica: u64,
    /// The lineage of its log.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// Its Raft role, for display.
    #[prost(enumeration = "Role", tag = "4")]
    pub role: i32,
    /// Its current term.
    #[prost(uint64, tag = "5")]
    pub term: u64,
    /// The last entry of its log; `compacted` if the log is empty.
    #[prost(message, required, tag = "6")]
    pub last: Position,
    /// Its commit index.
    #[prost(uint64, tag = "7")]
    pub commit: u64,
    /// The last committed entry in the rows that it can supply.
    #[prost(message, required, tag = "8")]
    pub applied: Position,
    /// It can supply the entries after this one.
    #[prost(message, required, tag = "9")]
    pub compacted: Position,
    /// The first entry of each term among the entries after `compacted`, in order.
    #[prost(message, repeated, tag = "10")]
    pub terms: Vec<Position>,
    /// The membership at `compacted`, then the result of every change in the log, committed or not.
    #[prost(message, repeated, tag = "11")]
    pub memberships: Vec<Membership>,
    /// The terms of its committed commands, including compacted ones.
    #[prost(message, required, tag = "12")]
    pub timeline: Timeline,
    /// Which of its data can be trusted.
    #[prost(enumeration = "Condition", tag = "13")]
    pub condition: i32,
    /// Describes the damage, for display.
    #[prost(string, tag = "14")]
    pub damage: String,
    /// Whether it has durably stopped voting and accepting entries.
    #[prost(bool, tag = "15")]
    pub sealed: bool,
    /// Whether its node suspects that it runs on an older copy of its disk. Only nodes of cluster version 6 set it.
    /// Never replicated: their seal records it as [`Condition::Recovering`].
    #[prost(bool, tag = "16")]
    pub may_be_old_copy: bool,
}

/// A replica's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Role {
    /// Not running.
    Stopped = 0,
    /// Follows a leader, or waits for one.
    Follower = 1,
    /// Requests votes or pre-votes.
    Candidate = 2,
    /// Leads.
    Leader = 3,
}

/// Which of a replica's data can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Condition {
    /// Neither its log nor its rows. An unknown value reads as this.
    Unusable = 0,
    /// All of it.
    Intact = 1,
    /// All that it has, but it may have lost entries that it acknowledged.
    Recovering = 2,
    /// Only its log.
    RowsDamaged = 3,
    /// Only its rows.
    LogDamaged = 4,
}

/// An encodable [`LogId`], ordered by term first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Position {
    /// The entry's term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The entry's index.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// The members of a group, by replica id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Membership {
    /// The entry that introduced it, or the compaction point.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The voters.
    #[prost(uint64, repeated, tag = "2")]
    pub voters: Vec<u64>,
    /// The previous voters, in a joint configuration.
    #[prost(uint64, repeated, tag = "3")]
    pub outgoing: Vec<u64>,
    /// The learners.
    #[prost(uint64, repeated, tag = "4")]
    pub learners: Vec<u64>,
}

/// The most recent terms with committed commands. Decodes from the `meta` of a checkpoint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Timeline {
    /// In order.
    #[prost(message, repeated, tag = "1")]
    pub spans: Vec<Span>,
}

/// Committed commands of one term.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Span {
    /// The term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The index of the first command.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// The index of the last command.
    #[prost(uint64, tag = "3")]
    pub last: u64,
    /// A hash of the first command.
    #[prost(fixed64, tag = "4")]
    pub digest: u64,
}

impl Evidence {
    pub(super) fn of_archive(last: LogId) -> Self {
        let last = Position::from(last);
        Self { last, applied: last, compacted: last, condition: Condition::Intact.into(), ..Self::default() }
    }

    /// Whether it stores a log but no rows.
    pub fn is_witness(&self) -> bool {
        self.replica >= WITNESSES_FROM
    }

    /// Identifies this replica in a [`super::Choice`].
    pub fn source(&self) -> Source {
        Source::Replica { node: NodeId(self.node), replica: self.replica }
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.is_witness() && !matches!(self.condition(), Condition::Unusable | Condition::RowsDamaged)
    }

    /// A log that ends before the rows adds nothing to them.
    pub(super) fn has_log(&self) -> bool {
        let is_behind_rows = self.has_rows() && self.last.index < self.applied.index;
        !matches!(self.condition(), Condition::Unusable | Condition::LogDamaged) && !is_behind_rows
    }

    /// The last entry that it can supply, in its log or its rows.
    pub(super) fn end(&self) -> Position {
        if self.has_log() { self.last } else { self.applied }
    }

    /// The commit index is stored lazily, so the rows may be ahead of it.
    pub(super) fn known_commit(&self) -> u64 {
        self.commit.max(self.applied.index).max(self.compacted.index)
    }

    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        if let Some(known) = [self.applied, self.compacted, self.last].iter().find(|it| it.index == index) {
            return Some(known.term);
        }
        if (self.compacted.index..self.last.index).contains(&index) {
            return self.terms.iter().rfind(|first| first.index <= index).map(|first| first.term);
        }
        self.timeline.spans.iter().find(|span| (span.first..=span.last).contains(&index)).map(|it| it.term)
    }

    fn differs_at(&self, other: &Self, index: u64) -> bool {
        self.term_at(index).zip(other.term_at(index)).is_some_and(|(own, theirs)| own != theirs)
    }

    /// Whether it can supply every entry that `other` knows to be committed.
    pub(super) fn has_commits_of(&self, other: &Self) -> bool {
        let commit = other.known_commit();
        commit <= self.end().index && !self.differs_at(other, commit)
    }

    /// Whether the two have provably committed different entries.
    pub(super) fn forks_from(&self, other: &Self) -> bool {
        let conflicts = |own: &Span, theirs: &Span| {
            if own.term == theirs.term {
                own.first == theirs.first && own.digest != theirs.digest
            } else {
                own.first <= theirs.last && theirs.first <= own.last
            }
        };
        self.differs_at(other, self.known_commit().min(other.known_commit()))
            || self.timeline.spans.iter().any(|own| other.timeline.spans.iter().any(|it| conflicts(own, it)))
    }
}

impl From<LogId> for Position {
    fn from(LogId { term, index }: LogId) -> Self {
        Self { term, index }
    }
}

impl From<Position> for LogId {
    fn from(Position { term, index }: Position) -> Self {
        Self { term, index }
    }
}
