//! The steps from a decided transfer to a hub that serves: found it, activate it, and complete the receipt.
//!
//! Each step follows from the record and the cluster's hub, and is safe to repeat, also by a deposed catalog leader.

use super::controller::{commit, lift_freezes};
use super::{Failure, Host, LinkStore, Record, State};

/// Whether a step is due in `cluster`, whose hub has this lineage. The link's controller is idle meanwhile.
///
/// A request that arrives once the hub exists goes to the controller first. A moved link continues in its new store.
pub fn is_due(record: &Record, cluster: &str, lineage: Option<u64>) -> bool {
    let is_unfinished = match lineage {
        None => record.owner.cluster == cluster && record.founding().is_some(),
        Some(lineage) => {
            record.is_owned_by(cluster, lineage)
                && matches!(record.state(), State::Active | State::Ended)
                && record.transfers.last().is_some_and(|transfer| transfer.resumed_at.is_none())
        }
    };
    is_unfinished && record.moved.is_none()
}

/// Takes the step that is due, if any. After the last one, returns the record with the receipt for the caller to store.
pub async fn step(host: &dyn Host, record: &Record) -> Result<Option<Record>, Failure> {
    let is_due = is_due(record, &host.member().cluster, host.lineage());
    let Some(transfer) = record.transfers.last().filter(|_| is_due) else { return Ok(None) };
    if host.lineage().is_none() {
        return host.found(record, transfer).await.map(|()| None);
    }
    if !host.activate().await? {
        return Ok(None);
    }
    // An ended link takes no further record.
    if record.state() == State::Ended {
        lift_freezes(host, record).await?;
        return host.leave().await.map(|()| None);
    }
    Ok(Some(record.amend(|it| it.resumed_at = Some(host.now().into()))))
}

/// A [`step`] whose receipt goes to the store.
pub async fn round(host: &dyn Host, store: &LinkStore, record: Record) -> Result<(), Failure> {
    let receipt = step(host, &record).await?;
    commit(host, store, record, receipt).await.map(drop)
}
