//! Expands the packed values of a turn at the node that has its worker, so that they cross the cluster compressed.

use bytes::{BufMut as _, Bytes};
use engine::event::{HistoryEvent, visit_event};
use engine::payload::{has_reference, packed};
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, decode_varint, message, skip_field};

use super::{ORCHESTRATOR_NEW_EVENTS, WORK_ITEM_ORCHESTRATOR, put_header};

/// Starts a work item with packed values: field 2047, which `WorkItem` lacks. Other items may hold a user's value that
/// only looks packed.
pub(super) const MARK: [u8; 3] = [0xf8, 0x7f, 1];
const ORCHESTRATOR_PAST_EVENTS: u32 = 3;

/// A piece of an expanded `OrchestratorRequest`.
enum Piece<'a> {
    Copied(&'a [u8]),
    Event(u32, Box<HistoryEvent>),
}

/// The work item as a worker receives it.
pub fn expanded(item: Bytes) -> Bytes {
    let Some(turn) = item.strip_prefix(&MARK) else { return item };
    expand(turn).expect("a marked work item is a turn that a leader has encoded").into()
}

fn expand(mut item: &[u8]) -> Option<Vec<u8>> {
    decode_key(&mut item).ok()?;
    let length = usize::try_from(decode_varint(&mut item).ok()?).ok()?;
    let (mut request, token) = item.split_at_checked(length)?;
    let mut pieces = Vec::new();
    while !request.is_empty() {
        pieces.push(next_piece(&mut request)?);
    }
    let length = |piece: &Piece<'_>| match piece {
        Piece::Copied(bytes) => bytes.len(),
        Piece::Event(field, event) => message::encoded_len(*field, &**event),
    };
    let length: usize = pieces.iter().map(length).sum();
    let mut out = Vec::with_capacity(super::message_len(WORK_ITEM_ORCHESTRATOR, length) + token.len());
    put_header(&mut out, WORK_ITEM_ORCHESTRATOR, length);
    for piece in pieces {
        match piece {
            Piece::Copied(bytes) => out.put_slice(bytes),
            Piece::Event(field, event) => message::encode(field, &*event, &mut out),
        }
    }
    out.put_slice(token);
    Some(out)
}

fn next_piece<'a>(request: &mut &'a [u8]) -> Option<Piece<'a>> {
    let start = *request;
    let (field, wire_type) = decode_key(request).ok()?;
    let delimited = *request;
    skip_field(wire_type, field, request, DecodeContext::default()).ok()?;
    let whole = &start[..start.len() - request.len()];
    if ![ORCHESTRATOR_PAST_EVENTS, ORCHESTRATOR_NEW_EVENTS].contains(&field) || !has_reference(whole) {
        return Some(Piece::Copied(whole));
    }
    let mut event = HistoryEvent::decode_length_delimited(delimited).ok()?;
    let Ok(()) = visit_event(&mut event, &mut |text| {
        packed::unpack(text);
        Ok::<(), std::convert::Infallible>(())
    });
    Some(Piece::Event(field, Box::new(event)))
}
