//! Lets one thread sleep until a deadline that other threads can set and cancel without waking it.
//!
//! On Linux the deadline is a timerfd. Elsewhere, or without free descriptors, a condition variable gives the
//! same behaviour with more context switches.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Wakes one sleeping thread.
pub trait Alarm: Send + Sync + std::fmt::Debug {
    /// Ends the current wait, or else the next one.
    fn ring(&self);
    /// Rings once after `delay`, replacing the previous deadline. `None` cancels it.
    fn ring_after(&self, delay: Option<Duration>);
    /// Sleeps until the alarm rings, which may be spurious. Returns `false` if `timeout` passed first.
    fn wait(&self, timeout: Option<Duration>) -> bool;
}

/// Creates the cheapest alarm that the system offers.
pub fn alarm() -> Box<dyn Alarm> {
    #[cfg(target_os = "linux")]
    if let Ok(alarm) = linux::TimerAlarm::new() {
        return Box::new(alarm);
    }
    Box::new(PortableAlarm::default())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug, Default)]
struct PortableAlarm {
    setting: Mutex<Setting>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Setting {
    has_rung: bool,
    deadline: Option<Instant>,
    sleeps_until: Option<Instant>,
}

impl Alarm for PortableAlarm {
    fn ring(&self) {
        lock(&self.setting).has_rung = true;
        self.changed.notify_one();
    }

    fn ring_after(&self, delay: Option<Duration>) {
        let mut setting = lock(&self.setting);
        setting.deadline = delay.map(|delay| Instant::now() + delay);
        if setting.deadline.is_some_and(|at| setting.sleeps_until.is_none_or(|until| at < until)) {
            self.changed.notify_one();
        }
    }

    fn wait(&self, timeout: Option<Duration>) -> bool {
        let timeout = timeout.map(|timeout| Instant::now() + timeout);
        let mut setting = lock(&self.setting);
        loop {
            let now = Instant::now();
            if std::mem::take(&mut setting.has_rung) || setting.deadline.take_if(|at| *at <= now).is_some() {
                return true;
            }
            let until = timeout.into_iter().chain(setting.deadline).min();
            setting.sleeps_until = until;
            setting = match until {
                Some(until) if until <= now => return false,
                Some(until) => {
                    self.changed.wait_timeout(setting, until - now).unwrap_or_else(PoisonError::into_inner).0
                }
                None => self.changed.wait(setting).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::os::fd::{AsRawFd as _, OwnedFd};
    use std::sync::Mutex;
    use std::time::Duration;

    use mio::unix::SourceFd;
    use mio::{Events, Interest, Poll, Token, Waker};
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };

    /// Both sources are edge-triggered, so neither has to be read.
    #[derive(Debug)]
    pub(super) struct TimerAlarm {
        poll: Mutex<(Poll, Events)>,
        waker: Waker,
        timer: OwnedFd,
    }

    impl TimerAlarm {
        pub(super) fn new() -> std::io::Result<Self> {
            let poll = Poll::new()?;
            let waker = Waker::new(poll.registry(), Token(0))?;
            let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
            poll.registry().register(&mut SourceFd(&timer.as_raw_fd()), Token(1), Interest::READABLE)?;
            Ok(Self { poll: Mutex::new((poll, Events::with_capacity(2))), waker, timer })
        }
    }

    impl super::Alarm for TimerAlarm {
        fn ring(&self) {
            self.waker.wake().expect("an open eventfd accepts writes");
        }

        fn ring_after(&self, delay: Option<Duration>) {
            // Zero disarms the timer.
            let delay = delay.map_or(Duration::ZERO, |delay| delay.max(Duration::from_nanos(1)));
            let it_value = Timespec::try_from(delay).unwrap_or_default();
            let once = Itimerspec { it_interval: Timespec::default(), it_value };
            if timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once).is_err() {
                self.ring();
            }
        }

        fn wait(&self, timeout: Option<Duration>) -> bool {
            let mut guard = super::lock(&self.poll);
            let (poll, events) = &mut *guard;
            // A signal counts as a spurious ring.
            poll.poll(events, timeout).is_err() || !events.is_empty()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Option<Duration> = Some(Duration::from_millis(2));
    const LONG: Option<Duration> = Some(Duration::from_secs(60));

    fn both() -> [Box<dyn Alarm>; 2] {
        [alarm(), Box::new(PortableAlarm::default())]
    }

    #[test]
    fn a_ring_before_the_wait_counts_once_and_survives_cancellation() {
        for alarm in both() {
            alarm.ring();
            alarm.ring_after(None);
            assert!(alarm.wait(LONG));
            assert!(!alarm.wait(SHORT));
        }
    }

    #[test]
    fn each_deadline_set_by_another_thread_rings_once() {
        for alarm in both() {
            for delay in [SHORT, Some(Duration::ZERO), SHORT] {
                std::thread::scope(|scope| {
                    scope.spawn(|| alarm.ring_after(delay));
                    assert!(alarm.wait(LONG));
                });
            }
            assert!(!alarm.wait(SHORT));
        }
    }

    #[test]
    fn a_cancelled_or_postponed_deadline_does_not_ring() {
        for alarm in both() {
            for replacement in [None, LONG] {
                alarm.ring_after(Some(Duration::from_millis(1)));
                alarm.ring_after(replacement);
                assert!(!alarm.wait(SHORT));
            }
        }
    }
}
