//! Finds the purges in the archived log, so that an undo can tell which state of an instance was its last.

use std::collections::BTreeMap;

use archive::stage::StagedTable;
use archive::stage::salvage::{self, LogScan};
use engine::id::{EntityId, InstanceId, LogId};
use engine::partition::command::{Command, MessageBody};
use engine::partition::import::{self, NotExportable};
use engine::partition::view;
use engine::time::Timestamp;
use futures_util::future::LocalBoxFuture;
use procedures::OperationError;

use super::replay::{ArchivedEntry, Visitor, instance_or_entity};

/// The purges that an undo asks for. It never asks for those of retention, or of erased ids.
#[derive(Debug, Clone)]
pub(super) struct Selection {
    pub(super) since: Timestamp,
    pub(super) until: Timestamp,
    pub(super) ids: Ids,
}

/// The ids of a [`Selection`].
#[derive(Debug, Clone)]
pub(super) enum Ids {
    /// Entities if the prefix starts with `@`, and otherwise instances.
    Prefix(String),
    One(InstanceId),
}

impl Selection {
    pub(super) fn includes(&self, logged: &ArchivedEntry<'_>, id: &str) -> bool {
        // Retention purges by age, and never recursively.
        let is_retention = matches!(
            &logged.entry.command,
            Some(Command::Purge(it)) if it.only.as_ref().is_some_and(|only| only.ended_for_seconds > 0)
        );
        let has_id = match &self.ids {
            Ids::Prefix(prefix) => id.starts_with(prefix) && id.starts_with('@') == prefix.starts_with('@'),
            Ids::One(one) => one.as_str() == id,
        };
        let at = Timestamp::from(logged.entry.at);
        has_id && !is_retention && (self.since..=self.until).contains(&at) && !logged.erasures.covers(id, at)
    }
}

/// A purge that took effect.
#[derive(Debug)]
pub(super) struct PastPurge {
    pub(super) at: Timestamp,
    position: LogId,
    /// Tells the instance from another with its id. `None` for an entity, or if the backup lacks the state.
    pub(super) created: Option<Timestamp>,
    pub(super) is_selected: bool,
    /// Its parent, if it has one and an erasure has followed. That may have reached it without naming it.
    parent: Option<InstanceId>,
}

/// The selected purges, and all later purges of their ids.
pub(super) struct PurgeSurvey {
    pub(super) selection: Selection,
    /// Oldest first.
    purges: BTreeMap<String, Vec<PastPurge>>,
}

impl PurgeSurvey {
    pub(super) fn new(selection: Selection) -> Self {
        Self { selection, purges: BTreeMap::new() }
    }

    pub(super) fn of(&self, id: &InstanceId) -> &[PastPurge] {
        self.purges.get(id.as_str()).map_or(&[], Vec::as_slice)
    }

    /// The ancestors that must not have been erased, nearest first. The undo restores all but the last.
    pub(super) fn ancestors<'a>(&'a self, id: &InstanceId) -> impl Iterator<Item = &'a InstanceId> + use<'a> {
        let parent = move |id: &InstanceId| self.of(id).iter().rfind(|it| it.is_selected)?.parent.as_ref();
        // Id reuse can make an instance its own ancestor.
        std::iter::successors(parent(id), move |it| parent(it)).take(self.purges.len())
    }

    /// The purges of an id that follow the one in this entry.
    pub(super) fn after(&self, id: &InstanceId, logged: &ArchivedEntry<'_>) -> &[PastPurge] {
        let (all, at) = (self.of(id), Timestamp::from(logged.entry.at));
        let own = all.iter().position(|it| (it.at, it.position) == (at, logged.id));
        own.and_then(|own| all.get(own + 1..)).unwrap_or_default()
    }
}

impl Visitor for PurgeSurvey {
    fn reads(&self, partition: u32, partitions: u32) -> bool {
        match &self.selection.ids {
            Ids::Prefix(_) => true,
            Ids::One(id) => id.partition(partitions).0 == partition,
        }
    }

    fn visit<'a>(
        &'a mut self,
        logged: ArchivedEntry<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let is_wanted = |id: &str| self.selection.includes(&logged, id) || self.purges.contains_key(id);
            let is_before_erasure = logged.erasures.any_after(logged.entry.at.into());
            let read =
                |table: &mut StagedTable, id: &InstanceId| Ok((created(table, id)?, parent_of(table, id)?));
            for (id, found) in apply(&logged, scan, is_wanted, read)? {
                let (created, parent) = found.unwrap_or_default();
                let is_selected = self.selection.includes(&logged, id.as_str());
                let seen = PastPurge {
                    at: logged.entry.at.into(),
                    position: logged.id,
                    created,
                    parent: parent.filter(|_| is_before_erasure),
                    is_selected,
                };
                // Most ids have one purge.
                self.purges.entry(id.to_string()).or_insert_with(|| Vec::with_capacity(1)).push(seen);
            }
            Ok(())
        })
    }
}

pub(super) fn created(table: &mut StagedTable, id: &InstanceId) -> Result<Option<Timestamp>, archive::Error> {
    Ok(table.view(|rows| view::instance(rows, id, false))?.map(|it| it.created))
}

pub(super) fn parent_of(
    table: &mut StagedTable,
    id: &InstanceId,
) -> Result<Option<InstanceId>, archive::Error> {
    let parent = table.view(|rows| view::instance(rows, id, false))?.and_then(|it| it.parent);
    Ok(parent.and_then(|it| InstanceId::parse(&it.instance).ok()))
}

fn exists(table: &mut StagedTable, id: &InstanceId) -> Result<bool, archive::Error> {
    if EntityId::is_meant(id.as_str()) {
        Ok(table.view(|rows| import::export(rows, id.as_str()))? != Err(NotExportable::NotFound))
    } else {
        Ok(created(table, id)?.is_some())
    }
}

/// Applies an entry. Returns the wanted ids that it purged, each with what `read` found just before, or with `None` if
/// the backup lacks that state.
pub(super) fn apply<T>(
    logged: &ArchivedEntry<'_>,
    scan: &mut LogScan<'_>,
    is_wanted: impl Fn(&str) -> bool,
    read: impl Fn(&mut StagedTable, &InstanceId) -> Result<T, archive::Error>,
) -> Result<Vec<(InstanceId, Option<T>)>, OperationError> {
    let (mut found, mut purged) = (Vec::new(), Vec::new());
    let ids = targets(logged.entry.command.as_ref()).into_iter().filter(|id| is_wanted(id));
    for id in ids.filter_map(instance_or_entity) {
        let Some(table) = scan.state_before(logged.id) else {
            purged.push((id, None));
            continue;
        };
        if exists(table, &id)? {
            found.push((read(table, &id)?, id));
        }
    }
    if scan.apply(logged.id, &logged.entry)? == salvage::Outcome::NoEffect {
        purged.clear();
    }
    let Some(table) = &mut scan.table else { return Ok(purged) };
    for (state, id) in found {
        if !exists(table, &id)? {
            purged.push((id, Some(state)));
        }
    }
    Ok(purged)
}

/// The ids that a command may purge.
fn targets(command: Option<&Command>) -> Vec<&str> {
    match command {
        Some(Command::Purge(it)) => vec![&it.instance],
        Some(Command::DeleteEntity(it)) => vec![&it.entity],
        Some(Command::ReceiveMessages(batch)) => {
            Vec::from_iter(batch.messages.iter().filter_map(|message| {
                if let Some(MessageBody::PurgeInstance(it)) = &message.body {
                    Some(it.instance.as_str())
                } else {
                    None
                }
            }))
        }
        Some(_) | None => Vec::new(),
    }
}
