//! Undoes the purges of an interval: replays the archived log, and imports each instance as it was just before.
//!
//! An id can be purged more than once. A first pass therefore finds the purges, and the second imports only last states.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::{Omission, PurgedRestore, PurgedRestoreRequest, shell_word};
use archive::Meter;
use archive::show_time;
use archive::stage::StagedTable;
use archive::stage::salvage::LogScan;
use bytes::Bytes;
use engine::catalog::AdminOp;
use engine::id::{EntityId, InstanceId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::import::{self, Exported, ImportInstance, NotExportable};
use engine::payload::{self, Reference};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};
use node::Hub;
use node::catalog::access::audit_event;
use procedures::OperationError;
use prost::Message as _;
use runtime::observe::codes;

use super::instance::{InstanceRestorer, staged_value, store_value};
use super::purge_survey::{self, Ids, PastPurge, PurgeSurvey, Selection};
use super::replay::{ArchivedEntry, HubLog, Visitor, require_thawed};

const LISTED_MAX: usize = 1_000;
/// Imports that are sent together, and their size.
const BATCH_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 16 << 20;

/// An authorized request to undo purges.
#[derive(Debug)]
pub struct PurgedRequest {
    /// The hub's name.
    pub hub: String,
    /// The start of the interval, inclusive.
    pub since: Timestamp,
    /// Its end, inclusive.
    pub until: Timestamp,
    /// The options. Its times are already parsed into the fields above.
    pub options: PurgedRestoreRequest,
    /// The caller.
    pub by: String,
}

impl InstanceRestorer {
    /// Restores what was purged, or for a dry run counts it. Repeating it restores only what is still missing.
    pub fn restore_purged(
        &self,
        request: PurgedRequest,
        meter: Arc<Meter>,
    ) -> BoxFuture<'_, Result<PurgedRestore, OperationError>> {
        Box::pin(async move {
            let (view, hub) = self.node.hubs().current(&request.hub).await?;
            self.stores.archive_of(&view)?;
            let log = Box::pin(HubLog::load(&self.stores, &view.name, (None, None), &meter)).await?;
            let (spans, began) =
                Box::pin(log.kept_since(request.since.minus(Duration::from_nanos(1)))).await?;
            let ids = Ids::Prefix(request.options.prefix.clone());
            let survey = PurgeSurvey::new(Selection { since: request.since, until: request.until, ids });
            let (since, until, is_dry) =
                (show_time(request.since), show_time(request.until), request.options.dry_run);
            if !is_dry {
                require_thawed(&hub).await?;
            }
            let (survey, _) = Box::pin(log.read(&spans, None, survey)).await?;
            if !is_dry {
                let detail =
                    format!("those purged from {since} to {until} with prefix {:?}", request.options.prefix);
                let event = audit_event(AdminOp::RestoreInstance, &view.name, &detail);
                self.node.catalog().record_audit_event(&request.by, event).await?;
            }
            let (end, has_retention) = (Some(request.until), hub.retention(self.node.config()).is_some());
            let receipt = PurgedRestore { since, until, ..PurgedRestore::default() };
            let undo = Undo { request, survey, hub, has_retention, batch: Vec::new(), bytes: 0, receipt };
            let interrupted = |why: OperationError| {
                let text =
                    format!("the restore stopped partway: {why}; repeat the command to restore the rest");
                if is_dry { why } else { OperationError::Coded(&codes::OUTCOME_UNKNOWN, text) }
            };
            let (mut undo, coverage) = Box::pin(log.read(&spans, end, undo)).await.map_err(interrupted)?;
            undo.flush().await.map_err(interrupted)?;
            let earlier = began.map(|at| Omission {
                problem: format!(
                    "the backup began at {}, so it holds no earlier purge{}",
                    show_time(at),
                    log.unread_locations()
                ),
                remedy: None,
            });
            Ok(PurgedRestore {
                unknown: earlier.into_iter().chain(coverage.unknown).collect(),
                ..undo.receipt
            })
        })
    }
}

/// An instance or entity just before its purge.
struct PurgedInstance {
    id: InstanceId,
    at: Timestamp,
    /// Tells the instance from another with its id.
    created: Option<Timestamp>,
    exported: Result<Exported, NotExportable>,
    values: Vec<(Reference, Vec<Bytes>)>,
    bytes: usize,
    /// The instance has returned since, and a purge outside the request has removed it again.
    is_outdated: bool,
}

impl PurgedInstance {
    fn read(table: &mut StagedTable, id: &InstanceId, at: Timestamp) -> Result<Self, archive::Error> {
        let exported = table.view(|rows| import::export(rows, id.as_str()))?;
        let created = purge_survey::created(table, id)?;
        let encoded =
            ImportInstance { exported: exported.clone().ok(), ..ImportInstance::default() }.encode_to_vec();
        let mut values = Vec::new();
        for reference in payload::references(&encoded).collect::<BTreeSet<_>>() {
            values.push((reference, staged_value(table, reference)?));
        }
        let bytes = payload::whole_bytes(&encoded);
        Ok(Self { id: id.clone(), at, created, exported, values, bytes, is_outdated: false })
    }
}

const NO_SNAPSHOT: &str = "its archive has no usable snapshot from before its purge; restore it by its id, with \
    --at and an earlier time from this list";

const REUSED: &str = "its id was used and purged again, and only the last state of an id is restored";
const MAYBE_ERASED: &str = "it may have been erased with an ancestor that the hub lacks; restore that first";
const OUTDATED: &str =
    "it returned and was purged again, after the interval or by retention, so this is not its last state";

enum Outcome {
    Restored,
    Present,
    Failed(&'static str),
}

struct Undo {
    request: PurgedRequest,
    survey: PurgeSurvey,
    hub: Arc<Hub>,
    has_retention: bool,
    batch: Vec<PurgedInstance>,
    bytes: usize,
    receipt: PurgedRestore,
}

impl Visitor for Undo {
    fn visit<'a>(
        &'a mut self,
        logged: ArchivedEntry<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let at = Timestamp::from(logged.entry.at);
            let is_wanted = |id: &str| self.survey.selection.includes(&logged, id);
            let found = purge_survey::apply(&logged, scan, is_wanted, |table, id| {
                PurgedInstance::read(table, id, at)
            })?;
            for (id, purged) in found {
                let Some(mut purged) = purged else {
                    self.count(&id, None, &Outcome::Failed(NO_SNAPSHOT));
                    continue;
                };
                let eldest = self.survey.ancestors(&id).last().cloned();
                if let Some(ancestor) = eldest {
                    if logged.erasures.covers(ancestor.as_str(), at) {
                        continue;
                    }
                    if self.survey.of(&ancestor).is_empty()
                        && self.hub.instance(&ancestor, false).await?.is_none()
                    {
                        self.count(&id, Some(at), &Outcome::Failed(MAYBE_ERASED));
                        continue;
                    }
                }
                let later = self.survey.after(&id, &logged);
                let is_same = |it: &PastPurge| it.created.is_some() && it.created == purged.created;
                if later.iter().any(|it| it.is_selected && is_same(it)) {
                    continue;
                }
                if later.iter().any(|it| it.is_selected) {
                    self.count(&id, Some(at), &Outcome::Failed(REUSED));
                    continue;
                }
                purged.is_outdated = later.iter().any(|it| it.created.is_none() || is_same(it));
                if self.batch.len() >= BATCH_MAX || self.bytes >= BATCH_BYTES_MAX {
                    self.flush().await?;
                }
                self.bytes += purged.bytes;
                self.batch.push(purged);
            }
            Ok(())
        })
    }
}

impl Undo {
    async fn flush(&mut self) -> Result<(), OperationError> {
        let batch = std::mem::take(&mut self.batch);
        let imports: Vec<_> = batch.iter().map(|it| self.import(it)).collect();
        let outcomes = join_all(imports).await;
        for (purged, outcome) in batch.iter().zip(outcomes) {
            self.count(&purged.id, Some(purged.at), &outcome?);
        }
        self.bytes = 0;
        Ok(())
    }

    async fn import(&self, purged: &PurgedInstance) -> Result<Outcome, OperationError> {
        let (hub, id) = (&self.hub, &purged.id);
        let Ok(mut exported) = purged.exported.clone() else {
            return Ok(Outcome::Failed("its history is too large for an import, or it had not ended"));
        };
        let is_same = match (&exported, EntityId::parse(id.as_str())) {
            (Exported::Entity(state), Ok(entity)) => {
                hub.entity(&entity, true).await?.and_then(|it| it.state).map(|it| it == *state)
            }
            _ => hub.instance(id, false).await?.map(|it| Some(it.created) == purged.created),
        };
        if let Some(is_same) = is_same {
            return Ok(if is_same { Outcome::Present } else { Outcome::Failed("its id is in use again") });
        }
        if purged.is_outdated {
            return Ok(Outcome::Failed(OUTDATED));
        }
        if let Exported::Instance(instance) = &mut exported {
            // Otherwise retention could purge it again at once.
            instance.ended_at.take_if(|_| self.has_retention);
        }
        if self.request.options.dry_run {
            return Ok(Outcome::Restored);
        }
        for (reference, parts) in &purged.values {
            store_value(hub, id, *reference, parts.clone()).await?;
        }
        let command = ImportInstance {
            instance: id.as_str().to_owned(),
            reason: format!("restored to {}", show_time(purged.at)),
            exported: Some(exported),
            ..ImportInstance::default()
        };
        let is_refused =
            matches!(hub.submit_now(id, Command::ImportInstance(command)).await?, Reply::Refused(_));
        Ok(if is_refused {
            Outcome::Failed("the hub refused it, because its id is in use or locked")
        } else {
            Outcome::Restored
        })
    }

    /// `at` is the time of the purge, if the backup has the state before it.
    fn count(&mut self, id: &InstanceId, at: Option<Timestamp>, outcome: &Outcome) {
        let (receipt, hub) = (&mut self.receipt, &self.request.hub);
        receipt.purged += 1;
        match outcome {
            Outcome::Restored => receipt.restored += 1,
            Outcome::Present => receipt.present += 1,
            Outcome::Failed(why) => {
                receipt.failed += 1;
                let before = at.map(|at| shell_word(&show_time(at.minus(Duration::from_nanos(1)))));
                let remedy = Some(before.map_or_else(
                    || format!("outlast backup list {hub}"),
                    |at| format!("outlast hub restore {hub} --at {at} --as {hub:.44}-before-purge"),
                ));
                if receipt.failures.len() < LISTED_MAX {
                    receipt.failures.push(Omission { problem: format!("{:?}: {why}", id.as_str()), remedy });
                }
            }
        }
    }
}
