//! Backup metrics, and the conditions behind them for health checks. Each node reports the partitions that it leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::time::Timestamp;

use super::{Counters, Gauges};
use crate::observe::codes::{self, Code};

/// The state of one background task: a partition's archiver, or a hub's verification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct BackupCondition {
    /// Name of the task hub.
    hub: String,
    /// Since when acknowledged writes are not restorable.
    exposed_since: Option<Timestamp>,
    /// What an operator must fix, and its cause.
    problem: Option<(&'static Code, String)>,
}

/// Gauges and counters by hub. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct BackupMetrics {
    pub(super) rpo: Gauges,
    pub(super) problems: Gauges,
    pub(super) uploaded: Counters,
    pub(super) gaps: Counters,
    conditions: Arc<Mutex<BTreeMap<u64, BackupCondition>>>,
}

/// A task's entry in [`BackupMetrics`], removed on drop.
#[derive(Debug)]
pub struct BackupReporter {
    metrics: BackupMetrics,
    id: u64,
}

impl BackupMetrics {
    fn conditions(&self) -> MutexGuard<'_, BTreeMap<u64, BackupCondition>> {
        self.conditions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a task.
    pub fn reporter(&self, hub: &str) -> BackupReporter {
        let mut conditions = self.conditions();
        let id = conditions.last_key_value().map_or(0, |(id, _)| id + 1);
        conditions.insert(id, BackupCondition { hub: hub.to_owned(), ..BackupCondition::default() });
        BackupReporter { metrics: self.clone(), id }
    }

    /// Counts uploaded log bytes and new gaps.
    pub fn count(&self, hub: &str, bytes: u64, gaps: u64) {
        let labels = vec![("hub", hub.to_owned())];
        self.uploaded.get_or_create(&labels).inc_by(bytes);
        self.gaps.get_or_create(&labels).inc_by(gaps);
    }

    /// Removes the counters of a removed hub.
    pub(super) fn forget(&self, hub: &str) {
        let labels = vec![("hub", hub.to_owned())];
        self.uploaded.remove(&labels);
        self.gaps.remove(&labels);
    }

    /// Sets the gauges. The RPO is computed here, so that it keeps growing while an upload hangs.
    pub fn measure(&self, now: Timestamp) {
        let conditions = self.conditions();
        self.rpo.clear();
        self.problems.clear();
        for BackupCondition { hub, exposed_since, problem } in conditions.values() {
            let age = exposed_since.map_or(Duration::ZERO, |since| now.since(since));
            let rpo = self.rpo.get_or_create(&vec![("hub", hub.clone())]).clone();
            rpo.set(rpo.get().max(i64::try_from(age.as_secs()).unwrap_or(i64::MAX)));
            if let Some((code, _)) = problem {
                self.problems.get_or_create(&vec![("hub", hub.clone()), ("code", code.id.to_owned())]).set(1);
            }
        }
    }

    /// One finding per code, naming the first affected hub and counting the others.
    pub fn findings(&self) -> Vec<(&'static Code, String)> {
        let conditions = self.conditions();
        let finding = |code: &'static Code| {
            let causes: BTreeMap<&str, &str> = conditions
                .values()
                .filter_map(|it| {
                    Some((
                        it.hub.as_str(),
                        it.problem.as_ref().filter(|(of, _)| of.id == code.id)?.1.as_str(),
                    ))
                })
                .collect();
            let (hub, cause) = causes.first_key_value()?;
            let others =
                if causes.len() > 1 { format!(" and {} more", causes.len() - 1) } else { String::new() };
            Some((code, format!("task hub {hub}{others}: {cause}")))
        };
        codes::all().filter_map(finding).collect()
    }
}

impl BackupReporter {
    /// Replaces the task's condition. Returns whether the problem's code has changed.
    pub fn report(&self, exposed_since: Option<Timestamp>, problem: Option<(&'static Code, String)>) -> bool {
        let mut conditions = self.metrics.conditions();
        let condition = conditions.entry(self.id).or_default();
        let has_changed = condition.problem.as_ref().map(|it| it.0.id) != problem.as_ref().map(|it| it.0.id);
        (condition.exposed_since, condition.problem) = (exposed_since, problem);
        has_changed
    }
}

impl Drop for BackupReporter {
    fn drop(&mut self) {
        self.metrics.conditions().remove(&self.id);
    }
}
