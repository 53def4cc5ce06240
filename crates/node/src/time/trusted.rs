//! A node's one source of trusted time, which may be unknown. It does no I/O, so the simulator runs it too.
//!
//! A clock that is ahead deletes and expires too early, and log time never comes back. The clock is therefore trusted
//! only once two checks pass:
//!
//! 1. A quorum of seed nodes has reported the time, or there is no other seed node to ask.
//! 2. It is at most `node.downtime_max` past the last time that the data directory shows. Otherwise the time is
//!    **held**: it continues from there until the clock is corrected, the seed nodes report, or an operator confirms.
//!
//! Later jumps are followed as gradually as log time follows them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::time::Timestamp;
use partition::clock::{AgreedClock, AgreedTime, StampClock, timestamp};
use partition::mutants;
use platform::Clock;
use tokio::sync::watch;

use super::downtimes::Downtimes;

/// How far a node's time is confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeStatus {
    /// The seed nodes have not reported the time yet.
    Unknown,
    /// No other node can be asked, and the time continues from that of the data directory.
    Held,
    /// Both checks have passed. This is final.
    Known,
}

/// The time of one process.
#[derive(Debug)]
pub struct TrustedTime {
    own: Arc<dyn Clock>,
    shared: AgreedTime,
    downtime_max: Duration,
    state: Mutex<State>,
    status: watch::Sender<TimeStatus>,
}

#[derive(Debug)]
struct State {
    /// The latest time that the data directory has shown, at the origin of the monotonic clock. The true time is no
    /// earlier.
    floor: Option<Duration>,
    checks: Checks,
    unconfirmed: Downtimes,
    steady: StampClock,
}

impl State {
    fn confirm(&mut self) {
        (self.checks, self.unconfirmed) = (Checks { seeds: true, downtime: true }, Downtimes::default());
    }
}

/// Which of the module's checks have passed.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the checks pass independently")]
struct Checks {
    seeds: bool,
    downtime: bool,
}

impl TrustedTime {
    /// Starts with the time unknown.
    pub fn new(own: Arc<dyn Clock>, downtime_max: Duration) -> Self {
        let shared = AgreedTime::default();
        let checks = Checks {
            seeds: mutants::active("clock-trusted-before-the-seeds"),
            downtime: mutants::active("clock-trusted-after-any-downtime"),
        };
        let steady = StampClock::new(Arc::clone(&own), shared.clone());
        let state = Mutex::new(State { floor: None, checks, unconfirmed: Downtimes::default(), steady });
        let time = Self { own, shared, downtime_max, state, status: watch::Sender::new(TimeStatus::Unknown) };
        time.update(|_| {});
        time
    }

    /// The view of the runners and partition cores.
    pub fn shared(&self) -> &AgreedTime {
        &self.shared
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        let earliest = state.floor.map(|floor| floor + self.own.monotonic());
        let wall = self.own.wall();
        if let Some(at) = earliest.filter(|at| !state.checks.downtime && wall <= *at + self.downtime_max) {
            state.checks.downtime = true;
            state.unconfirmed.push(timestamp(at), timestamp(wall));
        }
        let held = state.floor.filter(|_| !state.checks.downtime);
        self.shared.hold(held);
        self.shared.set_ceiling((!state.checks.seeds).then(|| earliest.unwrap_or_default()));
        let status = match (state.checks.seeds, held) {
            (false, _) => TimeStatus::Unknown,
            (true, Some(_)) => TimeStatus::Held,
            (true, None) => TimeStatus::Known,
        };
        self.status.send_if_modified(|known| std::mem::replace(known, status) != status);
    }

    /// Records a time that is stored in the data directory. Call it before the log that holds it takes entries.
    pub fn observe_stored(&self, at: Timestamp) {
        if at > Timestamp::ZERO {
            let floor = at.since(Timestamp::ZERO).saturating_sub(self.own.monotonic());
            self.update(|state| state.floor = state.floor.max(Some(floor)));
        }
    }

    /// Adopts the downtimes of earlier runs. Call it before [`Self::observe_stored`].
    pub(super) fn resume(&self, unconfirmed: Downtimes) {
        self.lock().unconfirmed = unconfirmed;
    }

    /// What the next run must [resume](Self::resume).
    pub(super) fn unconfirmed(&self) -> Downtimes {
        self.lock().unconfirmed.clone()
    }

    /// Compares the clock with the stored times again. A directory without any is new, and passes.
    pub fn check_downtime(&self) {
        self.update(|state| state.checks.downtime |= state.floor.is_none());
    }

    /// Records that there is no other seed node.
    pub fn set_alone(&self) {
        self.update(|state| state.checks.seeds = true);
    }

    /// Records the result of [`engine::serving::clocks::Clocks::began`].
    pub fn set_agreed(&self, began: Option<Duration>) {
        self.shared.set(began);
        if began.is_some() {
            self.update(State::confirm);
        }
    }

    /// Adopts the clock at once, on an operator's word. The seed nodes still overrule it.
    pub fn confirm(&self) {
        self.update(State::confirm);
        self.shared.step();
        self.status.send_modify(|_| {});
    }

    /// The current status.
    pub fn status(&self) -> TimeStatus {
        *self.status.borrow()
    }

    /// Changes with the status, and when an operator confirms the clock.
    pub(crate) fn changes(&self) -> watch::Receiver<TimeStatus> {
        self.status.subscribe()
    }

    /// Returns once the status is [`TimeStatus::Known`].
    pub async fn until_known(&self) {
        let _open = self.changes().wait_for(|it| *it == TimeStatus::Known).await.is_ok();
    }

    /// Returns once the status is no longer [`TimeStatus::Unknown`], so that [`Self::now`] is not ahead.
    pub async fn until_usable(&self) {
        let _open = self.changes().wait_for(|it| *it != TimeStatus::Unknown).await.is_ok();
    }

    /// The time that a log entry would get. While the status is unknown, it may be ahead.
    pub fn now(&self) -> Timestamp {
        if mutants::active("clock-jump-followed-at-once") {
            return timestamp(self.shared.wall(&*self.own));
        }
        let steady = &mut self.lock().steady;
        steady.correct();
        steady.now()
    }

    /// A time that has certainly been reached, in any status.
    pub fn earliest(&self) -> Timestamp {
        let floor = {
            let state = self.lock();
            state.floor.filter(|_| !state.checks.seeds)
        };
        let now = self.now().min(timestamp(self.shared.wall(&*self.own)));
        floor.map_or(now, |floor| now.min(timestamp(floor + self.own.monotonic())))
    }

    /// The time by which data may be deleted; `None` until it is known.
    pub fn trusted(&self) -> Option<Timestamp> {
        (self.status() == TimeStatus::Known).then(|| self.earliest())
    }

    /// The time by which a backup that is retained for `period` may be deleted, once the time is known.
    ///
    /// A downtime that only the clock attests counts once the node has run for that period. A clock that is
    /// days ahead at startup thus leaves the restore points as much time as a correct one would.
    pub fn earliest_for_backups(&self, period: Duration) -> Timestamp {
        let now = self.earliest();
        self.lock().unconfirmed.deduct(now, period)
    }

    /// The wall clock, unless the seed nodes contradict it or it is more than `lead_max` past the held time.
    pub fn clock_within(&self, lead_max: Duration) -> Arc<dyn Clock> {
        Arc::new(AgreedClock { own: Arc::clone(&self.own), agreed: self.shared.clone(), lead_max })
    }
}

/// A clock that shows [`TrustedTime::earliest`], so that no certificate begins in the future.
#[derive(Debug)]
pub struct SigningClock(pub Arc<TrustedTime>);

impl Clock for SigningClock {
    fn wall(&self) -> Duration {
        self.0.earliest().since(Timestamp::ZERO)
    }

    fn monotonic(&self) -> Duration {
        self.0.own.monotonic()
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);
    const STOPPED: Duration = Duration::from_secs(1_700_000_000);

    /// A process that starts this many days after the last stored time.
    fn start(days: u32) -> (Arc<SimClock>, TrustedTime) {
        let clock = Arc::new(SimClock::new(STOPPED + DAY * days));
        let time = TrustedTime::new(Arc::<SimClock>::clone(&clock), DAY * 30);
        time.observe_stored(timestamp(STOPPED));
        (clock, time)
    }

    fn day(number: u32) -> Timestamp {
        timestamp(STOPPED + DAY * number)
    }

    #[test]
    fn a_single_node_holds_its_time_after_more_than_the_longest_downtime() {
        let (_, time) = start(30);
        time.set_alone();
        assert_eq!(time.trusted(), Some(day(30)));

        let (clock, time) = start(31);
        time.set_alone();
        clock.advance(DAY);
        time.check_downtime();
        assert_eq!((time.status(), time.trusted(), time.now()), (TimeStatus::Held, None, day(1)));
        let shown = [DAY, DAY * 40].map(|lead_max| timestamp(time.clock_within(lead_max).wall()));
        assert_eq!(shown, [day(1), day(32)]);
    }

    #[test]
    fn a_correction_a_later_log_or_a_confirmation_ends_the_hold() {
        let held = || {
            let (clock, time) = start(365);
            time.set_alone();
            (clock, time)
        };
        let (clock, time) = held();
        clock.jump_wall(STOPPED + DAY);
        time.check_downtime();
        assert_eq!(time.trusted(), Some(day(1)));

        let (_, time) = held();
        time.observe_stored(day(364));
        assert_eq!(time.trusted(), Some(day(365)));

        let (_, time) = held();
        time.confirm();
        assert_eq!(time.trusted(), Some(day(365)));
        time.observe_stored(day(2));
        assert_eq!(time.trusted(), Some(day(365)), "a restore opens an old log");
    }

    #[test]
    fn a_downtime_ages_backups_once_it_is_confirmed_or_their_retention_has_passed() {
        let (clock, time) = start(20);
        time.set_alone();
        clock.advance(DAY * 6);
        assert_eq!([7, 6].map(|days| time.earliest_for_backups(DAY * days)), [day(6), day(26)]);
        time.confirm();
        assert_eq!(time.earliest_for_backups(DAY * 7), day(26));

        let (_, time) = start(20);
        time.set_agreed(Some(STOPPED + DAY * 20));
        assert_eq!(time.earliest_for_backups(DAY * 7), day(20));
    }

    #[test]
    fn a_cluster_node_trusts_no_time_before_the_seed_nodes_report() {
        for days in [8, 3_650] {
            let (_, time) = start(days);
            assert_eq!((time.trusted(), time.earliest()), (None, day(0)));
            assert_eq!(time.shared().ceiling(), Some(day(0)));
            time.set_agreed(Some(STOPPED + DAY));
            assert_eq!((time.trusted(), time.shared().ceiling()), (Some(day(1)), None));
        }
    }

    #[test]
    fn a_jump_counts_only_backwards_until_it_is_confirmed() {
        let (clock, time) = start(1);
        time.set_alone();
        clock.jump_wall(STOPPED);
        assert_eq!(time.trusted(), Some(day(0)));
        clock.jump_wall(STOPPED + DAY * 9);
        assert_eq!(time.trusted(), Some(day(1)));
        time.confirm();
        assert_eq!(time.trusted(), Some(day(9)));
    }
}
