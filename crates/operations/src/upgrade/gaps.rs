//! Finds work that a service's new version should have shown by now. Its health is unknown until it has.

use engine::catalog::upgrade::{Stage, Upgrade};
use node::worker_connections::WorkEvent;
use partition::dispatch::{Kind, Queue};

use super::workers::{Instance, is_previous};
use crate::hosting::{Owner, WorkReport};

/// Results of the previous version after which the new one should have had some too.
const RESULTS_MIN: u64 = 10;

/// Describes the first gap. `owner_site` holds the hub's lease.
pub(super) fn find(
    upgrade: &Upgrade,
    report: &WorkReport,
    instances: &[Instance<'_>],
    owner_site: Option<&str>,
) -> Option<String> {
    let (old, new) = instances.iter().partition(|it| it.work.version == upgrade.previous);
    let it = Comparison { upgrade, report, old, new };
    it.unproven_activity()
        .or_else(|| it.bypassed())
        .or_else(|| it.unreplaced_worker())
        .or_else(|| it.neglected_work())
        .or_else(|| it.idle(owner_site))
}

struct Comparison<'a> {
    upgrade: &'a Upgrade,
    report: &'a WorkReport,
    old: Vec<&'a Instance<'a>>,
    new: Vec<&'a Instance<'a>>,
}

impl Comparison<'_> {
    /// An activity that the new version has received and never completed. The success of others would hide it.
    fn unproven_activity(&self) -> Option<String> {
        let complete = self.new.iter().filter(|it| it.connections.iter().all(|it| it.is_complete));
        let connections: Vec<_> = complete.flat_map(|it| &it.connections).collect();
        let open = connections.iter().flat_map(|it| it.running.iter().chain(&it.failed)).map(|it| &it.1);
        let mut unproven = open.filter(|name| !connections.iter().any(|it| it.succeeded.contains(*name)));
        let name = unproven.nth(usize::try_from(self.upgrade.policy.max_failed).unwrap_or(usize::MAX))?;
        Some(format!("activity {name:.200} has not succeeded on the new version yet"))
    }

    /// An upgraded instance in a site where only the previous version has done work. A standby site has none at all.
    fn bypassed(&self) -> Option<String> {
        let results = |instances: &[&Instance<'_>], site: &str| -> u64 {
            instances.iter().filter(|it| it.site == site).map(|it| it.work.result_count()).sum()
        };
        let idle = self.new.iter().find(|it| {
            it.work.is_connected
                && results(&self.new, &it.site) == 0
                && results(&self.old, &it.site) + self.lookalike_results(it) >= RESULTS_MIN
        })?;
        Some(format!("the new version has had no work on {} yet", idle.work.node))
    }

    /// If an instance's worker is unclaimed, older ones with the same filter stand for the instances not yet upgraded.
    fn lookalike_results(&self, new: &Instance<'_>) -> u64 {
        let joined =
            new.connections.iter().find(|it| matches!(it.owner, Owner::Joined(_)) && it.filter.is_some());
        let Some(joined) =
            joined.filter(|_| self.old.iter().all(|it| it.site == new.site) && !self.old.is_empty())
        else {
            return 0;
        };
        let older = self
            .report
            .connections
            .iter()
            .filter(|it| it.owner == Owner::Unknown && it.filter == joined.filter);
        older.flat_map(|it| it.counts).map(|it| it[WorkEvent::Succeeded as usize]).sum()
    }

    /// An unclaimed worker that seems to have been the previous version's, and has no successor.
    fn unreplaced_worker(&self) -> Option<String> {
        let has_left = |node: u64| {
            let mut previous = self.report.connections.iter().filter(|it| is_previous(self.upgrade, it));
            previous.any(|it| matches!(&it.owner, Owner::Left(nodes) if nodes.contains(&node)))
        };
        let batch = &self.upgrade.progress.batch;
        let found = self
            .new
            .iter()
            .find(|it| batch.contains(&it.node) && !it.work.is_connected && has_left(it.node))?;
        Some(format!(
            "a worker left the hub when the previous version stopped on {}, and none has joined since",
            found.work.node
        ))
    }

    /// Waiting work that the previous version did, of a kind that the new one has not taken at all.
    fn neglected_work(&self) -> Option<String> {
        let before = self.upgrade.baseline.workers.as_ref().filter(|_| !self.new.is_empty())?;
        // If another site takes it, the new version is on standby.
        let elsewhere = self.old.iter().filter(|old| self.new.iter().all(|it| it.site != old.site));
        let takers: Vec<_> = self.new.iter().chain(elsewhere).flat_map(|it| &it.connections).collect();
        let is_neglected = |queue: &&Queue| {
            let is_accepted = (before.names.is_empty() && queue.taken)
                || before.names.iter().any(|it| it.eq_ignore_ascii_case(&queue.name));
            let mut previous = self.report.connections.iter().filter(|it| is_previous(self.upgrade, it));
            let (kind, is_own): (usize, bool) = match queue.kind {
                Kind::Turn => (0, is_accepted),
                Kind::Activity => (1, previous.any(|it| it.succeeded.contains(&queue.name))),
                Kind::Batch => (2, is_accepted),
            };
            is_own
                && before.results.get(kind).is_some_and(|it| it.succeeded > 0)
                && takers.iter().all(|it| it.counts[kind][WorkEvent::Delivered as usize] == 0)
        };
        let queue = self.report.waiting.iter().find(is_neglected)?;
        Some(format!("work for {:.200} is waiting, and the new version has taken none", queue.name))
    }

    /// A new version that has succeeded at nothing. A standby site gets no work, so it may go before the owner's.
    fn idle(&self, owner_site: Option<&str>) -> Option<String> {
        let Upgrade { service, progress, .. } = self.upgrade;
        let is_at_owner = |it: &&Instance<'_>| Some(it.site.as_str()) == owner_site;
        let is_on_standby = self.old.iter().any(is_at_owner) && !self.new.iter().any(is_at_owner);
        // Results count from the last resume, but work that went well during the pause is evidence too.
        let has_worked = self.new.iter().flat_map(|it| it.work.results).any(|it| it.succeeded > 0)
            || self.new.iter().flat_map(|it| &it.connections).any(|it| it.is_proven);
        let is_due = progress.needs_work && progress.stage() == Stage::Observe && !self.new.is_empty();
        (is_due && !has_worked && !is_on_standby).then(|| {
            format!(
                "the new version has done no work yet; give it some, or accept it untested with \
                 `outlast upgrade resume --service {service} --allow-idle`"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use control::upgrade::evidence::InstanceWork;
    use engine::catalog::upgrade::{Tally, WorkerBaseline};

    use super::*;
    use crate::hosting::ConnectionWork;

    #[test]
    fn a_release_that_may_be_idle_is_held_only_by_waiting_work_that_its_predecessor_did() {
        let mut upgrade = Upgrade { previous: 1, ..Upgrade::default() };
        let (results, names) =
            (vec![Tally { received: 1, succeeded: 1, failed: 0 }; 2], vec!["order".to_owned()]);
        upgrade.baseline.workers =
            Some(Box::new(WorkerBaseline { results, names, ..WorkerBaseline::default() }));
        let is_held = |kind, name: &str, delivered| {
            let previous = ConnectionWork {
                owner: Owner::Instance { node: 1, version: 1 },
                succeeded: ["charge".to_owned()].into(),
                ..ConnectionWork::default()
            };
            let queue =
                Queue { kind, name: name.to_owned(), version: String::new(), waiting: 1, taken: true };
            let report =
                WorkReport { connections: vec![previous], waiting: vec![queue], ..WorkReport::default() };
            let new = ConnectionWork { counts: [[delivered, 0, 0, 0]; 3], ..ConnectionWork::default() };
            let work = InstanceWork { version: 2, is_connected: true, ..InstanceWork::default() };
            let instances = [Instance { node: 1, site: String::new(), work, connections: vec![&new] }];
            find(&upgrade, &report, &instances, None).is_some()
        };
        for (kind, name) in [(Kind::Turn, "order"), (Kind::Activity, "charge")] {
            assert!(is_held(kind, name, 0));
            assert!(!is_held(kind, name, 1) && !is_held(kind, "unrelated", 0));
        }
    }

    #[test]
    fn a_release_needs_one_success_unless_the_owner_site_is_still_to_come() {
        let mut upgrade = Upgrade { previous: 1, ..Upgrade::default() };
        upgrade.progress.needs_work = true;
        upgrade.progress.set_stage(Stage::Observe);
        // Each instance is a site, a version and a number of successes.
        let is_held = |instances: &[(&str, u32, u64)]| {
            let instance = |(site, version, succeeded): &(&str, u32, u64)| {
                let results = [Tally { received: 1, succeeded: *succeeded, failed: 1 }; 3];
                let work = InstanceWork { version: *version, results, ..InstanceWork::default() };
                Instance { node: 1, site: (*site).to_owned(), work, connections: Vec::new() }
            };
            let instances: Vec<_> = instances.iter().map(instance).collect();
            find(&upgrade, &WorkReport::default(), &instances, Some("west")).is_some()
        };
        assert!(is_held(&[("west", 2, 0), ("west", 1, 1)]) && is_held(&[("west", 2, 0), ("east", 1, 0)]));
        assert!(!is_held(&[("east", 2, 0), ("west", 1, 1)]));
        assert!(is_held(&[("east", 2, 0), ("west", 2, 0)]) && is_held(&[("east", 2, 0)]));
        assert!(!is_held(&[("east", 2, 0), ("west", 2, 1)]));
    }
}
