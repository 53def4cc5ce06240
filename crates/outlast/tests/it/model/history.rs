//! The model: which writes each archive of the hub must and may hold at any time.
//!
//! A write starts an instance with a new id. It takes effect between its request and its reply, by the clock that the
//! test shares with the nodes, so no conclusion depends on how long anything takes.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

pub(super) type Ids = BTreeSet<String>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) sent: Timestamp,
    /// `None` if it may or may not belong to the branch.
    pub(super) acknowledged: Option<Timestamp>,
}

/// The hub from one creation, restore, recovery or move to the next. Each branch has its own archive.
pub(super) struct Branch {
    pub(super) archive: String,
    /// The instances that it started with.
    pub(super) inherited: Ids,
    pub(super) writes: BTreeMap<String, Write>,
    /// When it was certainly the hub's only live branch.
    pub(super) live: std::ops::Range<Timestamp>,
    /// `backup create` or the RPO has declared every write before this time restorable.
    pub(super) backed_up: Timestamp,
    /// The points that `backup create` has returned since the store last lost an object of the archive.
    pub(super) created: Vec<Timestamp>,
    /// Whether its archive has lost an object, or a disk copy has tried to continue it.
    pub(super) is_disturbed: bool,
    /// The acknowledged writes that a disk copy may have erased by continuing its archive. The store cannot show
    /// that, so it is outside the fault model.
    pub(super) erased: Ids,
}

impl Branch {
    pub(super) fn new(inherited: Ids) -> Self {
        Self {
            archive: String::new(),
            inherited,
            writes: BTreeMap::new(),
            live: Timestamp::MAX..Timestamp::MAX,
            backed_up: Timestamp::MIN,
            created: Vec::new(),
            is_disturbed: false,
            erased: Ids::new(),
        }
    }

    pub(super) fn acknowledged_by(&self, at: Timestamp) -> Ids {
        let writes = self.writes.iter().filter(|(_, it)| it.acknowledged.is_some_and(|time| time <= at));
        writes.map(|(id, _)| id).chain(&self.inherited).cloned().collect()
    }

    pub(super) fn acknowledged(&self) -> Ids {
        self.acknowledged_by(Timestamp::MAX)
    }

    /// Checks that `state` has every write acknowledged by `complete`, and none sent after `end`.
    #[track_caller]
    pub(super) fn assert_state(&self, what: &str, state: &Ids, complete: Timestamp, end: Timestamp) {
        let missing = &self.acknowledged_by(complete) - state;
        let mut extra = state - &self.inherited;
        extra.retain(|id| self.writes.get(id).is_none_or(|it| it.sent > end));
        assert!(missing.is_empty(), "{what} lacks {missing:?} of archive {}", self.archive);
        assert!(extra.is_empty(), "{what} must not have {extra:?} in archive {}", self.archive);
    }
}

#[derive(Default)]
pub(super) struct History {
    /// Oldest first. The last one is live.
    pub(super) branches: Vec<Branch>,
    /// The branches of disk copies and survivors that froze. Each may get an archive, and none was ever the only live branch.
    pub(super) forks: Vec<Branch>,
    /// The receipt of the failover that started the live branch.
    pub(super) failover: Option<u64>,
    /// The writes that the last restore, recovery or failover discarded, for which a replay must account.
    pub(super) rolled_back: Ids,
    /// Whether something has happened that may have kept part of a log out of the store.
    pub(super) may_lack_log: bool,
}

impl History {
    pub(super) fn live(&self) -> &Branch {
        self.branches.last().unwrap()
    }

    pub(super) fn live_mut(&mut self) -> &mut Branch {
        self.branches.last_mut().unwrap()
    }

    /// The index of the live branch.
    pub(super) fn index(&self) -> usize {
        self.branches.len() - 1
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Branch> {
        self.branches.iter().chain(&self.forks)
    }

    pub(super) fn find(&self, archive: &str) -> Option<&Branch> {
        self.all().find(|it| it.archive == archive)
    }

    #[track_caller]
    pub(super) fn of(&self, archive: &str) -> &Branch {
        self.find(archive).unwrap_or_else(|| panic!("no hub has reported archive {archive} as its own"))
    }

    /// A listed archive belongs to a known branch, or else to the last disk copy.
    pub(super) fn recognize(&mut self, archive: &str) {
        if self.find(archive).is_none()
            && let Some(fork) = self.forks.last_mut().filter(|it| it.archive.is_empty())
        {
            fork.archive.push_str(archive);
        }
        self.of(archive);
    }

    /// Continues from `state` on a new branch.
    pub(super) fn branch(&mut self, state: Ids) {
        self.rolled_back = &self.branches.last().map(Branch::acknowledged).unwrap_or_default() - &state;
        self.failover = None;
        self.branches.push(Branch::new(state));
    }
}
