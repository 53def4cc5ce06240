//! The state machine of rolling upgrades, for hosted services and for Outlast itself.
//!
//! The catalog leader reads the upgrade, *then* observes the members, and proposes the result of [`Controller::step`].
//! A node reports itself as not ready, *then* reads the upgrade once more, and stops only if [`restart_due`] still
//! holds. With this order, the leader never counts on a node that is about to stop.

mod operator;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::upgrade::{Member, Phase, Progress, Stage, Upgrade};
use engine::id::NodeId;
use engine::time::Timestamp;

pub use self::operator::{Request, apply_request};
use crate::mutants;
use crate::stop_check::{self, StopBlocker, VoterSet};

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

/// The input of one step.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// The nodes that should run a process now. For those already in the upgrade, only the id matters.
    pub members: Vec<Member>,
    /// By node id. A node that did not respond has no entry.
    pub processes: BTreeMap<u64, Process>,
    /// The health of the cluster and its workload.
    pub verdict: Verdict,
    /// The quorums to preserve; none for a service.
    pub voters: Vec<VoterSet>,
}

/// The member on `node`, if its process of version `running` should stop now.
pub fn restart_due<'a>(upgrade: &'a Upgrade, node: u64, running: &str) -> Option<&'a Member> {
    let is_replacing = matches!(upgrade.progress.stage(), Stage::Drain | Stage::Replace);
    let member = upgrade.batch().find(|it| it.node == node && !upgrade.is_desired(it, running));
    member.filter(|_| is_replacing && upgrade.is_active() && !upgrade.progress.paused)
}

/// Checks that the current batch can stop. Repeated just before each stop, since other nodes can fail at any time.
pub fn check_batch(upgrade: &Upgrade, voters: &[VoterSet]) -> Result<(), StopBlocker> {
    if mutants::active("upgrade-trusts-an-old-check") {
        return Ok(());
    }
    check_stop(upgrade, voters, &upgrade.progress.batch.iter().copied().map(NodeId).collect())
}

fn check_stop(upgrade: &Upgrade, voters: &[VoterSet], nodes: &BTreeSet<NodeId>) -> Result<(), StopBlocker> {
    let mut required = voters.iter().filter(|set| set.is_redundant() || !upgrade.policy.allow_downtime);
    required.try_for_each(|set| stop_check::check(std::slice::from_ref(set), nodes))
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

fn enter(progress: &mut Progress, stage: Stage, now: Timestamp) {
    progress.set_stage(stage);
    progress.since = now.into();
    progress.waiting.clear();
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
        update_members(&mut step.upgrade.progress, &seen.members);
        let verdict = step.verdict();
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
            (_, Verdict::Unknown(why)) => step.wait(&format!("health is unknown: {why}")),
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

    /// Whether the member is ready on its desired version.
    fn has_arrived(&self, member: &Member) -> bool {
        let is_excused = !member.upgraded && self.upgrade.baseline.unready.contains(&member.node);
        self.process(member)
            .is_some_and(|it| (it.is_ready || is_excused) && self.upgrade.is_desired(member, &it.version))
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
                None => Verdict::Unknown(format!("{} does not respond", member.name)),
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
        let pauses = self.upgrade.policy.pause_on_failure || !self.is_forward();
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
        let pending: Vec<&Member> = if self.is_forward() {
            members.iter().filter(|it| !it.upgraded).collect()
        } else {
            // An external manager may have upgraded a node out of turn.
            let differs =
                |member: &Member| self.process(member).is_some_and(|it| it.version != member.previous);
            members.iter().rev().filter(|it| it.upgraded || differs(it)).collect()
        };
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
            match check_stop(&self.upgrade, &self.seen.voters, &stopping) {
                Ok(()) => {
                    batch.push(member.node);
                    domain = Some(&member.domain);
                }
                Err(why) => blocker = blocker.or_else(|| Some(format!("cannot stop {}: {why}", member.name))),
            }
        }
        blocker.filter(|_| batch.is_empty()).map_or(Ok(batch), Err)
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
        match (is_running, check_batch(&self.upgrade, &self.seen.voters)) {
            (true, Err(_)) if !self.is_forward() => {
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

/// One bounded line, because the text is replicated and may contain process output.
fn brief(text: &str) -> String {
    format!("{text:.600}").replace(char::is_control, " ")
}
