//! The catalog leader's task: it aborts an import or a resize that has gone silent, and completes a decided one.

use std::collections::BTreeMap;
use std::time::Duration;

use control::Layout;
use engine::catalog::backup::{Transfer, TransferStep};
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::transfer::{failed, report, silence_max};
use runtime::tasks::Supervisor;

use super::Transfers;

const POLL: Duration = Duration::from_secs(1);

pub(super) fn spawn(transfers: &Transfers, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("transfers").when(has_transfers);
    spec.spawn(transfers.node.jobs(), tasks, transfers, |transfers| Watcher {
        transfers,
        seen: BTreeMap::new(),
    });
}

/// The incoming hub exists as long as its job runs.
fn has_transfers(layout: &Layout) -> bool {
    layout.hubs.iter().flat_map(|it| &it.origin).any(|it| it.archive.is_empty())
}

struct Watcher {
    transfers: Transfers,
    /// Each running job, and since when this leader has seen it unchanged.
    seen: BTreeMap<u32, (Transfer, Duration)>,
}

impl Job for Watcher {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let mut jobs = self.transfers.node.catalog().backups().await?.transfers;
            jobs.retain(Transfer::is_running);
            self.seen.retain(|_, (seen, _)| jobs.contains(seen));
            let mut outcome = Ok(if jobs.is_empty() { Next::Idle } else { Next::Pause(POLL) });
            for job in jobs {
                let now = self.transfers.node.platform().clock.monotonic();
                let silence =
                    now.saturating_sub(self.seen.entry(job.id).or_insert_with(|| (job.clone(), now)).1);
                if job.is_open() && silence >= silence_max(&job) {
                    let why = if job.replaces == 0 {
                        "its client has gone"
                    } else {
                        "the node that ran it has stopped"
                    };
                    report(&self.transfers.host, &job, TransferStep::Abort(failed(why).record())).await?;
                } else if job.is_open() || silence < POLL {
                    continue;
                }
                if let Err(error) = self.transfers.settle(&job.name, job.id).await {
                    outcome = Err(error.into());
                }
            }
            outcome
        })
    }
}
