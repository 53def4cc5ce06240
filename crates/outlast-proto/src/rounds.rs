//! Polls a connection whose parts wake each other, without involving the runtime's scheduler.
//!
//! Server and SDK run a connection and all its calls on one task, which therefore mostly wakes itself. The runtime
//! treats that as a yield and wakes another thread, costing a system call and cold caches for each step of a call.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// Rounds before yielding to other tasks.
const ROUNDS_MAX: usize = 8;

#[derive(Debug, Default)]
struct Bell(Mutex<Task>);

#[derive(Debug, Default)]
enum Task {
    /// In a round, or about to start one.
    #[default]
    Runs,
    /// Needs another round.
    Woken,
    /// Suspended until the runtime polls it.
    Waits(Waker),
}

impl Bell {
    fn task(&self) -> MutexGuard<'_, Task> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = std::mem::replace(&mut *self.task(), Task::Woken);
        if let Task::Waits(waker) = before {
            waker.wake();
        }
    }
}

/// Like [`poll_fn`], but repeats `round` immediately if it is woken while it runs.
pub fn in_rounds<T>(mut round: impl FnMut(&mut Context<'_>) -> Poll<T>) -> impl Future<Output = T> {
    let notifier = Arc::new(Bell::default());
    let waker = Waker::from(Arc::clone(&notifier));
    poll_fn(move |context| {
        for _ in 0..ROUNDS_MAX {
            *notifier.task() = Task::Runs;
            if let Poll::Ready(outcome) = round(&mut Context::from_waker(&waker)) {
                return Poll::Ready(outcome);
            }
            let mut task = notifier.task();
            if let Task::Runs = *task {
                *task = Task::Waits(context.waker().clone());
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    /// Polls a future that wakes itself `wakes` times. Returns the round count, its waker and the runtime's waker.
    fn polled(wakes: usize) -> (usize, Waker, Arc<Bell>) {
        let (mut rounds, mut kept, runtime) = (0, Waker::noop().clone(), Arc::new(Bell::default()));
        let future = in_rounds(|context| {
            rounds += 1;
            kept.clone_from(context.waker());
            if rounds <= wakes {
                kept.wake_by_ref();
            }
            Poll::<()>::Pending
        });
        assert!(pin!(future).poll(&mut Context::from_waker(&Arc::clone(&runtime).into())).is_pending());
        (rounds, kept, runtime)
    }

    #[test]
    fn only_wakes_after_the_last_round_reach_the_runtime() {
        let (rounds, waker, runtime) = polled(2);
        assert!(matches!((rounds, &*runtime.task()), (3, Task::Runs)));
        waker.wake();
        assert!(matches!(*runtime.task(), Task::Woken));
    }

    #[test]
    fn always_ready_task_yields_and_is_rescheduled() {
        let (rounds, _, runtime) = polled(usize::MAX);
        assert!(matches!((rounds, &*runtime.task()), (ROUNDS_MAX, Task::Woken)));
    }
}
