//! Push notifications of instance changes, which cost nothing without waiters.
//!
//! A notification is not stored and carries no data: the woken waiter reads the instance.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::{InstanceId, NodeId};
use engine::partition::StatusName;
use tokio::sync::Notify;

/// The local and remote waiters on one hub's instances.
#[derive(Debug, Clone)]
pub struct Watchers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    waiting: Mutex<BTreeMap<InstanceId, Vec<Waiter>>>,
    away: Box<dyn RemoteNotifier>,
}

/// Notifies other nodes. Called under the waiters' lock, so it must only enqueue.
pub trait RemoteNotifier: Send + Sync + std::fmt::Debug {
    /// Registers a local waiter with the leader's node, if that is remote.
    fn watch(&self, instance: &InstanceId, until: Until);
    /// The last local waiter has left.
    fn unwatch(&self, instance: &InstanceId);
    /// Notifies a remote waiter of a local change.
    fn changed(&self, node: NodeId, instance: &InstanceId, ended: bool);
}

/// The awaited condition. Waiters for completion are not woken by intermediate changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// Any change of the status.
    Changed,
    /// A terminal status, or the instance's removal.
    Ended,
}

impl Until {
    fn covers(self, other: Self) -> bool {
        self == Self::Changed || other == Self::Ended
    }
}

/// Maximum remote watches. Further ones are notified immediately.
const AWAY_MAX: usize = 1 << 20;

#[derive(Debug)]
struct Waiter {
    until: Until,
    who: WaiterLocation,
}

#[derive(Debug)]
enum WaiterLocation {
    Here(Arc<Notify>),
    /// The waiters on another node.
    There(NodeId),
}

/// A registered waiter. Register, then read the instance, then wait, so that no change is missed.
#[derive(Debug)]
pub struct Watch {
    watchers: Watchers,
    instance: InstanceId,
    notify: Arc<Notify>,
}

impl Watchers {
    /// Starts without waiters.
    pub fn new(away: impl RemoteNotifier + 'static) -> Self {
        Self(Arc::new(Shared { waiting: Mutex::default(), away: Box::new(away) }))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Vec<Waiter>>> {
        self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a waiter for an instance.
    pub fn watch(&self, instance: &InstanceId, until: Until) -> Watch {
        let notify = Arc::new(Notify::new());
        let mut inner = self.lock();
        let waiting = inner.entry(instance.clone()).or_default();
        let is_covered = here(waiting).any(|(of, _)| of.covers(until));
        waiting.push(Waiter { until, who: WaiterLocation::Here(Arc::clone(&notify)) });
        if !is_covered {
            self.0.away.watch(instance, until);
        }
        Watch { watchers: self.clone(), instance: instance.clone(), notify }
    }

    /// Registers another node's watch, replacing its previous one.
    pub fn watch_from(&self, node: NodeId, instance: &InstanceId, until: Until) {
        let mut inner = self.lock();
        if inner.len() >= AWAY_MAX && !inner.contains_key(instance) {
            return self.0.away.changed(node, instance, true);
        }
        let waiting = inner.entry(instance.clone()).or_default();
        waiting.retain(|waiter| !waiter.is_at(node));
        waiting.push(Waiter { until, who: WaiterLocation::There(node) });
    }

    /// The last waiter on that node has left.
    pub fn unwatch_from(&self, node: NodeId, instance: &InstanceId) {
        leave(&mut self.lock(), instance, |waiter| waiter.is_at(node));
    }

    /// Handles a node becoming unreachable.
    pub fn lost(&self, node: NodeId) {
        self.lock().retain(|_, waiting| {
            waiting.retain(|waiter| !waiter.is_at(node));
            !waiting.is_empty()
        });
    }

    /// These instances are no longer led here, so remote waiters must register elsewhere.
    pub fn not_led(&self, which: impl Fn(&InstanceId) -> bool) {
        self.lock().retain(|instance, waiting| {
            if which(instance) {
                waiting.retain(|waiter| matches!(waiter.who, WaiterLocation::Here(_)));
            }
            !waiting.is_empty()
        });
    }

    /// Handles a leader change for these instances: local waiters register with the new leader and read again.
    pub fn moved(&self, which: impl Fn(&InstanceId) -> bool) {
        for (instance, waiting) in self.lock().iter().filter(|(instance, _)| which(instance)) {
            let all = || here(waiting).map(|(until, _)| until);
            let until =
                if all().any(|until| until == Until::Changed) { Until::Changed } else { Until::Ended };
            if all().next().is_some() {
                self.0.away.watch(instance, until);
            }
            here(waiting).for_each(|(_, notify)| notify.notify_one());
        }
    }

    /// Wakes the waiters for this status of an instance. `None` means that it was removed.
    pub fn changed(&self, instance: &InstanceId, status: Option<StatusName>) {
        let ended = status.is_none_or(StatusName::is_terminal);
        let inner = self.lock();
        for waiter in inner.get(instance).into_iter().flatten() {
            match &waiter.who {
                _ if !ended && waiter.until == Until::Ended => {}
                WaiterLocation::Here(notify) => notify.notify_one(),
                WaiterLocation::There(node) => self.0.away.changed(*node, instance, ended),
            }
        }
    }

    /// Wakes local waiters after another node reported a change.
    pub fn wake(&self, instance: &InstanceId, ended: bool) {
        let inner = self.lock();
        let waiting = inner.get(instance).into_iter().flat_map(|waiting| here(waiting));
        waiting.filter(|(until, _)| ended || *until == Until::Changed).for_each(|(_, of)| of.notify_one());
    }

    /// Wakes all local waiters, because a new leader may have missed changes.
    pub fn changed_all(&self) {
        let inner = self.lock();
        inner.values().flat_map(|waiting| here(waiting)).for_each(|(_, notify)| notify.notify_one());
    }

    /// The number of waiters.
    pub fn count(&self) -> usize {
        self.lock().values().map(Vec::len).sum()
    }
}

/// The local waiters.
fn here(waiting: &[Waiter]) -> impl Iterator<Item = (Until, &Notify)> {
    waiting.iter().filter_map(|waiter| match &waiter.who {
        WaiterLocation::Here(notify) => Some((waiter.until, notify.as_ref())),
        WaiterLocation::There(_) => None,
    })
}

/// Removes a waiter. Returns whether a local one remains.
fn leave(
    inner: &mut BTreeMap<InstanceId, Vec<Waiter>>,
    instance: &InstanceId,
    leaves: impl Fn(&Waiter) -> bool,
) -> bool {
    let Some(waiting) = inner.get_mut(instance) else { return false };
    waiting.retain(|waiter| !leaves(waiter));
    let stays = here(waiting).next().is_some();
    if waiting.is_empty() {
        inner.remove(instance);
    }
    stays
}

impl Waiter {
    fn is_at(&self, node: NodeId) -> bool {
        matches!(self.who, WaiterLocation::There(of) if of == node)
    }
}

impl Watch {
    /// Returns once the instance has changed since registration or the last return.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut inner = self.watchers.lock();
        let is_this = |waiter: &Waiter| match &waiter.who {
            WaiterLocation::Here(notify) => Arc::ptr_eq(notify, &self.notify),
            WaiterLocation::There(_) => false,
        };
        if !leave(&mut inner, &self.instance, is_this) {
            self.watchers.0.away.unwatch(&self.instance);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    /// Records the notifications sent to other nodes.
    #[derive(Debug, Clone, Default)]
    struct RecordingNotifier(Arc<Mutex<Vec<String>>>);

    impl RecordingNotifier {
        fn take(&self) -> Vec<String> {
            std::mem::take(&mut self.0.lock().expect("no panic"))
        }

        fn put(&self, what: String) {
            self.0.lock().expect("no panic").push(what);
        }
    }

    impl RemoteNotifier for RecordingNotifier {
        fn watch(&self, instance: &InstanceId, until: Until) {
            self.put(format!("watch {instance} {until:?}"));
        }

        fn unwatch(&self, instance: &InstanceId) {
            self.put(format!("unwatch {instance}"));
        }

        fn changed(&self, node: NodeId, instance: &InstanceId, ended: bool) {
            self.put(format!("{node}: {instance} {ended}"));
        }
    }

    fn is_woken(watch: &Watch) -> bool {
        let changed = pin!(watch.changed());
        changed.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_completion_waiter_is_not_woken_by_other_changes() {
        let watchers = Watchers::new(RecordingNotifier::default());
        let id = InstanceId::parse("order-1").expect("an id");
        let (change, end) = (watchers.watch(&id, Until::Changed), watchers.watch(&id, Until::Ended));
        watchers.changed(&id, Some(StatusName::Running));
        assert_eq!((is_woken(&change), is_woken(&end)), (true, false));
        for status in [Some(StatusName::Failed), None] {
            watchers.changed(&id, status);
            assert_eq!((is_woken(&change), is_woken(&end)), (true, true), "{status:?}");
        }
        watchers.changed_all();
        assert!(is_woken(&end), "a new leader may have missed the end");
        drop((change, end));
        assert_eq!(watchers.count(), 0);
    }

    #[test]
    fn the_leaders_node_gets_one_watch_for_any_number_of_waiters() {
        let recorded = RecordingNotifier::default();
        let watchers = Watchers::new(recorded.clone());
        let id = InstanceId::parse("a").expect("an id");
        let ends = [watchers.watch(&id, Until::Ended), watchers.watch(&id, Until::Ended)];
        assert_eq!(recorded.take(), ["watch a Ended"]);
        let change = watchers.watch(&id, Until::Changed);
        assert_eq!(recorded.take(), ["watch a Changed"], "that is more than was asked for");
        watchers.moved(|_| true);
        assert_eq!(recorded.take(), ["watch a Changed"]);
        assert!(is_woken(&change) && ends.iter().all(is_woken), "all read again");
        watchers.wake(&id, false);
        assert_eq!((is_woken(&change), is_woken(&ends[0])), (true, false));
        drop((ends, change));
        assert_eq!(recorded.take(), ["unwatch a"]);
    }

    #[test]
    fn remote_waiters_are_notified_until_they_leave() {
        let recorded = RecordingNotifier::default();
        let watchers = Watchers::new(recorded.clone());
        let [a, b] = ["a", "b"].map(|id| InstanceId::parse(id).expect("an id"));
        watchers.watch_from(NodeId(2), &a, Until::Ended);
        watchers.watch_from(NodeId(2), &a, Until::Ended);
        watchers.watch_from(NodeId(3), &a, Until::Changed);
        watchers.watch_from(NodeId(3), &b, Until::Changed);
        watchers.changed(&a, Some(StatusName::Running));
        assert_eq!(recorded.take(), ["3: a false"]);
        watchers.changed(&a, None);
        assert_eq!(recorded.take(), ["2: a true", "3: a true"]);
        watchers.unwatch_from(NodeId(2), &a);
        watchers.not_led(|instance| *instance == b);
        watchers.changed(&a, None);
        watchers.changed(&b, None);
        assert_eq!(recorded.take(), ["3: a true"]);
        watchers.lost(NodeId(3));
        assert_eq!((watchers.count(), recorded.take().len()), (0, 0));
    }
}
