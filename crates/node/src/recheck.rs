//! Replays waiting instances after their hub's workers have changed, so that a rollback wakes those that a bad release
//! left asleep. `engine::partition::recheck` selects them.

use std::sync::Arc;
use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::{Command, Recheck};
use engine::partition::effect::Reply;
use partition::dispatch::WorkerFilter;
use partition::messages::Unavailable;
use runtime::tasks::Supervisor;

use crate::hub::registry::HubRegistry;
use crate::{Hub, for_each_led_partition, for_each_open_hub};

/// The pause before each page. It also lets the last results of a departed worker commit.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts rechecking the partitions that this node leads.
pub fn spawn(hubs: &Arc<HubRegistry>, tasks: &Supervisor) {
    for_each_open_hub(hubs, tasks, "rechecks", recheck_hub);
}

async fn recheck_hub(hub: Arc<Hub>) {
    for_each_led_partition(&hub, |partition| {
        let hub = Arc::clone(&hub);
        Some(move || recheck_partition(Arc::clone(&hub), partition))
    })
    .await;
}

/// Begins with a pass, because the previous leader may not have finished one.
async fn recheck_partition(hub: Arc<Hub>, partition: PartitionId) {
    let mut changes = hub.dispatch().worker_changes();
    let mut begins = true;
    loop {
        // Turns that no worker takes would look like an outage.
        if has_workers(&hub) {
            tokio::time::sleep(PAUSE).await;
            begins |= changes.borrow_and_update().has_changed();
            let more = Box::pin(next_page(&hub, partition, begins)).await;
            begins &= more.is_err();
            if !matches!(more, Ok(false)) {
                continue;
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
        begins = true;
    }
}

fn has_workers(hub: &Hub) -> bool {
    let lease = hub.lease().borrow().clone();
    match lease {
        Some(lease) => hub.dispatch().has_workers_of(&WorkerFilter::of_lease(&lease)),
        None => hub.dispatch().workers() > 0,
    }
}

/// Returns whether the pass continues.
async fn next_page(hub: &Hub, partition: PartitionId, begins: bool) -> Result<bool, Unavailable> {
    // Nothing is unconfirmed before cluster version 7, so older nodes never get the command.
    if !has_workers(hub) || !hub.counts(partition).await?.has_unconfirmed {
        return Ok(false);
    }
    Ok(hub.submit_to_partition(partition, Command::Recheck(Recheck { begins })).await? == Reply::Done)
}
