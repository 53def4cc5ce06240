//! Exports, imports and resizes of task hubs on a running node. The steps are in [`procedures::transfer`].
//!
//! The nodes that lead a hub's partitions hold `captures` of them, which `source` reads from any node. `export` turns
//! those into pages for a client, `import` installs a client's records, and `resize` connects the two. The catalog leader
//! ends each job whose node or client has gone silent (`watcher`).

mod captures;
mod export;
mod host;
mod import;
mod resize;
mod source;
mod watcher;

use std::sync::Arc;

use engine::catalog::backup::{BeginTransfer, ChangeTransfer, Transfer, TransferStage, TransferStep};
use engine::catalog::{Command, CreateHub, Reply};
use engine::partition::transfer::TRANSFER_SINCE;
use futures_util::future::BoxFuture;
use node::catalog::access::audited;
use node::{HubError, Node};
use procedures::OperationError;
use procedures::transfer::{failed, report, settle};
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::JobHost;

/// `hub export`, `hub import` and `hub resize`.
#[derive(Debug, Clone)]
pub struct Transfers {
    node: Arc<Node>,
    host: JobHost,
}

fn refused(why: impl Into<String>) -> OperationError {
    OperationError::Coded(&codes::TRANSFER_REFUSED, why.into())
}

impl Transfers {
    pub(super) fn new(host: &JobHost) -> Self {
        Self { node: Arc::clone(&host.node), host: host.clone() }
    }

    pub(super) fn spawn(&self, tasks: &Supervisor) {
        captures::spawn(&self.node, tasks);
        host::spawn(&self.node, tasks);
        watcher::spawn(self, tasks);
    }

    /// A running import or resize of this hub, or its receipt.
    pub fn show<'a>(
        &'a self,
        hub: &'a str,
        id: u32,
    ) -> BoxFuture<'a, Result<api::HubTransfer, OperationError>> {
        Box::pin(async move { Ok(describe(&self.job(hub, id).await?)) })
    }

    /// Aborts an import or a resize that has not switched yet, and removes its incoming hub.
    pub fn cancel<'a>(
        &'a self,
        hub: &'a str,
        id: u32,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::HubTransfer, OperationError>> {
        Box::pin(async move {
            let job = Transfer { by: by.to_owned(), ..self.job(hub, id).await? };
            if job.is_open() {
                report(&self.host, &job, TransferStep::Abort(failed(format!("cancelled by {by}")).record()))
                    .await?;
            }
            let job = self.settle(hub, id).await?;
            if job.stage() == TransferStage::Done {
                return Err(refused(format!("transfer {id} is complete and cannot be cancelled")));
            }
            Ok(describe(&job))
        })
    }

    async fn job(&self, hub: &str, id: u32) -> Result<Transfer, OperationError> {
        let mut jobs = self.node.catalog().backups().await?.transfers.into_iter();
        jobs.find(|it| it.id == id && it.name == hub)
            .ok_or_else(|| refused(format!("task hub {hub:?} has no transfer {id}")))
    }

    /// Completes a job whose outcome is decided, and returns its receipt.
    async fn settle(&self, hub: &str, id: u32) -> Result<Transfer, OperationError> {
        let job = self.job(hub, id).await?;
        if job.is_open() || !job.is_running() {
            return Ok(job);
        }
        Box::pin(settle(&self.host, &job)).await?;
        self.node.hub_opener().refresh_hubs();
        self.job(hub, id).await
    }

    async fn check_version(&self) -> Result<(), OperationError> {
        if self.node.catalog().has_cluster_version(TRANSFER_SINCE).await? {
            return Ok(());
        }
        Err(HubError::Barred(engine::catalog::Refusal::NodesOlder).into())
    }

    /// Records a job, and opens its incoming hub.
    async fn begin(
        &self,
        hub: CreateHub,
        (lineage, replaces): (u64, u32),
        by: &str,
    ) -> Result<Transfer, OperationError> {
        let name = hub.name.clone();
        let begin =
            TransferStep::Begin(Box::new(BeginTransfer { hub, lineage, replaces, by: by.to_owned() }));
        let command = Command::ChangeTransfer(Box::new(ChangeTransfer { id: 0, step: Some(begin) }));
        let reply: Reply = self.node.catalog().change_hub(&name, audited(by, command)).await?;
        let hub = self.node.hub_admin().open_from_reply(reply).await?;
        self.node.hub_opener().refresh_hubs();
        self.job(&name, hub.id().0).await
    }
}

fn describe(job: &Transfer) -> api::HubTransfer {
    let is_switched = matches!(job.stage(), TransferStage::Switched | TransferStage::Done);
    let paused = job.paused.map(|since| engine::time::Timestamp::from(job.updated).since(since.into()));
    let error = OperationError::recorded(&job.error);
    api::HubTransfer {
        schema: api::SCHEMA,
        id: job.id,
        hub: job.name.clone(),
        partitions: job.partitions,
        stage: match job.stage() {
            TransferStage::Copying => api::TransferStage::Copying,
            TransferStage::Paused | TransferStage::Switched => api::TransferStage::Switching,
            TransferStage::Done => api::TransferStage::Done,
            TransferStage::Aborting => api::TransferStage::Aborting,
            TransferStage::Failed => api::TransferStage::Failed,
        },
        copied: job.progress.instances,
        instances: job.progress.total,
        paused_ms: paused.map(super::report::millis),
        replaced: (is_switched && job.replaces != 0).then(|| job.replaced_name()),
        frozen: !job.stays_frozen.is_empty(),
        error_code: error.as_ref().map(|it| it.code().id.to_owned()),
        error: error.map(|it| it.to_string()),
        dangling: Vec::new(),
    }
}
