//! A node's part in an upgrade of Outlast: it reports its binary, and selects another when its turn comes.
//!
//! Questions and reports travel as JSON between two releases. Never rename a field, and give a new one a default.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use control::upgrade::{check_batch, restart_due};
use engine::catalog::upgrade::Upgrade;
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::Node;
use node::jobs::{Job, JobError, JobSpec, Next};
use peers::node_calls::{NodeCall, Service};
use runtime::observe::codes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::binaries::{Binaries, Failure, Trial};
use super::driver::{has_upgrades, next_round};

const CALL: NodeCall<ReportRequest, Report> = NodeCall::json(Service::Upgrade);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ReportRequest {
    /// A binary to inspect, or empty.
    pub(super) binary: String,
    /// Its expected hash, or empty.
    pub(super) sha256: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    /// The hash of the running binary.
    pub(super) running: String,
    pub(super) is_ready: bool,
    pub(super) failure: Option<Failure>,
    /// The hash of the binary in the question, or why it is unusable.
    pub(super) inspected: Option<Result<String, String>>,
}

pub(super) async fn submit(
    node: &Node,
    to: NodeId,
    query: ReportRequest,
    within: Duration,
) -> Option<Report> {
    CALL.call(node.gateway(), to, &query, within).await
}

/// Identifies one try of an upgrade. A node does not try a binary again until this changes.
pub(super) fn attempt(upgrade: &Upgrade) -> String {
    format!("{}-{}.{}", upgrade.id, upgrade.progress.attempt.seconds, upgrade.progress.attempt.nanos)
}

struct Agent {
    node: Arc<Node>,
    binaries: Binaries,
    /// Notified once another binary is selected.
    switched: Notify,
    is_stopping: AtomicBool,
    failure: Mutex<Option<Failure>>,
}

/// Returns once another binary is selected. The caller must then stop the node and hand over to the launcher.
pub fn run(node: &Arc<Node>, binaries: Binaries) -> BoxFuture<'static, ()> {
    let failure = Mutex::new(binaries.selection().ok().flatten().and_then(|it| it.failure));
    let agent = Arc::new(Agent {
        node: Arc::clone(node),
        binaries,
        switched: Notify::new(),
        is_stopping: AtomicBool::new(false),
        failure,
    });
    let tasks = node.tasks().child();
    tasks.spawn("upgrade calls", &agent, |agent, _| async move {
        CALL.serve(agent.node.gateway(), |question| agent.report(question)).await;
    });
    JobSpec::on_every_node("upgrade agent").when(has_upgrades).spawn(
        node.jobs(),
        &tasks,
        &agent,
        UpgradeFollower,
    );
    let guard = tasks.cancel_on_drop();
    Box::pin(async move {
        agent.switched.notified().await;
        drop(guard);
    })
}

struct UpgradeFollower(Arc<Agent>);

impl Job for UpgradeFollower {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let upgrades = self.0.node.catalog().upgrades().await?;
            if let Some(upgrade) = upgrades.iter().rfind(|it| it.is_cluster())
                && self.0.follow(upgrade).await
            {
                self.0.switched.notify_one();
                return Ok(Next::Done);
            }
            self.0.is_stopping.store(false, Ordering::SeqCst);
            Ok(next_round(&upgrades))
        })
    }
}

impl Agent {
    fn failure(&self) -> Option<Failure> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn report(&self, ReportRequest { binary, sha256 }: ReportRequest) -> Option<Report> {
        let mut inspected = None;
        if !binary.is_empty() {
            inspected = Some(self.binaries.inspect(&binary, &sha256).await.map_err(|why| why.to_string()));
        }
        let running = self.binaries.running().await.ok()?.to_owned();
        let is_ready = self.node.is_ready()
            && self.node.node_lease().serves()
            && !self.is_stopping.load(Ordering::SeqCst);
        Some(Report { running, is_ready, failure: self.failure(), inspected })
    }

    /// Returns whether it has selected another binary.
    async fn follow(&self, upgrade: &Upgrade) -> bool {
        // The catalog has answered, so this binary is able to receive a rollback.
        if let Err(error) = self.binaries.confirm(upgrade) {
            tracing::warn!(code = codes::UPGRADE_BINARY_REJECTED.id, %error, "cannot update the launcher's files");
        }
        let attempt = attempt(upgrade);
        if !upgrade.is_active()
            || upgrade.is_external()
            || self.failure().is_some_and(|it| it.attempt == attempt)
        {
            return false;
        }
        Box::pin(self.switch(upgrade)).await.unwrap_or_else(|error| {
            let reason = format!("cannot install the binary: {error}");
            *self.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(Failure { attempt, reason });
            false
        })
    }

    async fn switch(&self, upgrade: &Upgrade) -> io::Result<bool> {
        let (node, me, running) = (&self.node, self.node.gateway().me().0, self.binaries.running().await?);
        let Some(member) = restart_due(upgrade, me, running) else { return Ok(false) };
        let wanted = if member.upgraded { &upgrade.target } else { &member.previous };
        self.binaries.stage(&upgrade.binary, wanted).await?;
        let Ok(layout) = node.layouts().read().await else { return Ok(false) };
        let availability = super::availability::gather(node, &layout, Some(upgrade)).await;
        if !availability.is_ok_and(|it| check_batch(upgrade, &it).is_ok()) {
            return Ok(false);
        }
        // `control::upgrade` explains why this precedes the second read.
        self.is_stopping.store(true, Ordering::SeqCst);
        let is_unchanged = |it: &Upgrade| {
            attempt(it) == attempt(upgrade)
                && it.progress.batch == upgrade.progress.batch
                && restart_due(it, me, running).is_some()
        };
        if !node.catalog().upgrades().await.is_ok_and(|all| all.iter().any(is_unchanged)) {
            return Ok(false);
        }
        let timeout_ms = Some(upgrade.policy.timeout_ms);
        let trial = Trial { attempt: attempt(upgrade), fallback: running.to_owned(), timeout_ms };
        self.binaries.select(wanted, trial).await?;
        tracing::info!(upgrade = upgrade.id, sha256 = %wanted, "restarting with another binary");
        Ok(true)
    }
}
