//! Erases instances and entities from a cluster and its backup. See `docs/internals/erasure.md`.
//!
//! - `selection` finds the ids, and `obstacles` the copies that an erasure cannot reach
//! - `coordinator` is the catalog leader's task, and `cleaner` that of every node

mod cleaner;
mod coordinator;
mod obstacles;
mod selection;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::{ErasureRequest, ErasureState};
use archive::erasure::ErasureRecord;
use archive::show_time;
use engine::catalog::backup::{
    ChangeErasure, ERASURE_STANDBY, ERASURES_MAX, Erasure, ErasureStage, ErasureStep,
};
use engine::catalog::{Command, HubView, Refusal};
use engine::id::NodeId;
use engine::partition::erasure::ERASURE_SINCE;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::jobs::{JobError, JobSpec};
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::ObjectStores;
use super::flush::Flusher;
use super::link::LinkReporter;

/// How far a record reaches until the removal has ended. If the cluster is lost meanwhile, it still covers that.
const REMOVAL_MAX: Duration = Duration::from_secs(60 * 60);

/// Starts, runs and describes erasures.
#[derive(Debug, Clone)]
pub struct Eraser {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    flusher: Flusher,
    links: LinkReporter,
    /// Set once this process has found no erasure that waits for it.
    is_up_to_date: Arc<AtomicBool>,
}

/// The record of an unfinished erasure.
pub(super) fn record_of(job: &Erasure, now: Timestamp) -> ErasureRecord {
    let through = job.removed.unwrap_or_else(|| now.plus(REMOVAL_MAX).into());
    ErasureRecord { ids: job.ids.clone(), through, deadline: None }
}

fn refused(why: String) -> OperationError {
    OperationError::Coded(&codes::ERASURE_REFUSED, why)
}

impl Eraser {
    pub(super) fn new(stores: &Arc<ObjectStores>, flusher: &Flusher, links: &LinkReporter) -> Self {
        let (node, is_up_to_date) = (Arc::clone(stores.node()), Arc::default());
        Self {
            node,
            stores: Arc::clone(stores),
            flusher: flusher.clone(),
            links: links.clone(),
            is_up_to_date,
        }
    }

    pub(super) fn spawn(&self, tasks: &Supervisor) {
        let leader = JobSpec::on_leader("erasure coordinator").when(|it| it.cluster_settings.erasures > 0);
        leader.spawn(self.node.jobs(), tasks, self, coordinator::Coordinator);
        JobSpec::on_every_node("erasure cleaner").spawn(self.node.jobs(), tasks, self, cleaner::Cleaner);
    }

    /// Whether this node may have been down during an erasure, and has not cleaned its files yet.
    pub fn has_missed(&self) -> bool {
        !self.is_up_to_date.load(Ordering::Relaxed)
            && self.node.catalog().cached().cluster_settings.erasures > 0
    }

    /// Stores an erasure in the catalog, or for a dry run only checks and describes it.
    pub fn begin<'a>(
        &'a self,
        view: &'a HubView,
        request: &'a ErasureRequest,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::Erasure, OperationError>> {
        Box::pin(async move {
            let (catalog, named) = (self.node.catalog(), selection::parse(request)?);
            if !catalog.has_cluster_version(ERASURE_SINCE).await? {
                return Err(HubError::Barred(Refusal::NodesOlder).into());
            }
            let (_, hub) = self.node.hubs().current(&view.name).await?;
            Box::pin(self.check_start(view, &hub, &request.lost_stores)).await?;
            let (id, began) =
                (self.node.platform().entropy.next_u64(), self.node.time().time_of_day().into());
            let job =
                Erasure { id, by: by.to_owned(), began, ..Box::pin(selection::select(&hub, named)).await? };
            let (described, set) = (self.describe(&job), job.ids.fingerprint());
            if request.set.as_ref().is_some_and(|it| *it != set) {
                return Err(refused(
                    "the selection has changed since its preview; review it again".to_owned(),
                ));
            }
            if request.dry_run {
                return Ok(api::Erasure {
                    id: String::new(),
                    state: ErasureState::Planned,
                    set: Some(set),
                    ..described
                });
            }
            let command = Command::ChangeErasure(ChangeErasure { id, step: Some(ErasureStep::Begin(job)) });
            match catalog.commit_step(command, Some(by)).await? {
                None => Ok(described),
                Some(Refusal::Invalid) => Err(refused(format!(
                    "{ERASURES_MAX} erasures are unfinished; `outlast instance erasures` shows what they wait for"
                ))),
                Some(refusal) => Err(HubError::Barred(refusal).into()),
            }
        })
    }

    /// A hub's unfinished erasures and its receipts.
    pub async fn list(&self, hub: &str) -> Result<Vec<api::Erasure>, OperationError> {
        let jobs = self.node.catalog().backups().await?.erasures;
        Ok(jobs.iter().filter(|it| it.ids.hub == hub).map(|it| self.describe(it)).collect())
    }

    fn describe(&self, job: &Erasure) -> api::Erasure {
        let (me, connected) = (self.node.gateway().me(), self.node.detector().connected());
        let (cleaning, down): (Vec<_>, Vec<_>) =
            job.nodes.iter().map(|it| NodeId(*it)).partition(|it| *it == me || connected.contains(it));
        let state = match job.stage() {
            ErasureStage::Removing => ErasureState::Removing,
            ErasureStage::BackingUp => ErasureState::BackingUp,
            ErasureStage::Cleaning if cleaning.is_empty() => ErasureState::AwaitingNodes,
            ErasureStage::Cleaning => ErasureState::Cleaning,
            ErasureStage::Done => ErasureState::Done,
        };
        api::Erasure {
            schema: api::SCHEMA,
            id: format!("{:016x}", job.id),
            hub: job.ids.hub.clone(),
            state,
            by: job.by.clone(),
            began_at: show_time(job.began.into()),
            instances: job.instances,
            entities: job.entities,
            absent: job.absent,
            set: None,
            nodes_cleaning: cleaning.into_iter().map(|it| self.name_of(it)).collect(),
            nodes_down: down.into_iter().map(|it| self.name_of(it)).collect(),
            backup_until: job.backup_until.map(|it| show_time(it.into())),
            blocked: Some(job.blocked.clone()).filter(|it| !it.is_empty()),
        }
    }

    fn name_of(&self, node: NodeId) -> String {
        if node.0 == ERASURE_STANDBY {
            return "the standby".to_owned();
        }
        let layout = self.node.catalog().cached();
        layout.nodes.iter().find(|it| it.id == node).map_or_else(|| node.to_string(), |it| it.name.clone())
    }

    /// Commits the step that an attempt has earned, or else why it has failed.
    async fn record(&self, job: &Erasure, attempt: Result<ErasureStep, JobError>) -> Result<(), JobError> {
        let (step, outcome) = match attempt {
            Ok(step) => (step, Ok(())),
            Err(why) if why.0 == job.blocked => return Err(why),
            Err(why) => (ErasureStep::Blocked(why.0.clone()), Err(why)),
        };
        let command = Command::ChangeErasure(ChangeErasure { id: job.id, step: Some(step) });
        self.node.catalog().commit_step(command, None).await?;
        self.node.catalog().announce_change();
        outcome
    }
}
