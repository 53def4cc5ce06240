//! Finds a register's current owner, by following its moves forward.

use std::time::Duration;

use archive::history::{Histories, History, MOVES_MAX, Record, activity};
use engine::catalog::backup::{Activity, PendingFence, RegisterHead};
use procedures::OperationError;

use super::Registers;
use super::register::RegisterState;
use crate::backup::link::pending_fences;
use crate::backup::{LOCATION_WAIT, Selector, without_advice};

/// The end of a register.
#[derive(Debug, Clone, Default)]
pub(in crate::backup) struct Owner {
    pub(super) head: RegisterHead,
    /// The head's record. If `unread` is set, the departure that points to it, if there is one.
    pub(super) record: Record,
    /// The highest lineage in the records that were read.
    pub(super) lineage: u64,
    /// The last uploads to the head's archive.
    pub(super) seen: Activity,
    /// The owner's upload interval, unless an earlier release has written its descriptor.
    pub(super) interval: Option<Duration>,
    /// The newest archive that is in the head's store. A takeover may back up elsewhere, or not at all.
    pub(super) stored: String,
    /// The pending fences that a successor inherits.
    pub(super) fences: Vec<PendingFence>,
    /// Why the head's store cannot be read. The head is then the last one that is known.
    pub(super) unread: Option<String>,
}

impl Owner {
    /// Whether it is this cluster's hub. A store that the hub has passed through may be gone.
    pub(super) fn is_own(&self, register: &RegisterState) -> bool {
        let has_left = self.unread.is_some() && self.record.cluster == register.cluster;
        register.holds(&self.head) || (has_left && register.lost.is_none())
    }

    async fn read(
        &mut self,
        histories: &Histories,
        history: &History,
        cluster: &str,
    ) -> Result<(), archive::Error> {
        let newest = history.owners().rev().find_map(|it| histories.archives.get(&it.archive));
        self.seen = match histories.archives.get(&history.head().archive) {
            Some((archive, _)) if history.head().moved_to.is_empty() => activity(archive).await?,
            Some(_) | None => Activity::default(),
        };
        (self.head.token, self.record) = (history.token(None), history.head().clone());
        self.lineage = history.records.iter().map(|it| it.lineage).fold(self.lineage, u64::max);
        if let Some((archive, descriptor)) = newest {
            self.stored.clone_from(&archive.id);
            self.interval =
                (descriptor.interval_ms > 0).then(|| Duration::from_millis(descriptor.interval_ms));
            self.fences = pending_fences::inherited(descriptor, cluster);
        }
        Ok(())
    }
}

impl Registers {
    /// The owner of the register that contains `start`. `None` if that store has no such register of the name.
    pub(super) async fn find_owner(&self, name: &str, start: &RegisterHead, cluster: &str) -> Option<Owner> {
        let mut owner = Owner { head: start.clone(), ..Owner::default() };
        for moves in 0..MOVES_MAX {
            let read = async {
                let histories = self.stores.histories(&owner.head.url, name).await?;
                let history = match moves {
                    0 => histories.of_archive(&start.token.archive),
                    _ => histories.continuation(&owner.record),
                };
                let Some(history) = history else { return Ok(false) };
                owner.read(&histories, history, cluster).await?;
                Ok::<_, OperationError>(true)
            };
            // A former store may be gone permanently.
            let wait = if moves == 0 { LOCATION_WAIT * 2 } else { LOCATION_WAIT };
            owner.unread = match tokio::time::timeout(wait, Box::pin(read)).await {
                Ok(Ok(true)) => None,
                Ok(Ok(false)) if moves == 0 => return None,
                Ok(Ok(false)) => Some(format!("it has no history of {name:?} yet")),
                Ok(Err(why)) => Some(without_advice(&why)),
                Err(_) => Some(format!("no response within {wait:?}")),
            };
            if owner.unread.is_some() || owner.record.moved_to.is_empty() {
                return Some(owner);
            }
            let Record { archive, moved_to, next_archive, .. } = &owner.record;
            // Cluster version 6 names no next archive. A record that follows this one stays pending, or loses.
            owner.head =
                RegisterHead::writing(moved_to, if next_archive.is_empty() { archive } else { next_archive });
        }
        Some(Owner { unread: Some(format!("the backup has moved more than {MOVES_MAX} times")), ..owner })
    }

    /// Makes a selector of the newest state name the owner's location, if the hub here is not the owner.
    pub(in crate::backup) async fn follow_moves(
        &self,
        selector: &Selector,
    ) -> Result<Selector, OperationError> {
        let mut selector = selector.clone();
        if selector.from.is_some() || selector.archive.is_some() || selector.at.is_some() {
            return Ok(selector);
        }
        let register = self.state(&selector.hub).await?;
        let Some(view) = &register.hub else { return Ok(selector) };
        let origin = view.origin.as_ref().filter(|_| register.row.awaits_takeover);
        let awaited = origin.map(|it| RegisterHead::writing(it.taken_url(), it.taken_archive()));
        if let Some(start) = awaited.as_ref().or(register.lost.as_ref())
            && let Some(owner) = self.find_owner(&view.name, start, &register.cluster).await
        {
            let url = if owner.unread.is_some() { start.url.clone() } else { owner.head.url };
            selector.from = (url != view.backup.url).then_some(url);
        }
        Ok(selector)
    }
}
