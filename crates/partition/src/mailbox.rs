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

/// The receiver's state, as senders see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Receiver {
    /// It is busy, and will check the queue without a wake-up.
    Works,
    /// It must be woken.
    Waits,
    /// It must recheck its deadline.
    Nudged,
}

/// Why a receiver's wait ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Woken {
    /// An item arrived, or the receiver was nudged.
    Called,
    /// The timeout expired.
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

    /// Wakes a waiting receiver if the queue is not empty.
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

    /// Makes the receiver recheck its deadline, even if the queue is empty.
    pub(super) fn nudge(&self) {
        self.queue().receiver = Receiver::Nudged;
        self.0.filled.notify_one();
    }

    /// Whether there is nothing to receive.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of queued items.
    pub(super) fn len(&self) -> usize {
        self.queue().items.len()
    }

    /// The total weight of the first `items` items.
    pub(super) fn weight(&self, items: usize, weigh: fn(&T) -> usize) -> usize {
        self.queue().items.iter().take(items).map(weigh).sum()
    }

    /// Moves all items into `into`, which must be empty. Waits at most `timeout` for the first item, or indefinitely
    /// for `None`. `timeout` is not called if items are queued.
    pub fn receive(&self, into: &mut Vec<T>, timeout: impl Fn() -> Option<Duration>) {
        let (mut queue, _) = self.wait(timeout);
        std::mem::swap(&mut queue.items, into);
    }

    /// Like [`Self::receive`], but calls `on_idle` once after a short idle period. `timeout` must return the remaining
    /// time on each call.
    pub fn receive_with_idle(
        &self,
        into: &mut Vec<T>,
        timeout: impl Fn() -> Option<Duration>,
        on_idle: fn(),
    ) {
        self.wait_with_idle(timeout, on_idle);
        self.take(into);
    }

    /// Moves everything there is into `into`, which must be empty.
    pub(super) fn take(&self, into: &mut Vec<T>) {
        std::mem::swap(&mut self.queue().items, into);
    }

    /// Waits as [`Self::receive_with_idle`] does, and takes nothing.
    pub(super) fn wait_with_idle(&self, timeout: impl Fn() -> Option<Duration>, on_idle: fn()) {
        let short = || Some(timeout().map_or(CALM_AFTER, |left| left.min(CALM_AFTER)));
        let (queue, woken) = self.wait(short);
        drop(queue);
        if woken == Woken::Late && timeout() != Some(Duration::ZERO) {
            on_idle();
            drop(self.wait(timeout));
        }
    }

    fn wait(&self, timeout: impl Fn() -> Option<Duration>) -> (MutexGuard<'_, Queue<T>>, Woken) {
        let mut queue = self.queue();
        let mut woken = Woken::Called;
        while queue.items.is_empty() && queue.receiver != Receiver::Nudged && woken == Woken::Called {
            queue.receiver = Receiver::Waits;
            queue = match timeout() {
                None => self.0.filled.wait(queue).unwrap_or_else(PoisonError::into_inner),
                Some(timeout) => {
                    let waited = self.0.filled.wait_timeout(queue, timeout);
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

/// Idle time after which `calm` is called.
const CALM_AFTER: Duration = Duration::from_millis(500);

/// Limits a partition's concurrent requests. Further callers are asked to retry.
#[derive(Debug, Clone)]
pub struct Admission {
    inside: Arc<AtomicUsize>,
    max: usize,
}

/// Admission permits, released on drop.
#[derive(Debug)]
pub struct Admitted {
    inside: Arc<AtomicUsize>,
    count: usize,
}

impl Admission {
    /// Admits at most `max` concurrent requests.
    pub fn new(max: usize) -> Self {
        Self { inside: Arc::new(AtomicUsize::new(0)), max }
    }

    /// The number of admitted requests.
    pub fn inside(&self) -> usize {
        self.inside.load(Ordering::Relaxed)
    }

    /// A permit, or `None` if all are taken.
    pub fn enter(&self) -> Option<Admitted> {
        self.enter_many(1)
    }

    /// Permits for `count` requests, or `None` unless all of them fit.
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
    fn an_idle_receiver_runs_the_idle_callback_once_and_keeps_waiting() {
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
        let on_idle = || {
            CALM.fetch_add(1, Ordering::SeqCst);
        };
        mailbox.receive_with_idle(&mut items, || None, on_idle);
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
    fn admission_rejects_at_the_limit_until_a_permit_is_released() {
        let admission = Admission::new(1);
        let first = admission.enter();
        assert!(first.is_some());
        assert!(admission.enter().is_none());
        drop(first);
        assert!(admission.enter().is_some());
    }
}
