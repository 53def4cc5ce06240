//! Restores one instance or entity: stages its partition, exports it, and imports it into the running hub.
//!
//! Large values are copied first, one at a time. They expire unless the import, a single entry, refers to them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::Meter;
use archive::show_time;
use archive::stage::{Source, StagedTable};
use bytes::Bytes;
use engine::catalog::AdminOp;
use engine::id::{EntityId, InstanceId};
use engine::limits::REWIND_BYTES_MAX;
use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::import::{self, Exported, ImportInstance, NotExportable};
use engine::partition::{StatusName, view};
use engine::payload::{self, Reference};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::catalog::access::audit_event;
use node::{Hub, Node};
use partition::payloads::{PayloadThresholds, part_of};
use procedures::OperationError;
use prost::Message as _;

use super::purge_survey::parent_of;
use super::purge_survey::{Ids, PurgeSurvey, Selection};
use super::replay::HubLog;
use super::sources::RestorePoints;
use super::{ObjectStores, RestorePoint, Scratch, Selector};

/// How long copied values wait for the import.
const VALUES_TTL: Duration = Duration::from_secs(15 * 60);

/// An authorized request to restore an instance or entity.
#[derive(Debug)]
pub struct InstanceRequest {
    /// The id; for an entity, [`EntityId::as_instance`].
    pub id: InstanceId,
    /// The backup, and the hub that receives the import.
    pub selector: Selector,
    /// The options. Its id and source are already parsed into the fields above.
    pub options: api::InstanceRestoreRequest,
    /// The caller.
    pub by: String,
}

impl InstanceRequest {
    fn refused(&self, why: &str) -> OperationError {
        OperationError::RestoreRefused(format!("cannot restore {:?}: {why}", self.id.as_str()))
    }

    fn conflict(&self, refusal: Refusal) -> OperationError {
        self.refused(if refusal == Refusal::UsedEntities {
            "an orchestration holds its lock; try again once the lock is released"
        } else if refusal != Refusal::InstanceExists {
            "its large values expired before the import; try again"
        } else if EntityId::is_meant(self.id.as_str()) {
            "the entity has a state; pass --replace to overwrite it"
        } else {
            "an instance with this id exists; to replace it, purge it and restore with --at"
        })
    }

    fn not_exportable(&self, why: NotExportable, at: &str) -> OperationError {
        let other_ways = format!(
            "choose another time with --at, or restore a copy of the hub: `outlast hub restore {0} --at {at} --as {0:.44}-copy`",
            self.selector.hub
        );
        let cause = match why {
            NotExportable::NotFound => {
                return self.refused(&format!(
                    "it did not exist at {at}; check the id, or choose another time with --at"
                ));
            }
            NotExportable::OpenChildren => "it was waiting for sub-orchestrations",
            NotExportable::UsesEntities => "it had open entity calls or locks",
            NotExportable::Terminating => "it was being terminated",
            NotExportable::TooLarge => &format!("its history exceeded {} MiB", REWIND_BYTES_MAX >> 20),
        };
        self.refused(&format!("{cause} at {at}; {other_ways}"))
    }

    /// Avoids staging a partition needlessly. The import checks again.
    async fn check_id_is_free(&self, hub: &Hub) -> Result<(), OperationError> {
        let is_taken = match EntityId::parse(self.id.as_str()) {
            Ok(_) if self.options.replace => false,
            Ok(entity) => hub.entity(&entity, true).await?.is_some_and(|found| found.state.is_some()),
            Err(_) => hub.instance(&self.id, false).await?.is_some(),
        };
        if is_taken { Err(self.conflict(Refusal::InstanceExists)) } else { Ok(()) }
    }

    async fn check_not_erased(
        &self,
        hub: &Hub,
        table: &mut StagedTable,
        point: &RestorePoint,
    ) -> Result<(), OperationError> {
        let (erasures, at) = (point.erasures().await?, table.view(view::meta)?.at);
        // An erasure reaches descendants that were purged before it, without naming them.
        let parent = parent_of(table, &self.id)?.filter(|_| erasures.any_after(at));
        if parent.iter().chain([&self.id]).any(|id| erasures.covers(id.as_str(), at)) {
            return Err(self.refused("it was erased"));
        }
        if let Some(parent) = parent
            && hub.instance(&parent, false).await?.is_none()
        {
            return Err(self.refused("it may have been erased with an ancestor; restore its parent first"));
        }
        Ok(())
    }

    async fn import(
        &self,
        node: &Node,
        hub: &Hub,
        table: &mut StagedTable,
        point: &RestorePoint,
    ) -> Result<api::InstanceRestore, OperationError> {
        let (id, at) = (self.id.as_str(), show_time(point.cut.at));
        Box::pin(self.check_not_erased(hub, table, point)).await?;
        let mut exported =
            table.view(|rows| import::export(rows, id))?.map_err(|why| self.not_exportable(why, &at))?;
        if let Exported::Instance(instance) = &mut exported {
            if let Some(parent) = instance.parent.as_ref().and_then(|it| InstanceId::parse(&it.instance).ok())
                && hub.instance(&parent, false).await?.is_some_and(|found| found.completed.is_none())
            {
                return Err(self.refused(&format!(
                    "its parent {:?} has not ended; wait for the parent, or terminate it",
                    parent.as_str()
                )));
            }
            // Otherwise retention could purge it again at once.
            instance.ended_at.take_if(|_| hub.retention(node.config()).is_some());
        }
        let summary = summarize(&exported);
        let command = ImportInstance {
            instance: id.to_owned(),
            request: None,
            reason: format!("restored to {at}"),
            replace: self.options.replace,
            exported: Some(exported),
        };
        let (encoded, archive) = (command.encode_to_vec(), point.archive.id.clone());
        if !self.options.dry_run {
            if command.replace && EntityId::is_meant(id) {
                // The time as requested: a relative one resolves differently when the approved request is repeated.
                let requested = self.options.source.at.as_deref().unwrap_or("its last purge");
                let detail = format!("{id:?} to {requested} from archive {archive}");
                node.catalog()
                    .record_audit_event(&self.by, audit_event(AdminOp::ReplaceEntity, hub.name(), &detail))
                    .await?;
            }
            let detail = format!("{id:?} to {at} from archive {archive}, replace: {}", command.replace);
            node.catalog()
                .record_audit_event(&self.by, audit_event(AdminOp::RestoreInstance, hub.name(), &detail))
                .await?;
            for reference in payload::references(&encoded).collect::<BTreeSet<_>>() {
                store_value(hub, &self.id, reference, staged_value(table, reference)?).await?;
            }
            self.submit(hub, Command::ImportInstance(command)).await?;
        }
        let bytes = payload::whole_bytes(&encoded);
        Ok(api::InstanceRestore {
            id: id.to_owned(),
            restored: !self.options.dry_run,
            at,
            archive,
            bytes,
            ..summary
        })
    }

    async fn submit(&self, hub: &Hub, command: Command) -> Result<(), OperationError> {
        if let Reply::Refused(refusal) = hub.submit_now(&self.id, command).await? {
            Err(self.conflict(refusal))
        } else {
            Ok(())
        }
    }
}

/// Copies a large value to the partition of `id`. If a part is refused, so is the import that refers to it.
pub(super) async fn store_value(
    hub: &Hub,
    id: &InstanceId,
    reference: Reference,
    parts: Vec<Bytes>,
) -> Result<(), OperationError> {
    let (apart, mut offset) = (PayloadThresholds { keep: VALUES_TTL, ..PayloadThresholds::default() }, 0);
    for part in parts {
        let command = part_of(reference, offset, part, apart);
        offset += command.part.len();
        hub.submit_now(id, command.into()).await?;
    }
    Ok(())
}

/// The parts of a large value in a staged table.
pub(super) fn staged_value(
    table: &mut StagedTable,
    reference: Reference,
) -> Result<Vec<Bytes>, archive::Error> {
    let missing = || archive::Error::Inconsistent(format!("a value of {} bytes is missing", reference.bytes));
    table.view(|rows| view::payload(rows, reference))?.ok_or_else(missing)
}

fn summarize(exported: &Exported) -> api::InstanceRestore {
    let Exported::Instance(instance) = exported else { return api::InstanceRestore::default() };
    api::InstanceRestore {
        status: StatusName::from_wire(instance.status).map(|status| match status {
            StatusName::Completed => api::Status::Completed,
            StatusName::Failed => api::Status::Failed,
            StatusName::Terminated => api::Status::Terminated,
            StatusName::Pending | StatusName::Running | StatusName::Suspended => api::Status::Suspended,
        }),
        events: instance.history.len(),
        open_activities: instance.activities.len(),
        open_timers: instance.timers.len(),
        children: instance.children.iter().map(|child| child.instance.clone()).collect(),
        ..api::InstanceRestore::default()
    }
}

/// Imports instances and entities from a backup into a running hub.
#[derive(Debug, Clone)]
pub struct InstanceRestorer {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) points: RestorePoints,
}

impl InstanceRestorer {
    /// Restores an instance or entity, or for a dry run only checks and describes that.
    pub fn restore_instance(
        &self,
        request: InstanceRequest,
        meter: Arc<Meter>,
    ) -> BoxFuture<'_, Result<api::InstanceRestore, OperationError>> {
        Box::pin(async move {
            let (_, hub) = self.node.hubs().current(&request.selector.hub).await?;
            request.check_id_is_free(&hub).await?;
            let point = match request.options.source.at {
                Some(_) => self.points.restore_point(&request.selector).await?,
                None => Box::pin(self.point_before_purge(&hub, &request, &meter)).await?,
            };
            let (archive, scratch, node) =
                (point.archive.clone(), Scratch::new(&self.node), Arc::clone(&self.node));
            let work = async move || {
                let partition = request.id.partition(point.archive.partitions).0;
                let source =
                    Source::open(&point.archive, partition, point.cut.points[partition as usize], &meter)
                        .await?;
                let mut table = source.stage(&scratch.disk, &scratch.path).await?;
                let restored = request.import(&node, &hub, &mut table, &point).await?;
                Ok(api::InstanceRestore { warnings: point.caveats.warnings(), ..restored })
            };
            self.stores.staging(&archive, work).await
        })
    }

    async fn point_before_purge(
        &self,
        hub: &Hub,
        request: &InstanceRequest,
        meter: &Arc<Meter>,
    ) -> Result<RestorePoint, OperationError> {
        let Some(purge) = hub.purges(Some(&request.id), 1).await?.pop() else {
            return Err(
                request.refused("no purge of this id is recorded; pass --at with a time at which it existed, or undo a purge by filter with --purged-since")
            );
        };
        let at = Timestamp::from(purge.at).minus(Duration::from_nanos(1));
        let mut point = match self
            .points
            .restore_point(&Selector { at: Some(at), ..request.selector.clone() })
            .await
        {
            // A bulk undo reads the log, which also covers the times between two locations.
            Err(OperationError::Archive(archive::Error::NoRestorePoint(why))) => {
                let (hub, at) = (hub.name(), show_time(purge.at.into()));
                let undo = format!(
                    "outlast instance restore --hub {hub} --purged-since {at} --purged-until {at} --prefix {}",
                    api::shell_word(request.id.as_str())
                );
                let why = format!("{why}. If the backup moved at that time, run `{undo}`");
                return Err(archive::Error::NoRestorePoint(why).into());
            }
            point => point?,
        };
        if request.selector.from.is_none() && request.selector.archive.is_none() {
            Box::pin(self.check_last_purge(request, purge.at.into(), meter)).await?;
        }
        // A cut can retreat, and entries can share a time. Either could omit the instance's last turn.
        let lineages = point.archive.lineage..=point.archive.lineage.max(point.descriptor.recovered_lineage);
        if lineages.contains(&purge.lineage) && request.selector.archive.is_none() {
            let position = &mut point.cut.points[request.id.partition(point.archive.partitions).0 as usize];
            position.index = position.index.max(purge.index.saturating_sub(1));
        }
        Ok(point)
    }

    /// Purges by filter and by retention leave no record, so only the log shows whether the recorded one was the last.
    async fn check_last_purge(
        &self,
        request: &InstanceRequest,
        recorded: Timestamp,
        meter: &Arc<Meter>,
    ) -> Result<(), OperationError> {
        let just_before = |at: Timestamp| at.minus(Duration::from_nanos(1));
        let log = Box::pin(HubLog::load(&self.stores, &request.selector.hub, (None, None), meter)).await?;
        let (spans, _) = Box::pin(log.kept_since(just_before(recorded))).await?;
        let survey = PurgeSurvey::new(Selection {
            since: recorded,
            until: recorded,
            ids: Ids::One(request.id.clone()),
        });
        let (survey, _) = Box::pin(log.read(&spans, None, survey)).await?;
        let Some(last) = survey.of(&request.id).last().filter(|it| it.at > recorded) else { return Ok(()) };
        Err(request.refused(&format!(
            "it was purged again after its last recorded purge; for its last state, pass --at {}",
            show_time(just_before(last.at))
        )))
    }
}
