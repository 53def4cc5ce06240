//! Finds the owner, the payloads and the parent links of a record.

use std::convert::Infallible;

use super::{Body, Record};
use crate::event::{HistoryEvent, visit_event};
use crate::id::{InstanceId, PartitionId};
use crate::partition::command::{LockEntities, LockRoute, MessageBody, Parent, Redelivery, StartChild};

impl Record {
    /// The partition that installs it; `None` for every partition.
    pub(super) fn home(&self, partitions: u32) -> Option<PartitionId> {
        let owner = match self.body.as_ref()? {
            Body::Instance(it) => &it.id,
            Body::Entity(it) => &it.id,
            Body::ScheduledOperation(it) => &it.operation.entity,
            Body::StoppedEntity(id) => id,
            Body::Schedule(it) => &it.name,
            Body::Singleton(it) => &it.name,
            Body::DetachedActivity(it) => &it.instance,
            Body::Message(it) => it.body.as_ref().map_or("", addressee),
            Body::Letter(it) => &it.letter.event.instance,
            Body::Event(it) => &it.event.instance,
            Body::CollectionItem(it) => return Some(PartitionId(it.partition)),
            Body::Header(_) | Body::End(_) | Body::Request(_) | Body::Feed(_) => return None,
        };
        // The first partition has the events of the hub itself.
        if owner.is_empty() {
            return Some(PartitionId(0));
        }
        Some(InstanceId::trusted(owner).partition(partitions))
    }

    /// The values that a partition may store packed or out of line.
    pub(crate) fn texts(&mut self) -> Vec<&mut String> {
        let (mut texts, mut events) = (Vec::new(), Vec::<&mut HistoryEvent>::new());
        match &mut self.body {
            Some(Body::Instance(it)) => {
                texts.extend([&mut it.input, &mut it.output].into_iter().flatten());
                texts.extend(it.activities.iter_mut().flat_map(|it| &mut it.input));
                texts.extend(
                    it.notes.iter_mut().flat_map(|it| &mut it.redelivery).flat_map(Redelivery::payloads),
                );
                events.extend(it.history.iter_mut().chain(&mut it.inbox).map(|it| &mut it.event));
            }
            Some(Body::Entity(it)) => {
                texts.extend(&mut it.state);
                events.extend(it.queue.iter_mut().flat_map(|it| &mut it.operation));
            }
            Some(Body::ScheduledOperation(it)) => events.push(&mut it.operation.event),
            Some(Body::Schedule(it)) => texts.extend(&mut it.state.spec.input),
            Some(Body::Request(it)) => texts.extend(it.reply.result.iter_mut().flat_map(|it| &mut it.output)),
            Some(Body::DetachedActivity(it)) => texts.extend(&mut it.activity.input),
            Some(Body::Message(it)) => texts.extend(it.body.iter_mut().flat_map(message_texts)),
            Some(
                Body::Header(_)
                | Body::End(_)
                | Body::StoppedEntity(_)
                | Body::CollectionItem(_)
                | Body::Singleton(_)
                | Body::Feed(_)
                | Body::Event(_)
                | Body::Letter(_),
            )
            | None => {}
        }
        texts.extend(events.into_iter().filter_map(event_text));
        texts
    }

    /// Every link between a parent and a child.
    pub(super) fn links(&mut self) -> Vec<&mut Parent> {
        match &mut self.body {
            Some(Body::Instance(it)) => {
                let redelivered =
                    it.notes.iter_mut().flat_map(|it| &mut it.redelivery).flat_map(redelivery_links);
                let children = it.children.iter_mut().map(|it| &mut it.parent);
                it.parent.iter_mut().chain(children).chain(redelivered).collect()
            }
            Some(Body::Message(message)) => message.body.iter_mut().flat_map(message_links).collect(),
            _ => Vec::new(),
        }
    }
}

/// The payload of an event, if it has one.
pub(super) fn event_text(event: &mut HistoryEvent) -> Option<&mut String> {
    let mut found = None;
    let Ok(()) = visit_event(event, &mut |text| {
        found = Some(text);
        Ok::<(), Infallible>(())
    });
    found
}

/// The instance or entity whose partition receives a message.
pub(super) fn addressee(body: &MessageBody) -> &str {
    fn next_hop(request: &LockEntities) -> &str {
        let next = request.entities.get(request.position as usize);
        next.filter(|_| request.way() != LockRoute::ToOrchestration).unwrap_or(&request.section.instance)
    }
    match body {
        MessageBody::StartChild(it) => &it.instance,
        MessageBody::ChildEnded(it) => &it.parent.instance,
        MessageBody::SendEvent(it) => &it.instance,
        MessageBody::TerminateInstance(it) => &it.instance,
        MessageBody::PurgeInstance(it) => &it.instance,
        MessageBody::ForgetChild(it) => &it.parent.instance,
        MessageBody::RewindChild(it) => &it.start.instance,
        MessageBody::ForwardEvents(it) => &it.instance,
        MessageBody::EntityOperation(it) => &it.entity,
        MessageBody::EntityReplied(it) => &it.instance,
        MessageBody::LockEntities(it) => next_hop(it),
        MessageBody::LocksGranted(it) => &it.section.instance,
        MessageBody::UnlockEntity(it) => &it.entity,
        MessageBody::CancelLocks(it) => next_hop(&it.request),
        MessageBody::StartDetached(it) => &it.instance,
    }
}

fn message_texts(body: &mut MessageBody) -> Vec<&mut String> {
    fn of_start(start: &mut StartChild) -> Vec<&mut String> {
        start.input.iter_mut().chain(start.redelivery.iter_mut().flat_map(|it| it.payloads())).collect()
    }
    Vec::from_iter(match body {
        MessageBody::StartChild(it) => return of_start(it),
        MessageBody::RewindChild(it) => return of_start(&mut it.start),
        MessageBody::ChildEnded(it) => it.result.as_mut(),
        MessageBody::SendEvent(it) => event_text(&mut it.event),
        MessageBody::TerminateInstance(it) => it.output.as_mut(),
        MessageBody::EntityOperation(it) => event_text(&mut it.event),
        MessageBody::EntityReplied(it) => it.result.output.as_mut(),
        MessageBody::StartDetached(it) => it.input.as_mut(),
        MessageBody::PurgeInstance(_)
        | MessageBody::ForgetChild(_)
        | MessageBody::ForwardEvents(_)
        | MessageBody::LockEntities(_)
        | MessageBody::LocksGranted(_)
        | MessageBody::UnlockEntity(_)
        | MessageBody::CancelLocks(_) => None,
    })
}

fn message_links(body: &mut MessageBody) -> Vec<&mut Parent> {
    fn of_start(start: &mut StartChild) -> Vec<&mut Parent> {
        start.redelivery.iter_mut().flat_map(|it| redelivery_links(it)).chain([&mut start.parent]).collect()
    }
    Vec::from_iter(match body {
        MessageBody::StartChild(it) => return of_start(it),
        MessageBody::RewindChild(it) => return of_start(&mut it.start),
        MessageBody::ChildEnded(it) => Some(&mut it.parent),
        MessageBody::TerminateInstance(it) => it.parent.as_mut(),
        MessageBody::PurgeInstance(it) => Some(&mut it.parent),
        MessageBody::ForgetChild(it) => Some(&mut it.parent),
        MessageBody::ForwardEvents(it) => Some(&mut it.unread.step),
        MessageBody::SendEvent(_)
        | MessageBody::EntityOperation(_)
        | MessageBody::EntityReplied(_)
        | MessageBody::LockEntities(_)
        | MessageBody::LocksGranted(_)
        | MessageBody::UnlockEntity(_)
        | MessageBody::CancelLocks(_)
        | MessageBody::StartDetached(_) => None,
    })
}

fn redelivery_links(record: &mut Redelivery) -> Vec<&mut Parent> {
    let own = record.unread.iter_mut().map(|it| &mut it.step);
    own.chain(record.children.iter_mut().flat_map(redelivery_links)).collect()
}
