//! Starts a resize, and runs it on this node.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{Transfer, TransferStep};
use engine::catalog::{CreateHub, HubView};
use engine::id::PartitionId;
use engine::partition::maintenance::Barrier;
use engine::partition::transfer::{Record, Scope, Summary};
use futures_util::future::BoxFuture;
use node::Hub;
use node::catalog::layout::ReplicasWanted;
use procedures::OperationError;
use procedures::transfer::{SourceHub, check_resizable, failed, report, resize};
use runtime::observe::codes;

use super::captures::Position;
use super::source::{Purpose, Session};
use super::{Transfers, describe, host, refused};
use crate::backup::flush;

/// A hub whose backup takes longer to catch up is not resized, because its history would have a gap.
const UPLOAD_WAIT: Duration = Duration::from_secs(30);

struct Source<'a> {
    transfers: &'a Transfers,
    view: &'a HubView,
    hub: &'a Hub,
    session: Session,
    lineage: u64,
}

impl SourceHub for Source<'_> {
    async fn capture(&self) -> Result<Vec<Summary>, OperationError> {
        self.session.capture((&self.transfers.node, self.hub), self.lineage, Purpose::Resize).await
    }

    async fn read(
        &self,
        partition: PartitionId,
        scope: Scope,
        page: u32,
    ) -> Result<Option<Vec<Record>>, OperationError> {
        let position = Position { partition: partition.0, scope: scope.into(), page };
        let page = self.session.read(&self.transfers.node, position).await?;
        page.map(|it| Record::decode_all(&it).map_err(|error| failed(error.to_string()))).transpose()
    }

    async fn wind_up(&self) -> Result<(), OperationError> {
        host::check_queues(&self.transfers.node, self.view).await?;
        // Its backup may have changed since the resize began.
        let (view, hub) = self.transfers.node.hubs().current(&self.view.name).await?;
        if !view.backup.is_enabled() {
            return Ok(());
        }
        let upload = Box::pin(flush::archive_barrier(&view, &hub, Barrier::default()));
        let late = |_| {
            OperationError::Coded(
                &codes::BACKUP_LAGGING,
                format!("its backup did not catch up within {UPLOAD_WAIT:?}"),
            )
        };
        tokio::time::timeout(UPLOAD_WAIT, upload).await.map_err(late)?.map(drop)
    }
}

impl Transfers {
    /// Starts a resize, which then runs without the caller. If the same one is running, returns that.
    ///
    /// A dry run, and a hub that has these partitions, get a receipt without an id.
    pub fn begin_resize<'a>(
        &'a self,
        name: &'a str,
        wanted: &'a api::ResizeQuery,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::HubTransfer, OperationError>> {
        Box::pin(async move {
            let ((view, hub), partitions) = (self.node.hubs().current(name).await?, wanted.partitions);
            let backups = self.node.catalog().backups().await?;
            match backups.transfers.iter().find(|it| it.is_running() && it.name == view.final_name()) {
                Some(job) if job.partitions == partitions && job.replaces == view.id.0 && job.is_open() => {
                    return Ok(describe(job));
                }
                Some(job) => {
                    return Err(refused(format!(
                        "task hub {name:?} is being resized or filled ({}); wait for that",
                        job.incoming_name()
                    )));
                }
                None => {}
            }
            if backups.links.iter().any(|it| it.hub == name) {
                return Err(refused(format!(
                    "task hub {name:?} is linked; run `outlast link delete {name}` first, and link it again afterwards"
                )));
            }
            let (definition, lineage) = self.plan_resize(&view, partitions).await?;
            let source = Source {
                transfers: self,
                view: &view,
                hub: &hub,
                session: Session::open(&self.node, &hub, Purpose::Resize).await?,
                lineage,
            };
            let summaries = Box::pin(source.capture()).await;
            source.session.release(&self.node).await;
            let summaries = summaries?;
            let instances = summaries.iter().map(|it| it.instances).sum();
            let planned = api::HubTransfer {
                instances,
                ..describe(&Transfer { name: name.to_owned(), partitions, ..Transfer::default() })
            };
            if partitions == view.partitions {
                return Ok(api::HubTransfer { stage: api::TransferStage::Done, ..planned });
            }
            check_resizable(&view, partitions, &summaries, "")?;
            host::check_queues(&self.node, &view).await?;
            if wanted.dry_run {
                return Ok(api::HubTransfer { stage: api::TransferStage::Planned, ..planned });
            }
            let job = self.begin(definition, (lineage, view.id.0), by).await?;
            let context = (self.clone(), job.clone(), view, hub);
            self.node.tasks().spawn(format!("resize {}", job.id), &context, |(this, job, view, hub), _| async move {
                // The catalog leader ends a job that could not end itself.
                if let Err(error) = Box::pin(this.run_resize(&job, &view, &hub)).await {
                    tracing::warn!(code = codes::TRANSFER_FAILED.id, hub = job.name, %error, "a resize was interrupted");
                }
            });
            Ok(api::HubTransfer { instances, ..describe(&job) })
        })
    }

    /// The incoming hub is placed like the old one. It gets the other settings at the switch.
    async fn plan_resize(&self, view: &HubView, partitions: u32) -> Result<(CreateHub, u64), OperationError> {
        self.check_version().await?;
        let wanted = ReplicasWanted {
            survive: view.survive,
            target: Some(view.replicas_target),
            min: Some(1),
            one_domain_is_fine: true,
            volatile: view.volatile,
            policy: Some(view.placement.clone()),
        };
        let layout = self.node.layouts().read_for_new_hub(&wanted).await?;
        let hub = self
            .node
            .hub_admin()
            .create_command(&view.name, (partitions, view.mode), (wanted, &layout))
            .await?;
        let replicas = |it: &engine::catalog::PlacementView| it.replicas.len();
        let had = self.node.catalog().placements(view.id).await?.iter().map(replicas).min().unwrap_or(1);
        let needed = had.min(view.replicas_min as usize);
        if hub.placements.iter().any(|it| it.nodes.len() < needed) {
            return Err(refused(format!(
                "the new partitions cannot get {needed} replicas now; bring back or add nodes"
            )));
        }
        Ok((hub, layout.next_lineage(view, &self.node.catalog().recoveries().await?).0))
    }

    async fn run_resize(&self, job: &Transfer, view: &HubView, hub: &Arc<Hub>) -> Result<(), OperationError> {
        let session = match Session::open(&self.node, hub, Purpose::Resize).await {
            Ok(session) => session,
            Err(error) => {
                return Ok(report(&self.host, job, TransferStep::Abort(error.record())).await.map(drop)?);
            }
        };
        let source = Source { transfers: self, view, hub, session, lineage: job.lineage };
        let ran = Box::pin(resize(&self.host, job, (view, &source))).await;
        let settled = self.settle(&job.name, job.id).await;
        source.session.release(&self.node).await;
        ran?;
        settled.map(drop)
    }
}
