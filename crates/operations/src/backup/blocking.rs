//! Runs blocking work outside the async runtime, and passes its panics on to the supervised task that waits for it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use platform::real::Allocator;
use runtime::tasks::propagate_panic;
use tokio::sync::oneshot;

/// Runs a future that blocks on the disk on a thread of its own. Dropping the result cancels it at its next await.
pub(crate) async fn off_runtime<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
    let (_waiting, cancelled) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Handle::current();
    let thread = tokio::task::spawn_blocking(move || {
        let outcome = runtime.block_on(async {
            tokio::select! {
                biased;
                _closed = cancelled => None,
                outcome = work() => Some(outcome),
            }
        });
        // Blocking threads never exit and take jobs in turn, so each would come to keep the heap of a whole job.
        Allocator::give_back();
        outcome
    });
    let outcome = propagate_panic(thread.await).flatten();
    match outcome {
        Some(outcome) => outcome,
        // The runtime is shutting down, and is about to drop the caller too.
        None => std::future::pending().await,
    }
}

/// Runs `work` on a thread that ends with it. `None` if the runtime is shutting down.
///
/// For work that comes in bursts. The runtime would keep a thread for each job of the largest burst, and each of those
/// keeps a stack and a heap. Its threads are used only if the OS refuses another.
pub(super) async fn on_temporary_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, outcome) = oneshot::channel();
    let job = Box::new(move || drop(done.send(catch_unwind(AssertUnwindSafe(work)))));
    // Handed over afterwards, because a failed spawn drops its closure.
    let (hand_over, handed) = oneshot::channel::<Box<dyn FnOnce() + Send>>();
    match std::thread::Builder::new().spawn(move || handed.blocking_recv().map(|job| job())) {
        Ok(_detached) => drop(hand_over.send(job)),
        Err(_refused) => drop(tokio::task::spawn_blocking(job)),
    }
    Some(outcome.await.ok()?.unwrap_or_else(|panic| resume_unwind(panic)))
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn a_panic_reaches_the_caller_and_frees_its_slot() {
        static SLOTS: Semaphore = Semaphore::const_new(1);
        let caller = tokio::spawn(async {
            let _slot = SLOTS.acquire().await;
            off_runtime::<()>(async || panic!("staging failed")).await;
        });
        assert_eq!(caller.await.unwrap_err().into_panic().downcast_ref(), Some(&"staging failed"));
        assert_eq!(SLOTS.available_permits(), 1);
    }

    #[tokio::test]
    async fn dropping_the_caller_cancels_the_work() {
        let (running, mut events) = tokio::sync::mpsc::channel(1);
        let caller = tokio::spawn(off_runtime(async move || {
            running.send(()).await.unwrap();
            std::future::pending::<()>().await;
        }));
        assert_eq!(events.recv().await, Some(()));
        caller.abort();
        assert_eq!(events.recv().await, None);
    }
}
