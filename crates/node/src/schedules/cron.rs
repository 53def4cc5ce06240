//! Cron expressions, evaluated in a time zone.
//!
//! With five fields, a day matches if either day field does, provided that both are restricted and neither
//! starts with `*`. Six fields start with the second, and both day fields must always match.
//!
//! Across daylight saving changes, an expression that matches every hour follows real time, so its interval
//! stays constant. Otherwise a skipped time fires when the clocks jump over it, and a repeated time fires
//! only the first time.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan as _};

use super::cron_field::{Dialect, FIELDS, Selection};

/// Iteration limit of a search: more than enough for years of non-matching days.
const STEPS_MAX: u32 = 20_000;

const NICKNAMES: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];

/// A parsed expression, with one bit per matching value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cron {
    seconds: u64,
    minutes: u64,
    hours: u64,
    days: Selection,
    months: u64,
    weekdays: Selection,
    day_rule: DayRule,
}

/// Which of the two day fields must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DayRule {
    Both,
    Either,
}

/// Masks that match every hour, day and weekday.
const EVERY_HOUR: u64 = (1 << 24) - 1;
const EVERY_DAY: u64 = (1 << 32) - 2;
const EVERY_WEEKDAY: u64 = (1 << 7) - 1;

impl Cron {
    /// Parses an expression. The error names the invalid field.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('@') {
            return Self::parse_nickname(text.trim());
        }
        let mut texts: Vec<&str> = text.split_whitespace().collect();
        let (dialect, first_position) = match texts.len() {
            5 => {
                texts.insert(0, "0");
                (Dialect::Vixie, 0)
            }
            6 => (Dialect::NCrontab, 1),
            count => {
                return Err(format!(
                    "{text:?} has {count} fields, not 5 or 6: [second,] minute, hour, day, month, weekday"
                ));
            }
        };
        let mut fields = [Selection::default(); 6];
        for (index, field) in FIELDS.into_iter().enumerate() {
            fields[index] = field
                .parse(texts[index], dialect)
                .map_err(|why| format!("field {}, {why}", index + first_position))?;
        }
        let [seconds, minutes, hours, days, months, weekdays] = fields;
        let has_star = texts[3].starts_with('*') || texts[5].starts_with('*');
        let both_restrict = !has_star && days.values != EVERY_DAY && weekdays.values != EVERY_WEEKDAY;
        let cron = Self {
            seconds: seconds.values,
            minutes: minutes.values,
            hours: hours.values,
            days,
            months: months.values,
            weekdays,
            day_rule: if both_restrict && dialect == Dialect::Vixie {
                DayRule::Either
            } else {
                DayRule::Both
            },
        };
        let ever = cron.next_after(Timestamp::UNIX_EPOCH, &TimeZone::UTC);
        ever.map(|_| cron).ok_or_else(|| format!("{text:?} matches no calendar date"))
    }

    fn parse_nickname(text: &str) -> Result<Self, String> {
        let Some((_, fields)) = NICKNAMES.iter().find(|(name, _)| text.eq_ignore_ascii_case(name)) else {
            let names = NICKNAMES.map(|(name, _)| name).join(", ");
            return Err(format!("{text:?} is not one of {names}; for an interval, use `every`"));
        };
        Self::parse(fields)
    }

    /// Rejects a step that exceeds its field's range, such as `*/90` for minutes, which would fire whenever the field
    /// wraps. [`Self::parse`] accepts it, since stored schedules may have one.
    pub fn check_steps(text: &str) -> Result<(), String> {
        for (field, values) in text.split_whitespace().rev().zip(FIELDS.iter().rev().map(|it| it.count)) {
            let mut steps = field.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
            if steps.any(|step| step > values) {
                return Err(format!(
                    "{field:?} has a step above {values}, and would tick more often; use an interval"
                ));
            }
        }
        Ok(())
    }

    /// The first tick after a time.
    pub fn next_after(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        if self.hours == EVERY_HOUR {
            self.next_by_real_time(after, zone)
        } else {
            self.next_by_clock(after, zone)
        }
    }

    /// An upper bound on the number of ticks in `span`.
    pub fn most_in(&self, span: Duration) -> u64 {
        let (minutes, hours) = (u64::from(self.minutes.count_ones()), u64::from(self.hours.count_ones()));
        // The span may cover its first and last hour or day only partly.
        let by_hour = (span.as_secs() / 3_600 + 2) * minutes;
        let by_day = (span.as_secs() / 86_400 + 2) * minutes * hours;
        by_hour.min(by_day) * u64::from(self.seconds.count_ones())
    }

    /// The next second at which the clock matches.
    fn next_by_real_time(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let mut at = Timestamp::from_second(after.as_second() + 1).ok()?.to_zoned_datetime(zone.clone());
        for _ in 0..STEPS_MAX {
            if !self.is_day(at.date()) {
                let next = self.next_date(at.date())?.to_datetime(Time::midnight());
                at = next.to_zoned_datetime(zone.clone()).ok()?;
            } else if let Some(second) = self.seconds_left(at.time()).next() {
                return at.timestamp().checked_add(i64::from(second - at.second()).seconds()).ok();
            } else {
                at = at.checked_add(i64::from(60 - at.second()).seconds()).ok()?;
            }
        }
        None
    }

    /// The next match in local time, searching as if the zone's offset never changed.
    fn next_by_clock(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        // Do not skip to the next minute: the offset may change at that instant.
        let mut at = zone.to_datetime(after);
        at = at.with().subsec_nanosecond(0).build().ok()?;
        for _ in 0..STEPS_MAX {
            if !self.is_day(at.date()) {
                at = self.next_date(at.date())?.to_datetime(Time::midnight());
            } else if !bit(self.hours, at.hour()) {
                at = at.date().at(at.hour(), 0, 0, 0).checked_add(1.hour()).ok()?;
            } else {
                let times = self
                    .seconds_left(at.time())
                    .map(move |second| at.date().at(at.hour(), at.minute(), second, 0));
                let tick = times.filter_map(|time| first_time(time, zone)).find(|tick| *tick > after);
                if tick.is_some() {
                    return tick;
                }
                at = at.checked_add(i64::from(60 - at.second()).seconds()).ok()?;
            }
        }
        None
    }

    /// The matching seconds from `time` to the end of its minute.
    fn seconds_left(&self, time: Time) -> impl Iterator<Item = i8> {
        let end = if bit(self.minutes, time.minute()) { 60 } else { 0 };
        (time.second()..end).filter(move |second| bit(self.seconds, *second))
    }

    /// The next day, or the first day of the next month if this month does not match.
    fn next_date(&self, date: Date) -> Option<Date> {
        if self.has_month(date) { date.tomorrow().ok() } else { date.last_of_month().tomorrow().ok() }
    }

    fn has_month(&self, date: Date) -> bool {
        bit(self.months, date.month())
    }

    fn is_day(&self, date: Date) -> bool {
        let (number, days_left) = (date.weekday().to_sunday_zero_offset(), date.days_in_month() - date.day());
        let day = bit(self.days.values, date.day()) || bit(self.days.floating, days_left);
        let weekday = bit(self.weekdays.values, number)
            || bit(self.weekdays.floating, 7 * ((date.day() - 1) / 7 + 1) + number)
            || days_left < 7 && bit(self.weekdays.floating, number);
        let is_day = match self.day_rule {
            DayRule::Both => day && weekday,
            DayRule::Either => day || weekday,
        };
        is_day && self.has_month(date)
    }
}

/// The first occurrence of a local time or, if it falls in a gap, the instant of the transition.
fn first_time(at: DateTime, zone: &TimeZone) -> Option<Timestamp> {
    let ambiguous = zone.to_ambiguous_timestamp(at);
    match ambiguous.offset() {
        AmbiguousOffset::Unambiguous { .. } | AmbiguousOffset::Fold { .. } => ambiguous.compatible().ok(),
        AmbiguousOffset::Gap { .. } => {
            let before = ambiguous.earlier().ok()?;
            zone.following(before).next().map(|transition| transition.timestamp())
        }
    }
}

fn bit(bits: u64, value: i8) -> bool {
    u32::try_from(value).is_ok_and(|value| bits >> value & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(expression: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
        let cron = Cron::parse(expression).expect("it parses");
        let zone = TimeZone::get(zone).expect("there is such a zone");
        let mut at: Timestamp = after.parse().expect("a time");
        let mut found = Vec::new();
        for _ in 0..count {
            at = cron.next_after(at, &zone).expect("there is a next one");
            found.push(at.to_string());
        }
        found
    }

    #[test]
    fn fields_take_numbers_names_ranges_steps_and_lists() {
        assert_eq!(
            ticks("*/20 9-10 * * mon-fri", "UTC", "2026-11-20T10:30:00Z", 3),
            ["2026-11-20T10:40:00Z", "2026-11-23T09:00:00Z", "2026-11-23T09:20:00Z"]
        );
        assert_eq!(
            ticks("0 0 29 FEB *", "UTC", "2026-11-21T00:00:00Z", 2),
            ["2028-02-29T00:00:00Z", "2032-02-29T00:00:00Z"]
        );
        assert_eq!(
            ticks("30 6 1,15 * 7", "UTC", "2026-11-01T06:30:00Z", 2),
            ["2026-11-08T06:30:00Z", "2026-11-15T06:30:00Z"]
        );
    }

    #[test]
    fn a_range_of_days_may_end_on_sunday() {
        assert_eq!(Cron::parse("0 0 * * sat-sun"), Cron::parse("0 0 * * 0,6"));
        assert_eq!(Cron::parse("0 0 * * sun-sun"), Cron::parse("0 0 * * 0"));
    }

    #[test]
    fn step_of_one_repeats_like_any_other_step() {
        assert_eq!(
            ticks("0/1 * * * *", "UTC", "2026-11-20T10:30:00Z", 2),
            ["2026-11-20T10:31:00Z", "2026-11-20T10:32:00Z"]
        );
    }

    #[test]
    fn tick_just_before_a_dst_gap_does_not_hide_ticks_in_the_gap() {
        assert_eq!(
            ticks("59 1,2 * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", 2),
            ["2026-03-29T00:59:00Z", "2026-03-29T01:00:00Z"]
        );
    }

    #[test]
    fn invalid_expression_is_rejected_with_the_field_name() {
        for (text, field) in [
            ("* * * *", "4 fields"),
            ("60 * * * *", "field 1, minute: \"60\""),
            ("* 5-24 * * *", "field 2, hour"),
            ("* * 0 * *", "field 3, day of the month"),
            ("* * * foo *", "field 4, month"),
            ("* * * * 8", "field 5, day of the week"),
            ("*/0 * * * *", "field 1, minute"),
            ("60 0 0 * * *", "field 1, second"),
            ("0 9 * * ? *", "field 5, month"),
            ("0 0 * * mon#6", "field 5"),
            ("@reboot", "@daily"),
            ("0 0 31 2 *", "no calendar date"),
        ] {
            let error = Cron::parse(text).expect_err("it cannot be");
            assert!(error.contains(field), "{text}: {error}");
        }
    }

    #[test]
    fn tick_in_a_dst_gap_fires_at_the_transition() {
        // Clocks go from 02:00 to 03:00 on 2026-03-29.
        assert_eq!(
            ticks("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", 3),
            ["2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]
        );
        // All ticks in the gap, and one at the transition itself, fire as one.
        assert_eq!(
            ticks("*/20 2,3 * * *", "Europe/Berlin", "2026-03-28T23:00:00Z", 3),
            ["2026-03-29T01:00:00Z", "2026-03-29T01:20:00Z", "2026-03-29T01:40:00Z"]
        );
        // At midnight: from 00:00 to 01:00 on 2026-04-24.
        assert_eq!(
            ticks("30 0 * * *", "Africa/Cairo", "2026-04-23T00:00:00Z", 2),
            ["2026-04-23T22:00:00Z", "2026-04-24T21:30:00Z"]
        );
        // By half an hour: from 02:00 to 02:30 on 2026-10-04.
        assert_eq!(
            ticks("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", 2),
            ["2026-10-03T15:30:00Z", "2026-10-04T15:15:00Z"]
        );
        // A whole day: after the 29th came the 31st of December 2011.
        assert_eq!(
            ticks("0 12 * * *", "Pacific/Apia", "2011-12-29T23:00:00Z", 2),
            ["2011-12-30T10:00:00Z", "2011-12-30T22:00:00Z"]
        );
    }

    #[test]
    fn tick_in_a_repeated_hour_fires_once() {
        // Clocks go from 03:00 back to 02:00 on 2026-10-25.
        assert_eq!(
            ticks("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 2),
            ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]
        );
        assert_eq!(
            ticks("*/30 1-3 * * *", "Europe/Berlin", "2026-10-25T00:00:00Z", 3),
            ["2026-10-25T00:30:00Z", "2026-10-25T02:00:00Z", "2026-10-25T02:30:00Z"]
        );
        // By half an hour: from 02:00 back to 01:30 on 2026-04-05.
        assert_eq!(
            ticks("45 1 * * *", "Australia/Lord_Howe", "2026-04-04T12:00:00Z", 2),
            ["2026-04-04T14:45:00Z", "2026-04-05T15:15:00Z"]
        );
    }

    #[test]
    fn half_hourly_interval_is_constant_across_dst_changes() {
        assert_eq!(
            ticks("*/30 * * * *", "Europe/Berlin", "2026-10-25T00:00:00Z", 4),
            ["2026-10-25T00:30:00Z", "2026-10-25T01:00:00Z", "2026-10-25T01:30:00Z", "2026-10-25T02:00:00Z"]
        );
    }

    #[test]
    fn a_step_is_no_longer_than_its_field() {
        assert_eq!(Cron::check_steps("*/60 */24 */31 */12 */7"), Ok(()));
        for wrong in ["*/90 * * * *", "0 1,*/48 * * *", "0 0 */45 * *"] {
            assert!(Cron::check_steps(wrong).is_err() && Cron::parse(wrong).is_ok(), "{wrong}");
        }
    }

    #[test]
    fn extended_syntax_fires_on_the_right_days() {
        // 2030-01-01 is a Tuesday.
        for (text, expected) in [
            ("@Daily", ["01-02T00:00:00", "01-03T00:00:00"]),
            ("0 9 L * *", ["01-31T09:00:00", "02-28T09:00:00"]),
            ("0 9 L-2 * ?", ["01-29T09:00:00", "02-26T09:00:00"]),
            ("0 9 * * 5L", ["01-25T09:00:00", "02-22T09:00:00"]),
            ("0 9 ? * MON#2", ["01-14T09:00:00", "02-11T09:00:00"]),
            ("0 9 * April Wednesday", ["04-03T09:00:00", "04-10T09:00:00"]),
            ("0 22-4/4 * * *", ["01-01T02:00:00", "01-01T22:00:00"]),
            ("0 9 * * sat-mon/2", ["01-05T09:00:00", "01-07T09:00:00"]),
            ("*/40 * * * * *", ["01-01T00:00:40", "01-01T00:01:00"]),
            ("15 30 9 13 * fri", ["09-13T09:30:15", "12-13T09:30:15"]),
            ("0 0 9 * * 5/2", ["01-04T09:00:00", "01-11T09:00:00"]),
        ] {
            assert_eq!(
                ticks(text, "UTC", "2030-01-01T00:00:00Z", 2),
                expected.map(|it| format!("2030-{it}Z")),
                "{text}"
            );
        }
    }

    #[test]
    fn a_day_field_that_starts_with_a_star_must_match_together_with_the_other() {
        assert_eq!(ticks("0 9 */2 * mon", "UTC", "2030-01-01T00:00:00Z", 1), ["2030-01-07T09:00:00Z"]);
        assert_eq!(ticks("0 9 1-7 * */7", "UTC", "2030-01-01T00:00:00Z", 1), ["2030-01-06T09:00:00Z"]);
    }

    #[test]
    fn seconds_in_a_skipped_hour_fire_once() {
        assert_eq!(
            ticks("10,20 30 2 * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", 2),
            ["2026-03-29T01:00:00Z", "2026-03-30T00:30:10Z"]
        );
    }

    #[test]
    fn random_expressions_fire_at_the_first_matching_second() {
        let random = platform::fault::SimEntropy::new(1);
        for _ in 0..200 {
            let [second, step, from, to, after] =
                [60, 30, 24, 24, 1 << 31].map(|bound| i64::try_from(random.below(bound)).unwrap());
            let text = format!("{second} */{} {from}-{to} * * *", step + 1);
            let matches = |at: &i64| {
                at % 60 == second
                    && at / 60 % 60 % (step + 1) == 0
                    && (at / 3_600 - from).rem_euclid(24) <= (to - from).rem_euclid(24)
            };
            let next = Cron::parse(&text)
                .unwrap()
                .next_after(Timestamp::from_second(after).unwrap(), &TimeZone::UTC);
            assert_eq!(
                next.map(Timestamp::as_second),
                (after + 1..after + 90_000).find(matches),
                "{text} after {after}"
            );
        }
    }
}
