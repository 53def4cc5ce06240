//! A runner's multi-producer, single-consumer queue, drained in batches.
//!
//! Senders never block, because runners send to each other. `Admission` enforces limits on entry,
//! so admitted work can always be answered.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Debug)]
struct Inner<T> {
    queue: Mutex<Queue<T>>,
    filled: Condvar,
}

#[derive(Debug)]
struct Queue<T> {
    items: Vec<T>,
    receiver: Receiver,
}

/// What the receiver does, as far as senders care.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Receiver {
    /// Something else: it will look by itself.
    Works,
    /// It must be woken.
    Waits,
    /// It is to look at its clock again.
    Nudged,
}

/// Why a receiver waits no more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Woken {
    /// An item arrived, or the receiver was nudged.
    Called,
    /// Its patience is over.
    Late,
}

/// A sender's handle.
#[derive(Debug)]
pub struct Mailbox<T>(Arc<Inner<T>>);

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        Self(Arc::new(Inner {
            queue: Mutex::new(Queue { items: Vec::new(), receiver: Receiver::Works }),
            filled: Condvar::new(),
        }))
    }
}

impl<T> Mailbox<T> {
    /// Adds an item; wakes the receiver if it waits.
    pub fn send(&self, item: T) {
        let mut queue = self.queue();
        queue.items.push(item);
        self.wake_for(queue);
    }

    /// Adds an item without waking the receiver; see [`Self::wake`].
    pub(super) fn put(&self, item: T) {
        self.queue().items.push(item);
    }

    /// Wakes the receiver if it waits and there is something.
    pub(super) fn wake(&self) {
        self.wake_for(self.queue());
    }

    fn wake_for(&self, mut queue: MutexGuard<'_, Queue<T>>) {
        if !queue.items.is_empty() && queue.receiver == Receiver::Waits {
            queue.receiver = Receiver::Works;
            drop(queue);
            self.0.filled.notify_one();
        }
    }

    /// Has the receiver look at its clock again, whether there is anything or not.
    pub(super) fn nudge(&self) {
        self.queue().receiver = Receiver::Nudged;
        self.0.filled.notify_one();
    }

    /// Whether there is nothing to receive.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How much there is to receive.
    pub(super) fn len(&self) -> usize {
        self.queue().items.len()
    }

    /// The total weight of the first `items` items.
    pub(super) fn weight(&self, items: usize, weigh: fn(&T) -> usize) -> usize {
        self.queue().items.iter().take(items).map(weigh).sum()
    }

    /// Moves everything into `into` (which must be empty), waiting at most `patience` for a first
    /// item; `None` waits as long as it takes. Who has mail is not asked for patience.
    pub fn receive(&self, into: &mut Vec<T>, patience: impl Fn() -> Option<Duration>) {
        let (mut queue, _) = self.wait(patience);
        std::mem::swap(&mut queue.items, into);
    }

    /// [`Self::receive`], which calls `calm` once where nothing comes for a moment. `patience` is what
    /// is left of it whenever it is asked.
    pub fn receive_calmly(&self, into: &mut Vec<T>, patience: impl Fn() -> Option<Duration>, calm: fn()) {
        self.wait_calmly(patience, calm);
        self.take(into);
    }

    /// Moves everything there is into `into`, which must be empty.
    pub(super) fn take(&self, into: &mut Vec<T>) {
        std::mem::swap(&mut self.queue().items, into);
    }

    /// Waits as [`Self::receive_calmly`] does, and takes nothing.
    pub(super) fn wait_calmly(&self, patience: impl Fn() -> Option<Duration>, calm: fn()) {
        let short = || Some(patience().map_or(CALM_AFTER, |left| left.min(CALM_AFTER)));
        let (queue, woken) = self.wait(short);
        drop(queue);
        if woken == Woken::Late && patience() != Some(Duration::ZERO) {
            calm();
            drop(self.wait(patience));
        }
    }

    fn wait(&self, patience: impl Fn() -> Option<Duration>) -> (MutexGuard<'_, Queue<T>>, Woken) {
        let mut queue = self.queue();
        let mut woken = Woken::Called;
        while queue.items.is_empty() && queue.receiver != Receiver::Nudged && woken == Woken::Called {
            queue.receiver = Receiver::Waits;
            queue = match patience() {
                None => self.0.filled.wait(queue).unwrap_or_else(PoisonError::into_inner),
                Some(patience) => {
                    let waited = self.0.filled.wait_timeout(queue, patience);
                    let (queue, waited) = waited.unwrap_or_else(PoisonError::into_inner);
                    if waited.timed_out() {
                        woken = Woken::Late;
                    }
                    queue
                }
            };
        }
        // A sender may have arrived between the timeout and the lock.
        let was_nudged = std::mem::replace(&mut queue.receiver, Receiver::Works) == Receiver::Nudged;
        let woken = if queue.items.is_empty() && !was_nudged { woken } else { Woken::Called };
        (queue, woken)
    }

    fn queue(&self) -> MutexGuard<'_, Queue<T>> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How long a thread has nothing to do before it is calm.
const CALM_AFTER: Duration = Duration::from_millis(500);

/// Limits a partition's concurrent requests. Further callers are asked to retry.
#[derive(Debug, Clone)]
pub struct Admission {
    inside: Arc<AtomicUsize>,
    max: usize,
}

/// Admitted requests. Dropping it frees their places.
#[derive(Debug)]
pub struct Admitted {
    inside: Arc<AtomicUsize>,
    count: usize,
}

impl Admission {
    /// Lets at most `max` in.
    pub fn new(max: usize) -> Self {
        Self { inside: Arc::new(AtomicUsize::new(0)), max }
    }

    /// How many are in.
    pub fn inside(&self) -> usize {
        self.inside.load(Ordering::Relaxed)
    }

    /// A place, or `None` where all are taken.
    pub fn enter(&self) -> Option<Admitted> {
        self.enter_many(1)
    }

    /// Places for `count` requests, or `None` unless all of them fit.
    pub fn enter_many(&self, count: usize) -> Option<Admitted> {
        if self.inside.fetch_add(count, Ordering::Relaxed) + count > self.max {
            self.inside.fetch_sub(count, Ordering::Relaxed);
            return None;
        }
        Some(Admitted { inside: Arc::clone(&self.inside), count })
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.inside.fetch_sub(self.count, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_takes_everything_in_order() {
        let mailbox = Mailbox::default();
        mailbox.send(1);
        mailbox.send(2);
        let mut items = Vec::new();
        mailbox.receive(&mut items, || None);
        assert_eq!(items, [1, 2]);
    }

    #[test]
    fn a_receiver_that_nothing_comes_for_is_calm_once_and_goes_on_waiting() {
        static CALM: AtomicUsize = AtomicUsize::new(0);
        let mailbox = Mailbox::default();
        let sender = mailbox.clone();
        let thread = std::thread::spawn(move || {
            while CALM.load(Ordering::SeqCst) == 0 {
                std::thread::yield_now();
            }
            sender.send(7);
        });
        let mut items = Vec::new();
        let calm = || {
            CALM.fetch_add(1, Ordering::SeqCst);
        };
        mailbox.receive_calmly(&mut items, || None, calm);
        assert_eq!((items, CALM.load(Ordering::SeqCst)), (vec![7], 1));
        thread.join().expect("the sender does not panic");
    }

    #[test]
    fn a_waiting_receiver_is_woken_by_another_thread() {
        let mailbox = Mailbox::default();
        let sender = mailbox.clone();
        let thread = std::thread::spawn(move || sender.send(7));
        let mut items = Vec::new();
        mailbox.receive(&mut items, || None);
        assert_eq!(items, [7]);
        thread.join().expect("the sender does not panic");
    }

    #[test]
    fn a_full_house_admits_nobody_until_someone_leaves() {
        let admission = Admission::new(1);
        let first = admission.enter();
        assert!(first.is_some());
        assert!(admission.enter().is_none());
        drop(first);
        assert!(admission.enter().is_some());
    }
}
