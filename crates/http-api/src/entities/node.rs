//! Reads entities across the partitions of a hub.

use api::{Entity, EntityLock, LockSummary};
use engine::id::EntityId;
use engine::partition::entities::waits;
use engine::partition::view::{EntityView, LockedEntity};
use node::Hub;
use node::lists::{self, Place};
use operations::admin::convert::time;
use operations::admin::locks;
use partition::messages::Unavailable;
use partition::replica::stale_reads::StaleReads;
use peers::bulk;

use super::{EntityFilter, EntityPage};
use crate::convert::stored_json;
use crate::cursor;
use crate::problem::Problem;
use crate::server_errors::unavailable;

/// Lists entities after a position from an earlier page.
pub(crate) async fn list(
    hub: &Hub,
    filter: EntityFilter,
    after: Option<String>,
    limit: usize,
) -> Result<EntityPage, Problem> {
    let from = cursor::list_place(after, EntityId::parse)?;
    if filter.locked {
        let (entities, next) =
            locked(hub, &filter.entities.prefix, from, limit).await.map_err(unavailable)?;
        return Ok(EntityPage { entities, next: next.map(cursor::list_text), scan: None });
    }
    let conditions = (&filter.entities, filter.expression.as_ref());
    let found =
        lists::entities_where(hub, conditions, from, limit, filter.states).await.map_err(unavailable)?;
    let entities = found.items.into_iter().map(|view| to_api(hub, view)).collect();
    Ok(EntityPage { entities, next: found.next.map(cursor::list_text), scan: found.scan })
}

/// Lists locked entities. Reads all locks, because cycle detection needs them.
async fn locked(
    hub: &Hub,
    prefix: &str,
    from: Place<EntityId>,
    limit: usize,
) -> Result<(Vec<Entity>, Option<Place<EntityId>>), Unavailable> {
    let locks = hub.locks_until(std::future::pending::<()>).await?;
    let circle = waits::circle(&locks);
    let place = |id: &EntityId| Place {
        partition: id.as_instance().partition(hub.partitions()),
        after: Some(id.clone()),
    };
    let is_wanted = |id: &EntityId| id.as_str().starts_with(prefix) && place(id) > from;
    let page: Vec<_> = locks.iter().filter(|lock| is_wanted(&lock.entity)).take(limit).collect();
    let last = page.last().filter(|_| page.len() == limit).map(|last| place(&last.entity));
    let shown = bulk::each(page, |lock| with_issues(hub, lock, circle.contains(&lock.holder.section)));
    let entities = hub.bulk().run(shown).await??.into_iter().flatten().collect();
    Ok((entities, last))
}

/// `None`: the lock is not held any more.
async fn with_issues(
    hub: &Hub,
    lock: &LockedEntity,
    is_in_circle: bool,
) -> Result<Option<Entity>, Unavailable> {
    let LockedEntity { entity, holder, waiters } = lock;
    // A stale replica may not have the holder yet.
    let is_orphaned = !StaleReads::is_active() && hub.is_orphaned(&holder.section).await?;
    // Read after the orphan check: a lock released in between was not orphaned.
    let view = hub.entity(entity, false).await?.filter(|view| view.lock.as_ref() == Some(holder));
    let Some(mut shown) = view.map(|view| to_api(hub, view)) else { return Ok(None) };
    if let Some(lock) = &mut shown.locked_by {
        lock.waiting = waiters.iter().map(|waiter| waiter.section.instance.clone()).collect();
        let summary = LockSummary::Checked { orphaned: is_orphaned.into(), deadlocked: is_in_circle.into() };
        let found = locks::issues(summary).into_iter().filter(|(_, _, count)| *count == Some(1));
        (lock.issues, lock.codes) = found.map(|(issue, code, _)| (issue, code.id.to_owned())).unzip();
    }
    Ok(Some(shown))
}

/// An entity with its state.
pub(crate) async fn show(hub: &Hub, id: &EntityId) -> Result<Option<Entity>, Problem> {
    Ok(hub.entity(id, true).await.map_err(unavailable)?.map(|view| to_api(hub, view)))
}

fn to_api(hub: &Hub, view: EntityView) -> Entity {
    Entity {
        as_of: None,
        id: view.entity.as_str().to_owned(),
        name: view.entity.name().to_owned(),
        key: view.entity.key().to_owned(),
        partition: view.entity.as_instance().partition(hub.partitions()).0,
        modified_at: time(view.modified),
        backlog: view.backlog,
        locked_by: view.lock.map(|lock| EntityLock {
            instance: lock.section.instance,
            execution: lock.section.execution,
            since: time(lock.since),
            waiting: Vec::new(),
            issues: Vec::new(),
            codes: Vec::new(),
        }),
        stuck: view.stuck,
        stopped: view.is_stopped,
        requests: view.requests.into_iter().map(crate::convert::request).collect(),
        state_bytes: view.state_bytes,
        state: view.state.as_deref().map(stored_json),
    }
}
