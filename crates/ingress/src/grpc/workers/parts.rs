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
use prost::Message as _;
use server::dispatch::{HandOutId, Work};

use super::message_limit;
use super::wire::TurnAnswer;

/// Bytes of all parts that wait for their last one.
const BYTES_MAX: usize = 4 * TURN_BYTES_MAX;
/// Answers that wait for their last part.
const ANSWERS_MAX: usize = 1_024;

/// A delivery: boards of different leaders count alike, but in epochs of their own.
type Delivery = (Epoch, HandOutId);

/// Whose part it is: the hub, the turn's instance, and the delivery it answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::grpc) struct PartOf {
    pub(in crate::grpc) hub: HubId,
    pub(in crate::grpc) work: Work,
    pub(in crate::grpc) hand_out: Delivery,
}

#[derive(Debug)]
struct Pending {
    hand_out: Delivery,
    /// How many parts of any answer had come before its last.
    touched: u64,
    /// The index of the part that comes next.
    next: u32,
    bytes: usize,
    /// As an answer that has nothing else: decoded they may take a hundred times what is counted.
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

/// All answers that wait for their last part.
///
/// Invariant: `bytes` is the sum over `pending`.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Parts(Mutex<Inner>);

/// What a part made of its answer.
#[derive(Debug, PartialEq)]
pub(in crate::grpc) enum Joined {
    /// More is to come.
    Waiting,
    /// This was the last one: all together.
    Whole(TurnAnswer, usize),
    /// A part is missing: the answer cannot be used.
    Broken(String),
    /// The parts so far are more than a turn may have.
    TooLarge(usize),
}

impl Parts {
    /// Takes a part of `bytes` bytes, the last one included.
    pub(in crate::grpc) fn join(&self, of: PartOf, part: TurnAnswer, bytes: usize) -> Joined {
        let index = u32::try_from(part.chunk_index.unwrap_or(0)).unwrap_or(u32::MAX);
        let mut inside = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (hand_out, key) = (of.hand_out, (of.hub, of.work));
        let mut pending = match inside.take(&key) {
            // Parts of an earlier delivery are void.
            Some(pending) if pending.hand_out == hand_out => pending,
            Some(later) if later.hand_out > hand_out => {
                inside.put(key, later);
                return Joined::Broken("the turn has been redelivered".to_owned());
            }
            Some(_) | None => Pending::new(hand_out),
        };
        if index < pending.next && part.is_partial {
            // The reply to this part was lost.
            inside.put(key, pending);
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
        inside.make_room(pending.bytes);
        inside.put(key, pending);
        Joined::Waiting
    }

    /// Whether parts of this delivery are waiting.
    pub(in crate::grpc) fn has(&self, of: &PartOf) -> bool {
        let inside = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        !inside.pending.is_empty()
            && inside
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

    /// Of the hub that has most, those that have been silent longest give way: most likely their workers have gone.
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

    /// What stands once in an answer stands in its first part; the custom status, in any.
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
    use super::*;
    use engine::event::Action;
    use engine::id::InstanceId;

    fn of(hand_out: u64) -> PartOf {
        let instance = InstanceId::parse("a").expect("an id");
        let hand_out = (Epoch::default(), HandOutId(hand_out));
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
    fn parts_become_one_answer_with_the_last_one() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), 10), Joined::Waiting);
        assert_eq!(parts.join(of(1), part(1, true), 10), Joined::Waiting);
        let Joined::Whole(answer, bytes) = parts.join(of(1), part(2, false), 10) else { panic!("not whole") };
        assert_eq!((answer.actions.len(), answer.events_processed, bytes), (3, None, 30));
        assert!(!parts.has(&of(1)));
    }

    #[test]
    fn a_repeated_part_counts_once_and_a_missing_one_breaks_the_answer() {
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
    fn answers_beyond_a_turns_bound_are_given_up() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(1), part(0, true), TURN_BYTES_MAX), Joined::Waiting);
        assert_eq!(parts.join(of(1), part(1, true), 1), Joined::TooLarge(TURN_BYTES_MAX + 1));
        assert_eq!(parts.0.lock().expect("no panic").bytes, 0);
    }

    #[test]
    fn the_oldest_unfinished_answers_give_way() {
        let parts = Parts::default();
        for number in 0..5 {
            let instance = InstanceId::parse(&format!("a{number}")).expect("an id");
            let hand_out = (Epoch::default(), HandOutId(9 - number));
            let of = PartOf { hub: HubId(1), work: Work::Turn { instance }, hand_out };
            assert_eq!(parts.join(of, part(0, true), TURN_BYTES_MAX), Joined::Waiting);
        }
        let inside = parts.0.lock().expect("no panic");
        assert_eq!((inside.bytes, inside.pending.len()), (BYTES_MAX, 4));
        let is_first = |pending: &Pending| pending.hand_out.1 == HandOutId(9);
        assert!(!inside.pending.values().any(is_first), "numbers of different partitions tell no age");
    }

    #[test]
    fn a_late_part_of_an_earlier_delivery_leaves_those_of_the_present_one() {
        let parts = Parts::default();
        assert_eq!(parts.join(of(2), part(0, true), 1), Joined::Waiting);
        assert!(matches!(parts.join(of(1), part(1, false), 1), Joined::Broken(_)));
        assert_eq!(ids(parts.join(of(2), part(1, false), 1)), [0, 1]);
    }

    #[test]
    fn the_workers_of_one_hub_push_out_their_own_answers() {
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
