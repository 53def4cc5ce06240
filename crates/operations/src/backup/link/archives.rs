//! Compares a link's record with the hub's history in the store.

use archive::history::{self, Cause, Histories, History};
use archive::link::Record;
use archive::{Bucket, Error, Timeline};
use procedures::OperationError;

use super::refused;

pub(super) fn history_of<'a>(
    histories: &'a Histories,
    Record { archive, .. }: &Record,
) -> Result<&'a History, Error> {
    histories.of_archive(archive).ok_or_else(|| Error::Missing(format!("archives/{archive}")))
}

/// Whether the name now belongs to a hub that does not read the link, as after a recovery from an outdated catalog.
pub(super) fn continues_unlinked(histories: &Histories, record: &Record) -> bool {
    let head = histories.of_archive(&record.archive).and_then(|it| it.after(&record.archive).last());
    head.filter(|it| !it.cause().is_end() && it.cluster != record.standby.cluster)
        .and_then(|it| histories.archives.get(&it.archive))
        .is_some_and(|(_, it)| !record.is_owned_by(&it.cluster, it.lineage))
}

/// Sets the record's archive to the owner's newest restorable one in this store. Returns whether that is another.
pub(super) async fn advance_archive(bucket: &Bucket, hub: &str, record: &mut Record) -> Result<bool, Error> {
    let (histories, before) = (Histories::load(bucket, hub).await?, record.archive.clone());
    let later: Vec<&history::Record> = match histories.of_archive(&before) {
        Some(history) => history.after(&before).collect(),
        // The link has moved here, and still names an archive in its earlier store.
        None => histories.all.iter().map(History::head).filter(|it| !it.cause().is_end()).collect(),
    };
    for entry in later {
        let Some((archive, it)) = histories.archives.get(&entry.archive) else { continue };
        let highest = it.lineage.max(it.recovered_lineage);
        if it.archive != record.archive
            && highest >= record.highest_lineage
            && record.is_owned_by(&it.cluster, it.lineage)
        {
            match Timeline::load(archive).await?.cut(None).await {
                Ok(_) => (record.archive, record.highest_lineage) = (it.archive.clone(), highest),
                Err(why) if why.is_unavailable() || matches!(why, Error::Denied(_) | Error::Key(_)) => {
                    return Err(why);
                }
                Err(_) => {}
            }
        }
    }
    Ok(record.archive != before)
}

/// Fails if the hub's history names an owner that a failover would not stop.
pub(super) async fn check_history(bucket: &Bucket, hub: &str, record: &Record) -> Result<(), OperationError> {
    let histories = Histories::load(bucket, hub).await?;
    let history = history_of(&histories, record)?;
    if history.is_taken_over_since(&record.archive) {
        return Err(OperationError::Superseded(hub.to_owned()));
    }
    if history.head().cause() == Cause::Detached && history.head().cluster == record.owner.cluster {
        return Err(refused(format!(
            "the owner has left the link and this store, so a failover would not stop it; follow it with \
             `outlast link create {hub} --from URL`, or restore the hub from its newest backup"
        )));
    }
    if continues_unlinked(&histories, record) {
        return Err(refused(format!(
            "the owner has recovered or replaced the task hub outside this link, so a failover would not stop it; run \
             `outlast link delete {hub}` here, then create the link again or restore the hub from its backup"
        )));
    }
    Ok(())
}
