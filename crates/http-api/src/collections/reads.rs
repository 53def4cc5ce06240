//! Reads dictionary entries, and lists collections and their items across partitions.

use api::{
    AsOf, Collection, CollectionItem, CollectionItemList, CollectionItemQuery, CollectionList,
    ListDictionaries, ListDictionaryEntries, ListQueueItems, ListQueues, PageQuery, PartitionChoice, SCHEMA,
    ShowDictionaryEntry,
};
use engine::id::PartitionId;
use engine::partition::collections::{Item, ItemScan, Kind, ReadResult, Selection};
use node::Hub;
use node::lists::Place;
use operations::admin::convert::time;
use runtime::observe::codes;
use serde_json::value::RawValue;

use super::open_hub;
use super::parse::{self, CollectionPath};
use crate::adapter::route;
use crate::extract::page_size;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

/// A page takes no further partition once its values have this size.
const PAGE_BYTES: usize = 1 << 20;

pub(super) fn routes() -> Vec<Route> {
    vec![route(dictionaries), route(queues), route(entries), route(queue_items), route(entry)]
}

async fn dictionaries(
    app: App,
    ListDictionaries { hub, query }: ListDictionaries,
    mode: ReadMode,
) -> Result<CollectionList, Problem> {
    list_collections(&app, &hub, Kind::Dictionary, query, mode).await
}

async fn queues(
    app: App,
    ListQueues { hub, query }: ListQueues,
    mode: ReadMode,
) -> Result<CollectionList, Problem> {
    list_collections(&app, &hub, Kind::Queue, query, mode).await
}

async fn entries(
    app: App,
    ListDictionaryEntries { hub, name, query }: ListDictionaryEntries,
    mode: ReadMode,
) -> Result<CollectionItemList, Problem> {
    let path = CollectionPath::parse(hub, &name, None)?;
    if query.skip.is_some() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "skip applies only to queues"));
    }
    list_items(&app, path, Kind::Dictionary, query, mode).await
}

async fn queue_items(
    app: App,
    ListQueueItems { hub, name, query }: ListQueueItems,
    mode: ReadMode,
) -> Result<CollectionItemList, Problem> {
    let path = CollectionPath::parse(hub, &name, None)?;
    if query.prefix.is_some() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "prefix applies only to dictionaries"));
    }
    list_items(&app, path, Kind::Queue, query, mode).await
}

async fn entry(
    app: App,
    ShowDictionaryEntry { hub, name, key, query: choice }: ShowDictionaryEntry,
    mode: ReadMode,
) -> Result<CollectionItem, Problem> {
    let path = CollectionPath::parse(hub, &name, Some(&key))?;
    let hub = Box::pin(open_hub(&app, &path.hub)).await?;
    let partition = parse::partition(&hub, &choice)?.unwrap_or(PartitionId(0));
    let (name, key) = (path.name, path.key.unwrap_or_default());
    let scan = ItemScan { collection: name.clone(), prefix: key.clone(), ..ItemScan::default() };
    let read = async { hub.read_collections(partition, Selection::Entry(scan)).await.map_err(Problem::from) };
    let (mut found, as_of): (ReadResult, _) = mode.read(&app, Box::pin(read)).await?;
    let item = found.items.pop().ok_or_else(|| {
        let detail = format!("dictionary {name:?} has no key {key:?} in partition {partition}");
        Problem::new(&codes::DICTIONARY_KEY_NOT_FOUND, detail)
    })?;
    Ok(CollectionItem { as_of, ..to_api(Kind::Dictionary, partition, item)? })
}

async fn list_collections(
    app: &App,
    hub: &str,
    kind: Kind,
    query: PageQuery,
    mode: ReadMode,
) -> Result<CollectionList, Problem> {
    let hub = Box::pin(open_hub(app, hub)).await?;
    let scan = ItemScan { kind: kind.into(), ..ItemScan::default() };
    let read = read_page(&hub, None, Selection::Collections, scan, query);
    let (page, as_of): (Page, Option<AsOf>) = mode.read(app, Box::pin(read)).await?;
    Ok(CollectionList { schema: SCHEMA, collections: page.collections, next: page.next, as_of })
}

async fn list_items(
    app: &App,
    path: CollectionPath,
    kind: Kind,
    query: CollectionItemQuery,
    mode: ReadMode,
) -> Result<CollectionItemList, Problem> {
    let CollectionItemQuery { partition, partition_key, prefix, skip, limit, cursor } = query;
    let hub = Box::pin(open_hub(app, &path.hub)).await?;
    let only = parse::partition(&hub, &PartitionChoice { partition, partition_key })?;
    let scan = ItemScan {
        kind: kind.into(),
        collection: path.name,
        prefix: prefix.unwrap_or_default(),
        skip: skip.unwrap_or(0).into(),
        ..ItemScan::default()
    };
    let read = read_page(&hub, only, Selection::Items, scan, PageQuery { limit, cursor });
    let (page, as_of): (Page, Option<AsOf>) = mode.read(app, Box::pin(read)).await?;
    Ok(CollectionItemList { schema: SCHEMA, items: page.items, next: page.next, as_of })
}

#[derive(Default)]
struct Page {
    collections: Vec<Collection>,
    items: Vec<CollectionItem>,
    next: Option<String>,
}

/// Reads partitions in order until the page is full.
async fn read_page(
    hub: &Hub,
    only: Option<PartitionId>,
    select: fn(ItemScan) -> Selection,
    scan: ItemScan,
    query: PageQuery,
) -> Result<Page, Problem> {
    let (limit, list) =
        (page_size(query.limit)?, format!("collections of {}: {only:?} {scan:?}", hub.name()));
    let start = query.cursor.map(|text| cursor::read(&list, &text)).transpose()?;
    let start: Place<String> = cursor::list_place(start, |key| key.parse::<String>())?;
    let mut partitions = only.map_or_else(|| hub.partitions_shown(), |partition| vec![partition]);
    partitions.retain(|partition| *partition >= start.partition);
    let (mut page, mut bytes) = (Page::default(), 0);
    for partition in partitions {
        let resume =
            |after: Option<String>| cursor::write(&list, &cursor::list_text(Place { partition, after }));
        let left = limit.saturating_sub(page.collections.len() + page.items.len());
        if left == 0 || bytes >= PAGE_BYTES {
            return Ok(Page { next: Some(resume(None)), ..page });
        }
        let after = start.after.clone().filter(|_| partition == start.partition);
        let step = ItemScan { after, limit: u32::try_from(left).unwrap_or(u32::MAX), ..scan.clone() };
        let found = hub.read_collections(partition, select(step)).await?;
        page.collections.extend(found.collections.into_iter().map(|it| Collection {
            name: it.name,
            partition: partition.0,
            count: it.count,
            bytes: it.bytes,
            modified_at: time(it.modified.into()),
        }));
        for item in found.items {
            bytes += item.value.len();
            page.items.push(to_api(scan.kind(), partition, item)?);
        }
        if found.next.is_some() {
            return Ok(Page { next: Some(resume(found.next)), ..page });
        }
    }
    Ok(page)
}

fn to_api(kind: Kind, partition: PartitionId, item: Item) -> Result<CollectionItem, Problem> {
    let value = RawValue::from_string(item.value)
        .map_err(|error| Problem::new(&codes::INTERNAL, format!("a stored value is not JSON: {error}")))?;
    Ok(CollectionItem {
        key: (kind == Kind::Dictionary).then_some(item.key),
        value,
        version: item.version.to_string(),
        partition: partition.0,
        modified_at: time(item.modified.into()),
        as_of: None,
    })
}
