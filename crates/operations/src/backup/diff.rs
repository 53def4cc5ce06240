//! Compares the instances, entities and collections of a cut with a live hub or another cut.
//!
//! Partitions list their rows by id, so two of them are merged with one page of each in memory. If the partition counts
//! differ, every pair of partitions is merged, restricted to the ids that belong to both.

use std::cmp::Ordering;
use std::sync::Arc;

use api::{BackupDiff, Difference, Differences};
use archive::Meter;
use archive::show_time;
use archive::stage::{Sources, StagedTable, stage_hub};
use engine::id::{EntityId, InstanceId, PartitionId};
use engine::partition::collections::{self, Collection, ItemScan, Kind, Read, Selection};
use engine::partition::view::{
    self, EntitiesFilter, EntitiesKind, EntityView, InstanceView, InstancesFilter,
};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use futures_util::{Stream, TryStreamExt, future, stream};
use node::{Hub, Node};
use partition::query;
use procedures::OperationError;

use super::sources::RestorePoints;
use super::{ObjectStores, Scratch, Selector, report};

/// Items of each kind that a report names, unless the caller asks for another number.
pub const SAMPLES: usize = 20;
pub(super) const PAGE_ROWS: usize = 500;
const PAGE_COLLECTIONS: u32 = 200;

/// What a cut is compared with.
#[derive(Debug)]
pub enum DiffTarget {
    /// The current state of the hub with this name.
    Live(String),
    /// Another cut.
    Cut(Selector),
}

/// The state on the `after` side.
pub(super) enum AfterSide {
    Live(Arc<Hub>),
    /// One table file per partition.
    Staged(Vec<Scratch>),
}

/// One partition of either side.
enum Table<'a> {
    Live(&'a Hub, PartitionId),
    Staged(&'a mut StagedTable),
    /// A partition that only the other side has.
    Absent,
}

/// The kind of rows to list, and the id after which the next page starts.
#[derive(Clone)]
enum Cursor {
    Instances(Option<InstanceId>),
    Entities(Option<EntityId>),
    Collections(PartitionId, Kind, Option<String>),
}

/// The compared properties of an instance or entity.
#[derive(PartialEq)]
struct Item {
    id: InstanceId,
    execution: String,
    summary: String,
    updated: Timestamp,
}

impl From<InstanceView> for Item {
    fn from(view: InstanceView) -> Self {
        let mut summary = format!("{:?}, {} events", view.status, view.history_events).to_lowercase();
        summary.extend((view.inbox > 0).then(|| format!(", {} queued", view.inbox)));
        Self { id: view.instance, execution: view.execution, summary, updated: view.updated }
    }
}

impl From<EntityView> for Item {
    fn from(view: EntityView) -> Self {
        let mut summary =
            view.state_bytes.map_or_else(|| "no state".to_owned(), |bytes| format!("{bytes} B of state"));
        summary.extend((view.backlog > 0).then(|| format!(", {} queued", view.backlog)));
        summary.extend(view.lock.map(|lock| format!(", locked by {}", lock.section.instance)));
        Self {
            id: view.entity.as_instance().clone(),
            execution: String::new(),
            summary,
            updated: view.modified,
        }
    }
}

impl Item {
    /// The name comes last in the id, so that ids are ordered as the partition lists them.
    fn of_collection(partition: PartitionId, kind: Kind, it: &Collection) -> Result<Self, OperationError> {
        let kind = if kind == Kind::Queue { "queue" } else { "dictionary" };
        let id = InstanceId::parse(&format!("partition {partition} {kind} {}", it.name));
        Ok(Self {
            id: id.map_err(|why| OperationError::RestoreRefused(format!("{kind} {:?}: {why}", it.name)))?,
            execution: it.version.to_string(),
            summary: format!("count {}, {} B", it.count, it.bytes),
            updated: it.modified.into(),
        })
    }
}

impl Table<'_> {
    async fn page(&mut self, cursor: Cursor) -> Result<(Vec<Item>, Option<Cursor>), OperationError> {
        // Staged tables never suspend, and cancellation needs a suspension point.
        tokio::task::yield_now().await;
        Ok(match cursor {
            Cursor::Collections(partition, kind, after) => {
                let scan =
                    ItemScan { kind: kind.into(), after, limit: PAGE_COLLECTIONS, ..ItemScan::default() };
                let selection = Selection::Collections(scan);
                let page = match self {
                    Self::Absent => return Ok((Vec::new(), None)),
                    Self::Live(hub, id) => hub.bulk().run(hub.read_collections(*id, selection)).await??,
                    Self::Staged(table) => {
                        let read = Read::from(selection);
                        table.view(|rows| collections::read(rows, &read, Timestamp::ZERO))?
                    }
                };
                let items = page.collections.iter().map(|it| Item::of_collection(partition, kind, it));
                (
                    items.collect::<Result<Vec<_>, _>>()?,
                    page.next.map(|name| Cursor::Collections(partition, kind, Some(name))),
                )
            }
            Cursor::Instances(after) => {
                let all = InstancesFilter::default();
                let page = match self {
                    Self::Absent => return Ok((Vec::new(), None)),
                    Self::Live(hub, id) => {
                        hub.bulk()
                            .run(hub.query(*id, query::Instances { filter: all, after, limit: PAGE_ROWS }))
                            .await??
                    }
                    Self::Staged(table) => {
                        table.view(|rows| view::instances(rows, &all, after.as_ref(), PAGE_ROWS))?
                    }
                };
                (
                    page.instances.into_iter().map(Item::from).collect(),
                    page.next.map(Some).map(Cursor::Instances),
                )
            }
            Cursor::Entities(after) => {
                let all = EntitiesFilter { kind: EntitiesKind::All, ..EntitiesFilter::default() };
                let page = match self {
                    Self::Absent => return Ok((Vec::new(), None)),
                    Self::Live(hub, id) => {
                        hub.bulk()
                            .run(hub.query(*id, query::Entities { filter: all, after, limit: PAGE_ROWS }))
                            .await??
                    }
                    Self::Staged(table) => {
                        table.view(|rows| view::entities(rows, &all, after.as_ref(), PAGE_ROWS))?
                    }
                };
                (
                    page.entities.into_iter().map(Item::from).collect(),
                    page.next.map(Some).map(Cursor::Entities),
                )
            }
        })
    }

    /// The items that a hub of `count` partitions would keep in `partition`, in id order.
    fn items(
        &mut self,
        start: Cursor,
        (partition, count): (PartitionId, u32),
    ) -> impl Stream<Item = Result<Item, OperationError>> + Unpin {
        let pages = stream::try_unfold((self, Some(start)), |(table, cursor)| async move {
            let Some(cursor) = cursor else { return Ok::<_, OperationError>(None) };
            let (items, next) = table.page(cursor).await?;
            Ok(Some((stream::iter(items.into_iter().map(Ok)), (table, next))))
        });
        Box::pin(
            pages
                .try_flatten()
                .try_filter(move |item: &Item| future::ready(item.id.partition(count) == partition)),
        )
    }
}

/// The differences found so far.
pub(super) struct Comparison {
    other: AfterSide,
    samples: usize,
    pub(super) instances: Differences,
    pub(super) entities: Differences,
    collections: Differences,
}

impl Comparison {
    pub(super) fn new(other: AfterSide, samples: usize) -> Self {
        Self {
            other,
            samples,
            instances: Differences::default(),
            entities: Differences::default(),
            collections: Differences::default(),
        }
    }

    /// `None` if neither side has a dictionary or queue.
    pub(super) fn collections(&self) -> Option<Differences> {
        let found = &self.collections;
        (found.unchanged + found.added + found.removed + found.changed > 0).then(|| found.clone())
    }

    /// Adds one of the cut's `count` partitions.
    pub(super) async fn add(
        &mut self,
        table: &mut StagedTable,
        partition: PartitionId,
        count: u32,
    ) -> Result<(), OperationError> {
        let others = match &self.other {
            AfterSide::Live(hub) => hub.partition_ids().count(),
            AfterSide::Staged(files) => files.len(),
        };
        let (others, mut before) = (u32::try_from(others).unwrap_or(u32::MAX), Table::Staged(table));
        for other in (0..others).map(PartitionId).filter(|other| others != count || *other == partition) {
            let mut opened;
            let mut after = match &self.other {
                AfterSide::Live(hub) => Table::Live(hub, other),
                AfterSide::Staged(files) => {
                    let file = &files[other.0 as usize];
                    opened = StagedTable::open(&file.disk, &file.path)?;
                    Table::Staged(&mut opened)
                }
            };
            for (start, found) in
                [(Cursor::Instances(None), &mut self.instances), (Cursor::Entities(None), &mut self.entities)]
            {
                let before = before.items(start.clone(), (other, others));
                merge(before, after.items(start, (partition, count)), found, self.samples).await?;
            }
            if other == partition {
                merge_collections(&mut before, &mut after, other, &mut self.collections, self.samples)
                    .await?;
            } else if other.0 >= count && partition.0 == 0 {
                merge_collections(&mut Table::Absent, &mut after, other, &mut self.collections, self.samples)
                    .await?;
            }
        }
        if partition.0 >= others {
            merge_collections(
                &mut before,
                &mut Table::Absent,
                partition,
                &mut self.collections,
                self.samples,
            )
            .await?;
        }
        Ok(())
    }
}

/// Collections belong to a partition number, whatever the partition count.
async fn merge_collections(
    before: &mut Table<'_>,
    after: &mut Table<'_>,
    partition: PartitionId,
    found: &mut Differences,
    samples: usize,
) -> Result<(), OperationError> {
    let all = (PartitionId(0), 1);
    for kind in [Kind::Dictionary, Kind::Queue] {
        let start = Cursor::Collections(partition, kind, None);
        merge(before.items(start.clone(), all), after.items(start, all), found, samples).await?;
    }
    Ok(())
}

async fn merge(
    mut before: impl Stream<Item = Result<Item, OperationError>> + Unpin,
    mut after: impl Stream<Item = Result<Item, OperationError>> + Unpin,
    found: &mut Differences,
    samples: usize,
) -> Result<(), OperationError> {
    let (mut left, mut right) = (before.try_next().await?, after.try_next().await?);
    loop {
        let order = match (&left, &right) {
            (Some(left), Some(right)) => left.id.cmp(&right.id),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return Ok(()),
        };
        record(
            found,
            left.as_ref().filter(|_| order.is_le()),
            right.as_ref().filter(|_| order.is_ge()),
            samples,
        );
        if order.is_le() {
            left = before.try_next().await?;
        }
        if order.is_ge() {
            right = after.try_next().await?;
        }
    }
}

/// Samples prefer removed items and then changed ones, because a busy hub adds many that are of no interest.
fn record(found: &mut Differences, before: Option<&Item>, after: Option<&Item>, samples: usize) {
    let (count, item) = match (before, after) {
        (Some(item), None) => (&mut found.removed, item),
        (None, Some(item)) => (&mut found.added, item),
        (Some(item), Some(other)) if item != other => (&mut found.changed, item),
        _ => {
            found.unchanged += 1;
            return;
        }
    };
    *count += 1;
    let rank = (after.is_some(), before.is_none(), item.id.as_str());
    let place =
        found.samples.partition_point(|it| (it.after.is_some(), it.before.is_none(), it.id.as_str()) < rank);
    if place < samples {
        let looks_equal = before.map(|it| &it.summary) == after.map(|it| &it.summary);
        let show = |it: &Item| {
            if looks_equal {
                format!("{}, updated {}", it.summary, show_time(it.updated))
            } else {
                it.summary.clone()
            }
        };
        found.samples.insert(
            place,
            Difference { id: item.id.as_str().to_owned(), before: before.map(show), after: after.map(show) },
        );
        found.samples.truncate(samples);
    }
}

/// Compares backups with live hubs and with each other.
#[derive(Debug, Clone)]
pub struct Differ {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) points: RestorePoints,
}

impl Differ {
    /// Counts the differences and names up to `samples` instances and entities.
    ///
    /// The selected cut is staged one partition at a time. A second cut needs disk space for its whole hub.
    pub fn diff<'a>(
        &'a self,
        selector: &'a Selector,
        against: DiffTarget,
        samples: usize,
        meter: Arc<Meter>,
    ) -> BoxFuture<'a, Result<BackupDiff, OperationError>> {
        Box::pin(async move {
            let (point, scratch) =
                (Box::pin(self.points.restore_point(selector)).await?, Scratch::new(&self.node));
            let (other, against_hub, second) = match against {
                DiffTarget::Live(name) => {
                    (AfterSide::Live(self.node.hubs().current(&name).await?.1), name, None)
                }
                DiffTarget::Cut(selector) => {
                    let second = Box::pin(self.points.restore_point(&selector)).await?;
                    (
                        AfterSide::Staged(
                            second.cut.points.iter().map(|_| Scratch::new(&self.node)).collect(),
                        ),
                        selector.hub,
                        Some(second),
                    )
                }
            };
            let archive = point.archive.clone();
            let work = async move || {
                let mut sources = Sources::open(&point.archive, &point.cut.points, &meter).await?;
                if let (Some(second), AfterSide::Staged(files)) = (&second, &other) {
                    let paths = Vec::from_iter(files.iter().map(|file| file.path.clone()));
                    let erasures = second.erasures().await?;
                    stage_hub(
                        (&second.archive, &second.cut.points),
                        (&scratch.disk, &paths),
                        &meter,
                        async |_, table| table.erase(&erasures),
                    )
                    .await?;
                }
                let (mut comparison, erasures) = (Comparison::new(other, samples), point.erasures().await?);
                while let Some((partition, source)) = sources.next_source().await {
                    let mut table = source.stage(&scratch.disk, &scratch.path).await?;
                    table.erase(&erasures)?;
                    comparison.add(&mut table, partition, point.archive.partitions).await?;
                }
                let collections = comparison.collections();
                let Comparison { instances, entities, .. } = comparison;
                let against_at = second.map(|it| show_time(it.cut.at));
                Ok(BackupDiff {
                    point: report::point(&point),
                    against_hub,
                    against_at,
                    instances,
                    entities,
                    collections,
                })
            };
            self.stores.staging(&archive, work).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Items written as `id=summary`.
    fn items(text: &str) -> impl Stream<Item = Result<Item, OperationError>> + Unpin {
        stream::iter(text.split_whitespace().map(|word| {
            let (id, summary) = word.split_once('=').unwrap();
            Ok(Item {
                id: InstanceId::parse(id).unwrap(),
                execution: String::new(),
                summary: summary.to_owned(),
                updated: Timestamp::ZERO,
            })
        }))
    }

    #[tokio::test]
    async fn counts_are_exact_and_samples_prefer_what_was_lost() {
        let mut found = Differences::default();
        for (before, after) in [("b=1 c=1 z=1", "a=1 b=1 c=2 d=1"), ("", "e=1"), ("y=1", ""), ("", "")] {
            merge(items(before), items(after), &mut found, 4).await.unwrap();
        }
        assert_eq!((found.unchanged, found.added, found.removed, found.changed), (1, 3, 2, 1));
        let samples = Vec::from_iter(
            found.samples.iter().map(|it| (&*it.id, it.before.as_deref(), it.after.as_deref())),
        );
        assert_eq!(
            samples,
            [
                ("y", Some("1"), None),
                ("z", Some("1"), None),
                ("c", Some("1"), Some("2")),
                ("a", None, Some("1"))
            ]
        );
    }
}
