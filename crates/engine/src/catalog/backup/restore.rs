//! The restore state machine.
//!
//! One entry creates the new hub and retires the replaced one, so a crash leaves exactly one of them under the name.
//! `Commit` and `Abort` exclude each other: the replaced hub is thawed only if no commit can follow.

use super::{Founding, RestoreJob, RestoreStage, RestoreStep, Transferred, UpdateRestore};
use crate::catalog::rows::{self, HubRow};
use crate::catalog::{CreateHub, Effect, Placed, Refusal, Reply, State, is_hub_name};
use crate::id::HubId;
use crate::rows::{Key, KeyBuilder, Loaded, Range, Transaction, decode};

/// Receipts of finished restores that are kept.
const RECEIPTS_MAX: usize = 100;

fn key(id: u32) -> Key {
    KeyBuilder::table(rows::RESTORE).small(id).key()
}

pub(super) fn jobs(tx: &Transaction<'_>) -> Loaded<Vec<RestoreJob>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::RESTORE), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

impl State<'_> {
    /// Whether a running restore will create a hub of this name.
    pub(in crate::catalog) fn is_restoring(&self, hub: &str) -> Loaded<bool> {
        Ok(jobs(&self.tx)?.iter().any(|it| it.is_running() && it.hub.name == hub))
    }

    pub(in crate::catalog) fn begin_restore(&mut self, job: &RestoreJob) -> Loaded<Reply> {
        let is_complete = u32::try_from(job.origin.cut.len()) == Ok(job.hub.partitions);
        if !is_hub_name(&job.hub.name) || !is_complete || job.origin.lineage < 2 {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        if self.is_linked(&job.hub.name)? {
            return Ok(Reply::Refused(Refusal::Linked));
        }
        let jobs = jobs(&self.tx)?;
        if jobs.iter().any(|other| other.is_running() && other.hub.name == job.hub.name) {
            return Ok(Reply::Refused(Refusal::Exists));
        }
        if let Err(refusal) = self.replaced_by(job)? {
            return Ok(Reply::Refused(refusal));
        }
        for old in jobs.iter().rev().filter(|it| !it.is_running()).skip(RECEIPTS_MAX) {
            self.tx.remove(key(old.id))?;
        }
        self.meta.hubs += 1;
        self.next_backup_generation();
        let (id, began) = (self.meta.hubs, self.at.into());
        let stage = RestoreStage::Staging.into();
        self.tx.put(key(id), &RestoreJob { id, stage, began, updated: began, ..job.clone() })?;
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn update_restore(&mut self, update: &UpdateRestore) -> Loaded<Reply> {
        let job: Option<RestoreJob> = self.tx.get(&key(update.id))?;
        let (Some(mut job), Some(step)) = (job, &update.step) else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let is_allowed = match step {
            RestoreStep::Assign(_) => job.is_running(),
            RestoreStep::Progress(_)
            | RestoreStep::Pause(_)
            | RestoreStep::Unarchived(_)
            | RestoreStep::Commit(_)
            | RestoreStep::Abort(_) => job.stage() == RestoreStage::Staging,
            RestoreStep::Close(()) => job.stage() == RestoreStage::Aborting,
        };
        if !is_allowed || update.attempt != job.attempt {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        match step {
            RestoreStep::Assign(node) => {
                (job.node, job.attempt, job.transferred) = (*node, job.attempt + 1, Transferred::default());
            }
            RestoreStep::Progress(transferred) => job.transferred = *transferred,
            RestoreStep::Pause(why) => job.error.clone_from(why),
            RestoreStep::Unarchived(why) => job.unarchived.clone_from(why),
            RestoreStep::Commit(founding) => {
                if let Some(refusal) = self.found(&job, founding)? {
                    return Ok(Reply::Refused(refusal));
                }
                job.error.clear();
                job.digests.clone_from(&founding.digests);
                job.set_stage(RestoreStage::Done);
            }
            RestoreStep::Abort(why) => {
                job.error.clone_from(why);
                job.set_stage(RestoreStage::Aborting);
            }
            RestoreStep::Close(()) => job.set_stage(RestoreStage::Failed),
        }
        job.updated = self.at.into();
        self.tx.put(key(job.id), &job)?;
        Ok(Reply::Noted)
    }

    /// The hub that has the job's target name, which must be the one that the job replaces.
    fn replaced_by(&self, job: &RestoreJob) -> Loaded<Result<Option<HubRow>, Refusal>> {
        Ok(match self.row(&job.hub.name)? {
            None if job.replaces == 0 => Ok(None),
            None => Err(Refusal::NotFound),
            Some(row) if row.number == job.replaces => Ok(Some(row)),
            Some(row) if row.deleted.is_some() => Err(Refusal::Deleted),
            Some(_) => Err(Refusal::Exists),
        })
    }

    /// Creates the restored hub, or changes nothing and returns a refusal.
    fn found(&mut self, job: &RestoreJob, founding: &Founding) -> Loaded<Option<Refusal>> {
        let replaced = match self.replaced_by(job)? {
            Ok(Some(_)) if self.row(&job.replaced_name())?.is_some() => return Ok(Some(Refusal::Exists)),
            Ok(replaced) => replaced,
            Err(refusal) => return Ok(Some(refusal)),
        };
        // Only the founder votes at first: two empty voters could elect each other and erase its tables. A
        // standalone node is not registered, and its placements are implied.
        let placed = if self.meta.nodes == 0 { 0 } else { job.origin.cut.len() };
        let placements = vec![Placed { nodes: vec![job.node] }; placed];
        let command = CreateHub { placements, ..job.hub.clone() };
        if let Some(refusal) = self.check_definition(&command)?.or(self.cannot_place(&command)?) {
            return Ok(Some(refusal));
        }
        let mut row = self.new_hub_row(HubId(job.id), &command)?;
        row.origin = Some(self.inherit_fences(&job.origin)?);
        if let Some(backup) = job.backup.clone().or_else(|| self.default_for(&row)) {
            self.configure_backup(&mut row, &backup);
        }
        self.restored_lease(HubId(job.id), &command, &founding.adopted, replaced.as_ref())?;
        if let Some(old) = &replaced {
            row.former_locations.clone_from(&old.former_locations);
            self.remember_location(&mut row, old.backup.as_ref());
        }
        self.record_restore(&row, replaced.as_ref(), job.at)?;
        if let Some(old) = replaced {
            self.effects.push(Effect::Close(HubId(old.number)));
            self.store(&HubRow { name: job.replaced_name(), deleted: Some(self.at.into()), ..old })?;
        }
        self.store(&row)?;
        self.meta.cluster_settings.get_or_insert_default().version += 1;
        self.effects.push(Effect::Open(row.view()));
        Ok(None)
    }
}
