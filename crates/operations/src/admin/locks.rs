//! Detects entity locks that will never be released.
//!
//! The check runs on demand: for each health request, and for each status request on a hub that holds locks.

use std::time::Duration;

use api::{LockIssue, LockSummary};
use engine::partition::command::Section;
use engine::partition::entities::waits;
use engine::partition::view::LockedEntity;
use engine::time::Timestamp;
use node::Hub;
use partition::messages::Unavailable;
use runtime::observe::codes::{self, Code};

/// Newer locks are skipped, because partitions are read at different times and may disagree about them.
const HELD_MIN: Duration = Duration::from_secs(60);
/// Maximum number of holders checked for having ended.
const HOLDERS_MAX: usize = 100;
/// Time limit of a scan. Two must fit in a status request, and an issue found in a subset is still real.
const READING_MAX: Duration = Duration::from_millis(150);
/// Time for an execution that has just ended to release its locks.
const RELEASE_DELAY: Duration = Duration::from_millis(200);

const HEALTHY: LockSummary = LockSummary::Checked { orphaned: 0, deadlocked: 0 };

/// The summary that follows from a hub's counts alone.
pub fn unchecked(has_locks: bool) -> LockSummary {
    if has_locks { LockSummary::Held } else { HEALTHY }
}

/// Each kind of issue with its error code and, if known, the number of affected locks.
pub fn issues(summary: LockSummary) -> [(LockIssue, &'static Code, Option<usize>); 2] {
    let (orphaned, deadlocked) = match summary {
        LockSummary::Checked { orphaned, deadlocked } => (Some(orphaned), Some(deadlocked)),
        LockSummary::Unknown | LockSummary::Held => (None, None),
    };
    [
        (LockIssue::Orphaned, &codes::ORPHANED_LOCK, orphaned),
        (LockIssue::Deadlock, &codes::DEADLOCK, deadlocked),
    ]
}

/// A code and message for each issue found. Messages name no entity or instance.
pub(super) fn describe(summary: LockSummary, hub: &str) -> Vec<(&'static Code, String)> {
    let messages = issues(summary).into_iter().filter_map(|(issue, code, count)| {
        let count = count.filter(|count| *count > 0)?;
        let are = if count == 1 { "entity is" } else { "entities are" };
        let how = if issue == LockIssue::Deadlock { "in a deadlock" } else { "by a finished execution" };
        Some((code, format!("{count} {are} locked {how}; see `outlast entity list --locked --hub {hub}`")))
    });
    messages.collect()
}

/// Checks a hub's locks. An issue counts only if a second scan confirms it.
pub async fn check(hub: &Hub, now: Timestamp) -> Result<LockSummary, Unavailable> {
    let locks = held_long(hub, now).await?;
    let mut requests = Vec::new();
    for holder in holders(&locks) {
        requests.push(async move { hub.is_orphaned(holder).await.map(|is_over| is_over.then_some(holder)) });
    }
    let over = futures_util::future::try_join_all(requests).await?;
    let over: Vec<&Section> = over.into_iter().flatten().collect();
    if over.is_empty() && waits::circle(&locks).is_empty() {
        return Ok(HEALTHY);
    }
    tokio::time::sleep(RELEASE_DELAY).await;
    let still = held_long(hub, now).await?;
    let circle = waits::circle(&still);
    Ok(LockSummary::Checked {
        orphaned: still.iter().filter(|lock| over.contains(&&lock.holder.section)).count(),
        deadlocked: still.iter().filter(|lock| circle.contains(&lock.holder.section)).count(),
    })
}

/// Returns long-held locks: contended ones first, then the oldest.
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
