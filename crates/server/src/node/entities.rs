//! The entities of a whole hub as one list: partition by partition, in order of their ids.
//!
//! A page is bounded by count, bytes and reads, so one that little passes is short rather than slow.
//! Not here: how a place is written down for callers (`ingress`).

use engine::id::{EntityId, InstanceId, PartitionId};
use engine::partition::command::Section;
use engine::partition::view::{EntitiesFilter, EntityView, LockedEntity};

use super::Hub;
use crate::partition::messages::Unavailable;
use crate::peers::bulk::ReadAhead;

/// Bytes of entities on a page, about.
const PAGE_BYTES_MAX: usize = 3 << 20;
/// Reads of partitions for one page.
const READS_MAX: usize = 64;
/// Locks that a partition is asked for at a time: it does nothing else while it reads them.
const LOCKS_AT_ONCE: usize = 1_000;

/// Where a list of entities goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntityPlace {
    /// In which partition.
    pub partition: PartitionId,
    /// The last entity shown; `None`: the partition from its beginning.
    pub after: Option<EntityId>,
}

/// Whether a page of entities has their states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum States {
    /// Only how large they are.
    Left,
    /// All of them.
    Shown,
}

impl EntityPlace {
    fn start_of(partition: u32) -> Self {
        Self { partition: PartitionId(partition), after: None }
    }
}

impl Hub {
    /// A page of at most `size` entities from a place on, and where the next begins.
    pub async fn list_entities(
        &self,
        filter: &EntitiesFilter,
        from: Option<EntityPlace>,
        size: usize,
        states: States,
    ) -> Result<(Vec<EntityView>, Option<EntityPlace>), Unavailable> {
        let place = from.unwrap_or_else(|| EntityPlace::start_of(0));
        self.bulk.run(self.entities_from(filter, place, size, states)).await?
    }

    async fn entities_from(
        &self,
        filter: &EntitiesFilter,
        mut place: EntityPlace,
        size: usize,
        states: States,
    ) -> Result<(Vec<EntityView>, Option<EntityPlace>), Unavailable> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for _ in 0..READS_MAX {
            if place.partition.0 >= self.partitions() || found.len() >= size {
                break;
            }
            let after = place.after.take();
            let room = size - found.len();
            let page = self.entities(place.partition, filter.clone(), after.clone(), room).await?;
            place.after = after;
            let mut ahead = ReadAhead::new(page.entities, bytes_of);
            while let Some(view) = ahead.next(|view| self.with_state(view, states)).await? {
                bytes += bytes_of(&view);
                if bytes > PAGE_BYTES_MAX && !found.is_empty() {
                    return Ok((found, Some(place)));
                }
                place.after = Some(view.entity.clone());
                found.push(view);
            }
            match page.next {
                Some(next) => place.after = Some(next),
                None => place = EntityPlace::start_of(place.partition.0 + 1),
            }
        }
        let more = place.partition.0 < self.partitions();
        Ok((found, more.then_some(place)))
    }

    /// The locked entities, in order of partition and id: of each partition the first thousand, and those that are
    /// read before it is `late`.
    pub async fn locks_until<Late: Future<Output = ()>>(
        &self,
        late: fn() -> Late,
    ) -> Result<Vec<LockedEntity>, Unavailable> {
        let mut asked = Vec::new();
        for partition in (0..self.partitions()).map(PartitionId) {
            asked.push(self.locks_of(partition, late()));
        }
        Ok(futures_util::future::try_join_all(asked).await?.into_iter().flatten().collect())
    }

    async fn locks_of(
        &self,
        partition: PartitionId,
        late: impl Future<Output = ()>,
    ) -> Result<Vec<LockedEntity>, Unavailable> {
        let mut late = std::pin::pin!(late);
        let mut locks = self.locks(partition, None, LOCKS_AT_ONCE).await?;
        let mut read = locks.len();
        while read >= LOCKS_AT_ONCE {
            let after = locks.last().map(|last| last.entity.clone());
            let page = tokio::select! {
                biased;
                () = &mut late => break,
                page = self.locks(partition, after, LOCKS_AT_ONCE) => page?,
            };
            read = page.len();
            locks.extend(page);
        }
        Ok(locks)
    }

    /// Whether the execution of a section is over. Executions are never used again, so it stays so.
    pub async fn is_orphaned(&self, section: &Section) -> Result<bool, Unavailable> {
        let Ok(holder) = InstanceId::parse(&section.instance) else { return Ok(false) };
        let found = self.instance(&holder, false).await?;
        Ok(found.is_none_or(|view| view.execution != section.execution || view.status.is_terminal()))
    }

    /// One that has gone since it was listed is shown as it was.
    async fn with_state(&self, view: EntityView, states: States) -> Result<EntityView, Unavailable> {
        match states {
            States::Left => Ok(view),
            States::Shown => Ok(self.entity(&view.entity, true).await?.unwrap_or(view)),
        }
    }
}

fn bytes_of(view: &EntityView) -> usize {
    let lock = view.lock.as_ref().map_or(0, |lock| lock.section.instance.len());
    let texts = [&view.state, &view.stuck].into_iter().flatten().map(String::len).sum::<usize>();
    64 + view.entity.as_str().len() + lock + texts
}
