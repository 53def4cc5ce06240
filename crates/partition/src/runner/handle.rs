//! A runner's mailbox, which runs small batches inline on the sender's thread.
//!
//! A round trip to the runner thread takes longer than most commands. A task that sends a few
//! messages to an idle runner therefore runs it directly. The thread that holds the runner drains
//! the whole mailbox in order. Large batches and timers are left to the runner thread.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use platform::clock::Clock;
use runtime::observe::watchdog::ProgressCounter;

use super::Runner;
use crate::address::Delivery;
use crate::inline_tasks::Scope;
use crate::mailbox::Mailbox;

/// Larger batches go to the runner thread.
const LITTLE: usize = 8;
/// Maximum inline rounds before a task returns to its own work.
const STEPS_MAX: u32 = 16;

/// A cloneable handle that queues messages for a runner or runs it inline.
#[derive(Debug, Clone, Default)]
pub struct RunnerHandle(Arc<Inner>);

impl PartialEq for RunnerHandle {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for RunnerHandle {}

#[derive(Debug, Default)]
struct Inner {
    mail: Mailbox<Delivery>,
    runner: Mutex<Option<RunnerState>>,
    /// The liveness signal of the thread that holds the runner.
    progress_counter: ProgressCounter,
}

#[derive(Debug)]
struct RunnerState {
    runner: Runner,
    /// The monotonic time at which the runner thread wakes if no message arrives.
    sleeps_until: Option<Duration>,
}

thread_local! {
    /// Runners whose wake-up this thread has deferred. `None` outside a batch.
    static BROUGHT: RefCell<Option<Vec<RunnerHandle>>> = const { RefCell::new(None) };
}

impl RunnerHandle {
    /// Wraps a runner, whose thread must call [`RunnerHandle::run`].
    pub fn new(runner: Runner) -> Self {
        let active = RunnerState { runner, sleeps_until: None };
        Self(Arc::new(Inner { runner: Mutex::new(Some(active)), ..Inner::default() }))
    }

    /// The pending messages.
    pub fn mail(&self) -> &Mailbox<Delivery> {
        &self.0.mail
    }

    pub fn progress_counter(&self) -> &ProgressCounter {
        &self.0.progress_counter
    }

    /// Queues a message. If this thread has a [`BatchGuard`], the wake-up is deferred until it
    /// ends.
    pub fn post(&self, delivery: Delivery) {
        self.0.mail.put(delivery);
        self.wake_or_defer();
    }

    fn wake_or_defer(&self) {
        let is_noted = BROUGHT.with_borrow_mut(|pending| {
            let Some(pending) = pending else { return false };
            if !pending.contains(self) {
                pending.push(self.clone());
            }
            true
        });
        if !is_noted {
            self.0.mail.wake();
        }
    }

    /// The runner thread's loop. Returns when the runner is stopped.
    pub fn run(&self, clock: &dyn Clock, on_idle: fn()) {
        loop {
            let mut runner = self.runner();
            let Some(active) = runner.as_mut() else { return };
            self.0.progress_counter.step(|| active.runner.work_and_search(&self.0.mail));
            if active.runner.has_stopped() {
                *runner = None;
                return;
            }
            let until = active.runner.wakes_at();
            active.sleeps_until = until;
            drop(runner);
            self.0.mail.wait_with_idle(|| Some(until?.saturating_sub(clock.monotonic())), on_idle);
        }
    }

    /// Runs one round inline, if the runner is idle and the batch is small.
    fn step_in(&self) -> bool {
        let waiting = self.0.mail.weight(LITTLE + 1, Delivery::weight);
        if waiting == 0 || waiting > LITTLE {
            return false;
        }
        let mut runner = match self.0.runner.try_lock() {
            Ok(runner) => runner,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // The current holder rechecks the mailbox when it finishes.
            Err(TryLockError::WouldBlock) => return false,
        };
        let Some(active) = runner.as_mut().filter(|active| !active.runner.is_due()) else { return false };
        self.0.progress_counter.step(|| active.runner.work(&self.0.mail));
        let until = active.runner.wakes_at();
        let sleeps_too_long = until.is_some_and(|at| active.sleeps_until.is_none_or(|until| at < until));
        if sleeps_too_long || active.runner.has_stopped() {
            active.sleeps_until = until;
            self.0.mail.nudge();
        }
        drop(runner);
        if !self.0.mail.is_empty() {
            self.wake_or_defer();
        }
        true
    }

    fn runner(&self) -> MutexGuard<'_, Option<RunnerState>> {
        self.0.runner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Aborts the process if `work` panics, on any thread, so that half-updated state is never served.
/// Other nodes take over, and a restart recovers from the log.
pub fn or_abort<T>(work: impl FnOnce() -> T) -> T {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|_| std::process::abort())
}

/// Defers this thread's runner wake-ups, so that a task's messages are processed as one batch.
#[derive(Debug)]
pub struct BatchGuard {
    steps_left: u32,
    /// Frames for other nodes are batched too.
    _writes: Scope,
}

impl BatchGuard {
    /// Starts a batch. Batches must not nest on a thread.
    pub fn begin() -> Self {
        BROUGHT.set(Some(Vec::new()));
        Self { steps_left: STEPS_MAX, _writes: Scope::begin() }
    }

    /// Disables inline execution, which may block on the disk, for a task that serves other nodes.
    #[must_use]
    pub fn hands_off(mut self) -> Self {
        self.steps_left = 0;
        self
    }

    /// Flushes the batch. Returns `true` if some of it ran inline, so replies may be ready.
    pub fn settle(&mut self) -> bool {
        let pending = BROUGHT.with_borrow_mut(|pending| pending.as_mut().map(std::mem::take));
        let mut has_acted = false;
        for runner_handle in pending.into_iter().flatten() {
            if self.steps_left > 0 && or_abort(|| runner_handle.step_in()) {
                self.steps_left -= 1;
                has_acted = true;
            } else {
                runner_handle.0.mail.wake();
            }
        }
        has_acted
    }
}

impl Drop for BatchGuard {
    fn drop(&mut self) {
        BROUGHT.take().into_iter().flatten().for_each(|runner_handle| runner_handle.0.mail.wake());
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;
    use tokio::sync::oneshot;

    use super::*;
    use crate::clock::AgreedTime;

    /// A message that is acknowledged when processed.
    fn release() -> (Delivery, oneshot::Receiver<()>) {
        let (done, released) = oneshot::channel();
        (Delivery::Release { slot: 1, done }, released)
    }

    fn runner_handle() -> RunnerHandle {
        RunnerHandle::new(Runner::new(Arc::new(SimClock::new(Duration::from_secs(1))), AgreedTime::default()))
    }

    #[test]
    fn a_small_batch_runs_inline_on_the_sender_when_the_batch_ends() {
        let runner_handle = runner_handle();
        let mut batch_guard = BatchGuard::begin();
        let ((first, mut one), (second, mut two)) = (release(), release());
        runner_handle.post(first);
        runner_handle.post(second);
        assert!(one.try_recv().is_err(), "nothing happens until all is there");
        assert!(batch_guard.settle());
        assert!(one.try_recv().is_ok() && two.try_recv().is_ok());
        assert!(!batch_guard.settle(), "there was nothing more");
    }

    /// Panics once its flag is set.
    #[derive(Debug, Default)]
    struct Fragile(std::sync::atomic::AtomicBool);

    impl Clock for Fragile {
        fn wall(&self) -> Duration {
            self.monotonic()
        }

        fn monotonic(&self) -> Duration {
            assert!(!self.0.load(std::sync::atomic::Ordering::Relaxed), "a bug");
            Duration::from_secs(1)
        }
    }

    #[test]
    fn a_runner_that_panics_on_the_thread_of_a_call_ends_the_process() {
        const IS_CHILD: &str = "OUTLAST_TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            let clock = Arc::new(Fragile::default());
            let runner_handle = RunnerHandle::new(Runner::new(clock.clone(), AgreedTime::default()));
            let mut batch_guard = BatchGuard::begin();
            runner_handle.post(release().0);
            clock.0.store(true, std::sync::atomic::Ordering::Relaxed);
            batch_guard.settle();
            return;
        }
        let mut child = std::process::Command::new(std::env::current_exe().expect("this program"));
        child.arg("a_runner_that_panics_on_the_thread_of_a_call_ends_the_process");
        let ended = child.env(IS_CHILD, "").output().expect("it runs").status;
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&ended), Some(6), "{ended}");
    }

    #[test]
    fn large_batches_and_those_for_a_busy_runner_are_left_to_the_thread() {
        let runner_handle = runner_handle();
        let mut batch_guard = BatchGuard::begin();
        let busy = runner_handle.runner();
        runner_handle.post(release().0);
        assert!(!batch_guard.settle());
        drop(busy);
        (0..LITTLE).for_each(|_| runner_handle.post(release().0));
        assert!(!batch_guard.settle());
        assert_eq!(runner_handle.mail().len(), LITTLE + 1, "all of it waits");
    }

    #[test]
    fn the_thread_is_woken_for_unprocessed_messages_and_on_stop() {
        let runner_handle = runner_handle();
        let thread = std::thread::spawn({
            let runner_handle = runner_handle.clone();
            move || runner_handle.run(&SimClock::new(Duration::from_secs(1)), || {})
        });
        let (delivery, released) = release();
        let batch_guard = BatchGuard::begin();
        runner_handle.post(delivery);
        drop(batch_guard);
        assert!(released.blocking_recv().is_ok());
        let mut batch_guard = BatchGuard::begin();
        runner_handle.post(Delivery::Stop);
        batch_guard.settle();
        thread.join().expect("it ends, whichever thread received the stop");
    }
}
