//! Validates a record that comes from outside the cluster. An error never quotes a payload.

use prost::Message as _;

use super::instance::word;
use super::visit::addressee;
use super::{Body, CollectionItem, EntityRecord, InstanceRecord, Record};
use crate::event::{EventKind, HistoryEvent};
use crate::id::{EntityId, InstanceId};
use crate::limits::{NAME_BYTES_MAX, NOTE_BYTES_MAX, VALUE_BYTES_MAX};
use crate::partition::StatusName;
use crate::partition::collections::{self, Kind};
use crate::partition::command::MessageBody;
use crate::payload::has_mark;

type Checked = Result<(), String>;

fn require(holds: bool, why: &str) -> Checked {
    if holds { Ok(()) } else { Err(why.to_owned()) }
}

impl Record {
    /// Says why the record cannot be installed in a hub with this many partitions.
    pub fn check(&mut self, partitions: u32) -> Checked {
        require(!self.is_removed && self.links().iter().all(|it| it.term == 0), "it has an unknown field")?;
        match &self.body {
            Some(Body::Instance(it)) => check_instance(it)?,
            Some(Body::Entity(it)) => check_entity(it)?,
            Some(Body::ScheduledOperation(it)) => {
                entity_id(&it.operation.entity).and(operation(&it.operation.event))?;
                require(it.source.is_empty(), "it has an unknown field")?;
            }
            Some(Body::StoppedEntity(id)) => entity_id(id)?,
            Some(Body::Schedule(it)) => instance_id(&it.name).and(name(&it.state.spec.orchestration))?,
            Some(Body::Singleton(it)) => instance_id(&it.name)?,
            Some(Body::DetachedActivity(it)) => instance_id(&it.instance).and(name(&it.activity.name))?,
            Some(Body::Message(it)) => check_message(it.body.as_ref().ok_or("the message is empty")?)?,
            // Its rows hold no references, so any character is safe.
            Some(Body::CollectionItem(it)) => return check_item(it, partitions),
            Some(Body::Header(_)) => return Err("a header must be the first line".to_owned()),
            Some(Body::End(_) | Body::Request(_) | Body::Feed(_) | Body::Event(_) | Body::Letter(_))
            | None => {
                return Err("it holds no record".to_owned());
            }
        }
        if let Some(bytes) = self.texts().iter().map(|it| it.len()).find(|it| *it > VALUE_BYTES_MAX) {
            return Err(format!("a value has {bytes} bytes; the limit is {VALUE_BYTES_MAX}"));
        }
        // Only payloads are stored in a way that tells this character from a reference.
        let texts = Vec::from_iter(self.texts().into_iter().map(std::mem::take));
        let has_reference = crate::payload::has_reference(&self.encode_to_vec());
        self.texts().into_iter().zip(texts).for_each(|(place, text)| *place = text);
        require(!has_reference, "a name, status or failure contains U+10FFFF")
    }
}

fn name(text: &str) -> Checked {
    require(
        text.len() <= NAME_BYTES_MAX && !has_mark(text),
        "a name or tag has more than 1024 bytes, or contains U+10FFFF",
    )
}

fn instance_id(id: &str) -> Checked {
    InstanceId::parse(id).map(drop).map_err(|why| format!("the id {id:.100?} is invalid: {why}"))
}

fn entity_id(id: &str) -> Checked {
    let parsed = EntityId::parse(id).map_err(|why| format!("the entity id {id:.100?} is invalid: {why}"))?;
    require(parsed.as_str() == id, "the name in an entity id must be in lower case")
}

fn operation(event: &HistoryEvent) -> Checked {
    let is_operation = matches!(
        event.kind,
        Some(EventKind::EntityOperationSignaled(_) | EventKind::EntityOperationCalled(_))
    );
    require(is_operation, "an entity's operation must be entityOperationSignaled or entityOperationCalled")
}

fn check_instance(it: &InstanceRecord) -> Checked {
    instance_id(&it.id)?;
    require(it.history.iter().chain(&it.inbox).all(|it| it.event.kind.is_some()), "an event has no kind")?;
    it.activities.iter().try_for_each(|it| name(&it.name))?;
    let is_own = |child: &super::ChildRecord| child.parent.instance == it.id;
    require(it.children.iter().all(is_own), "the parent link of a child names another instance")?;
    if it.part > 0 {
        return Ok(());
    }
    let status = it
        .status_name()
        .ok_or_else(|| format!("its status must be one of {}", StatusName::ALL.map(word).join(", ")))?;
    require(!it.name.is_empty() && !it.execution.is_empty(), "it needs a name and an execution id")?;
    it.tags.iter().flat_map(<[_; 2]>::from).chain([&it.name, &it.execution]).try_for_each(|it| name(it))?;
    require(
        it.custom_status.as_ref().is_none_or(|it| it.len() <= NOTE_BYTES_MAX),
        "its custom status has more than 1 MiB",
    )?;
    require(
        it.ended.is_some() == status.is_terminal(),
        "exactly the finished instances have the time `ended`",
    )?;
    it.parent.iter().try_for_each(|it| instance_id(&it.instance))?;
    it.section.iter().flat_map(|it| &it.entities).try_for_each(|it| entity_id(it))?;
    require(!status.is_terminal() || !it.has_open_work(), "a finished instance has open work")
}

fn check_entity(it: &EntityRecord) -> Checked {
    entity_id(&it.id)?;
    it.queue.iter().try_for_each(|queued| match (&queued.operation, &queued.lock) {
        (Some(event), None) => operation(event),
        (None, Some(lock)) => {
            require(
                lock.entities.get(lock.position as usize) == Some(&it.id),
                "a lock request is for another entity",
            )?;
            lock.entities.iter().try_for_each(|it| entity_id(it))
        }
        (None, None) | (Some(_), Some(_)) => {
            Err("a queued item must be an operation or a lock request".to_owned())
        }
    })
}

fn check_message(body: &MessageBody) -> Checked {
    instance_id(addressee(body))?;
    if let MessageBody::EntityOperation(it) = body {
        entity_id(&it.entity).and(operation(&it.event))?;
    }
    Ok(())
}

fn check_item(it: &CollectionItem, partitions: u32) -> Checked {
    if it.partition >= partitions {
        return Err(format!("a collection is in partition {}, and cannot move to another", it.partition));
    }
    let is_named = (1..=collections::NAME_BYTES_MAX).contains(&it.collection.len())
        && !it.collection.contains(char::is_control);
    require(is_named, "a collection's name must be 1 to 256 bytes without control characters")?;
    require(it.item.value.len() <= collections::VALUE_BYTES_MAX, "an item has more than 256 KiB")?;
    let is_position = u64::from_str_radix(&it.item.key, 16)
        .is_ok_and(|at| at < 1 << 63 && format!("{at:016x}") == it.item.key);
    let is_key = if it.kind() == Kind::Queue {
        is_position
    } else {
        (1..=NAME_BYTES_MAX).contains(&it.item.key.len())
    };
    require(is_key, "an item's key must be 1 to 1024 bytes, and in a queue 16 hex digits")
}
