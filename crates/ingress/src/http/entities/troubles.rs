//! Locks that would never be given back, as a node's status tells of them unasked.
//!
//! Nothing runs by itself: they are looked for when health is asked, and with each status in a hub whose counts say
//! that it has a lock. Not here: who holds and who waits (`node`); a status names no entity and no instance.

use std::time::Duration;

use engine::partition::command::Section;
use engine::partition::entities::waits;
use engine::partition::view::LockedEntity;
use engine::time::Timestamp;
use server::node::Hub;
use server::observe::codes::Code;
use server::partition::messages::Unavailable;

use super::LockTrouble;

/// Younger locks are not judged: partitions are read at different moments, and busy ones have moved on in between.
const HELD_MIN: Duration = Duration::from_secs(60);
/// Of so many holders it is asked whether they have ended.
const HOLDERS_MAX: usize = 100;
/// For so long a look reads on: both have to end within the time of a status, and what some locks show is true of all.
const READING_MAX: Duration = Duration::from_millis(150);
/// Time for an execution that has just ended to give its locks back.
const GIVING_BACK: Duration = Duration::from_millis(200);

/// What is known of a hub's locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HubLocks {
    /// The hub has not answered.
    Unknown,
    /// Some are held, and have not been looked at.
    Held,
    /// So many would never be given back; one may count as both.
    Judged {
        /// Their holders have ended.
        orphaned: usize,
        /// Their holders wait in a circle, or behind one.
        deadlocked: usize,
    },
}

impl HubLocks {
    const WELL: Self = Self::Judged { orphaned: 0, deadlocked: 0 };

    /// What follows from a hub's counts alone.
    pub(in super::super) fn counted(has_locks: bool) -> Self {
        if has_locks { Self::Held } else { Self::WELL }
    }

    /// How many locks have a trouble, where that is known.
    pub(in super::super) fn with(self, trouble: LockTrouble) -> Option<usize> {
        let Self::Judged { orphaned, deadlocked } = self else { return None };
        Some(match trouble {
            LockTrouble::Orphaned => orphaned,
            LockTrouble::Deadlock => deadlocked,
        })
    }

    /// Each trouble that there is, with its code and in words.
    pub(in super::super) fn told(self, hub: &str) -> Vec<(&'static Code, String)> {
        let told = |trouble: LockTrouble| {
            let count = self.with(trouble).filter(|count| *count > 0)?;
            let are = if count == 1 { "entity is" } else { "entities are" };
            let how = match trouble {
                LockTrouble::Orphaned => "by an execution that is over",
                LockTrouble::Deadlock => "in a deadlock",
            };
            let listed = format!("`outlast entity list --locked --hub {hub}`");
            Some((trouble.code(), format!("{count} {are} locked {how}; {listed} says which")))
        };
        LockTrouble::ALL.into_iter().filter_map(told).collect()
    }
}

/// Looks at the locks of a hub. What seems wrong counts only if a second look finds it too.
pub(in super::super) async fn judge(hub: &Hub, now: Timestamp) -> Result<HubLocks, Unavailable> {
    let locks = held_long(hub, now).await?;
    let mut asked = Vec::new();
    for holder in holders(&locks) {
        asked.push(async move { hub.is_orphaned(holder).await.map(|is_over| is_over.then_some(holder)) });
    }
    let over = futures_util::future::try_join_all(asked).await?;
    let over: Vec<&Section> = over.into_iter().flatten().collect();
    if over.is_empty() && waits::circle(&locks).is_empty() {
        return Ok(HubLocks::WELL);
    }
    tokio::time::sleep(GIVING_BACK).await;
    let still = held_long(hub, now).await?;
    let circle = waits::circle(&still);
    Ok(HubLocks::Judged {
        orphaned: still.iter().filter(|lock| over.contains(&&lock.holder.section)).count(),
        deadlocked: still.iter().filter(|lock| circle.contains(&lock.holder.section)).count(),
    })
}

/// Those that somebody waits for come first, then the oldest.
async fn held_long(hub: &Hub, now: Timestamp) -> Result<Vec<LockedEntity>, Unavailable> {
    let mut locks = hub.locks_until(|| tokio::time::sleep(READING_MAX)).await?;
    locks.retain(|lock| lock.holder.since.plus(HELD_MIN) <= now);
    locks.sort_by_key(|lock| (lock.waiters.is_empty(), lock.holder.since));
    Ok(locks)
}

/// The first holders, each once.
fn holders(locks: &[LockedEntity]) -> Vec<&Section> {
    let mut holders = Vec::new();
    for section in locks.iter().map(|lock| &lock.holder.section) {
        if holders.len() < HOLDERS_MAX && !holders.contains(&section) {
            holders.push(section);
        }
    }
    holders
}
