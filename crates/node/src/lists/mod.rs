//! Lists across all partitions of a task hub: instances, entities, locks, schedules and dead letters.
//!
//! Each page acquires a `peers::bulk` permit, so the caller must not already hold one.

mod expression;
mod matching;
mod newest;
mod page;
mod search;
#[cfg(test)]
mod tests;

use engine::id::{EntityId, InstanceId, PartitionId};
use engine::partition::feed::DeadLetter;
use engine::partition::schedules::ScheduleView;
use engine::partition::view::{EntitiesFilter, EntityView, InstanceView, InstancesFilter, LockedEntity};
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;

pub use self::expression::{Expression, Subject, status};
pub use self::matching::{Found, Selection, entities_where};
pub use self::newest::newest;
use self::page::Part;
pub use self::page::{Item, Page, Place};
pub use self::search::{count, search};
use crate::Hub;

/// Upper bound on the size of an item's numbers and timestamps.
const FIXED_BYTES: usize = 128;
/// Upper bound on the encoding overhead of one tag.
const TAG_BYTES: usize = 12;
/// Schedules per query. The partition returns all of them, and each may have a 64 KiB input.
const SCHEDULES_PER_QUERY: usize = 48;

/// The level of detail for each listed instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Tags but no payloads. The other levels need one read per instance.
    Bare,
    /// Adds the custom status and failure details.
    Status,
    /// Also adds the input and output.
    Values,
}

/// Whether a page of entities includes their states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum States {
    /// Only the state sizes.
    Left,
    /// The full states.
    Shown,
}

/// The parameters of an instance listing.
#[derive(Debug, Clone)]
pub struct Instances {
    /// The partitions to read, in ascending order.
    pub partitions: Vec<PartitionId>,
    /// The filter that each partition applies.
    pub filter: InstancesFilter,
    /// The fields to include.
    pub detail: Detail,
}

/// Up to `size` instances from a cursor. An instance that stops matching meanwhile is omitted.
pub async fn instances(
    hub: &Hub,
    wanted: Instances,
    from: Place<InstanceId>,
    size: usize,
) -> Result<Page<InstanceView>, Unavailable> {
    let Instances { partitions, ref filter, detail } = wanted;
    let listed = Page::read(partitions, from, size, |Place { partition, after }, limit| async move {
        let page = hub.query(partition, query::Instances { filter: filter.clone(), after, limit }).await?;
        Ok(Part { items: page.instances, next: page.next })
    });
    let in_detail = |view: InstanceView| async move {
        let view = hub.instance(&view.instance, detail == Detail::Values).await?;
        Ok(view.filter(|view| filter.accepts(view)))
    };
    let read = async {
        if detail == Detail::Bare { listed.await } else { listed.await?.read_again(in_detail).await }
    };
    hub.bulk().run(read).await?
}

/// Up to `size` entities from a cursor. An entity that is deleted meanwhile is returned as first read.
pub async fn entities(
    hub: &Hub,
    filter: &EntitiesFilter,
    from: Place<EntityId>,
    size: usize,
    states: States,
) -> Result<Page<EntityView>, Unavailable> {
    let listed =
        Page::read(hub.partitions_shown(), from, size, |Place { partition, after }, limit| async move {
            let page = hub.query(partition, query::Entities { filter: filter.clone(), after, limit }).await?;
            Ok(Part { items: page.entities, next: page.next })
        });
    let with_state =
        |view: EntityView| async move { Ok(hub.entity(&view.entity, true).await?.or(Some(view))) };
    let read = async {
        if states == States::Left { listed.await } else { listed.await?.read_again(with_state).await }
    };
    hub.bulk().run(read).await?
}

/// Up to `size` locked entities from a cursor.
pub async fn locks(hub: &Hub, from: Place<EntityId>, size: usize) -> Result<Page<LockedEntity>, Unavailable> {
    let read = Page::read(hub.partition_ids(), from, size, |Place { partition, after }, limit| async move {
        Ok(Part::up_to(limit, hub.query(partition, query::Locks { after, limit }).await?))
    });
    hub.bulk().run(read).await?
}

/// Up to `size` schedules from a cursor.
pub async fn schedules(
    hub: &Hub,
    from: Place<String>,
    size: usize,
) -> Result<Page<ScheduleView>, Unavailable> {
    let read =
        Page::read(hub.partitions_shown(), from, size, |Place { partition, after }, limit| async move {
            let limit = limit.min(SCHEDULES_PER_QUERY);
            Ok(Part::up_to(limit, hub.query(partition, query::Schedules { after, limit }).await?))
        });
    hub.bulk().run(read).await?
}

/// Up to `size` dead letters of a subscription from a cursor.
pub async fn letters(
    hub: &Hub,
    subscription: &str,
    from: Place<u64>,
    size: usize,
) -> Result<Page<DeadLetter>, Unavailable> {
    let read = Page::read(hub.partition_ids(), from, size, |place: Place<u64>, limit| async move {
        let (subscription, after) = (subscription.to_owned(), place.after.unwrap_or(0));
        Ok(Part::up_to(limit, hub.feed_letters(place.partition, subscription, after, limit).await?))
    });
    hub.bulk().run(read).await?
}

fn bytes_of<'a>(texts: impl IntoIterator<Item = Option<&'a String>>) -> usize {
    FIXED_BYTES + texts.into_iter().flatten().map(String::len).sum::<usize>()
}

impl Item for InstanceView {
    type Key = InstanceId;

    fn key(&self) -> InstanceId {
        self.instance.clone()
    }

    fn bytes(&self) -> usize {
        let parent = self.parent.as_ref().map(|parent| &parent.instance);
        let names = bytes_of([Some(&self.name), self.version.as_ref(), Some(&self.execution), parent]);
        let texts = self.text_bytes().max(self.listed_bytes()) + self.tags.len() * TAG_BYTES;
        self.instance.as_str().len() + names + texts
    }
}

impl Item for EntityView {
    type Key = EntityId;

    fn key(&self) -> EntityId {
        self.entity.clone()
    }

    fn bytes(&self) -> usize {
        let holder = self.lock.as_ref().map(|lock| &lock.section.instance);
        self.entity.as_str().len() + bytes_of([holder, self.state.as_ref(), self.stuck.as_ref()])
    }
}

impl Item for LockedEntity {
    type Key = EntityId;

    fn key(&self) -> EntityId {
        self.entity.clone()
    }

    fn bytes(&self) -> usize {
        bytes_of(self.waiters.iter().chain([&self.holder]).map(|lock| Some(&lock.section.instance)))
    }
}

impl Item for ScheduleView {
    type Key = String;

    fn key(&self) -> String {
        self.name.clone()
    }

    fn bytes(&self) -> usize {
        self.spec.encoded_len() + bytes_of([Some(&self.name), self.paused.as_ref()])
    }
}

impl Item for DeadLetter {
    type Key = u64;

    fn key(&self) -> u64 {
        self.event.number
    }

    fn bytes(&self) -> usize {
        bytes_of([&self.event.instance, &self.event.name, &self.event.reason, &self.why].map(Some))
    }
}
