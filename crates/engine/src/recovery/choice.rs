//! Chooses the data that a recovered group continues from.
//!
//! The most up-to-date log wins, as in a Raft election, and its uncommitted tail is kept because it
//! may have been acknowledged. Without a quorum that rule is not enough: a log can end in a later term
//! and still lack a committed entry (figure 8 of the Raft paper). Known commits therefore rank first.

use std::cmp::Reverse;
use std::fmt;

use super::{Evidence, Survivors};
use crate::id::{LogId, NodeId};
use crate::mutants;

/// Where data comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A surviving replica.
    Replica {
        /// The node that holds it.
        node: NodeId,
        /// Its id.
        replica: u64,
    },
    /// The hub's backup archive.
    Archive,
}

/// How to build the recovered state: take the rows of `base`, replay its own log through
/// `base_through`, then the log of `tail` through `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Choice {
    /// Supplies the rows. Never a witness.
    pub base: Source,
    /// The last index taken from `base`.
    pub base_through: u64,
    /// A replica without usable rows, such as a witness, that supplies the remaining entries.
    pub tail: Option<Source>,
    /// The last entry of the result.
    pub last: LogId,
}

impl Survivors {
    /// The best choice, and the evidence of the source that supplies its last entry.
    pub(super) fn choose(&self) -> Option<(Choice, &Evidence)> {
        let bases = self.sources().filter(|(_, it)| it.has_rows());
        let candidates =
            bases.flat_map(|base| self.sources().filter_map(move |end| Some((join(base, end)?, end.1))));
        let mut candidates = candidates.filter(|(choice, _)| choice.last.index > 0);
        if mutants::active(mutants::FIRST_SURVIVOR_CHOSEN) {
            return candidates.next();
        }
        candidates.max_by_key(|(choice, end)| {
            let kept = self.sources().filter(|(_, it)| end.has_commits_of(it));
            let commit = kept.map(|(_, it)| it.known_commit()).max().unwrap_or(0);
            let commit = commit.max(end.known_commit().min(choice.last.index));
            (commit, choice.last, choice.tail.is_none(), Reverse(choice.base))
        })
    }
}

/// Continues the rows of one source to the end of another, unless there is a gap between them.
fn join((base, rows): (Source, &Evidence), (tail, log): (Source, &Evidence)) -> Option<Choice> {
    let mut last = LogId::from(log.end());
    if mutants::active(mutants::UNCOMMITTED_TAIL_DROPPED) {
        last = LogId { term: log.term_at(log.known_commit())?, index: log.known_commit() };
    }
    let has_gap = rows.has_log() && rows.applied.index < rows.compacted.index;
    if has_gap {
        return None;
    }
    if base == tail {
        return Some(Choice { base, base_through: last.index, tail: None, last });
    }
    // Logs that agree on the term of one entry agree on all entries before it.
    let base_through = rows.applied.index.max(log.compacted.index);
    let connects = log.has_log()
        && base_through <= rows.end().index
        && base_through < last.index
        && rows.term_at(base_through)? == log.term_at(base_through)?;
    connects.then_some(Choice { base, base_through, tail: Some(tail), last })
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica { node, replica } => write!(f, "replica {replica} on node {}", node.0),
            Self::Archive => f.write_str("the backup archive"),
        }
    }
}
