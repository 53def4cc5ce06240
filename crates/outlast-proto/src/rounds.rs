//! Drives a connection whose parts wake each other, without the runtime hearing of it.
//!
//! Server and SDK run a connection and all of its calls on one task, so most wake-ups of that task come from itself. A
//! runtime takes such a task for one that has had its turn, and wakes another thread for it: a system call and cold
//! caches for each step of a call. Not here: what a connection does.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// Rounds after which other tasks have their turn.
const ROUNDS_MAX: usize = 8;

#[derive(Debug, Default)]
struct Bell(Mutex<Task>);

#[derive(Debug, Default)]
enum Task {
    /// In a round, or about to have one.
    #[default]
    Runs,
    /// And it is to have another.
    Woken,
    /// Only the runtime can bring it back.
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

/// [`poll_fn`], where a `round` that is woken while it runs is followed by the next at once.
pub fn in_rounds<T>(mut round: impl FnMut(&mut Context<'_>) -> Poll<T>) -> impl Future<Output = T> {
    let bell = Arc::new(Bell::default());
    let waker = Waker::from(Arc::clone(&bell));
    poll_fn(move |context| {
        for _ in 0..ROUNDS_MAX {
            *bell.task() = Task::Runs;
            if let Poll::Ready(outcome) = round(&mut Context::from_waker(&waker)) {
                return Poll::Ready(outcome);
            }
            let mut task = bell.task();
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

    /// Polls what wakes itself in so many rounds: how many it had, its waker, and the runtime's bell.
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
    fn the_runtime_hears_only_of_what_comes_after_the_last_round() {
        let (rounds, waker, runtime) = polled(2);
        assert!(matches!((rounds, &*runtime.task()), (3, Task::Runs)));
        waker.wake();
        assert!(matches!(*runtime.task(), Task::Woken));
    }

    #[test]
    fn what_never_rests_lets_others_have_their_turn_and_comes_back() {
        let (rounds, _, runtime) = polled(usize::MAX);
        assert!(matches!((rounds, &*runtime.task()), (ROUNDS_MAX, Task::Woken)));
    }
}
