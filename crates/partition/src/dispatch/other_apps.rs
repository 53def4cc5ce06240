//! Admission of workers whose app does not own the task hub, and a record of recent rejections.
//!
//! Such workers get no work even when admitted (`matcher::ownership`).

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use engine::catalog::{Lease, LeaseOwner, OtherApps};

/// How long a rejection is remembered. Workers retry within half a minute.
const KNOWN_FOR: Duration = Duration::from_secs(600);
/// Minimum interval between reports about the same site and app.
const REPORT_INTERVAL: Duration = Duration::from_secs(3_600);
/// Maximum entries per task hub.
const KNOWN_MAX: usize = 64;

/// The admission decision for a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerAdmission {
    /// Its app owns the hub, or is about to, or no app does.
    Works,
    /// It may wait until the hub is handed over to its app.
    StandsBy,
    /// It is disconnected.
    Refused,
}

impl WorkerAdmission {
    /// Decides admission for the workers of `app`.
    pub fn of(lease: &Lease, app: &str) -> Self {
        let is_own = |owner: LeaseOwner<'_>| owner.app.is_empty() || owner.app == app;
        match lease.policy.other_apps() {
            _ if is_own(lease.lease_owner()) || is_own(lease.given().1) => Self::Works,
            OtherApps::StandBy => Self::StandsBy,
            OtherApps::Refused => Self::Refused,
        }
    }
}

/// Workers that this node rejected from a task hub, by site and app.
#[derive(Debug, Default)]
pub struct OtherAppWorkers(Mutex<BTreeMap<(String, String), RecentRejections>>);

#[derive(Debug)]
struct RecentRejections {
    last: Duration,
    reported_at: Duration,
}

impl OtherAppWorkers {
    /// Records a rejection, and returns whether it should be reported.
    pub fn record_rejection(&self, (site, app): (&str, &str), now: Duration) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, seen| seen.last + KNOWN_FOR > now);
        let who = (site.to_owned(), app.to_owned());
        if let Some(seen) = all.get_mut(&who) {
            seen.last = now;
            let is_report_due = seen.reported_at + REPORT_INTERVAL <= now;
            if is_report_due {
                seen.reported_at = now;
            }
            return is_report_due;
        }
        let has_room = all.len() < KNOWN_MAX;
        if has_room {
            all.insert(who, RecentRejections { last: now, reported_at: now });
        }
        has_room
    }

    /// Recent rejections by site and app, with their ages.
    pub fn lately(&self, now: Duration) -> Vec<((String, String), Duration)> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all.iter().filter(|(_, seen)| seen.last + KNOWN_FOR > now);
        known.map(|(who, seen)| (who.clone(), now.saturating_sub(seen.last))).collect()
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::{LeaseMove, LeasePolicy, Ownership};

    use super::*;

    #[test]
    fn workers_of_another_app_are_refused_unless_they_may_wait() {
        let of = |app: &str| Lease { app: app.to_owned(), ..Lease::default() };
        let shop = of("shop");
        let all = |lease: &Lease| ["shop", "laptop", ""].map(|app| WorkerAdmission::of(lease, app));
        assert_eq!(all(&of("")), [WorkerAdmission::Works; 3], "a hub without an app accepts every worker");
        assert_eq!(all(&shop), [WorkerAdmission::Works, WorkerAdmission::Refused, WorkerAdmission::Refused]);
        let moving = LeaseMove { app: "laptop".to_owned(), ..LeaseMove::default() };
        let leaving = Lease { moving: Some(moving), ..shop.clone() };
        assert_eq!(all(&leaving), [WorkerAdmission::Works, WorkerAdmission::Works, WorkerAdmission::Refused]);
        let policy = LeasePolicy { other_apps: OtherApps::StandBy.into(), ..LeasePolicy::default() };
        let patient = Lease { policy, ..shop.clone() };
        assert_eq!(
            all(&patient),
            [WorkerAdmission::Works, WorkerAdmission::StandsBy, WorkerAdmission::StandsBy]
        );
        let policy = LeasePolicy { ownership: Ownership::EverySite.into(), ..LeasePolicy::default() };
        assert_eq!(
            all(&Lease { policy, ..shop }),
            [WorkerAdmission::Works, WorkerAdmission::Refused, WorkerAdmission::Refused]
        );
    }

    #[test]
    fn repeated_rejections_are_reported_once_an_hour() {
        let (other_workers, second) = (OtherAppWorkers::default(), Duration::from_secs);
        let reports =
            (0..7_300).filter(|now| other_workers.record_rejection(("west", "laptop"), second(*now)));
        assert_eq!(reports.collect::<Vec<u64>>(), [0, 3_600, 7_200]);
        assert!(other_workers.record_rejection(("west", "desktop"), second(7_300)));
        assert_eq!(other_workers.lately(second(7_301)).len(), 2);
        assert!(other_workers.lately(second(9_000)).is_empty());
        assert!(other_workers.record_rejection(("west", "laptop"), second(9_000)), "it had gone");
    }
}
