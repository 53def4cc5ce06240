//! Runs one background task per open hub and per locally led partition (`events`, `schedules`,
//! `retention`).
//!
//! A single-node deployment also runs a task that opens and closes hubs if no request has done so.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{Command, Reply};
use engine::id::PartitionId;
use futures_util::future::BoxFuture;
use partition::maintenance::Signals;
use peers::route::Route;
use runtime::tasks::{Supervisor, TaskSet, join_subtasks};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use crate::{Hub, HubError, Node};

/// The delay before a finished or failed task is restarted.
const AGAIN: Duration = Duration::from_millis(250);

/// Starts `task` whenever this node gains a partition's leadership, and drops it when leadership ends. Returns when the
/// task completes.
pub(crate) async fn while_led_here<T: Future<Output = ()>>(route: Route, mut task: impl FnMut() -> T) {
    loop {
        route.until_here(true).await;
        tokio::select! {
            biased;
            () = route.until_here(false) => {}
            // Boxed, so that it uses no memory on followers.
            () = Box::pin(task()) => return,
        }
    }
}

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
    node: &Arc<Node>,
    tasks: &Supervisor,
    name: &'static str,
    task: impl Fn(Arc<Hub>) -> T + Send + Sync + 'static,
) {
    spawn_per_hub(node, tasks, name, Arc::new(move |hub| Box::pin(task(hub))));
}

type HubTask = Arc<dyn Fn(Arc<Hub>) -> BoxFuture<'static, ()> + Send + Sync>;

fn spawn_per_hub(node: &Arc<Node>, tasks: &Supervisor, name: &'static str, task: HubTask) {
    tasks.spawn(name, &(Arc::clone(node), tasks.clone(), task), move |(node, tasks, task), _| async move {
        let (mut running, mut changes) = (TaskSet::new(&tasks), node.hub_changes());
        loop {
            // A replaced hub keeps its id under another name.
            let open: BTreeMap<_, _> = node
                .open_hub_list()
                .into_iter()
                .map(|hub| ((hub.id(), hub.name().to_owned()), hub))
                .collect();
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

/// On a single node, follows catalog changes that commit once a full disk has space again, long
/// after their caller got an unknown outcome. Also opens hubs whose files did not fit.
pub(crate) async fn follow_late_changes(node: Arc<Node>) {
    let until_space = async || {
        tokio::time::sleep(AGAIN).await;
        while !node.disk_budget.check_space() {
            tokio::time::sleep(AGAIN).await;
        }
    };
    let mut lacks_room = false;
    loop {
        tokio::select! {
            biased;
            () = node.catalog.hub_sync_needed.notified() => {}
            () = until_space(), if lacks_room => {}
        }
        lacks_room = loop {
            match node.follow_hubs().await {
                Err(HubError::Unavailable(_)) => tokio::time::sleep(AGAIN).await,
                followed => break followed.is_err_and(|error| error.is_out_of_space()),
            }
        };
    }
}

impl Node {
    /// Waits for hub syncs that have already read the catalog. They would undo a later opening or closing of a hub.
    pub(crate) async fn wait_for_hub_syncs(&self) {
        drop(self.hub_sync.write().await);
    }

    /// Closes hubs, given by id and name, that have lost that name to a restore. The next lookup reads the catalog.
    pub async fn close_replaced(&self, hubs: Vec<(u32, String)>) {
        self.wait_for_hub_syncs().await;
        for (id, name) in hubs {
            if let Some(hub) = self.open_hub_named(&name).filter(|it| it.id().0 == id) {
                self.close_hub(hub.id()).await;
            }
        }
    }

    /// Changes an existing hub, then waits for older hub syncs so that they cannot undo the caller's next step.
    pub(crate) async fn change_known_hub(&self, name: &str, command: Command) -> Result<Reply, HubError> {
        let reply = self.catalog.change_hub(name, command).await?;
        self.wait_for_hub_syncs().await;
        Ok(reply)
    }

    /// Drops, closes and opens hubs to match the catalog. A hub that fails to open does not block the others.
    pub(crate) async fn follow_hubs(&self) -> Result<(), HubError> {
        let _guard = self.hub_sync.read().await;
        let (here, known) = (self.hubs_here(), self.catalog.unless_older(self.catalog.hubs()).await?);
        for removed in control::reconciler::removed_hubs(here, &known) {
            self.drop_hub(removed).await;
        }
        let mut opened = Ok(());
        for hub in &known {
            match (hub.deleted, self.open_hub_of(hub.id)) {
                (Some(_), Some(_)) => self.close_hub(hub.id).await,
                (None, None) => opened = opened.and(self.open_hub(hub).await.map(drop)),
                (Some(_), None) | (None, Some(_)) => {}
            }
        }
        opened
    }
}

#[cfg(test)]
mod tests {
    use engine::id::{Epoch, HubId, PartitionId};
    use partition::address::Address;
    use partition::executor::LeadershipListener as _;
    use partition::runner::handle::RunnerHandle;
    use peers::gateway::Gateway;
    use peers::route::Lead;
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
        let lead = Lead::new(key, Address::new(RunnerHandle::default(), 1), gateway);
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
