//! Reassembles chunked turn responses.
//!
//! Some workers split responses larger than 4 MiB. Parts are kept only in bounded memory; if they are lost,
//! the work item is redelivered.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use engine::event::OrchestrationTraceContext;
use engine::id::{Epoch, HubId};
use engine::limits::TURN_BYTES_MAX;
use partition::dispatch::{DeliveryId, Work};
use prost::Message as _;

use super::message_limit;
use super::wire::TurnAnswer;

/// Maximum total size of buffered parts.
const BYTES_MAX: usize = 4 * TURN_BYTES_MAX;
/// Maximum number of incomplete responses.
const ANSWERS_MAX: usize = 1_024;

/// Identifies a delivery. The ids of different leaders can collide, but their epochs differ.
type Delivery = (Epoch, DeliveryId);

/// Identifies a part's response by hub, instance and delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::grpc) struct PartOf {
    pub(in crate::grpc) hub: HubId,
    pub(in crate::grpc) work: Work,
    pub(in crate::grpc) hand_out: Delivery,
}

#[derive(Debug)]
struct Pending {
    hand_out: Delivery,
    /// The count of all parts received before this response's latest one. Orders eviction.
    touched: u64,
    /// The index of the part that comes next.
    next: u32,
    bytes: usize,
    /// Encoded as a response with only actions, because decoding can expand them a hundredfold.
    actions: Vec<u8>,
    custom_status: Option<String>,
    events_processed: Option<i32>,
    trace: Option<OrchestrationTraceContext>,
}

#[derive(Debug, Default)]
struct Inner {
    pending: BTreeMap<(HubId, Work), Pending>,
    bytes: usize,
    touches: u64,
}

/// All incomplete responses.
///
/// Invariant: `bytes` is the sum over `pending`.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Parts(Mutex<Inner>);

/// The result of adding a part.
#[derive(Debug, PartialEq)]
pub(in crate::grpc) enum Joined {
    /// More parts follow.
    Waiting,
    /// The complete response and its size.
    Whole(TurnAnswer, usize),
    /// A part is missing, so the response is unusable.
    Broken(String),
    /// The parts so far exceed the size limit of a turn.
    TooLarge(usize),
}

impl Parts {
    /// Adds a part of `bytes` bytes, which may be the last.
    pub(in crate::grpc) fn join(&self, of: PartOf, part: TurnAnswer, bytes: usize) -> Joined {
        let index = u32::try_from(part.chunk_index.unwrap_or(0)).unwrap_or(u32::MAX);
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (hand_out, key) = (of.hand_out, (of.hub, of.work));
        let mut pending = match inner.take(&key) {
            // Parts of an earlier delivery are void.
            Some(pending) if pending.hand_out == hand_out => pending,
            Some(later) if later.hand_out > hand_out => {
                inner.put(key, later);
                return Joined::Broken("the turn has been redelivered".to_owned());
            }
            Some(_) | None => Pending::new(hand_out),
        };
        if index < pending.next && part.is_partial {
            // The reply to this part was lost.
            inner.put(key, pending);
            return Joined::Waiting;
        }
        if index != pending.next {
            return Joined::Broken(format!("received part {index}, expected part {}", pending.next));
        }
        let is_partial = part.is_partial;
        pending.add(part, bytes);
        if !is_partial {
            let bytes = pending.bytes;
            if message_limit::check(&pending.actions, message_limit::TURN).is_err() {
                return Joined::TooLarge(bytes);
            }
            return Joined::Whole(pending.whole(), bytes);
        }
        if pending.bytes > TURN_BYTES_MAX {
            return Joined::TooLarge(pending.bytes);
        }
        inner.make_room(pending.bytes);
        inner.put(key, pending);
        Joined::Waiting
    }

    /// Whether parts of this delivery are waiting.
    pub(in crate::grpc) fn has(&self, of: &PartOf) -> bool {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        !inner.pending.is_empty()
            && inner
                .pending
                .get(&(of.hub, of.work.clone()))
                .is_some_and(|pending| pending.hand_out == of.hand_out)
    }
}

impl Inner {
    fn take(&mut self, key: &(HubId, Work)) -> Option<Pending> {
        let pending = self.pending.remove(key)?;
        self.bytes -= pending.bytes;
        Some(pending)
    }

    /// Evicts the longest-idle responses of the hub that uses the most. Their workers have probably disconnected.
    fn make_room(&mut self, bytes: usize) {
        while self.pending.len() >= ANSWERS_MAX || self.bytes + bytes > BYTES_MAX {
            let mut shares: BTreeMap<HubId, usize> = BTreeMap::new();
            for ((hub, _), pending) in &self.pending {
                *shares.entry(*hub).or_default() +=
                    if self.pending.len() >= ANSWERS_MAX { 1 } else { pending.bytes };
            }
            let oldest =
                self.pending.iter().min_by_key(|((hub, _), it)| (Reverse(shares.get(hub)), it.touched));
            let Some(oldest) = oldest.map(|(key, _)| key.clone()) else { return };
            self.take(&oldest);
        }
    }

    fn put(&mut self, key: (HubId, Work), pending: Pending) {
        self.bytes += pending.bytes;
        self.touches += 1;
        self.pending.insert(key, Pending { touched: self.touches, ..pending });
    }
}

impl Pending {
    fn new(hand_out: Delivery) -> Self {
        Self {
            hand_out,
            touched: 0,
            next: 0,
            bytes: 0,
            actions: Vec::new(),
            custom_status: None,
            events_processed: None,
            trace: None,
        }
    }

    /// Non-repeated fields come from the first part, except the custom status, which may be in any.
    fn add(&mut self, part: TurnAnswer, bytes: usize) {
        if self.next == 0 {
            self.events_processed = part.events_processed;
            self.trace = part.trace;
        }
        self.custom_status = part.custom_status.or(self.custom_status.take());
        self.actions.extend(TurnAnswer { actions: part.actions, ..TurnAnswer::default() }.encode_to_vec());
        self.bytes += bytes;
        self.next += 1;
    }

    fn whole(self) -> TurnAnswer {
        TurnAnswer {
            actions: TurnAnswer::decode(&self.actions[..]).expect("they were encoded here").actions,
            custom_status: self.custom_status,
            events_processed: self.events_processed,
            trace: self.trace,
            ..TurnAnswer::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::event::Action;
    use engine::id::InstanceId;

    use super::*;

    fn of(hand_out: u64) -> PartOf {
        let instance = InstanceId::parse("a").expect("an id");
        let hand_out = (Epoch::default(), DeliveryId(hand_out));
        PartOf { hub: HubId(1), work: Work::Turn { instance }, hand_out }
    }

    fn part(index: i32, is_partial: bool) -> TurnAnswer {
        let actions = vec![Action { id: index, kind: None }];
        let events_processed = if index == 0 { None } else { Some(0) };
        TurnAnswer {
            actions,
            is_partial,
            chunk_index: Some(index),
            events_processed,
            ..TurnAnswer::default()
        }
    }

    fn ids(joined: Joined) -> Vec<i32> {
        match joined {
            Joined::Whole(answer, _) => answer.actions.iter().map(|action| action.id).collect(),
            other => panic!("not whole: {other:?}"),
        }
    }

    #[test]
    fn last_part_completes_the_response() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), 10), Joined::Waiting);
        assert_eq!(parts.join(of(1), part(1, true), 10), Joined::Waiting);
        let Joined::Whole(answer, bytes) = parts.join(of(1), part(2, false), 10) else { panic!("not whole") };
        assert_eq!((answer.actions.len(), answer.events_processed, bytes), (3, None, 30));
        assert!(!parts.has(&of(1)));
    }

    #[test]
    fn duplicate_part_is_ignored_and_missing_part_invalidates_the_response() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), 10), Joined::Waiting);
        assert_eq!(parts.join(of(1), part(0, true), 10), Joined::Waiting);
        assert_eq!(ids(parts.join(of(1), part(1, false), 10)), [0, 1]);
        assert!(matches!(parts.join(of(1), part(1, false), 10), Joined::Broken(_)));
    }

    #[test]
    fn a_new_delivery_discards_the_parts_of_the_one_before() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), 10), Joined::Waiting);
        assert_eq!(parts.join(of(2), part(0, true), 10), Joined::Waiting);
        assert!(!parts.has(&of(1)) && parts.has(&of(2)));
        assert_eq!(ids(parts.join(of(2), part(1, false), 10)), [0, 1]);
    }

    #[test]
    fn responses_over_the_turn_limit_are_dropped() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), TURN_BYTES_MAX), Joined::Waiting);
        assert_eq!(parts.join(of(1), part(1, true), 1), Joined::TooLarge(TURN_BYTES_MAX + 1));
        assert_eq!(parts.0.lock().expect("no panic").bytes, 0);
    }

    #[test]
    fn oldest_incomplete_responses_are_evicted() {
        let parts = Parts::default();
        for number in 0..5 {
            let instance = InstanceId::parse(&format!("a{number}")).expect("an id");
            let hand_out = (Epoch::default(), DeliveryId(9 - number));
            let of = PartOf { hub: HubId(1), work: Work::Turn { instance }, hand_out };
            assert_eq!(parts.join(of, part(0, true), TURN_BYTES_MAX), Joined::Waiting);
        }
        let inner = parts.0.lock().expect("no panic");
        assert_eq!((inner.bytes, inner.pending.len()), (BYTES_MAX, 4));
        let is_first = |pending: &Pending| pending.hand_out.1 == DeliveryId(9);
        assert!(!inner.pending.values().any(is_first), "numbers of different partitions tell no age");
    }

    #[test]
    fn late_part_of_an_earlier_delivery_does_not_affect_the_current_one() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(2), part(0, true), 1), Joined::Waiting);
        assert!(matches!(parts.join(of(1), part(1, false), 1), Joined::Broken(_)));
        assert_eq!(ids(parts.join(of(2), part(1, false), 1)), [0, 1]);
    }

    #[test]
    fn workers_evict_responses_of_their_own_hub() {
        for (count, bytes) in [(5, TURN_BYTES_MAX), (ANSWERS_MAX, 1)] {
            let parts = Parts::default();
            assert_eq!(parts.join(of(1), part(0, true), 4 << 20), Joined::Waiting);
            for number in 0..count {
                let instance = InstanceId::parse(&format!("a{number}")).expect("an id");
                let other = PartOf { hub: HubId(2), work: Work::Turn { instance }, ..of(1) };
                assert_eq!(parts.join(other, part(0, true), bytes), Joined::Waiting);
            }
            assert!(parts.has(&of(1)), "{count} of {bytes} bytes");
        }
    }
}
