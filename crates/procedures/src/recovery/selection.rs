//! Chooses each partition's data among its sealed replicas and the hub's archive.
//!
//! Damage shortens what the archive offers. Any other failure of the store is returned, and the caller decides whether
//! the recovery may continue without the archive.

use std::time::Duration;

use archive::stage::Entries;
use archive::stage::recovery::last_archived;
use archive::stage::salvage::{IntactEnd, LOG_END, committed_end, has_snapshots, intact_end};
use archive::{Archive, Error, Meter, Timeline};
use engine::catalog::HubView;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob, Selection, Trigger};
use engine::id::LogId;
use engine::recovery::{Condition, Loss};
use futures_util::FutureExt as _;
use futures_util::future::{join, try_join_all};
use runtime::observe::codes;

use super::EarlierArchives;
use crate::host::unless;
use crate::{Host, OperationError};

/// How long an operator waits for the store, so that its outage does not prevent a recovery.
const ARCHIVE_WAIT: Duration = Duration::from_secs(20);
const CONCURRENT_PARTITIONS: usize = 4;

/// How much of the archive a selection reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// The end of each log, for a plan.
    Ends,
    /// Every object that the chosen data needs.
    Objects,
}

/// Selects the data of all partitions of `job`, which is or follows one of `jobs`. Also returns why the backup could
/// not be read. That fails an automatic recovery, unless the replicas prove that it loses nothing.
pub async fn select(
    host: &impl Host,
    hub: &HubView,
    (job, jobs): (&RecoveryJob, &[RecoveryJob]),
    check: Check,
) -> Result<(Vec<Selection>, Option<OperationError>), OperationError> {
    let of_replicas: Result<Vec<_>, _> = job.partitions.iter().map(|it| choose(job, it, None)).collect();
    if !hub.backup.is_enabled() {
        return Ok((of_replicas?, None));
    }
    let earlier = Box::pin(EarlierArchives::find(host, hub)).shared();
    let with_archive = async {
        let archive = Archive::of(hub, host.bucket(&hub.backup.url)?);
        if job.trigger() == Trigger::Operator {
            let reading = Box::pin(select_with((&archive, &earlier), job, jobs, Check::Ends));
            let forecast = unless(host.sleep(ARCHIVE_WAIT), reading).await;
            let forecast =
                forecast.ok_or_else(|| Error::Unavailable(format!("no response within {ARCHIVE_WAIT:?}")))?;
            if check == Check::Ends {
                return forecast;
            }
        }
        Box::pin(select_with((&archive, &earlier), job, jobs, check)).await
    };
    let error = match with_archive.await {
        Ok(selections) => return Ok((selections, None)),
        Err(error) if error.code() == &codes::RECOVERY_NO_SOURCE => return Err(error),
        Err(error) => error,
    };
    let mut selections = of_replicas.map_err(|why| no_source(format!("{why}; {error}")))?;
    if must_wait(job, &selections, &error) && error.code() != &codes::BACKUP_FORKED {
        let why = format!("the backup may hold later writes than the surviving replicas: {error}");
        return Err(OperationError::Coded(error.code(), why));
    }
    for selection in selections.iter_mut().filter(|it| it.loss() != Loss::Impossible) {
        selection.reason += "; the backup could not be read, and may hold later writes";
        selection.reason += &format!(" ({}: {})", error.code().id, error.code().title);
    }
    Ok((selections, Some(error)))
}

/// Whether continuing from the replicas would risk more than an operator has accepted, or will review.
fn must_wait(job: &RecoveryJob, of_replicas: &[Selection], error: &OperationError) -> bool {
    let is_unattended = match job.trigger() {
        Trigger::Automatic => true,
        // The store may be lost with the dead nodes. If only the key is wrong, the writes are still there.
        Trigger::Offline => error.code() == &codes::BACKUP_KEY,
        Trigger::Operator => false,
    };
    let mut pairs = job.partitions.iter().zip(of_replicas);
    pairs.any(|(part, it)| it.loss() != Loss::Impossible && (is_unattended || part.approved.from_archive))
}

fn no_source(why: String) -> OperationError {
    OperationError::Coded(&codes::RECOVERY_NO_SOURCE, why)
}

fn choose(
    job: &RecoveryJob,
    part: &PartitionRecovery,
    end: Option<LogId>,
) -> Result<Selection, OperationError> {
    let mut selection = job
        .select(part, end)
        .map_err(|why| no_source(format!("cannot recover {}/{}: {why}", job.name, part.partition)))?;
    if selection.loss() == Loss::Possible
        && part.replicas.iter().any(|it| it.may_be_old_copy || it.condition() == Condition::Recovering)
    {
        selection.reason += "; a survivor may lack the end of its log";
    }
    // Survivors that cover every quorum have every entry that this cluster can have archived.
    let is_ahead =
        |end: LogId| part.replicas.iter().all(|it| (it.last.term, it.last.index) < (end.term, end.index));
    if selection.loss() == Loss::Impossible && end.is_some_and(is_ahead) {
        selection.set_loss(Loss::Possible);
        selection.reason =
            "the backup has entries that a survivor should have too; a clone wrote them, or the survivor is an older copy"
                .to_owned();
    }
    Ok(selection)
}

/// Like [`select`], but fails if the store does. It awaits `earlier` only if `archive` cannot restore a partition.
pub async fn select_with(
    (archive, earlier): (&Archive, &(impl Future<Output = EarlierArchives> + Clone)),
    job: &RecoveryJob,
    jobs: &[RecoveryJob],
    check: Check,
) -> Result<Vec<Selection>, OperationError> {
    let mut found = Vec::new();
    for some in job.partitions.chunks(if check == Check::Ends { usize::MAX } else { CONCURRENT_PARTITIONS }) {
        let reads: Vec<_> =
            some.iter().map(|it| select_one((archive, earlier), (job, jobs), it, check)).collect();
        found.extend(try_join_all(reads).await?);
    }
    // A healthy partition or a replica cannot go back, so with one of those every archived entry reduces the damage.
    if found.len() == archive.partitions as usize
        && found.len() > 1
        && found.iter().all(|it| is_archive_only(&it.0))
    {
        let mut cut = Box::pin(at_cut(archive, job, &found, check)).await;
        if matches!(cut, Err(Error::NoRestorePoint(_))) && !has_snapshots(archive).await? {
            cut = Box::pin(at_earlier_cut(&earlier.clone().await, job, &found, check)).await;
        }
        match cut {
            Ok(Some(consistent)) => return Ok(consistent),
            Err(error) if !error.is_damage() && !matches!(error, Error::NoRestorePoint(_)) => {
                return Err(error.into());
            }
            Ok(None) | Err(_) => {
                found.iter_mut().for_each(|it| it.0.reason += "; no consistent cut of the backup is usable");
            }
        }
    }
    if found.iter().any(|it| it.0.from_archive)
        && Timeline::load(archive).await?.unconfirmed().is_some_and(|it| it.is_fork)
    {
        let why = format!(
            "two copies of this cluster have written to archive {}; `outlast hub restore {} --replace` restores one of them",
            archive.id, job.name
        );
        return Err(OperationError::Coded(&codes::BACKUP_FORKED, why));
    }
    Ok(found.into_iter().map(|(selection, _)| selection).collect())
}

fn is_archive_only(selection: &Selection) -> bool {
    selection.from_archive && selection.tail_node.is_none()
}

async fn select_one(
    (archive, earlier): (&Archive, &(impl Future<Output = EarlierArchives> + Clone)),
    (job, jobs): (&RecoveryJob, &[RecoveryJob]),
    part: &PartitionRecovery,
    check: Check,
) -> Result<(Selection, IntactEnd), OperationError> {
    let partition = part.partition;
    if jobs.iter().any(|it| it.has_closed(&archive.id, partition)) {
        return Ok((choose(job, part, None)?, IntactEnd::default()));
    }
    let (listed, committed) =
        Box::pin(join(last_archived(archive, partition), committed_end(archive, partition))).await;
    let committed = committed?;
    let mut end = match (listed, part.diverged_from) {
        (Err(error), _) if !error.is_damage() => return Err(error.into()),
        (_, Some(from)) => {
            let why = format!("replaying it gives a wrong state from entry {from} on");
            let end = Box::pin(intact_end(archive, partition, from.saturating_sub(1))).await?;
            IntactEnd { damage: Some(Error::Inconsistent(why)), ..end }
        }
        (Ok(Some(last)), None) if check == Check::Objects && choose(job, part, Some(last))?.from_archive => {
            Box::pin(intact_end(archive, partition, last.index.max(committed))).await?
        }
        (Ok(last), None) => IntactEnd { last, ..IntactEnd::default() },
        (Err(_), None) => Box::pin(intact_end(archive, partition, LOG_END)).await?,
    };
    let mut notes = String::new();
    if end.last.is_none() && !choose(job, part, None).is_ok_and(|it| it.loss() == Loss::Impossible) {
        let earlier = earlier.clone().await;
        let mut found = earlier.end(archive, (job, part), false).await?;
        if check == Check::Objects && choose(job, part, found.last).is_ok_and(|it| it.from_archive) {
            found = earlier.end(archive, (job, part), true).await?;
        }
        let is_whole = found.last.is_some_and(|it| it.index == committed);
        match earlier.unread().filter(|_| !is_whole) {
            Some(error) if job.trigger() == Trigger::Automatic => return Err(error),
            Some(error) => notes = format!("; an earlier archive may hold later writes, but {error}"),
            None => {}
        }
        end = IntactEnd { damage: end.damage.or(found.damage), ..found };
    }
    notes.extend(end.damage.as_ref().map(|why| format!("; the backup is damaged: {why}")));
    let mut selection = choose(job, part, end.last).map_err(|why| no_source(format!("{why}{notes}")))?;
    if committed > selection.last.index {
        selection.set_loss(Loss::Certain);
        selection.reason =
            format!("the backup shows that entry {committed} was committed, but cannot restore it");
    }
    selection.reason += &notes;
    Ok((selection, end))
}

/// [`at_cut`] in the newest earlier archive that has a restore point.
async fn at_earlier_cut(
    earlier: &EarlierArchives,
    job: &RecoveryJob,
    found: &[(Selection, IntactEnd)],
    check: Check,
) -> Result<Option<Vec<Selection>>, Error> {
    let newest = job.partitions.iter().map(|it| it.partition).max_by_key(|it| job.old_lineage(*it));
    for archive in earlier.of(job, newest.unwrap_or_default()) {
        match Box::pin(at_cut(&archive, job, found, check)).await {
            Err(Error::NoRestorePoint(_)) => {}
            cut => return cut,
        }
    }
    Ok(None)
}

/// Moves every partition back to the newest intact cut. `None` if a replica is ahead of that.
async fn at_cut(
    archive: &Archive,
    job: &RecoveryJob,
    found: &[(Selection, IntactEnd)],
    check: Check,
) -> Result<Option<Vec<Selection>>, Error> {
    let before_damage = found.iter().filter(|it| it.1.damage.is_some()).map(|it| it.1.at).min();
    let bounds: Vec<u64> = found.iter().map(|it| it.0.last.index).collect();
    let mut timeline = Timeline::load(archive).await?;
    let cut = match Box::pin(timeline.cut_within(&bounds)).await? {
        Some(cut) => cut,
        None => timeline.cut(before_damage).await?,
    };
    let (mut selections, meter) = (Vec::new(), Meter::default());
    for ((part, (whole, _)), point) in job.partitions.iter().zip(found).zip(cut.points) {
        let (partition, index) = (part.partition, point.index);
        if part.diverged_from.is_some_and(|from| from <= index) {
            return Ok(None);
        }
        if index == whole.last.index {
            selections.push(whole.clone());
            continue;
        }
        let last = match check {
            Check::Objects => Box::pin(intact_end(archive, partition, index)).await?.last,
            Check::Ends => {
                let mut entries = Entries::open(archive, partition, (index - 1, index), &meter).await?;
                entries.next_entry().await?.map(|(id, _)| id)
            }
        };
        let selection =
            job.select(part, last).ok().filter(|it| is_archive_only(it) && it.last.index == index);
        let Some(mut selection) = selection else { return Ok(None) };
        if index < whole.last.index {
            selection.set_loss(Loss::Certain);
            selection.term = whole.term;
            selection.reason = format!(
                "the backup's entries {} to {} are left out, because they lie beyond its last consistent cut",
                index + 1,
                whole.last.index
            );
        }
        selections.push(selection);
    }
    Ok(Some(selections))
}

#[cfg(test)]
mod tests {
    use engine::recovery::{Evidence, Membership, Position};

    use super::*;

    #[test]
    fn a_backup_that_is_ahead_of_every_quorum_refutes_the_proof_of_no_loss() {
        let last = Position { term: 1, index: 5 };
        let survivor = Evidence {
            node: 1,
            replica: 1,
            lineage: 1,
            last,
            applied: last,
            terms: vec![Position { term: 1, index: 1 }],
            memberships: vec![Membership { voters: vec![1, 2], ..Membership::default() }],
            condition: Condition::Intact.into(),
            sealed: true,
            ..Evidence::default()
        };
        let part = PartitionRecovery { replicas: vec![survivor], ..PartitionRecovery::default() };
        let loss =
            |index| choose(&RecoveryJob::default(), &part, Some(LogId { term: 1, index })).unwrap().loss();
        assert_eq!([5, 6].map(loss), [Loss::Impossible, Loss::Possible]);
    }

    #[test]
    fn only_an_operator_or_a_proof_of_no_loss_lets_a_recovery_skip_the_backup() {
        let waits = |trigger: Trigger, from_archive, loss: Loss| {
            let part = PartitionRecovery::planned(0, Selection { from_archive, ..Selection::default() });
            let job =
                RecoveryJob { trigger: trigger.into(), partitions: vec![part], ..RecoveryJob::default() };
            let outage = Error::Unavailable("timeout".into()).into();
            must_wait(&job, &[Selection { loss: loss.into(), ..Selection::default() }], &outage)
        };
        assert!(waits(Trigger::Automatic, false, Loss::Possible));
        assert!(waits(Trigger::Operator, true, Loss::Possible));
        assert!(!waits(Trigger::Automatic, false, Loss::Impossible));
        assert!(!waits(Trigger::Operator, false, Loss::Possible));
    }
}
