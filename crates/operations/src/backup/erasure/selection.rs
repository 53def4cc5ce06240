//! Finds the instances and entities that an erasure reaches.

use std::collections::{BTreeMap, BTreeSet};

use api::{ERASED_IDS_MAX, ErasureRequest};
use bytes::Bytes;
use engine::catalog::backup::Erasure;
use engine::event::{EventKind, HistoryEvent};
use engine::id::{EntityId, InstanceId};
use engine::partition::entities::signals::SignalsScan;
use engine::partition::erasure::ErasedIds;
use engine::partition::view::{EntitiesFilter, EntitiesKind, InstanceView, InstancesFilter};
use futures_util::future::try_join_all;
use node::Hub;
use node::lists::{self, Detail, Instances, Place, States};
use partition::query;
use procedures::OperationError;
use prost::Message as _;
use runtime::observe::codes;

use super::refused;

/// Reads that are sent at once.
const READS_MAX: usize = 32;
const PAGE: usize = 1_000;

/// The ids of a request.
pub(super) struct Named {
    instances: Vec<InstanceId>,
    entities: Vec<EntityId>,
    entity_prefix: Option<String>,
}

pub(super) fn parse(request: &ErasureRequest) -> Result<Named, OperationError> {
    let invalid = |why: String| OperationError::Coded(&codes::BODY_INVALID, why);
    check_count(request.instances.len() + request.entities.len())?;
    let entity_prefix = request.entity_prefix.clone();
    if entity_prefix.as_deref() == Some("") {
        return Err(invalid("entity_prefix is empty; use \"@\" to erase every entity".to_owned()));
    }
    if request.instances.is_empty() && request.entities.is_empty() && entity_prefix.is_none() {
        return Err(invalid("name at least one instance or entity".to_owned()));
    }
    let instance = |id: &String| match EntityId::is_meant(id) {
        true => Err(invalid(format!("{id:?} is an entity; use `outlast entity delete --erase`"))),
        false => InstanceId::parse(id).map_err(|why| invalid(format!("instances: {why}"))),
    };
    let entity = |id: &String| EntityId::parse(id).map_err(|why| invalid(format!("entities: {why}")));
    let instances: BTreeSet<_> = request.instances.iter().map(instance).collect::<Result<_, _>>()?;
    let entities: BTreeSet<_> = request.entities.iter().map(entity).collect::<Result<_, _>>()?;
    Ok(Named {
        instances: instances.into_iter().collect(),
        entities: entities.into_iter().collect(),
        entity_prefix,
    })
}

fn check_count(ids: usize) -> Result<(), OperationError> {
    let why =
        || format!("an erasure takes at most {ERASED_IDS_MAX} ids with their sub-orchestrations; name fewer");
    if ids > ERASED_IDS_MAX { Err(refused(why())) } else { Ok(()) }
}

/// Returns an erasure with only its ids and counts.
pub(super) async fn select(hub: &Hub, named: Named) -> Result<Erasure, OperationError> {
    let (mut unread, mut absent, mut entities) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    if let Some(prefix) = &named.entity_prefix {
        entities = Box::pin(entities_with(hub, prefix)).await?;
    }
    for some in named.instances.chunks(READS_MAX) {
        let reads: Vec<_> = some.iter().map(|id| hub.instance(id, false)).collect();
        for (id, view) in some.iter().zip(try_join_all(reads).await?) {
            absent.extend(view.is_none().then(|| id.as_str()));
            unread.extend(view);
        }
    }
    for some in named.entities.chunks(READS_MAX) {
        let reads: Vec<_> = some.iter().map(|id| hub.entity(id, false)).collect();
        entities.extend(try_join_all(reads).await?.iter().flatten().map(|it| it.entity.as_str().to_owned()));
    }
    unread.extend(Box::pin(orphans(hub, &absent)).await?);
    absent.extend(named.entities.iter().map(EntityId::as_str).filter(|id| !entities.contains(*id)));
    let mut found = BTreeMap::new();
    while !unread.is_empty() {
        let some = unread.split_off(unread.len().saturating_sub(READS_MAX));
        let some = Vec::from_iter(some.into_iter().filter(|it| !found.contains_key(it.instance.as_str())));
        let reads: Vec<_> = some.iter().map(|it| children(hub, it)).collect();
        unread.extend(try_join_all(reads).await?.into_iter().flatten());
        found.extend(some.into_iter().map(|it| (it.instance.to_string(), it)));
        check_count(found.len() + absent.len() + entities.len())?;
    }
    for view in found.values() {
        check_parent(hub, view, &found).await?;
    }
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let ids = found.keys().chain(&entities).map(String::as_str).chain(absent.iter().copied());
    Ok(Erasure {
        ids: ErasedIds::new(hub.name(), ids),
        instances: count(found.len()),
        entities: count(entities.len()),
        absent: count(absent.len()),
        ..Erasure::default()
    })
}

/// The entities whose id has a prefix. One that has only scheduled signals has no row, so no list shows it.
async fn entities_with(hub: &Hub, prefix: &str) -> Result<BTreeSet<String>, OperationError> {
    let mut found = BTreeSet::new();
    // The signals come first, because one that becomes due moves to its entity's row.
    for partition in hub.partition_ids() {
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let scan = SignalsScan { entity: prefix.to_owned(), from, is_prefix: true };
            let page = hub.query(partition, query::Signals(scan)).await?;
            found.extend(page.signals.into_iter().map(|it| it.entity));
            check_count(found.len())?;
            next = page.next;
        }
    }
    let filter = EntitiesFilter { prefix: prefix.to_owned(), kind: EntitiesKind::All, ..Default::default() };
    let mut next = Some(Place::default());
    while let Some(from) = next {
        let page = lists::entities(hub, &filter, from, PAGE, States::Left).await?;
        found.extend(page.items.iter().map(|(_, it)| it.entity.as_str().to_owned()));
        check_count(found.len())?;
        next = page.next;
    }
    if found.is_empty() {
        let why = format!("no entity id starts with {prefix:?}; to erase one that was deleted, name its id");
        return Err(OperationError::Coded(&codes::ENTITY_NOT_FOUND, why));
    }
    Ok(found)
}

/// The children of an instance, which must have ended.
async fn children(hub: &Hub, parent: &InstanceView) -> Result<Vec<InstanceView>, OperationError> {
    if parent.completed.is_none() {
        let (id, hub) = (parent.instance.as_str(), hub.name());
        let command = format!("outlast instance terminate {} --hub {hub}", api::shell_word(id));
        return Err(refused(format!("instance {id:?} has not ended; wait for it, or run `{command}`")));
    }
    let (mut children, mut after) = (Vec::new(), None);
    loop {
        let page = hub.children(&parent.instance, after, READS_MAX).await?;
        let ids = Vec::from_iter(page.iter().filter_map(|it| InstanceId::parse(&it.instance).ok()));
        let reads: Vec<_> = ids.iter().map(|id| hub.instance(id, false)).collect();
        let is_child =
            |it: &InstanceView| it.parent.as_ref().is_some_and(|it| it.instance == parent.instance.as_str());
        children.extend(try_join_all(reads).await?.into_iter().flatten().filter(is_child));
        check_count(children.len())?;
        let Some(last) = page.get(READS_MAX - 1) else { return Ok(children) };
        after = Some(last.step.clone());
    }
}

/// The instances whose parent was purged without them. Only their own rows name it, so this reads all instances.
async fn orphans(hub: &Hub, parents: &BTreeSet<&str>) -> Result<Vec<InstanceView>, OperationError> {
    let (mut orphans, mut next) = (Vec::new(), (!parents.is_empty()).then(Place::default));
    while let Some(from) = next {
        let (partitions, filter) = (hub.partition_ids().collect(), InstancesFilter::default());
        let page =
            lists::instances(hub, Instances { partitions, filter, detail: Detail::Bare }, from, PAGE).await?;
        let views = page.items.into_iter().map(|(_, view)| view);
        orphans.extend(
            views.filter(|it| it.parent.as_ref().is_some_and(|it| parents.contains(it.instance.as_str()))),
        );
        next = page.next;
    }
    Ok(orphans)
}

/// Refuses a sub-orchestration whose input and result would stay in its parent's history.
async fn check_parent(
    hub: &Hub,
    child: &InstanceView,
    erased: &BTreeMap<String, InstanceView>,
) -> Result<(), OperationError> {
    let Some(step) = child.parent.as_ref().filter(|it| !erased.contains_key(&it.instance)) else {
        return Ok(());
    };
    let Ok(id) = InstanceId::parse(&step.instance) else { return Ok(()) };
    let Some(parent) = hub.instance(&id, false).await? else { return Ok(()) };
    // A rewind begins another execution too, but keeps the history.
    if parent.execution == step.execution || Box::pin(history_names(hub, &id, &child.instance)).await? {
        let (child, parent) = (child.instance.as_str(), id.as_str());
        let why = format!(
            "the history of {parent:?} holds the input and result of its child {child:?}; erase it too"
        );
        return Err(refused(why));
    }
    Ok(())
}

/// Whether an instance's current history has the step that began a child.
async fn history_names(hub: &Hub, parent: &InstanceId, child: &InstanceId) -> Result<bool, OperationError> {
    let mut next = Some(0);
    while let Some(after) = next {
        let Some(page) = hub.history(parent, after, PAGE).await? else { break };
        let mut kinds = page.events.into_iter().filter_map(|it| HistoryEvent::decode(it.event).ok()?.kind);
        if kinds.any(|it| matches!(it, EventKind::SubOrchestrationInstanceCreated(it) if it.instance_id == child.as_str())) {
            return Ok(true);
        }
        next = page.next;
    }
    Ok(false)
}
