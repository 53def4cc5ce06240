//! Finds the instances and entities that an erasure reaches.

use std::collections::{BTreeMap, BTreeSet};

use api::{ERASED_IDS_MAX, ErasureRequest};
use engine::catalog::backup::Erasure;
use engine::id::{EntityId, InstanceId};
use engine::partition::erasure::ErasedIds;
use engine::partition::view::{InstanceView, InstancesFilter};
use futures_util::future::try_join_all;
use node::Hub;
use node::lists::{self, Detail, Instances, Place};
use procedures::OperationError;
use runtime::observe::codes;

use super::refused;

/// Reads that are sent at once.
const READS_MAX: usize = 32;
const PAGE: usize = 1_000;

/// The ids of a request.
pub(super) struct Named {
    instances: Vec<InstanceId>,
    entities: Vec<EntityId>,
}

pub(super) fn parse(request: &ErasureRequest) -> Result<Named, OperationError> {
    let invalid = |why: String| OperationError::Coded(&codes::BODY_INVALID, why);
    check_count(request.instances.len() + request.entities.len())?;
    if request.instances.is_empty() && request.entities.is_empty() {
        return Err(invalid("name at least one instance or entity".to_owned()));
    }
    let instance = |id: &String| match EntityId::is_meant(id) {
        true => Err(invalid(format!("{id:?} is an entity; use `outlast entity delete --erase`"))),
        false => InstanceId::parse(id).map_err(|why| invalid(format!("instances: {why}"))),
    };
    let entity = |id: &String| EntityId::parse(id).map_err(|why| invalid(format!("entities: {why}")));
    let instances: BTreeSet<_> = request.instances.iter().map(instance).collect::<Result<_, _>>()?;
    let entities: BTreeSet<_> = request.entities.iter().map(entity).collect::<Result<_, _>>()?;
    Ok(Named { instances: instances.into_iter().collect(), entities: entities.into_iter().collect() })
}

fn check_count(ids: usize) -> Result<(), OperationError> {
    let why =
        || format!("an erasure takes at most {ERASED_IDS_MAX} ids with their sub-orchestrations; name fewer");
    if ids > ERASED_IDS_MAX { Err(refused(why())) } else { Ok(()) }
}

/// Returns an erasure with only its ids and counts.
pub(super) async fn select(hub: &Hub, named: Named) -> Result<Erasure, OperationError> {
    let (mut unread, mut absent, mut entities) = (Vec::new(), BTreeSet::new(), 0);
    for some in named.instances.chunks(READS_MAX) {
        let reads: Vec<_> = some.iter().map(|id| hub.instance(id, false)).collect();
        for (id, view) in some.iter().zip(try_join_all(reads).await?) {
            absent.extend(view.is_none().then(|| id.as_str()));
            unread.extend(view);
        }
    }
    for some in named.entities.chunks(READS_MAX) {
        let reads: Vec<_> = some.iter().map(|id| hub.entity(id, false)).collect();
        entities += try_join_all(reads).await?.iter().flatten().count();
    }
    unread.extend(Box::pin(orphans(hub, &absent)).await?);
    let mut found = BTreeMap::new();
    while !unread.is_empty() {
        let some = unread.split_off(unread.len().saturating_sub(READS_MAX));
        let some = Vec::from_iter(some.into_iter().filter(|it| !found.contains_key(it.instance.as_str())));
        let reads: Vec<_> = some.iter().map(|it| children(hub, it)).collect();
        unread.extend(try_join_all(reads).await?.into_iter().flatten());
        found.extend(some.into_iter().map(|it| (it.instance.to_string(), it)));
        check_count(found.len() + absent.len() + named.entities.len())?;
    }
    for view in found.values() {
        check_parent(hub, view, &found).await?;
    }
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let ids = found.keys().map(String::as_str).chain(absent.iter().copied());
    Ok(Erasure {
        ids: ErasedIds::new(hub.name(), ids.chain(named.entities.iter().map(EntityId::as_str))),
        instances: count(found.len()),
        entities: count(entities),
        absent: count(absent.len() + named.entities.len() - entities),
        ..Erasure::default()
    })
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
    if hub.instance(&id, false).await?.is_some_and(|parent| parent.execution == step.execution) {
        let (child, parent) = (child.instance.as_str(), id.as_str());
        let why = format!(
            "the history of {parent:?} holds the input and result of its child {child:?}; erase it too"
        );
        return Err(refused(why));
    }
    Ok(())
}
