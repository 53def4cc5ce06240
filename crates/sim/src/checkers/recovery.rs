//! The invariants of quorum recovery, checked against the [`Reference`] of the lost lineage.

use archive::objects::LogEntry;
use engine::catalog::PlacementView;
use engine::catalog::recovery::PartitionRecovery;
use engine::id::WITNESSES_FROM;
use engine::partition::view::Meta;
use engine::recovery::{Loss, Position};
use engine::time::Timestamp;

use super::reference::Reference;
use crate::violation::{self, require};

type Checked = Result<(), violation::Violation>;

/// See `docs/internals/invariants.md`.
#[derive(Debug, Clone, Copy)]
pub enum Violation {
    OneLineageAcknowledges,
    KnownCommitsAreKept,
    ImpossibleLosesNothing,
    ReceiptCoversLoss,
    RecoveryEndsInOneLineage,
    SourcesStayIntact,
    LineageIsFresh,
}

impl Violation {
    fn name(self) -> &'static str {
        match self {
            Self::OneLineageAcknowledges => "OneLineageAcknowledges",
            Self::KnownCommitsAreKept => "KnownCommitsAreKept",
            Self::ImpossibleLosesNothing => "ImpossibleLosesNothing",
            Self::ReceiptCoversLoss => "ReceiptCoversLoss",
            Self::RecoveryEndsInOneLineage => "RecoveryEndsInOneLineage",
            Self::SourcesStayIntact => "SourcesStayIntact",
            Self::LineageIsFresh => "LineageIsFresh",
        }
    }

    pub(crate) fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Checked {
        require(holds, self.name(), detail)
    }

    pub(crate) fn because(self, cause: impl std::fmt::Display) -> violation::Violation {
        violation::Violation { invariant: self.name(), detail: cause.to_string() }
    }
}

/// A step of a recovery has failed.
pub(crate) fn failed(cause: impl std::fmt::Debug) -> violation::Violation {
    Violation::RecoveryEndsInOneLineage.because(format_args!("a step failed: {cause:?}"))
}

/// A table that is staged through a committed entry has the state after that entry.
pub(crate) fn staged_matches_log(old: &Reference, last: Position, staged: &Meta) -> Checked {
    let live = old.states.get(&last.index).filter(|it| it.entry.term == last.term).map(|it| &it.meta);
    Violation::KnownCommitsAreKept
        .require(live.is_none_or(|live| live == staged), || format!("staged {staged:?}, live {live:?}"))
}

/// The last committed index that a result ending at `last` shares with the old lineage.
pub(crate) fn kept_through(old: &Reference, replayed: &[(u64, LogEntry)], last: u64) -> u64 {
    let differs =
        replayed.iter().find(|(index, entry)| old.states.get(index).is_none_or(|it| it.entry != *entry));
    differs.map_or(last, |(index, _)| index - 1)
}

/// A witness's commits may be out of reach of all surviving rows. The loss is then reported as certain.
pub(crate) fn known_commits_are_kept(
    old: &Reference,
    kept: u64,
    part: &PartitionRecovery,
    archived: u64,
) -> Checked {
    let binding = part.replicas.iter().filter(|it| !it.is_witness() || part.selected.loss() != Loss::Certain);
    let known = binding.map(|it| it.commit.max(it.applied.index)).fold(archived, u64::max);
    Violation::KnownCommitsAreKept
        .require(kept >= known.min(old.last().0), || format!("{known} is known and {kept} is kept: {part:?}"))
}

/// `old` includes what the lost nodes committed among themselves.
pub(crate) fn receipt_is_honest(old: &Reference, kept: u64, part: &PartitionRecovery) -> Checked {
    let Some(first_lost) = old.states.get(&(kept + 1)) else { return Ok(()) };
    let detail = || {
        format!(
            "entries {} to {} are lost from {:?} on: {part:?}",
            kept + 1,
            old.last().0,
            first_lost.meta.at
        )
    };
    Violation::ImpossibleLosesNothing.require(part.selected.loss() != Loss::Impossible, detail)?;
    let is_covered =
        part.complete_until.is_some_and(|until| Timestamp::from(until) <= old.states[&kept].meta.at);
    Violation::ReceiptCoversLoss.require(is_covered && part.selected.commit <= kept, detail)
}

/// The lineage, the term and the replica ids all exceed those of the old lineage.
pub(crate) fn lineage_is_fresh(
    (old, before): (&Reference, &PlacementView),
    (new, after): (&Meta, &PlacementView),
) -> Checked {
    let (last, highest) = (old.last().1, before.replicas.iter().map(|it| it.replica % WITNESSES_FROM).max());
    let rises = new.epoch.lineage > last.meta.epoch.lineage
        && new.applied.term > last.entry.term
        && after.replicas.iter().all(|it| Some(it.replica) > highest);
    Violation::LineageIsFresh
        .require(rises, || format!("{new:?} on {after:?} follows {last:?} on {before:?}"))
}
