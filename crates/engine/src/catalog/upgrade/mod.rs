//! Stores rolling upgrades, and holds the cluster version while one can be rolled back.
//!
//! `control::upgrade` makes the decisions, and the log carries their results. The rules can therefore differ between
//! the two releases of an upgrade without making replicas diverge.

mod job;

pub use self::job::{Baseline, Member, Phase, Policy, Progress, Stage, Tally, Upgrade, WorkerBaseline};
use super::rows::{self, audit_event_key};
use super::services::{ChangeService, Definition};
use super::{AuditEventRecord, Outcome, RaiseClusterVersion, Refusal, Reply, State};
use crate::catalog::{AdminOp, AuditText};
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// First cluster version that stores a [`WorkerBaseline`] and queues the upgrades of a plan.
pub const EVIDENCE_SINCE: u32 = 6;
/// First cluster version that stores [`Progress::needs_work`].
pub const NEEDS_WORK_SINCE: u32 = 7;
/// The audit verb that holds the cluster version. It is stored, so it never changes.
pub const HOLD_VERB: &str = AdminOp::HoldUpgrade.rules().verb;
/// Earlier upgrades that are kept when one begins.
const HISTORY_MAX: usize = 10;

/// Records an upgrade, unless another is in progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BeginUpgrade {
    /// Its id must be the next one. The catalog sets `previous`, and the target of a service.
    #[prost(message, required, tag = "1")]
    pub upgrade: Upgrade,
    /// The service's new definition, and the revision that it was derived from.
    #[prost(message, optional, tag = "2")]
    pub change: Option<ChangeService>,
}

/// Replaces an upgrade's progress, and assigns service versions to match.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateUpgrade {
    /// The upgrade's id.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The revision that the decision was based on.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The new state.
    #[prost(message, required, tag = "3")]
    pub progress: Progress,
    /// Describes the change, if it is audited.
    #[prost(string, tag = "4")]
    pub summary: String,
}

/// Raises the cluster version, unless a hold was committed after the proposer looked for one.
///
/// This is a command and not a field of [`RaiseClusterVersion`]. After a refusal, nodes may return to the previous release,
/// which skips an unknown command but would ignore a field and raise the version.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RaiseUnlessHeld {
    /// Executed if there is no hold.
    #[prost(message, required, tag = "1")]
    pub raise: RaiseClusterVersion,
    /// The last audit event that the proposer has read.
    #[prost(uint64, tag = "2")]
    pub checked: u64,
}

impl BeginUpgrade {
    pub(super) fn audit_text(&self) -> AuditText {
        let Upgrade { service, binary, target, .. } = &self.upgrade;
        if let Some(change) = &self.change {
            return (AdminOp::UpgradeService, service.clone(), change.audit_text().2);
        }
        let binary = if binary.is_empty() { "external" } else { binary };
        (AdminOp::UpgradeCluster, "cluster".to_owned(), format!("{binary} {target}"))
    }
}

fn key(id: u32) -> Key {
    KeyBuilder::table(rows::UPGRADE).small(id).key()
}

fn all(tx: &Transaction<'_>) -> Loaded<Vec<Upgrade>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::UPGRADE), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

/// Current and recent upgrades, oldest first.
pub fn upgrades(rows: &WorkingSet) -> Result<Vec<Upgrade>, Needs> {
    all(&Transaction::new(rows))
}

impl State<'_> {
    pub(super) fn begin_upgrade(&mut self, command: &BeginUpgrade) -> Loaded<Reply> {
        let earlier = all(&self.tx)?;
        let mut upgrade = Upgrade {
            began: self.at.into(),
            previous: self.cluster_settings().cluster_version(),
            ..command.upgrade.clone()
        };
        if upgrade.id != earlier.last().map_or(1, |it| it.id + 1)
            || earlier.iter().any(|it| it.blocks(&upgrade))
        {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        if let Some(change) = &command.change {
            let service = self.service(&upgrade.service)?;
            let Some(mut service) =
                service.filter(|it| it.revision == change.revision && it.deleted.is_none())
            else {
                return Ok(Reply::Refused(Refusal::PlanOutdated));
            };
            let Some(definition) = change.definition.as_deref().filter(|it| it.validate().is_ok()) else {
                return Ok(Reply::Refused(Refusal::Invalid));
            };
            upgrade.previous = service.current;
            upgrade.target = service.add_version(Definition::clone(definition), self.at).to_string();
            service.upgrading = true;
            self.store_service(&service)?;
        }
        for old in earlier.iter().rev().filter(|it| !it.holds_version() && !it.is_active()).skip(HISTORY_MAX)
        {
            self.tx.remove(key(old.id))?;
        }
        self.store_upgrade(upgrade)
    }

    pub(super) fn update_upgrade(&mut self, command: &UpdateUpgrade) -> Loaded<Reply> {
        let (stored, outdated) = (all(&self.tx)?, Reply::Refused(Refusal::PlanOutdated));
        let Some(before) = stored.iter().find(|it| (it.id, it.revision) == (command.id, command.revision))
        else {
            return Ok(outdated);
        };
        let upgrade = Upgrade { progress: command.progress.clone(), ..before.clone() };
        // A recovery raises the cluster version despite a hold, and the previous release cannot run afterwards.
        let is_too_late = upgrade.is_cluster()
            && upgrade.progress.phase() == Phase::RollingBack
            && upgrade.previous != self.cluster_settings().cluster_version();
        if is_too_late || (upgrade.is_active() && stored.iter().any(|it| it.blocks(&upgrade))) {
            return Ok(outdated);
        }
        if !upgrade.is_cluster() && !self.assign_versions(&upgrade)? {
            return Ok(outdated);
        }
        self.store_upgrade(upgrade)
    }

    /// Returns false, and changes nothing, if the service has changed since the upgrade completed.
    fn assign_versions(&mut self, upgrade: &Upgrade) -> Loaded<bool> {
        let (before, previous) = (self.service(&upgrade.service)?.unwrap_or_default(), upgrade.previous);
        let target: u32 = upgrade.target.parse().unwrap_or(previous);
        let is_unchanged = before.deleted.is_none()
            && before.current == target
            && before.version(target).is_some_and(|it| it.created == upgrade.began)
            && before.version(previous).is_some();
        if !before.upgrading && !is_unchanged {
            return Ok(false);
        }
        let mut service = before.clone();
        service.upgrading = upgrade.is_active();
        service.current = if upgrade.progress.phase() == Phase::Completed { target } else { previous };
        for assignment in &mut service.assignments {
            if !upgrade.is_active() {
                assignment.version = service.current;
            } else if let Some(member) = upgrade.progress.members.iter().find(|it| it.node == assignment.node)
            {
                assignment.version = if member.upgraded { target } else { previous };
            }
        }
        if service.current != before.current {
            // Changes and plans that were derived from the other version are out of date.
            service.revision += 1;
            self.meta.cluster_settings.get_or_insert_default().version += 1;
        }
        if service != before {
            self.store_service(&service)?;
        }
        Ok(true)
    }

    fn store_upgrade(&mut self, mut upgrade: Upgrade) -> Loaded<Reply> {
        upgrade.revision += 1;
        self.meta.cluster_settings.get_or_insert_default().upgrades_version += 1;
        self.tx.put(key(upgrade.id), &upgrade).map(|()| Reply::Noted)
    }

    /// A recovered catalog may be out of date, so it must not restart anything on its own.
    pub(super) fn pause_upgrades(&mut self) -> Loaded<()> {
        for mut upgrade in all(&self.tx)?.into_iter().filter(Upgrade::is_active) {
            upgrade.progress.paused = true;
            "the cluster was recovered".clone_into(&mut upgrade.progress.waiting);
            self.store_upgrade(upgrade)?;
        }
        Ok(())
    }

    pub(super) fn raise_unless_held(&mut self, command: &RaiseUnlessHeld) -> Loaded<Reply> {
        let from = audit_event_key(command.checked.saturating_add(1));
        let unread =
            self.tx.range(&Range { from, ..Range::all(KeyBuilder::table(rows::AUDIT_EVENT), usize::MAX) })?;
        let mut events = unread.iter().map(|(_, bytes)| decode::<AuditEventRecord>(bytes));
        let is_held = events.any(|it| it.verb == HOLD_VERB && it.outcome() == Outcome::Done);
        if is_held || all(&self.tx)?.iter().any(Upgrade::holds_version) {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        self.raise_cluster_version(&command.raise)
    }
}
