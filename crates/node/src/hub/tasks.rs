//! Runs one background task per open hub and per locally led partition (`events`, `schedules`, `retention`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::id::PartitionId;
use futures_util::future::BoxFuture;
use partition::maintenance::Signals;
use runtime::tasks::{Supervisor, TaskSet, join_subtasks};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use crate::Hub;
use crate::hub::registry::HubRegistry;
use crate::tasks::while_led_here;

/// The delay before a finished or failed task is restarted.
const AGAIN: Duration = Duration::from_millis(250);

/// Runs [`while_led_here`] for each open partition that `task_of` has a task for, until all tasks complete.
pub async fn for_each_leadership<F, T>(hub: &Hub, mut task_of: impl FnMut(PartitionId) -> Option<F>)
where
    F: FnMut() -> T + Send + 'static,
    T: Future<Output = ()> + Send + 'static,
{
    let mut partitions = JoinSet::new();
    for partition in hub.partition_ids() {
        if let (Some(task), Some(route)) = (task_of(partition), hub.route(partition)) {
            partitions.spawn(while_led_here(route, task));
        }
    }
    join_subtasks(&mut partitions).await;
}

/// [`for_each_leadership`] for tasks with outside effects, which are dropped while their partition is frozen.
pub async fn for_each_led_partition<F, T>(hub: &Hub, mut task_of: impl FnMut(PartitionId) -> Option<F>)
where
    F: FnMut() -> T + Send + 'static,
    T: Future<Output = ()> + Send + 'static,
{
    let gated = |partition| {
        let (task, signals) = (Arc::new(Mutex::new(task_of(partition)?)), hub.signals(partition)?);
        Some(move || while_thawed(signals.clone(), Arc::clone(&task)))
    };
    for_each_leadership(hub, gated).await;
}

async fn while_thawed<T: Future<Output = ()>>(
    mut signals: watch::Receiver<Signals>,
    task: Arc<Mutex<impl FnMut() -> T>>,
) {
    while signals.wait_for(|it| !it.is_frozen).await.is_ok() {
        let running = Box::pin((*task.lock().await)());
        tokio::select! {
            biased;
            _frozen = signals.wait_for(|it| it.is_frozen) => {}
            () = running => return,
        }
    }
}

/// Runs the task "`name` of HUB" for each open hub. One that ends, for example because no partition is open, starts
/// again after a pause. Closing a hub cancels its task.
pub fn for_each_open_hub<T: Future<Output = ()> + Send + 'static>(
    hubs: &Arc<HubRegistry>,
    tasks: &Supervisor,
    name: &'static str,
    task: impl Fn(Arc<Hub>) -> T + Send + Sync + 'static,
) {
    spawn_per_hub(hubs, tasks, name, Arc::new(move |hub| Box::pin(task(hub))));
}

type HubTask = Arc<dyn Fn(Arc<Hub>) -> BoxFuture<'static, ()> + Send + Sync>;

fn spawn_per_hub(hubs: &Arc<HubRegistry>, tasks: &Supervisor, name: &'static str, task: HubTask) {
    tasks.spawn(name, &(Arc::clone(hubs), tasks.clone(), task), move |(hubs, tasks, task), _| async move {
        let (mut running, mut changes) = (TaskSet::new(&tasks), hubs.changes());
        loop {
            // A replaced hub keeps its id under another name.
            let open: BTreeMap<_, _> =
                hubs.list().into_iter().map(|hub| ((hub.id(), hub.name().to_owned()), hub)).collect();
            running.sync(open.keys().cloned(), |key, tasks| {
                let context = (Arc::clone(&open[key]), Arc::clone(&task));
                tasks.spawn(format!("{name} of {}", key.1), &context, |(hub, task), _| async move {
                    loop {
                        task(Arc::clone(&hub)).await;
                        tokio::time::sleep(AGAIN).await;
                    }
                });
            });
            let _open = changes.changed().await;
        }
    });
}

#[cfg(test)]
mod tests {
    use engine::id::{Epoch, HubId, PartitionId};
    use partition::address::Address;
    use partition::executor::LeadershipListener as _;
    use partition::runner::handle::RunnerHandle;
    use peers::gateway::{Gateway, LeadershipGuard};
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_partitions_task_begins_and_ends_with_its_leadership() {
        let gateway = Gateway::alone("");
        let key = (HubId(1), PartitionId(0));
        let (begun, mut begins) = mpsc::channel::<Arc<()>>(4);
        let task = move || {
            let begun = begun.clone();
            async move {
                let here = Arc::new(());
                begun.send(Arc::clone(&here)).await.expect("the receiver is open");
                std::future::pending::<()>().await;
                drop(here);
            }
        };
        let running = tokio::spawn(while_led_here(gateway.route(key), task));
        let lead = LeadershipGuard::new(key, Address::new(RunnerHandle::default(), 1), gateway);
        for term in 1..3 {
            assert!(begins.try_recv().is_err(), "it is not led here");
            lead.begins(Epoch { term, ..Epoch::default() });
            let here = begins.recv().await.expect("it begins");
            lead.ended();
            while Arc::strong_count(&here) > 1 {
                tokio::task::yield_now().await;
            }
        }
        running.abort();
    }
}
