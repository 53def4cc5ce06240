//! The invariants of backup, restore and resize, checked against each partition's [`Reference`].

use archive::objects::Segment;
use engine::partition::invariants;
use engine::partition::view::{self, Meta};
use engine::rows::WorkingSet;

use super::reference::Reference;
use crate::violation::{self, require};

type Checked = Result<(), violation::Violation>;

/// See `docs/internals/invariants.md`.
#[derive(Debug, Clone, Copy)]
pub enum Violation {
    ArchiveIsCommitted,
    ReplayMatchesLive,
    AdvertisedCutsRestore,
    BackupCatchesUp,
    CursorsAgree,
    RestoreEndsInOneLineage,
    FencesRise,
    FrozenHasNoEffects,
    ResizeEndsInOneHub,
}

impl Violation {
    fn name(self) -> &'static str {
        match self {
            Self::ArchiveIsCommitted => "ArchiveIsCommitted",
            Self::ReplayMatchesLive => "ReplayMatchesLive",
            Self::AdvertisedCutsRestore => "AdvertisedCutsRestore",
            Self::BackupCatchesUp => "BackupCatchesUp",
            Self::CursorsAgree => "CursorsAgree",
            Self::RestoreEndsInOneLineage => "RestoreEndsInOneLineage",
            Self::FencesRise => "FencesRise",
            Self::FrozenHasNoEffects => "FrozenHasNoEffects",
            Self::ResizeEndsInOneHub => "ResizeEndsInOneHub",
        }
    }

    pub(crate) fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Checked {
        require(holds, self.name(), detail)
    }

    pub(crate) fn because(self, cause: impl std::fmt::Display) -> violation::Violation {
        violation::Violation { invariant: self.name(), detail: cause.to_string() }
    }
}

/// A segment has reached the store.
pub(crate) fn archive_is_committed(reference: &Reference, first: u64, segment: &Segment) -> Checked {
    (first..).zip(&segment.entries).try_for_each(|(index, archived)| {
        let committed = reference.states.get(&index).map(|state| &state.entry);
        Violation::ArchiveIsCommitted.require(committed == Some(archived), || {
            format!("entry {index} is archived as {archived:?} and committed as {committed:?}")
        })
    })
}

/// `staged` holds the rows of a table file that was staged up to `index`.
pub(crate) fn replay_matches_live(reference: &Reference, index: u64, staged: &WorkingSet) -> Checked {
    let (meta, live) = (view::meta(staged).ok(), &reference.states[&index].meta);
    let unsound = invariants::check(staged);
    Violation::ReplayMatchesLive.require(meta.as_ref() == Some(live) && unsound.is_none(), || {
        format!("broken row invariant: {unsound:?}; staged {meta:?}, live {live:?}")
    })
}

/// `indexes` holds one log index per partition.
pub(crate) fn cursors_agree(references: &[Reference], indexes: &[u64]) -> Checked {
    let channels = |partition: usize| &references[partition].states[&indexes[partition]].channels;
    for from in 0..references.len() {
        for (to, outbox) in channels(from).iter().enumerate() {
            let received = channels(to)[from].received;
            Violation::CursorsAgree.require(outbox.acknowledged <= received && received <= outbox.sent, || {
                format!("at {indexes:?}, partition {to} has received {received} from {from}, which has {outbox:?}")
            })?;
        }
    }
    Ok(())
}

/// A partition was founded from its source's state at `index`.
pub(crate) fn fences_rise(source: &Reference, index: u64, founded: &Meta) -> Checked {
    let (at_cut, term) = (source.states[&index].meta.epoch, source.last().1.entry.term);
    let rises = founded.epoch.lineage > at_cut.lineage
        && founded.epoch.lease > at_cut.lease
        && founded.applied.term > term;
    Violation::FencesRise
        .require(rises, || format!("the source had {at_cut:?} and reached term {term}; founded: {founded:?}"))
}
