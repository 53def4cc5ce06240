//! An instance's unconsumed events, in arrival order.
//!
//! The inbox belongs to the instance, so continue-as-new moves nothing. An event addressed to one
//! execution carries its number, and other executions skip it.

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::decode_varint;

use crate::event::{EventKind, HistoryEvent};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::state::instances::Instance;
use crate::partition::state::queue::{Queue, QueueChunk, ScanControl};
use crate::partition::state::{State, keys};
use crate::rows::Loaded;
use crate::wire;

/// Initial size of the buffer in which an item is encoded.
const ITEM_CAPACITY: usize = 256;

/// A queued event.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct InboxItem {
    /// The execution it is meant for; 0: whichever is current.
    #[prost(uint64, tag = "1")]
    pub(crate) execution: u64,
    /// An encoded `HistoryEvent`.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) event: Bytes,
}

/// Which execution an event is meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Addressee {
    /// Whichever is current when it is delivered.
    Instance,
    /// The present one only.
    Execution,
    /// No execution. The item only triggers a turn without events.
    Nobody,
}

/// A number that matches no execution.
pub(crate) const NO_EXECUTION: u64 = u64::MAX;

impl Addressee {
    fn number(self, instance: &Instance) -> u64 {
        match self {
            Self::Instance => 0,
            Self::Execution => instance.row.number,
            Self::Nobody => NO_EXECUTION,
        }
    }
}

/// Encodes an [`InboxItem`] around the event that `encode` writes.
fn encode_item(execution: u64, encode: &dyn Fn(&mut Vec<u8>)) -> Vec<u8> {
    let mut item = Vec::with_capacity(ITEM_CAPACITY);
    wire::put_unsigned(&mut item, 1, execution);
    let header = item.len();
    wire::put_nested(&mut item, 2, encode);
    // An empty event, which only an import can bring, is a default value and is omitted.
    if item.len() == header + wire::delimited_len(0) {
        item.truncate(header);
    }
    item
}

impl InboxItem {
    /// An item of a chunk that was checked when it was loaded.
    pub(crate) fn read(mut item: Bytes) -> Self {
        if let Some((execution, offset)) = Self::header(&item) {
            item.advance(offset);
            return Self { execution, event: item };
        }
        Self::decode(item).expect("inbox items are decoded once when loaded and come from encode otherwise")
    }

    /// The execution and the event's offset, if the item has just these fields, in order.
    fn header(item: &[u8]) -> Option<(u64, usize)> {
        const EXECUTION_KEY: u8 = 0x08;
        const EVENT_KEY: u8 = 0x12;
        let (mut rest, mut execution) = (item, 0);
        if let [EXECUTION_KEY, tail @ ..] = rest {
            rest = tail;
            execution = decode_varint(&mut rest).ok()?;
        }
        rest = rest.strip_prefix(&[EVENT_KEY])?;
        let event = wire::take_delimited(&mut rest)?;
        rest.is_empty().then_some((execution, item.len() - event.len()))
    }

    pub(crate) fn is_for(&self, execution: u64) -> bool {
        self.execution == 0 || self.execution == execution
    }

    /// Whether later items may join this item's turn. They may not join a turn without events, which is how a worker
    /// recognises that it is rerunning the last turn after a rewind.
    pub(crate) fn goes_with_others(&self) -> ScanControl {
        if self.execution == NO_EXECUTION { ScanControl::Enough } else { ScanControl::Further }
    }

    /// Validates all items of a stored chunk.
    pub(crate) fn check(chunk: &QueueChunk) -> Result<(), String> {
        let bad = chunk.items.iter().find_map(|item| Self::decode(item.clone()).err());
        bad.map_or(Ok(()), |error| Err(error.to_string()))
    }
}

impl Instance {
    pub(crate) fn inbox_queue(&self) -> Queue<'_> {
        Queue { table: keys::INBOX, number: self.row.life, owner: self.id.as_str() }
    }
}

impl State<'_> {
    /// Appends an event.
    pub(crate) fn push_inbox(
        &mut self,
        instance: &mut Instance,
        to: Addressee,
        event: &HistoryEvent,
    ) -> Loaded<()> {
        self.push_inbox_with(instance, to, &|out| event.encode_raw(out))
    }

    /// Like [`Self::push_inbox`], for the event that `encode` writes.
    pub(crate) fn push_inbox_with(
        &mut self,
        instance: &mut Instance,
        to: Addressee,
        encode: &dyn Fn(&mut Vec<u8>),
    ) -> Loaded<()> {
        let item = encode_item(to.number(instance), encode);
        let mut head = instance.row.inbox.unwrap_or_default();
        self.push_back(&instance.inbox_queue(), &mut head, &item)?;
        instance.row.inbox = Some(head);
        Ok(())
    }

    /// Prepends events, preserving their order.
    pub(crate) fn push_inbox_front(
        &mut self,
        instance: &mut Instance,
        events: &[(Addressee, HistoryEvent)],
    ) -> Loaded<()> {
        let items = events
            .iter()
            .map(|(to, event)| Bytes::from(encode_item(to.number(instance), &|out| event.encode_raw(out))))
            .collect();
        let mut head = instance.row.inbox.unwrap_or_default();
        self.push_front(&instance.inbox_queue(), &mut head, items)?;
        instance.row.inbox = Some(head);
        Ok(())
    }

    /// How many of the first `delivered` items correspond to `events` consumed events. The worker never saw items
    /// addressed to another execution or to none.
    pub(crate) fn inbox_items_of(&self, instance: &Instance, mut events: u32, delivered: u32) -> Loaded<u32> {
        let mut items = 0;
        instance.inbox_queue().scan(&self.tx, instance.row.inbox, |item| {
            let was_shown = InboxItem::read(item).is_for(instance.row.number);
            if items == delivered || (was_shown && events == 0) {
                return ScanControl::Enough;
            }
            events -= u32::from(was_shown);
            items += 1;
            ScanControl::Further
        })?;
        Ok(items)
    }

    /// The queued external events, in order, within the byte limit of a rewind.
    pub(crate) fn unread_events(&self, instance: &Instance) -> Loaded<Vec<HistoryEvent>> {
        let (mut events, mut bytes) = (Vec::new(), 0);
        instance.inbox_queue().scan(&self.tx, instance.row.inbox, |item| {
            bytes += item.len() as u64;
            // Task results, numerous after a fan-out, are addressed to one execution and need no decoding.
            let item = Some(InboxItem::read(item)).filter(|item| item.execution == 0);
            let event = item.and_then(|item| HistoryEvent::decode(item.event).ok());
            events.extend(event.filter(|event| matches!(event.kind, Some(EventKind::EventRaised(_)))));
            if bytes > REWIND_BYTES_MAX { ScanControl::Enough } else { ScanControl::Further }
        })?;
        Ok(events)
    }

    /// The queued events of the current execution; `None` above the byte limit of a rewind.
    pub(crate) fn whole_inbox(&self, instance: &Instance) -> Loaded<Option<Vec<HistoryEvent>>> {
        let (mut events, mut bytes) = (Vec::new(), 0);
        instance.inbox_queue().scan(&self.tx, instance.row.inbox, |item| {
            bytes += item.len() as u64;
            let item = Some(InboxItem::read(item)).filter(|item| item.is_for(instance.row.number));
            events.extend(item.and_then(|item| HistoryEvent::decode(item.event).ok()));
            if bytes > REWIND_BYTES_MAX { ScanControl::Enough } else { ScanControl::Further }
        })?;
        Ok((bytes <= REWIND_BYTES_MAX).then_some(events))
    }

    /// Dequeues the first `count` events and returns those addressed to the current execution.
    pub(crate) fn take_inbox(&mut self, instance: &mut Instance, count: u32) -> Loaded<Vec<Bytes>> {
        let Some(mut head) = instance.row.inbox else { return Ok(Vec::new()) };
        let taken = self.take_front(&instance.inbox_queue(), &mut head, count)?;
        instance.row.inbox = Some(head);
        let number = instance.row.number;
        let items = taken.into_iter().map(InboxItem::read).filter(|item| item.is_for(number));
        Ok(items.map(|item| item.event).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_match_the_derived_encoding() {
        for execution in [0, 1, 300, NO_EXECUTION] {
            for length in [0, 1, 127, 128] {
                let item = InboxItem { execution, event: Bytes::from(vec![0x12_u8; length]) };
                let mut encoded = encode_item(execution, &|out| out.extend_from_slice(&item.event));
                assert_eq!(encoded, item.encode_to_vec());
                assert_eq!(InboxItem::read(encoded.clone().into()), item);
                wire::put_string(&mut encoded, 9, "an unknown field");
                assert_eq!(InboxItem::read(encoded.into()), item);
            }
        }
    }
}
