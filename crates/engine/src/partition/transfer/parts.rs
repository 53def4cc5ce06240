//! Divides a large instance or entity into parts, so that no record needs much memory.

use prost::Message;

use super::{Body, EntityRecord, InstanceRecord, Record, Stop};

/// A part ends before the item that would take it beyond this size.
const PART_BYTES: usize = 1 << 20;

/// Takes each record as it is complete.
pub(super) type Emit<'a> = &'a mut dyn FnMut(Record) -> Result<(), Stop>;

/// A record that further parts can extend.
pub(super) trait Divisible: Message + Sized {
    /// An empty part that follows this one.
    fn successor(&self) -> Self;
    fn into_body(self) -> Body;
}

impl Divisible for InstanceRecord {
    fn successor(&self) -> Self {
        Self { id: self.id.clone(), part: self.part.saturating_add(1), ..Self::default() }
    }

    fn into_body(self) -> Body {
        Body::Instance(Box::new(self))
    }
}

impl Divisible for EntityRecord {
    fn successor(&self) -> Self {
        Self { id: self.id.clone(), part: self.part.saturating_add(1), ..Self::default() }
    }

    fn into_body(self) -> Body {
        Body::Entity(Box::new(self))
    }
}

/// The part that is being filled.
pub(super) struct Parts<'a, R> {
    part: R,
    bytes: usize,
    emit: Emit<'a>,
}

impl<'a, R: Divisible> Parts<'a, R> {
    pub(super) fn new(first: R, emit: Emit<'a>) -> Self {
        Self { bytes: first.encoded_len(), part: first, emit }
    }

    /// The part for an item of this size. One that has next to nothing takes any item.
    pub(super) fn room(&mut self, bytes: usize) -> Result<&mut R, Stop> {
        if self.bytes + bytes > PART_BYTES && self.bytes > PART_BYTES / 256 {
            let next = self.part.successor();
            (self.emit)(std::mem::replace(&mut self.part, next).into_body().into())?;
            self.bytes = 0;
        }
        self.bytes += bytes;
        Ok(&mut self.part)
    }

    pub(super) fn push<T: Message>(&mut self, item: T, list: fn(&mut R) -> &mut Vec<T>) -> Result<(), Stop> {
        list(self.room(item.encoded_len())?).push(item);
        Ok(())
    }

    pub(super) fn set(
        &mut self,
        text: Option<String>,
        field: fn(&mut R) -> &mut Option<String>,
    ) -> Result<(), Stop> {
        let Some(text) = text else { return Ok(()) };
        let part = self.room(text.len())?;
        *field(part) = Some(text);
        Ok(())
    }

    pub(super) fn finish(self) -> Result<(), Stop> {
        (self.emit)(self.part.into_body().into())
    }
}

/// Divides a record as [`read`](super::read) would have.
pub fn split(record: Record) -> Vec<Record> {
    if record.encoded_len() <= PART_BYTES {
        return vec![record];
    }
    let mut parts = Vec::new();
    let mut emit = |part| {
        parts.push(part);
        Ok(())
    };
    // Only `emit` could fail.
    let _: Result<(), Stop> = match record.body {
        Some(Body::Instance(it)) => split_instance(*it, &mut emit),
        Some(Body::Entity(it)) => split_entity(*it, &mut emit),
        body => emit(Record { body, ..record }),
    };
    parts
}

fn split_instance(mut whole: InstanceRecord, emit: Emit<'_>) -> Result<(), Stop> {
    use std::mem::take;
    let (input, output) = (whole.input.take(), whole.output.take());
    let (history, inbox) = (take(&mut whole.history), take(&mut whole.inbox));
    let (activities, timers) = (take(&mut whole.activities), take(&mut whole.timers));
    let children = take(&mut whole.children);
    let mut parts = Parts::new(whole, emit);
    parts.set(input, |it| &mut it.input)?;
    parts.set(output, |it| &mut it.output)?;
    history.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.history))?;
    inbox.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.inbox))?;
    activities.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.activities))?;
    timers.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.timers))?;
    children.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.children))?;
    parts.finish()
}

fn split_entity(mut whole: EntityRecord, emit: Emit<'_>) -> Result<(), Stop> {
    let queue = std::mem::take(&mut whole.queue);
    let mut parts = Parts::new(whole, emit);
    queue.into_iter().try_for_each(|item| parts.push(item, |it| &mut it.queue))?;
    parts.finish()
}
