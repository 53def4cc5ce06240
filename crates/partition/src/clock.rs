//! The leader's clock for stamping entries: the wall clock, slewed against the monotonic clock.
//!
//! Following a forward jump would fire timers early, so the stamp advances with the monotonic clock
//! and closes the gap by at most 10% of elapsed time. After a backward jump it runs 10% slow until
//! the wall clock catches up: log time never decreases, and stopping it would stop every timer.
//!
//! If a quorum of seed nodes shows that this node's clock is wrong, their time applies immediately,
//! in either direction. So does the beginning or end of a hold (`node::time`).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::serving::clocks::AGREES;
use engine::time::Timestamp;
use platform::clock::Clock;

use super::mutants;

/// A wall clock that is this far ahead of where the monotonic clock puts it has jumped.
const JUMP_MAX: Duration = Duration::from_millis(500);

/// What overrules the wall clock: the time of a quorum of seed nodes, or else a held time. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AgreedTime(Arc<Overrides>);

#[derive(Debug, Default)]
struct Overrides {
    /// The seed nodes' time at the origin of this node's monotonic clock.
    began: AtomicTime,
    /// The held time at that origin.
    held: AtomicTime,
    ceiling: AtomicTime,
    /// Counts the changes that stamps follow at once, whatever their size.
    steps: AtomicU64,
}

/// An optional time since 1970, in microseconds; 0 is none.
#[derive(Debug, Default)]
struct AtomicTime(AtomicU64);

impl AtomicTime {
    fn get(&self) -> Option<Duration> {
        Some(self.0.load(Ordering::Acquire)).filter(|micros| *micros > 0).map(Duration::from_micros)
    }

    /// Returns whether it has changed.
    fn set(&self, time: Option<Duration>) -> bool {
        let micros = time.map_or(0, |time| crate::serving::micros(time).max(1));
        self.0.swap(micros, Ordering::AcqRel) != micros
    }
}

impl AgreedTime {
    /// See [`engine::serving::clocks::Clocks::began`].
    pub fn set(&self, began: Option<Duration>) {
        self.0.began.set(began);
    }

    /// Whether the seed nodes have reported the time.
    pub fn is_known(&self) -> bool {
        self.0.began.get().is_some()
    }

    /// Ignores the clock and fires no timer. Time continues from `began`, at the origin of the monotonic clock.
    pub fn hold(&self, began: Option<Duration>) {
        if self.0.held.set(began) {
            self.step();
        }
    }

    /// See [`Self::hold`].
    pub fn is_held(&self) -> bool {
        self.0.held.get().is_some()
    }

    /// Makes the stamps adopt [`Self::wall`] without slewing.
    pub fn step(&self) {
        self.0.steps.fetch_add(1, Ordering::Release);
    }

    fn steps(&self) -> u64 {
        self.0.steps.load(Ordering::Acquire)
    }

    /// See [`Self::ceiling`].
    pub fn set_ceiling(&self, ceiling: Option<Duration>) {
        self.0.ceiling.set(ceiling);
    }

    /// The latest time for an entry of a replicated catalog, which leads before the seed nodes can report the time.
    pub fn ceiling(&self) -> Option<Timestamp> {
        self.0.ceiling.get().map(timestamp)
    }

    fn at(&self, monotonic: Duration) -> Option<Duration> {
        Some(self.0.began.get().or_else(|| self.0.held.get())? + monotonic)
    }

    /// If the seed nodes show that the wall clock is wrong, its offset and whether it is ahead.
    pub fn error(&self, clock: &dyn Clock) -> Option<(Duration, bool)> {
        let (wall, agreed) = (clock.wall(), self.0.began.get()? + clock.monotonic());
        let by = wall.abs_diff(agreed);
        (by > AGREES).then_some((by, wall > agreed))
    }

    /// The wall-clock time, unless it is overruled.
    pub fn wall(&self, clock: &dyn Clock) -> Duration {
        self.wall_within(clock, AGREES)
    }

    fn wall_within(&self, clock: &dyn Clock, lead_max: Duration) -> Duration {
        let (wall, tolerance) = (clock.wall(), if self.is_known() { AGREES } else { lead_max });
        self.at(clock.monotonic()).filter(|agreed| wall.abs_diff(*agreed) > tolerance).unwrap_or(wall)
    }
}

/// A node's clock, which uses the seed nodes' time when they disagree with it.
#[derive(Debug)]
pub struct AgreedClock {
    pub own: Arc<dyn Clock>,
    pub agreed: AgreedTime,
    /// A held time overrules a clock that is further past it.
    pub lead_max: Duration,
}

impl Clock for AgreedClock {
    fn wall(&self) -> Duration {
        self.agreed.wall_within(&*self.own, self.lead_max)
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }
}

/// A clock that is ahead runs slower by `1 / SLOWER`.
const SLOWER: u32 = 10;

/// Produces entry timestamps, smoothing wall-clock jumps.
#[derive(Debug)]
pub struct StampClock {
    clock: Arc<dyn Clock>,
    agreed: AgreedTime,
    last_wall: Duration,
    last_monotonic: Duration,
    jumped: bool,
    /// The number of [`AgreedTime::step`]s that it has followed.
    steps: u64,
}

impl StampClock {
    /// Trusts the current wall clock until a quorum of seed nodes disagrees with it.
    pub fn new(clock: Arc<dyn Clock>, agreed: AgreedTime) -> Self {
        let (steps, last_wall, last_monotonic) = (agreed.steps(), agreed.wall(&*clock), clock.monotonic());
        Self { clock, agreed, last_wall, last_monotonic, jumped: false, steps }
    }

    /// Follows a step, or adopts the seed quorum's time if the stamps disagree with it. On `true`, all deadlines must
    /// be recomputed.
    pub fn correct(&mut self) -> bool {
        if self.steps != self.agreed.steps() {
            *self = Self::new(Arc::clone(&self.clock), self.agreed.clone());
            return true;
        }
        if !self.agreed.is_known() || mutants::active("time-of-one-clock") {
            return false;
        }
        let monotonic = self.clock.monotonic();
        let expected = self.last_wall + monotonic.saturating_sub(self.last_monotonic);
        let is_wrong = |agreed: &Duration| agreed.abs_diff(expected) > AGREES;
        let Some(agreed) = self.agreed.at(monotonic).filter(is_wrong) else { return false };
        (self.last_wall, self.last_monotonic) = (agreed, monotonic);
        true
    }

    /// Takes the next timestamp.
    pub fn now(&mut self) -> Timestamp {
        // In the other order, a pause between the two readings would put the next stamps in the future.
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let passed = monotonic.saturating_sub(self.last_monotonic);
        let expected = self.last_wall + passed;
        let agreed = self.agreed.at(monotonic).filter(|agreed| wall.abs_diff(*agreed) > AGREES);
        let wall = agreed.unwrap_or(wall);
        let stamp = if wall > expected + JUMP_MAX {
            self.report(wall - expected);
            (expected + passed / 10).min(wall)
        } else if wall < expected {
            (self.last_wall + slower(passed)).max(wall)
        } else {
            self.jumped = false;
            wall
        };
        self.last_wall = stamp;
        self.last_monotonic = monotonic;
        timestamp(stamp)
    }

    /// The monotonic time of the last stamp.
    pub fn monotonic(&self) -> Duration {
        self.last_monotonic
    }

    /// The current monotonic time, which also advances between stamps.
    pub(crate) fn monotonic_now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Estimates the next stamp without taking it, for computing timeouts.
    pub fn peek(&self) -> Timestamp {
        timestamp(self.last_wall + self.clock.monotonic().saturating_sub(self.last_monotonic))
    }

    /// The monotonic time at which the stamp reaches `at`, if no clock jumps.
    pub fn monotonic_at(&self, at: Timestamp) -> Duration {
        self.last_monotonic + at.since(timestamp(self.last_wall))
    }

    fn report(&mut self, ahead: Duration) {
        if !std::mem::replace(&mut self.jumped, true) {
            let ahead_ms = u64::try_from(ahead.as_millis()).unwrap_or(u64::MAX);
            tracing::warn!(
                code = runtime::observe::codes::CLOCK_JUMPED.id,
                ahead_ms,
                "the wall clock jumped forward; ignoring the jump"
            );
        }
    }
}

/// How far a clock that is ahead advances during `passed`.
fn slower(passed: Duration) -> Duration {
    passed - passed / SLOWER
}

/// A log's time, which is ahead of this node's if an earlier leader's clock was, or the local clock
/// was set back.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LogTime {
    ahead: Duration,
    /// The node time at which `ahead` was measured.
    since: Timestamp,
}

impl LogTime {
    /// Starts a leadership whose last log entry has the time `last`.
    pub(super) fn begin(&mut self, last: Timestamp, now: Timestamp) {
        *self = Self { ahead: last.since(now).max(self.ahead(now)), since: now };
    }

    fn ahead(&self, now: Timestamp) -> Duration {
        self.ahead.saturating_sub(now.since(self.since) / SLOWER)
    }

    /// Converts node time to log time.
    pub(super) fn at(&self, now: Timestamp) -> Timestamp {
        now.plus(self.ahead(now))
    }

    /// Estimates the node time at which log time reaches `at`. Never early while the log is ahead.
    pub(super) fn reaches(&self, at: Timestamp, now: Timestamp) -> Timestamp {
        if self.ahead(now).is_zero() {
            return at;
        }
        let wait = at.since(self.at(now));
        now.plus(wait + wait / (SLOWER - 1))
    }
}

/// How far a replica's log was ahead when it last began to lead, for health. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct LogLead(Arc<Mutex<LogTime>>);

impl LogLead {
    pub(super) fn set(&self, time: LogTime) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = time;
    }

    /// How far log time is ahead of the node's time `now`.
    pub fn at(&self, now: Timestamp) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).ahead(now)
    }
}

/// Converts wall-clock time to a log timestamp.
pub fn timestamp(since_1970: Duration) -> Timestamp {
    let seconds = i64::try_from(since_1970.as_secs()).unwrap_or(i64::MAX);
    Timestamp::new(seconds, i32::try_from(since_1970.subsec_nanos()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    const HOUR: Duration = Duration::from_secs(60 * 60);
    const NOW: Duration = Duration::from_secs(1_700_000_000);

    /// A clock whose machine shows `wall`, in a cluster whose other clocks show [`NOW`].
    fn clocks(wall: Duration) -> (Arc<SimClock>, AgreedTime, StampClock) {
        let (clock, agreed) = (Arc::new(SimClock::new(wall)), AgreedTime::default());
        let stamps = StampClock::new(clock.clone(), agreed.clone());
        agreed.set(Some(NOW - clock.monotonic()));
        (clock, agreed, stamps)
    }

    #[test]
    fn a_clock_that_disagrees_with_the_seed_quorum_is_corrected_at_once_in_either_direction() {
        for wall in [NOW + HOUR, NOW - HOUR] {
            let (clock, agreed, mut stamps) = clocks(wall);
            assert_eq!(agreed.error(&*clock), Some((HOUR, wall > NOW)));
            assert_eq!(stamps.now(), timestamp(wall), "not before it is requested");
            assert!(stamps.correct());
            assert_eq!(stamps.now(), timestamp(NOW));
            clock.advance(HOUR);
            assert_eq!((stamps.correct(), stamps.now()), (false, timestamp(NOW + HOUR)));
            // The wall clock jumps.
            clock.jump_wall(NOW + HOUR);
            assert_eq!((stamps.correct(), stamps.now()), (false, timestamp(NOW + HOUR)));
            assert_eq!(agreed.error(&*clock), None);
        }
    }

    #[test]
    fn log_time_that_is_ahead_keeps_advancing_until_the_node_catches_up() {
        let (start, minute) = (timestamp(NOW), Duration::from_secs(60));
        let mut time = LogTime::default();
        assert_eq!((time.at(start), time.reaches(start, start)), (start, start));
        time.begin(start.plus(HOUR), start);
        assert_eq!(time.at(start), start.plus(HOUR));
        assert_eq!(time.at(start.plus(10 * minute)), start.plus(HOUR + 9 * minute));
        let wakes = time.reaches(start.plus(HOUR + 9 * minute), start);
        assert_eq!(wakes, start.plus(10 * minute));
        assert_eq!(time.at(start.plus(10 * HOUR)), start.plus(10 * HOUR));
        time.begin(start, start.plus(5 * minute));
        assert_eq!(time.at(start.plus(5 * minute)), start.plus(HOUR + 9 * minute / 2), "it does not go back");
    }

    #[test]
    fn an_uncontested_clock_jump_is_slewed() {
        let (clock, agreed, mut stamps) = clocks(NOW);
        agreed.set(None);
        clock.jump_wall(NOW + HOUR);
        clock.advance(Duration::from_secs(10));
        assert_eq!((stamps.correct(), stamps.now()), (false, timestamp(NOW + Duration::from_secs(11))));
        clock.advance(24 * HOUR);
        assert_eq!(stamps.now(), timestamp(clock.wall()), "an idle runner does not overshoot");
    }

    /// A thread that loses its CPU after the next reading of either clock.
    #[derive(Debug, Default)]
    struct Preempted {
        micros: AtomicU64,
        pause: AtomicU64,
    }

    impl Clock for Preempted {
        fn wall(&self) -> Duration {
            self.monotonic()
        }

        fn monotonic(&self) -> Duration {
            let pause = self.pause.swap(0, Ordering::Relaxed);
            Duration::from_micros(self.micros.fetch_add(pause, Ordering::Relaxed))
        }
    }

    #[test]
    fn a_pause_between_the_readings_puts_no_stamp_in_the_future() {
        let clock = Arc::new(Preempted::default());
        let mut stamps = StampClock::new(Arc::<Preempted>::clone(&clock), AgreedTime::default());
        clock.pause.store(5_000, Ordering::Relaxed);
        stamps.now();
        assert_eq!(stamps.now(), timestamp(clock.wall()));
    }
}
