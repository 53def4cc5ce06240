//! Decides when queued records are committed. Pure: the caller passes in the monotonic time.
//!
//! A sync costs more CPU than a command, so worker results are held briefly to share one. Three
//! measurements limit that:
//!
//! 1. **Backlog.** Results are held only while many turns are out at workers. Turns do no I/O, so more
//!    results are about to arrive. Activities prove nothing, since they may run for hours.
//! 2. **Capacity.** Most SDKs block a thread until its result is acknowledged. An occasional probe waits out
//!    the deadline to count how many results can arrive. Other groups close at two thirds of that, which
//!    leaves the worker threads to run during the sync.
//! 3. **Throughput.** One window in ten uses the opposite setting. If holding is clearly slower, it stops.
//!
//! The policy affects only timing: nothing is acknowledged before its sync.

use std::time::Duration;

/// The longest that a result is held.
const HOLD_MAX: Duration = Duration::from_millis(8);
/// A turn that returns sooner did not queue at its worker, and holding it would add much to its latency.
const QUEUED_TURN: Duration = Duration::from_millis(8);
/// The period over which backlog and throughput are measured.
const WINDOW: Duration = Duration::from_millis(50);
/// The mean number of turns at workers that counts as a backlog.
const BACKLOG_TURNS: u32 = 6;
/// How long a backlog is assumed to last. A worker's queue may contain only activities for a moment.
const BACKLOG_LASTS: Duration = Duration::from_millis(200);
/// Results at which a probe ends early. Larger groups would save little more.
const CAPACITY_MAX: u32 = 12;
/// The share of the capacity that closes a group.
const FILL_PERCENT: u32 = 67;
/// Consecutive missed targets that discard the measured capacity.
const MISSES_MAX: u32 = 3;
/// Windows between two probes.
const PROBE_EVERY: u64 = 5;
/// Windows between two that use the opposite setting.
const COMPARE_EVERY: u64 = 10;
/// The throughput that holding must retain. The margin covers measurement noise.
const RETAINED_PERCENT: u32 = 92;

/// The commands behind a partition's new records.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    /// Turn and activity results.
    results: u32,
    /// How long the turns were at workers, in total.
    turn_time: Duration,
    /// Some record must keep its deadline.
    is_pressing: bool,
}

impl Demand {
    pub(crate) fn add_activity(&mut self) {
        self.results = self.results.saturating_add(1);
    }

    /// Adds the result of a turn that was dispatched `turnaround` ago.
    pub(crate) fn add_turn(&mut self, turnaround: Duration) {
        self.results = self.results.saturating_add(1);
        // One straggler must not look like many turns.
        self.turn_time += turnaround.min(WINDOW);
        self.is_pressing |= turnaround < QUEUED_TURN;
    }

    /// Forbids holding the records.
    pub(crate) fn press(&mut self) {
        self.is_pressing = true;
    }

    /// Urgent records without a turn come from the leader itself, such as fired timers.
    fn may_be_held(self, delay_max: Duration) -> bool {
        !self.is_pressing && (!delay_max.is_zero() || !self.turn_time.is_zero())
    }
}

/// The group commit policy of one WAL.
#[derive(Debug, Default)]
pub(super) struct CommitPolicy {
    group: Option<Group>,
    window: Window,
    backlog_until: Duration,
    capacity: Capacity,
    held: Throughput,
    unheld: Throughput,
}

/// The records that the next commit will contain.
#[derive(Debug, Clone, Copy)]
struct Group {
    goal: Goal,
    opened_at: Duration,
    due_at: Duration,
    results: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// Each record keeps its own deadline.
    Prompt,
    /// Hold until this many results are queued.
    Fill(u32),
    /// Hold to measure the capacity.
    Probe,
}

#[derive(Debug, Default)]
struct Window {
    /// Counts only windows with a backlog.
    number: u64,
    began_at: Duration,
    holds: bool,
    results: u32,
    turn_time: Duration,
}

/// How many results can arrive within [`HOLD_MAX`] while none is acknowledged.
#[derive(Debug, Default)]
struct Capacity {
    /// Lower bounds from the latest probes, newest first.
    probes: [u32; 4],
    needs_probe: bool,
    misses: u32,
}

impl Capacity {
    fn target(&self) -> u32 {
        (self.probes.into_iter().max().unwrap_or(0) * FILL_PERCENT / 100).max(1)
    }
}

/// Results per time, with recent windows weighted more.
#[derive(Debug, Default)]
struct Throughput {
    results: f64,
    seconds: f64,
}

impl Throughput {
    fn decay(&mut self) {
        // A half-life of about two seconds.
        const KEPT: f64 = 0.983;
        self.results *= KEPT;
        self.seconds *= KEPT;
    }
}

impl CommitPolicy {
    /// Adds records that are due after `delay_max`, unless they are held.
    pub(super) fn add(&mut self, demand: Demand, delay_max: Duration, now: Duration) {
        if now >= self.window.began_at + WINDOW {
            self.next_window(now);
        }
        self.window.results = self.window.results.saturating_add(demand.results);
        self.window.turn_time += demand.turn_time;
        let mut group = match self.group {
            Some(group) => group,
            None => Group { goal: self.next_goal(demand), opened_at: now, due_at: Duration::MAX, results: 0 },
        };
        group.results = group.results.saturating_add(demand.results);
        let wait = match group.goal {
            Goal::Fill(target) if group.results >= target => Duration::ZERO,
            Goal::Probe if group.results >= CAPACITY_MAX => Duration::ZERO,
            Goal::Fill(_) | Goal::Probe if demand.may_be_held(delay_max) => delay_max.max(HOLD_MAX),
            Goal::Fill(_) | Goal::Probe | Goal::Prompt => delay_max,
        };
        group.due_at = group.due_at.min(now + wait);
        self.group = Some(group);
    }

    /// When the queued records must be committed; `None` if there are none.
    pub(super) fn due_at(&self) -> Option<Duration> {
        self.group.map(|group| group.due_at)
    }

    /// Whether results trickle in from busy workers, so that the node has time to spare.
    pub(super) fn is_trickle(&self) -> bool {
        self.group.is_some_and(|group| group.goal != Goal::Prompt && group.results < CAPACITY_MAX)
    }

    /// Closes the group, whose commit begins.
    pub(super) fn commit(&mut self) {
        let Some(group) = self.group.take() else { return };
        let capacity = &mut self.capacity;
        match group.goal {
            Goal::Probe => {
                capacity.probes.rotate_right(1);
                capacity.probes[0] = group.results.min(CAPACITY_MAX);
                capacity.misses = 0;
            }
            Goal::Fill(target) if group.results >= target => capacity.misses = 0,
            Goal::Fill(_) if group.due_at >= group.opened_at + HOLD_MAX => {
                capacity.misses += 1;
                if capacity.misses >= MISSES_MAX {
                    *capacity = Capacity { probes: [group.results; 4], needs_probe: true, misses: 0 };
                }
            }
            Goal::Fill(_) | Goal::Prompt => {}
        }
    }

    fn next_goal(&mut self, first: Demand) -> Goal {
        if self.has_backlog() && !first.is_pressing && std::mem::take(&mut self.capacity.needs_probe) {
            Goal::Probe
        } else if self.window.holds {
            Goal::Fill(self.capacity.target())
        } else {
            Goal::Prompt
        }
    }

    fn has_backlog(&self) -> bool {
        self.window.began_at < self.backlog_until
    }

    fn next_window(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.window.began_at);
        let had_backlog = self.has_backlog();
        // A window that ends in a pause says nothing about throughput.
        if had_backlog && elapsed < 2 * WINDOW {
            self.held.decay();
            self.unheld.decay();
            let measured = if self.window.holds { &mut self.held } else { &mut self.unheld };
            measured.results += f64::from(self.window.results);
            measured.seconds += elapsed.as_secs_f64();
        }
        // Little's law: the time that turns spent at workers, per elapsed time, is their mean number there.
        if self.window.turn_time >= elapsed * BACKLOG_TURNS {
            self.backlog_until = now + BACKLOG_LASTS;
        }
        let number = self.window.number + u64::from(had_backlog);
        let is_comparison = (number + 1).is_multiple_of(COMPARE_EVERY);
        let holds = now < self.backlog_until && self.holding_pays() != is_comparison;
        self.capacity.needs_probe |= !had_backlog || number.is_multiple_of(PROBE_EVERY);
        self.window = Window { number, began_at: now, holds, ..Window::default() };
    }

    /// True until both settings have been measured.
    fn holding_pays(&self) -> bool {
        let (held, unheld) = (&self.held, &self.unheld);
        held.results * unheld.seconds * 100.0 >= unheld.results * held.seconds * f64::from(RETAINED_PERCENT)
    }
}

#[cfg(test)]
mod tests;
