//! Decides whether a due tick runs, is skipped or waits.
//!
//! The functions are pure, and shared by the server and the simulator.

use std::time::Duration;

use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::{CatchUp, FireSchedule, Overlap, Run, Spec};
use engine::time::{StoredTimestamp, Timestamp};
use jiff::tz::TimeZone;

use super::cron::Cron;

/// Maximum ticks skipped by one command. The next command continues from there.
const SKIPPED_MAX: u32 = 10_000;
/// Catching up on all missed ticks runs only this many of the latest. A server that was down for a year must not start
/// half a million runs.
pub const MADE_UP_MAX: usize = 1_000;

/// The status of the previous run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Previous {
    /// The previous run has not finished.
    Open,
    /// Not found: its start is in flight, or it was purged. That will be known soon.
    Unseen,
    /// It finished at this time, or [`Timestamp::ZERO`] if there was no run or the time is unknown.
    Ended(Timestamp),
}

/// The first tick after a time; `None` if no tick is left.
pub fn next_after(spec: &Spec, after: Timestamp) -> Option<Timestamp> {
    let start = spec.start_at.map(Timestamp::from);
    // A tick may be at the start itself.
    let after = start.map_or(after, |start| after.max(start.minus(Duration::from_nanos(1))));
    let next = match (&spec.cron, spec.every) {
        (Some(cron), _) => {
            let zone = zone(&spec.zone)?;
            let after = jiff::Timestamp::new(after.seconds(), after.nanos()).ok()?;
            let next = Cron::parse(cron).ok()?.next_after(after, &zone)?;
            Timestamp::new(next.as_second(), 0)
        }
        (None, Some(every)) => every_after(start, every, after)?,
        (None, None) => return None,
    };
    let end = spec.end_at.map(Timestamp::from);
    Some(next).filter(|next| end.is_none_or(|end| *next < end))
}

/// Whether this binary can parse the expression and zone. If not, the schedule would appear to have no next tick.
pub fn is_readable(spec: &Spec) -> bool {
    spec.cron.as_ref().is_none_or(|cron| Cron::parse(cron).is_ok() && zone(&spec.zone).is_some())
}

/// Looks up a time zone. An empty name means UTC.
pub fn zone(name: &str) -> Option<TimeZone> {
    if name.is_empty() { Some(TimeZone::UTC) } else { TimeZone::get(name).ok() }
}

/// Translates a Windows time zone name, such as `W. Europe Standard Time`. Other names are unchanged.
pub fn iana_zone_name(name: &str) -> &str {
    match name.parse::<windows_timezones::WindowsTimezone>() {
        Ok(windows) if zone(name).is_none() => windows.tzdb_id(),
        Ok(_) | Err(_) => name,
    }
}

/// Intervals count from the start time, or else from the Unix epoch, so that they do not drift.
fn every_after(start: Option<Timestamp>, every: u64, after: Timestamp) -> Option<Timestamp> {
    let anchor = start.unwrap_or(Timestamp::ZERO);
    if after < anchor {
        return Some(anchor);
    }
    let passed = after.since(anchor).as_secs() / every.max(1) + 1;
    Some(anchor.plus(Duration::from_secs(passed.checked_mul(every)?)))
}

/// The command to propose for a tick that is due at `now`. `None` if there is nothing to propose yet.
pub fn fire(view: &ScheduleView, previous: Previous, now: Timestamp) -> Option<FireSchedule> {
    let first = view.next.filter(|tick| *tick <= now)?;
    let overlap = Overlap::try_from(view.spec.overlap).unwrap_or(Overlap::Skip);
    // Catch-up runs are sequential.
    let is_made_up = view.spec.catch_up == i32::from(CatchUp::All) && view.behind_at >= Some(first);
    // The tick was missed during an outage, which may be the only reason why the previous run is still open.
    let is_owed = view.spec.catch_up != i32::from(CatchUp::Skip)
        && is_missed(&view.spec, first, now)
        && view.fired.is_none_or(|fired| fired < first);
    let waits = overlap == Overlap::Wait || (overlap == Overlap::Skip && (is_made_up || is_owed));
    let (run, mut skipped, next) = match previous {
        _ if view.is_next_unknown() => (None, 0, next_after(&view.spec, first)),
        Previous::Unseen => return None,
        Previous::Open if waits => return None,
        Previous::Ended(at) if waits => choose(&view.spec, (first, at), now),
        Previous::Open | Previous::Ended(_) => choose(&view.spec, (first, Timestamp::ZERO), now),
    };
    let is_held = overlap == Overlap::Skip && previous == Previous::Open;
    skipped += u32::from(is_held && run.is_some());
    let run = run.filter(|_| !is_held).map(|tick| run_of(&view.name, tick));
    Some(FireSchedule {
        name: view.name.clone(),
        generation: view.generation,
        tick: first.into(),
        run,
        skipped,
        next: next.map(StoredTimestamp::from),
    })
}

/// Whether the command drops missed ticks because they exceed the catch-up limit.
pub fn drops_missed_ticks(spec: &Spec, command: &FireSchedule) -> bool {
    // One skip may be due to an overlap with the previous run instead.
    let held = u32::from(command.run.is_none());
    CatchUp::try_from(spec.catch_up) == Ok(CatchUp::All) && command.skipped > held
}

/// The tick that is `MADE_UP_MAX` ticks later, if it is due too. In that case `tick` is too old to catch up on.
fn too_far_ahead(spec: &Spec, tick: Timestamp, now: Timestamp) -> Option<Timestamp> {
    let span = now.since(tick);
    let most = match (&spec.cron, spec.every) {
        (Some(cron), _) => Cron::parse(cron).map_or(0, |cron| cron.most_in(span)),
        (None, every) => span.as_secs() / every.unwrap_or(1).max(1),
    };
    // Count exactly only if the upper bound reaches the limit.
    let may_be = usize::try_from(most).unwrap_or(usize::MAX) >= MADE_UP_MAX;
    may_be
        .then(|| std::iter::successors(Some(tick), |tick| next_due(spec, *tick, now)).nth(MADE_UP_MAX))
        .flatten()
}

fn is_missed(spec: &Spec, tick: Timestamp, now: Timestamp) -> bool {
    tick.plus(Duration::from_secs(spec.grace)) < now
}

fn next_due(spec: &Spec, after: Timestamp, now: Timestamp) -> Option<Timestamp> {
    next_after(spec, after).filter(|next| *next <= now)
}

/// Returns the tick to run, the number to skip, and the next tick. The last tick that waited for a run counts as due
/// when that run `ended`.
fn choose(
    spec: &Spec,
    (first, ended): (Timestamp, Timestamp),
    now: Timestamp,
) -> (Option<Timestamp>, u32, Option<Timestamp>) {
    let catch_up = CatchUp::try_from(spec.catch_up).unwrap_or(CatchUp::Skip);
    let mut ahead = if catch_up == CatchUp::All { too_far_ahead(spec, first, now) } else { None };
    let (mut tick, mut skipped) = (first, 0);
    loop {
        let next = next_after(spec, tick);
        let later_is_due = next.is_some_and(|next| next <= now);
        let runs = match catch_up {
            CatchUp::All => ahead.is_none(),
            CatchUp::One => !later_is_due || !is_missed(spec, tick, now),
            CatchUp::Skip => !is_missed(spec, if later_is_due { tick } else { tick.max(ended) }, now),
        };
        match next {
            _ if runs => return (Some(tick), skipped, next),
            Some(next) if next <= now && skipped + 1 < SKIPPED_MAX => {
                skipped += 1;
                tick = next;
                ahead = ahead.and_then(|ahead| next_due(spec, ahead, now));
            }
            next => return (None, skipped + 1, next),
        }
    }
}

/// The run for a tick, with a deterministic id.
fn run_of(name: &str, tick: Timestamp) -> Run {
    let instance = instance_id(name, tick);
    let execution = blake3::hash(instance.as_bytes()).to_hex().chars().take(32).collect();
    Run { tick: tick.into(), instance, execution }
}

/// The id of the instance that a tick starts.
pub fn instance_id(name: &str, tick: Timestamp) -> String {
    let at = jiff::Timestamp::from_second(tick.seconds()).unwrap_or(jiff::Timestamp::MAX);
    format!("{name}:{at}")
}

/// Determines over several reads whether the start of a schedule's last run was delivered, after which a missing
/// instance must have been purged. Delivery is ordered, so this holds once all messages that were pending at the first
/// read are acknowledged.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The schedule's run count at the first read.
    started: u64,
    /// The first message that is certain to follow that start.
    behind: Option<u64>,
    /// Since when a tick has waited only for this delivery. That wait does not count against its grace period.
    pub(super) awaited_since: Option<Timestamp>,
}

impl Arrival {
    pub(super) fn is_sure(&mut self, view: &ScheduleView) -> bool {
        if std::mem::replace(&mut self.started, view.started) != view.started {
            self.behind = None;
        }
        view.unacknowledged.is_empty()
            || view.unacknowledged.start >= *self.behind.get_or_insert(view.unacknowledged.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVER: Previous = Previous::Ended(Timestamp::ZERO);

    fn view(catch_up: CatchUp, overlap: Overlap, next: i64) -> ScheduleView {
        let spec = Spec {
            every: Some(60),
            grace: 30,
            catch_up: catch_up.into(),
            overlap: overlap.into(),
            ..Spec::default()
        };
        ScheduleView {
            name: "nightly".to_owned(),
            spec,
            generation: 3,
            paused: None,
            next: Some(at(next)),
            last: None,
            fired: None,
            triggered: None,
            behind_at: None,
            as_of: None,
            unacknowledged: 0..0,
            last_instance: String::new(),
            started: 0,
            skipped: 0,
            created: at(0),
            updated: at(0),
        }
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::new(seconds, 0)
    }

    /// The tick to run, the number skipped, and the next tick.
    fn planned(view: &ScheduleView, previous: Previous, now: i64) -> Option<(Option<i64>, u32, Option<i64>)> {
        let fire = fire(view, previous, at(now))?;
        let seconds = |moment: StoredTimestamp| moment.seconds;
        Some((fire.run.map(|run| seconds(run.tick)), fire.skipped, fire.next.map(seconds)))
    }

    #[test]
    fn tick_does_not_fire_before_it_is_due() {
        let view = view(CatchUp::All, Overlap::Allow, 120);
        assert_eq!(planned(&view, OVER, 119), None);
        assert_eq!(planned(&view, OVER, 120), Some((Some(120), 0, Some(180))));
    }

    #[test]
    fn missed_ticks_are_skipped_run_once_or_all_run() {
        let missed = |catch_up| planned(&view(catch_up, Overlap::Allow, 60), OVER, 300);
        assert_eq!(missed(CatchUp::All), Some((Some(60), 0, Some(120))));
        assert_eq!(missed(CatchUp::One), Some((Some(300), 4, Some(360))));
        assert_eq!(missed(CatchUp::Skip), Some((Some(300), 4, Some(360))));
        let late = planned(&view(CatchUp::Skip, Overlap::Allow, 60), OVER, 350);
        assert_eq!(late, Some((None, 5, Some(360))), "the last one is missed too");
        let late = planned(&view(CatchUp::One, Overlap::Allow, 60), OVER, 350);
        assert_eq!(late, Some((Some(300), 4, Some(360))));
    }

    /// Fires until no tick is due. Returns the numbers of ticks run and dropped.
    fn made_up(mut view: ScheduleView, now: i64) -> (usize, u64) {
        let (mut runs, mut aborted) = (0, 0);
        while let Some(command) = fire(&view, OVER, at(now)) {
            assert_eq!(drops_missed_ticks(&view.spec, &command), command.skipped > 0);
            runs += usize::from(command.run.is_some());
            aborted += u64::from(command.skipped);
            view.next = command.next.map(Timestamp::from);
        }
        (runs, aborted)
    }

    #[test]
    fn catch_up_runs_only_the_last_thousand_missed_ticks() {
        let mut view = view(CatchUp::All, Overlap::Allow, 60);
        let last = i64::try_from(MADE_UP_MAX).unwrap() * 60;
        assert_eq!(made_up(view.clone(), last), (MADE_UP_MAX, 0));
        assert_eq!(made_up(view.clone(), last + 60), (MADE_UP_MAX, 1));
        assert_eq!(made_up(view.clone(), last + 60 * 25_000), (MADE_UP_MAX, 25_000));
        view.spec = Spec { every: None, cron: Some("0 * * * *".to_owned()), ..view.spec };
        view.next = Some(at(3_600));
        assert_eq!(made_up(view, last * 60 + 3_600 * 5), (MADE_UP_MAX, 5), "an hour apart");
    }

    #[test]
    fn overlap_policy_decides_whether_an_open_run_blocks_the_next() {
        let held = |overlap| planned(&view(CatchUp::All, overlap, 60), Previous::Open, 60);
        assert_eq!(held(Overlap::Allow), Some((Some(60), 0, Some(120))));
        assert_eq!(held(Overlap::Skip), Some((None, 1, Some(120))));
        assert_eq!(held(Overlap::Wait), None);
    }

    #[test]
    fn waiting_for_a_run_does_not_make_a_tick_missed() {
        let waited =
            |ended, now| planned(&view(CatchUp::Skip, Overlap::Wait, 60), Previous::Ended(at(ended)), now);
        assert_eq!(waited(110, 111), Some((Some(60), 0, Some(120))));
        assert_eq!(waited(230, 231), Some((Some(180), 2, Some(240))), "the last one alone");
        assert_eq!(waited(65, 111), Some((None, 1, Some(120))), "no leader ran when it ended");
    }

    #[test]
    fn catching_up_one_run_keeps_the_ticks_that_are_not_missed() {
        let mut view = view(CatchUp::One, Overlap::Allow, 60);
        view.spec.grace = 90;
        assert_eq!(planned(&view, OVER, 250), Some((Some(180), 2, Some(240))));
    }

    #[test]
    fn catch_up_ticks_run_sequentially() {
        let view = ScheduleView { behind_at: Some(at(300)), ..view(CatchUp::All, Overlap::Skip, 120) };
        assert_eq!(planned(&view, Previous::Open, 300), None);
        assert_eq!(planned(&view, OVER, 310), Some((Some(120), 0, Some(180))));
        let later = ScheduleView { next: Some(at(360)), fired: Some(at(490)), ..view };
        assert_eq!(planned(&later, Previous::Open, 500), Some((None, 1, Some(420))), "it came while one ran");
    }

    #[test]
    fn run_kept_open_by_an_outage_does_not_skip_catch_up_ticks() {
        let after_outage = |catch_up, previous| {
            planned(
                &ScheduleView { fired: Some(at(60)), ..view(catch_up, Overlap::Skip, 120) },
                previous,
                310,
            )
        };
        let ended = Previous::Ended(at(305));
        assert_eq!(after_outage(CatchUp::All, Previous::Open), None);
        assert_eq!(after_outage(CatchUp::All, ended), Some((Some(120), 0, Some(180))));
        assert_eq!(after_outage(CatchUp::One, Previous::Open), None);
        assert_eq!(after_outage(CatchUp::One, ended), Some((Some(300), 3, Some(360))));
        assert_eq!(after_outage(CatchUp::Skip, Previous::Open), Some((None, 4, Some(360))));
    }

    #[test]
    fn next_tick_is_recomputed_after_a_change_races_with_a_tick() {
        let mut view = view(CatchUp::One, Overlap::Wait, 60);
        (view.last, view.next) = (Some(at(60)), Some(Timestamp::new(60, 1)));
        assert_eq!(planned(&view, Previous::Open, 61), Some((None, 0, Some(120))));
    }

    #[test]
    fn ticks_stay_between_start_and_end() {
        let spec = Spec {
            every: Some(60),
            start_at: Some(at(90).into()),
            end_at: Some(at(200).into()),
            ..Spec::default()
        };
        assert_eq!(next_after(&spec, at(0)), Some(at(90)));
        assert_eq!(next_after(&spec, at(90)), Some(at(150)));
        assert_eq!(next_after(&spec, at(150)), None);
        assert_eq!(instance_id("nightly", at(90)), "nightly:1970-01-01T00:01:30Z");
    }

    #[test]
    fn spec_from_a_later_version_is_not_readable() {
        let spec = |cron: &str, zone: &str| Spec {
            cron: Some(cron.to_owned()),
            zone: zone.to_owned(),
            ..Spec::default()
        };
        let specs =
            [spec("0 0 * * *", "Europe/Oslo"), spec("0 0 LW * *", ""), spec("0 0 * * *", "Mars/Gale")];
        assert_eq!(specs.each_ref().map(is_readable), [true, false, false]);
    }

    #[test]
    fn start_is_delivered_once_all_messages_pending_with_it_are_acknowledged() {
        let mut arrival = Arrival::default();
        let mut is_sure = |started, unacknowledged| {
            arrival.is_sure(&ScheduleView {
                started,
                unacknowledged,
                ..view(CatchUp::Skip, Overlap::Skip, 0)
            })
        };
        assert!(!is_sure(1, 5..90) && !is_sure(1, 89..200), "it may be the last of those");
        assert!(is_sure(1, 90..300), "however many have come since");
        assert!(!is_sure(2, 95..301), "that is of another run");
        assert!(is_sure(3, 400..400));
    }

    #[test]
    fn no_tick_is_skipped_for_a_run_that_may_have_been_purged() {
        assert_eq!(fire(&view(CatchUp::Skip, Overlap::Skip, 60), Previous::Unseen, at(60)), None);
    }
}
