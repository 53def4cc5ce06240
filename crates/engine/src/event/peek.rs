//! Reads the kind of an encoded event without decoding all of it.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The field number of [`super::HistoryEvent::timestamp`]. Higher numbers are event kinds.
const TIMESTAMP: u32 = 2;

/// Ends a past event whose input was left out of a work item: field 5001, which workers skip, set to 1.
pub const INPUT_OMITTED: [u8; 4] = [0xc8, 0xb8, 0x02, 0x01];

/// The field number and encoded body of an encoded event's kind.
pub fn kind_in(mut event: &[u8]) -> Option<(u32, &[u8])> {
    while !event.is_empty() {
        let (number, wire_type) = decode_key(&mut event).ok()?;
        if number > TIMESTAMP && wire_type == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut event).ok()?).ok()?;
            return Some((number, event.get(..length)?));
        }
        skip_field(wire_type, number, &mut event, DecodeContext::default()).ok()?;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{EventKind, EventRaised, HistoryEvent};
    use crate::time::Timestamp;
    use prost::Message;

    #[test]
    fn the_kind_is_found_after_the_common_fields() {
        let raised = EventRaised { name: "go".to_owned(), input: Some("1".to_owned()) };
        for (event_id, timestamp) in [(0, None), (-1, Some(Timestamp::new(7, 9).into()))] {
            let kind = Some(EventKind::EventRaised(raised.clone()));
            let event = HistoryEvent { event_id, timestamp, kind }.encode_to_vec();
            assert_eq!(kind_in(&event), Some((17, raised.encode_to_vec().as_slice())));
            let (_, truncated) = event.split_last().expect("an event has bytes");
            assert_eq!(kind_in(truncated), None);
        }
        assert_eq!(kind_in(&[]), None);
    }
}
