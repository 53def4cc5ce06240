//! Decisions of a recovery from permanent quorum loss, for one Raft group.
//!
//! The caller collects [`Evidence`] from the surviving replicas. [`Survivors::plan`] forecasts the
//! outcome, and [`Survivors::decide`] settles it once they are sealed: which data continues
//! ([`Choice`]) and whether acknowledged writes are missing from it ([`Verdict`]).

mod choice;
mod evidence;
mod quorum;
mod verdict;

use std::fmt;

pub use choice::{Choice, Source};
pub use evidence::{Condition, Evidence, Membership, Position, Role, Span, Timeline};
pub use verdict::{Loss, Verdict};

use crate::id::{Lineage, LogId, NodeId};

/// The cluster version that recovery needs.
pub const RECOVERY_SINCE: u32 = 5;

/// The recovery that a freeze reason names, if it names one.
pub fn frozen_by(reason: &str) -> Option<u32> {
    reason.strip_prefix("recovery-")?.parse().ok()
}

/// What remains of one group.
#[derive(Debug, Clone)]
pub struct Survivors {
    lineage: Lineage,
    /// Ordered by replica id, so that the order of the reports does not affect a decision.
    replicas: Vec<Evidence>,
    /// The archive, described as a replica that has rows and no log.
    archive: Option<Evidence>,
}

/// How a group continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The data to keep.
    pub choice: Choice,
    /// Whether that data lacks acknowledged writes.
    pub verdict: Verdict,
    /// The highest index known to be committed. Kept entries after it are the uncommitted tail.
    pub commit: u64,
    /// The highest term that a survivor or the archive has seen.
    pub term: u64,
}

/// Why a group cannot be recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The survivors can elect a leader.
    QuorumExists,
    /// These two have committed different entries at the same index.
    Forked(Source, Source),
    /// Only witnesses survive, and there is no archive.
    OnlyWitness,
    /// No survivor has usable rows, and there is no archive.
    NoData,
    /// This node has a replica of a later lineage.
    Superseded(NodeId, Lineage),
}

impl Survivors {
    /// Ignores replicas of lineages before `lineage`. `archive` is the last entry of this lineage
    /// that the archive can restore.
    pub fn new(lineage: Lineage, replicas: &[Evidence], archive: Option<LogId>) -> Self {
        let mut replicas: Vec<_> = replicas.iter().filter(|it| it.lineage >= lineage.0).cloned().collect();
        replicas.sort_by_key(|it| (it.replica, it.node));
        Self { lineage, replicas, archive: archive.map(Evidence::of_archive) }
    }

    /// Forecasts [`Self::decide`] as if every survivor were sealed now. Refuses if a quorum exists.
    pub fn plan(&self) -> Result<Decision, Refusal> {
        if self.has_quorum() {
            return Err(Refusal::QuorumExists);
        }
        self.assume_sealed().decide()
    }

    /// Treats every survivor as sealed, which holds for stopped nodes that will not reopen this lineage.
    #[must_use]
    pub fn assume_sealed(&self) -> Self {
        let mut sealed = self.clone();
        sealed.replicas.iter_mut().for_each(|it| it.sealed = true);
        sealed
    }

    /// Decides from evidence collected after sealing. A replica that is not sealed can supply data,
    /// but does not help to prove that nothing is lost. Never returns [`Refusal::QuorumExists`].
    pub fn decide(&self) -> Result<Decision, Refusal> {
        if let Some(newer) = self.replicas.iter().find(|it| it.lineage > self.lineage.0) {
            return Err(Refusal::Superseded(NodeId(newer.node), Lineage(newer.lineage)));
        }
        for (at, (source, evidence)) in self.sources().enumerate() {
            if let Some((other, _)) = self.sources().skip(at + 1).find(|(_, it)| it.forks_from(evidence)) {
                return Err(Refusal::Forked(source, other));
            }
        }
        let only_witnesses = !self.replicas.is_empty() && self.replicas.iter().all(Evidence::is_witness);
        let refusal = if only_witnesses { Refusal::OnlyWitness } else { Refusal::NoData };
        let (choice, kept) = self.choose().ok_or(refusal)?;
        let highest = |of: fn(&Evidence) -> u64| self.sources().map(|(_, it)| of(it)).max().unwrap_or(0);
        Ok(Decision {
            choice,
            verdict: self.verdict(kept),
            commit: highest(Evidence::known_commit),
            term: highest(|it| it.term.max(it.last.term).max(it.applied.term)),
        })
    }

    fn sources(&self) -> impl Iterator<Item = (Source, &Evidence)> {
        let replicas = self.replicas.iter().map(|it| (it.source(), it));
        replicas.chain(self.archive.iter().map(|it| (Source::Archive, it)))
    }
}

impl Refusal {
    /// Whether the only obstacle is that no rows survive.
    pub fn lacks_rows(self) -> bool {
        matches!(self, Self::OnlyWitness | Self::NoData)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::QuorumExists => f.write_str("the surviving replicas form a quorum and can elect a leader"),
            Self::Forked(one, other) => write!(f, "{one} and {other} have committed different entries"),
            Self::OnlyWitness => f.write_str("only a witness survives, and a witness stores no rows"),
            Self::NoData => f.write_str("no surviving replica has usable data"),
            Self::Superseded(node, lineage) => {
                write!(f, "node {} already has a replica of the later lineage {}", node.0, lineage.0)
            }
        }
    }
}

impl std::error::Error for Refusal {}
