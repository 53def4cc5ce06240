//! The state machine of rolling upgrades, for hosted services and for Outlast itself.
//!
//! The catalog leader reads the upgrade, *then* observes the members, and proposes the result of [`Controller::step`].
//! A node reports itself as not ready, *then* reads the upgrade once more, and stops only if [`restart_due`] still
//! holds. With this order, the leader never counts on a node that is about to stop.

pub mod evidence;
mod operator;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::services::Service;
use engine::catalog::upgrade::{Member, Phase, Progress, Stage, Upgrade};
use engine::id::NodeId;
use engine::time::Timestamp;

pub use self::operator::{Request, apply_request, implied_target};
use crate::availability::{Availability, Blocker, Waivers};
use crate::mutants;

/// The process of a member, as its node reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// A service version number, or the hash of an Outlast binary.
    pub version: String,
    /// It serves, and is not about to stop.
    pub is_ready: bool,
    /// Why the desired version cannot run.
    pub failure: Option<String>,
}

/// The result of the health policy, with its reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Verdict {
    /// The policy is met.
    #[default]
    Healthy,
    /// Some input is missing.
    Unknown(String),
    /// The policy is violated, but may be met again.
    Unhealthy(String),
    /// The policy is violated, and waiting cannot help.
    Failed(String),
}

impl Verdict {
    /// The more severe of two verdicts, or this one if they are equally severe.
    #[must_use]
    pub fn or_worse(self, other: Self) -> Self {
        let severity = |verdict: &Self| match verdict {
            Self::Healthy => 0,
            Self::Unknown(_) => 1,
            Self::Unhealthy(_) => 2,
            Self::Failed(_) => 3,
        };
        if severity(&other) > severity(&self) { other } else { self }
    }
}

/// The input of one step.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// The nodes that should run a process now. For those already in the upgrade, only the id matters.
    pub members: Vec<Member>,
    /// By node id. A node that did not respond has no entry.
    pub processes: BTreeMap<u64, Process>,
    /// The health of the cluster and its workload.
    pub verdict: Verdict,
    /// What a stop must preserve. For a service, only its own instances.
    pub availability: Availability,
    /// For a service, the nodes that did not respond, including those that have lost their instance.
    pub unresponsive: BTreeSet<u64>,
    /// For a service, the nodes on which the verdict covers results of the new version.
    pub judged: BTreeSet<u64>,
}

/// The upgrade to advance. Later active ones belong to the same plan, and wait for it.
pub fn running(upgrades: &[Upgrade]) -> Option<&Upgrade> {
    upgrades.iter().find(|it| it.is_active()).filter(|it| !it.progress.paused)
}

/// Starts the deadlines of an upgrade that has waited for another of its plan, or cancels it if that one failed.
pub fn leave_queue(upgrades: &[Upgrade], upgrade: &Upgrade, now: Timestamp) -> Option<Progress> {
    let before =
        upgrades.iter().find(|it| it.group != 0 && it.group == upgrade.group && it.id + 1 == upgrade.id)?;
    let mut next = Some(upgrade.progress.clone()).filter(|it| it.phase() == Phase::Upgrading)?;
    let ended = Timestamp::from(before.progress.since);
    if before.progress.phase() != Phase::Completed {
        enter_phase(&mut next, Phase::RollingBack, now);
        next.failure = format!("upgrade {} of the same plan did not complete", before.id);
    } else if Timestamp::from(next.attempt) < ended && next.batch.is_empty() {
        enter_phase(&mut next, Phase::Upgrading, now.max(ended));
    }
    Some(next).filter(|it| *it != upgrade.progress)
}

/// The nodes that an upgrade of Outlast is restarting, or is about to.
pub fn restarting(upgrades: &[Upgrade]) -> BTreeSet<NodeId> {
    let upgrade = running(upgrades).filter(|it| it.is_cluster() && it.progress.stage() != Stage::Observe);
    upgrade.into_iter().flat_map(Upgrade::batch).map(|it| NodeId(it.node)).collect()
}

/// The member on `node`, if its process of version `running` should stop now.
pub fn restart_due<'a>(upgrade: &'a Upgrade, node: u64, running: &str) -> Option<&'a Member> {
    let is_replacing = matches!(upgrade.progress.stage(), Stage::Drain | Stage::Replace);
    let member = upgrade.batch().find(|it| it.node == node && !upgrade.is_desired(it, running));
    member.filter(|_| is_replacing && upgrade.is_active() && !upgrade.progress.paused)
}

/// Checks that the current batch can stop. Repeated just before each stop, since other nodes can fail at any time.
pub fn check_batch(upgrade: &Upgrade, availability: &Availability) -> Result<(), Blocker> {
    // A service's batch stops with the entry that chooses it.
    if !upgrade.is_cluster() || mutants::active("upgrade-trusts-an-old-check") {
        return Ok(());
    }
    availability.check(&upgrade.progress.batch.iter().copied().map(NodeId).collect(), waivers(upgrade))
}

/// The request that starts, resumes or reverses an upgrade must accept the loss of the hubs that exist then.
fn waivers(upgrade: &Upgrade) -> Waivers {
    Waivers { downtime: upgrade.policy.allow_downtime, erasure: Some(upgrade.progress.attempt.into()) }
}

/// Adds new members, drops those that are gone, and sorts them into upgrade order.
pub fn update_members(progress: &mut Progress, current: &[Member]) {
    let known = |member: &Member| progress.members.iter().find(|it| it.node == member.node).cloned();
    // A new node joins the upgrade once its version is known.
    let merged = current.iter().map(|it| known(it).unwrap_or_else(|| it.clone()));
    progress.members = merged.filter(|it| !it.previous.is_empty()).collect();
    progress.members.sort_by(|a, b| (&a.domain, a.node).cmp(&(&b.domain, b.node)));
    progress.batch.retain(|node| current.iter().any(|it| it.node == *node));
}

/// Corrects `next` for members that lost their instance and got a new one, which runs the previous version. Storing
/// them as upgraded would replace that instance without a check.
pub fn reset_reassigned(before: &Upgrade, service: &Service, next: &mut Progress) {
    let runs_previous =
        |node: u64| service.version_on(NodeId(node)).is_some_and(|it| it.number == before.previous);
    for member in before.progress.members.iter().filter(|it| it.upgraded && runs_previous(it.node)) {
        next.members.iter_mut().filter(|it| it.node == member.node).for_each(|it| it.upgraded = false);
        next.batch.retain(|node| *node != member.node);
    }
}

fn enter(progress: &mut Progress, stage: Stage, now: Timestamp) {
    progress.set_stage(stage);
    progress.since = now.into();
    progress.waiting.clear();
    progress.lacks_evidence = false;
    if stage == Stage::Check {
        progress.batch.clear();
    }
}

fn enter_phase(progress: &mut Progress, phase: Phase, now: Timestamp) {
    enter(progress, Stage::Check, now);
    progress.set_phase(phase);
    progress.paused = false;
    progress.attempt = now.into();
}

/// The leader's memory of how long health has been good or bad. A new leader starts both periods again.
#[derive(Debug, Default)]
pub struct Controller {
    /// The start of the stage that the periods belong to.
    stage_since: Option<Timestamp>,
    healthy_since: Option<Timestamp>,
    unhealthy_since: Option<Timestamp>,
}

impl Controller {
    /// The upgrade's next state, or `None` if it is unchanged.
    pub fn step(&mut self, upgrade: &Upgrade, seen: &Observation, now: Timestamp) -> Option<Progress> {
        if !upgrade.is_active() || upgrade.progress.paused {
            return None;
        }
        let mut step = Step { upgrade: upgrade.clone(), seen, now };
        let lost = step.lost_member();
        update_members(&mut step.upgrade.progress, &seen.members);
        step.upgrade.progress.unjudged.retain(|node| !seen.judged.contains(node));
        let verdict = lost.map_or_else(|| step.verdict(), Verdict::Failed);
        let lasted = self.track(upgrade.progress.since.into(), &verdict, now).as_millis();
        match (upgrade.progress.stage(), verdict) {
            (_, Verdict::Failed(why)) => step.fail(&why),
            // The batch is expected to be down, so health is excused until the deadline.
            (Stage::Drain | Stage::Replace, _) => step.await_batch(),
            (_, Verdict::Unhealthy(why))
                if step.is_overdue() || lasted >= u128::from(upgrade.policy.unhealthy_ms) =>
            {
                step.fail(&why);
            }
            (_, Verdict::Unhealthy(why)) => step.wait(&format!("unhealthy: {why}")),
            (_, Verdict::Unknown(why)) => {
                step.wait(&format!("health is unknown: {why}"));
                let progress = &mut step.upgrade.progress;
                progress.lacks_evidence = progress.paused && progress.needs_work;
            }
            (Stage::Check, Verdict::Healthy) => step.start_batch(),
            (Stage::Observe, Verdict::Healthy) if lasted >= u128::from(upgrade.policy.observe_ms) => {
                enter(&mut step.upgrade.progress, Stage::Check, now);
            }
            (Stage::Observe, Verdict::Healthy) => step.upgrade.progress.waiting.clear(),
        }
        Some(step.upgrade.progress).filter(|next| *next != upgrade.progress)
    }

    /// How long health has been continuously good, or continuously bad, in this stage.
    fn track(&mut self, stage_since: Timestamp, verdict: &Verdict, now: Timestamp) -> Duration {
        if self.stage_since != Some(stage_since) {
            *self = Self { stage_since: Some(stage_since), ..Self::default() };
        }
        self.healthy_since = self.healthy_since.or(Some(now)).filter(|_| *verdict == Verdict::Healthy);
        self.unhealthy_since =
            self.unhealthy_since.or(Some(now)).filter(|_| matches!(verdict, Verdict::Unhealthy(_)));
        now.since(self.healthy_since.or(self.unhealthy_since).unwrap_or(now))
    }
}

struct Step<'a> {
    upgrade: Upgrade,
    seen: &'a Observation,
    now: Timestamp,
}

impl Step<'_> {
    fn is_forward(&self) -> bool {
        self.upgrade.progress.phase() == Phase::Upgrading
    }

    fn is_overdue(&self) -> bool {
        let Upgrade { policy, progress, .. } = &self.upgrade;
        let extra = if progress.stage() == Stage::Observe { policy.observe_ms } else { 0 };
        self.now.since(progress.since.into()) > Duration::from_millis(policy.timeout_ms.saturating_add(extra))
    }

    fn process(&self, member: &Member) -> Option<&Process> {
        self.seen.processes.get(&member.node)
    }

    fn serves(&self, member: &Member) -> bool {
        self.process(member).is_some_and(|it| it.is_ready && self.upgrade.is_desired(member, &it.version))
    }

    /// Whether the member is ready on its desired version, or a rollback need not wait for that.
    fn has_arrived(&self, member: &Member) -> bool {
        let is_excused = !member.upgraded && self.upgrade.baseline.unready.contains(&member.node);
        match self.process(member) {
            Some(it) => (it.is_ready || is_excused) && self.upgrade.is_desired(member, &it.version),
            // A release that takes machines down must leave the other domains without delay.
            None => !member.upgraded && !self.upgrade.is_cluster(),
        }
    }

    /// Reports an upgraded instance that was given up because its node died. The release may be the cause.
    fn lost_member(&self) -> Option<String> {
        let is_lost = |node| {
            self.seen.unresponsive.contains(&node) && self.seen.members.iter().all(|it| it.node != node)
        };
        let lost = self.upgrade.progress.members.iter().find(|it| it.upgraded && is_lost(it.node));
        lost.filter(|_| self.is_forward() && !mutants::active("rollout-forgets-a-dead-node")).map(went_down)
    }

    /// A single instance cannot prevent a batch. It is replaced in place, or moves once its node is chosen.
    fn redundant(&self) -> Availability {
        let mut availability = self.seen.availability.clone();
        availability.services.retain(|it| it.size > 1);
        availability
    }

    fn failure(&self, member: &Member) -> Option<String> {
        Some(format!("on {}: {}", member.name, self.process(member)?.failure.as_ref()?))
    }

    /// Adds the state of the upgraded members to the observed verdict. A rollback ignores health, which it is to repair.
    fn verdict(&self) -> Verdict {
        if !self.is_forward() {
            return Verdict::Healthy;
        }
        let upgraded = || self.upgrade.progress.members.iter().filter(|it| it.upgraded);
        if let Some(why) = upgraded().find_map(|it| self.failure(it)) {
            return Verdict::Failed(why);
        }
        match (&self.seen.verdict, upgraded().find(|it| !self.has_arrived(it))) {
            (Verdict::Healthy | Verdict::Unknown(_), Some(member)) => match self.process(member) {
                Some(_) => Verdict::Unhealthy(format!("the new version is not ready on {}", member.name)),
                None if self.upgrade.is_cluster() => {
                    Verdict::Unknown(format!("{} does not respond", member.name))
                }
                None => Verdict::Unhealthy(went_down(member)),
            },
            (verdict, _) => verdict.clone(),
        }
    }

    /// Pauses once the stage is overdue.
    fn wait(&mut self, why: &str) {
        self.upgrade.progress.paused = self.is_overdue();
        self.upgrade.progress.waiting = brief(why);
    }

    fn fail(&mut self, why: &str) {
        // Nobody has accepted that a rollback erases these.
        let accepted = Timestamp::from(self.upgrade.progress.attempt);
        let has_new_hubs = self.seen.availability.volatile.iter().any(|it| it.created > accepted);
        let pauses = self.upgrade.policy.pause_on_failure || has_new_hubs || !self.is_forward();
        let progress = &mut self.upgrade.progress;
        if pauses {
            (progress.paused, progress.waiting) = (true, brief(why));
        } else {
            enter_phase(progress, Phase::RollingBack, self.now);
            progress.failure = brief(why);
        }
    }

    fn start_batch(&mut self) {
        match self.choose_batch() {
            Err(why) => self.wait(&why),
            Ok(batch) if batch.is_empty() => {
                let phase = match (self.is_forward(), self.upgrade.is_cluster()) {
                    (false, _) => Phase::RolledBack,
                    (true, true) if !mutants::active("upgrade-finalizes-itself") => Phase::AwaitingFinalize,
                    (true, _) => Phase::Completed,
                };
                enter_phase(&mut self.upgrade.progress, phase, self.now);
            }
            Ok(batch) => {
                if self.is_forward() && !self.upgrade.is_cluster() && self.upgrade.baseline.workers.is_some()
                {
                    self.upgrade.progress.unjudged.extend(&batch);
                }
                self.upgrade.progress.batch = batch;
                self.mark_batch(self.is_forward());
                enter(&mut self.upgrade.progress, Stage::Drain, self.now);
            }
        }
    }

    fn mark_batch(&mut self, upgraded: bool) {
        let Progress { members, batch, .. } = &mut self.upgrade.progress;
        members.iter_mut().filter(|it| batch.contains(&it.node)).for_each(|it| it.upgraded = upgraded);
    }

    /// As many members of the next domain as can stop together. Empty if all are done.
    fn choose_batch(&self) -> Result<Vec<u64>, String> {
        let members = &self.upgrade.progress.members;
        let mut pending: Vec<&Member> = if self.is_forward() {
            members.iter().filter(|it| !it.upgraded).collect()
        } else {
            // An external manager may have upgraded a node out of turn.
            let differs =
                |member: &Member| self.process(member).is_some_and(|it| it.version != member.previous);
            members.iter().rev().filter(|it| it.upgraded || differs(it)).collect()
        };
        if !self.upgrade.is_cluster() {
            self.order_instances(&mut pending)?;
        }
        let availability = self.redundant();
        let unready = members.iter().filter(|member| self.process(member).is_none_or(|it| !it.is_ready));
        let down: Vec<u64> = unready.map(|it| it.node).collect();
        // A rollback may skip ahead, because an earlier member may be the one that endangers the quorum.
        let mut domain = pending.first().filter(|_| self.is_forward()).map(|it| &it.domain);
        let (mut batch, mut blocker) = (Vec::new(), None);
        for member in &pending {
            let is_last_running = !batch.is_empty() && batch.len() + 1 == members.len();
            if is_last_running || domain.is_some_and(|it| *it != member.domain) {
                continue;
            }
            let stopping = down.iter().chain(&batch).copied().chain([member.node]).map(NodeId).collect();
            match availability.check(&stopping, waivers(&self.upgrade)) {
                Ok(()) => {
                    batch.push(member.node);
                    domain = Some(&member.domain);
                }
                Err(why) => blocker = blocker.or_else(|| Some(format!("cannot stop {}: {why}", member.name))),
            }
        }
        blocker.filter(|_| batch.is_empty()).map_or(Ok(batch), Err)
    }

    /// Instances that are down go first and alone, so that the upgrade adds no outage to theirs.
    fn order_instances(&self, pending: &mut Vec<&Member>) -> Result<(), String> {
        let silent = self.upgrade.progress.members.iter().find(|it| self.process(it).is_none());
        if let Some(member) = silent.filter(|_| self.is_forward() || pending.is_empty()) {
            return Err(format!(
                "{} does not respond, and its instance has not been replaced yet",
                member.name
            ));
        }
        if pending.iter().any(|it| !self.serves(it))
            && !mutants::active("rollout-starts-with-a-ready-instance")
        {
            pending.retain(|it| !self.serves(it));
        }
        // These may not come back from a rollback.
        pending.sort_by_key(|it| !self.is_forward() && self.upgrade.baseline.unready.contains(&it.node));
        Ok(())
    }

    fn await_batch(&mut self) {
        let Some(late) = self.upgrade.batch().find(|it| !self.has_arrived(it)).cloned() else {
            let next = if self.is_forward() { Stage::Observe } else { Stage::Check };
            return enter(&mut self.upgrade.progress, next, self.now);
        };
        // It is not on its desired version, so this is the process that has yet to stop.
        let is_running = self.process(&late).is_some_and(|it| it.is_ready);
        let stage = if is_running { Stage::Drain } else { Stage::Replace };
        if stage == Stage::Replace && self.upgrade.progress.stage() == Stage::Drain {
            enter(&mut self.upgrade.progress, stage, self.now);
        }
        let cause = self.failure(&late).map_or_else(String::new, |why| format!(" ({why})"));
        match (is_running, check_batch(&self.upgrade, &self.seen.availability)) {
            (true, Err(_))
                if !self.is_forward() && check_batch(&self.upgrade, &self.redundant()).is_err() =>
            {
                self.mark_batch(true);
                enter(&mut self.upgrade.progress, Stage::Check, self.now);
            }
            (true, Err(why)) => self.wait(&format!("cannot stop {}: {why}", late.name)),
            (true, Ok(())) if self.upgrade.is_external() => {
                // An external manager has no deadline until it stops the node.
                self.upgrade.progress.set_stage(stage);
                self.upgrade.progress.waiting = format!("restart {}; see `outlast upgrade next`", late.name);
            }
            (true, Ok(())) => self.wait(&format!("the process on {} has not stopped yet{cause}", late.name)),
            (false, _) if self.is_overdue() => {
                let timeout = Duration::from_millis(self.upgrade.policy.timeout_ms);
                self.fail(&format!("the process on {} was not ready within {timeout:?}{cause}", late.name));
            }
            (false, _) => self.wait(&format!("the process on {} is not ready yet{cause}", late.name)),
        }
    }
}

fn went_down(member: &Member) -> String {
    format!("node {} stopped responding after it received the new version", member.name)
}

/// One bounded line, because the text is replicated and may contain process output.
fn brief(text: &str) -> String {
    format!("{text:.600}").replace(char::is_control, " ")
}
