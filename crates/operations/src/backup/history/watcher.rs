//! The catalog leader's tasks that check each hub's register, and retry the pending fences.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::catalog::backup::{Backups, RegisterHead};
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use runtime::observe::codes;
use runtime::tasks::{Supervisor, TaskSet};

use super::Registers;
use crate::backup::is_in_use;
use crate::backup::link::FenceWriter;

/// Upload intervals between two checks, as between two heads of an idle partition: a minute by default.
pub(super) const CHECK_INTERVALS: u32 = 12;
/// The longest pause between two attempts at a pending fence, until its store has been away for [`LOST_AFTER`].
const RETRY_EVERY: Duration = Duration::from_secs(2);
const LOST_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);
const RETRY_LOST_EVERY: Duration = Duration::from_secs(60);

pub(in crate::backup) fn spawn(registers: &Registers, links: &FenceWriter, tasks: &Supervisor) {
    let (parent, context) = (tasks.clone(), (registers.clone(), links.clone()));
    let new = move |(registers, links)| Watcher {
        registers,
        links,
        read: None,
        due: BTreeMap::new(),
        fences: TaskSet::new(&parent),
    };
    JobSpec::on_leader("backup register").when(is_in_use).spawn(registers.node.jobs(), tasks, &context, new);
}

struct Watcher {
    registers: Registers,
    links: FenceWriter,
    /// The catalog's state, and the backup generation before it was read. Every pending record raises that.
    read: Option<(u64, Backups)>,
    /// By hub name: the head that was checked last, and the monotonic time of the next check.
    due: BTreeMap<String, (RegisterHead, Duration)>,
    /// By hub name and store, so that a store which is gone delays nothing else.
    fences: TaskSet<(String, String)>,
}

impl Job for Watcher {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (registers, node) = (&self.registers, &self.registers.node);
            let (layout, now) = (node.catalog().cached(), node.platform().clock.monotonic());
            let generation = layout.cluster_settings.backup_generation;
            let backups = match self.read.take().filter(|it| it.0 == generation) {
                Some((_, backups)) => backups,
                None => node.catalog().backups().await?,
            };
            self.fences.sync(
                backups.fences.iter().map(|it| (it.hub.clone(), it.url.clone())),
                |(hub, url), tasks| {
                    let (hub, url) = (hub.clone(), url.clone());
                    let spec = JobSpec::on_leader(format!("pending fence {hub}"));
                    let new = move |(registers, links)| Fence {
                        registers,
                        links,
                        hub: hub.clone(),
                        url: url.clone(),
                        has_warned: false,
                    };
                    spec.spawn(node.jobs(), tasks, &(registers.clone(), self.links.clone()), new);
                },
            );
            let mut earlier = std::mem::take(&mut self.due);
            // A drill erases its location.
            for view in layout.hubs.iter().filter(|it| it.deleted.is_none() && it.drill == 0) {
                let row = backups.registers.iter().find(|it| it.name == view.name);
                if let Some(head) = RegisterHead::of(view, row) {
                    let due = earlier.remove(&view.name).filter(|it| it.0 == head).map_or(now, |it| it.1);
                    self.due.insert(view.name.clone(), (head, due));
                }
            }
            self.read = Some((generation, backups));
            let due = self.due.iter_mut().filter(|(_, (_, due))| *due <= now);
            let checks: Vec<_> = due.map(|(name, (_, due))| check(registers, name, due, now)).collect();
            join_all(checks).await;
            let next = self.due.values().map(|it| it.1).min();
            Ok(next.map_or(Next::Idle, |due| Next::Poll(due.saturating_sub(now))))
        })
    }
}

async fn check(registers: &Registers, hub: &str, due: &mut Duration, now: Duration) {
    let outcome = registers.check_register(hub).await;
    // The archivers report a store that fails.
    if let Err(why) = &outcome {
        tracing::debug!(hub, %why, "the check of the register is postponed");
    }
    *due = now + registers.node.config().backup.interval * if outcome.is_ok() { CHECK_INTERVALS } else { 1 };
}

/// Writes what one store lacks of one hub: its register's records, and then its link's.
struct Fence {
    registers: Registers,
    links: FenceWriter,
    hub: String,
    url: String,
    has_warned: bool,
}

impl Job for Fence {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (registers, hub, url) = (&self.registers, &self.hub, &self.url);
            let register = registers.state(hub).await?;
            let fences = Vec::from_iter(register.fences.iter().filter(|it| it.url == *url));
            let write = async {
                registers.write_pending(hub, url, &register).await?;
                for fence in fences.iter().filter(|it| it.register.is_none()) {
                    Box::pin(self.links.write_link_fence(fence)).await?;
                }
                Ok::<_, procedures::OperationError>(())
            };
            // The store may never return, which must not keep the cluster unhealthy.
            if let Err(why) = Box::pin(write).await
                && !std::mem::replace(&mut self.has_warned, true)
            {
                let code = &codes::LINK_UNFENCED;
                tracing::warn!(code = code.id, hub, url, %why, "{}", code.title);
            }
            let is_lost = fences
                .last()
                .is_some_and(|it| registers.node.time().time_of_day().since(it.since.into()) > LOST_AFTER);
            let every = RETRY_EVERY.min(registers.node.config().backup.interval);
            Ok(Next::Pause(if is_lost { RETRY_LOST_EVERY } else { every }))
        })
    }
}
