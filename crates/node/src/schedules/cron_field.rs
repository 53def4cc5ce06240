//! Parses one field of a cron expression.

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

/// The name and the values of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Field {
    name: &'static str,
    min: u32,
    /// The number of distinct values.
    pub(super) count: u32,
    /// Names of the values from `min` on.
    names: &'static [&'static str],
}

const DAY: Field = Field { name: "day of the month", min: 1, count: 31, names: &[] };
const WEEKDAY: Field = Field { name: "day of the week", min: 0, count: 7, names: &WEEKDAYS };
pub(super) const FIELDS: [Field; 6] = [
    Field { name: "second", min: 0, count: 60, names: &[] },
    Field { name: "minute", min: 0, count: 60, names: &[] },
    Field { name: "hour", min: 0, count: 24, names: &[] },
    DAY,
    Field { name: "month", min: 1, count: 12, names: &MONTHS },
    WEEKDAY,
];

/// The rules that an expression follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Five fields.
    Vixie,
    /// Six fields, as in Azure Functions.
    NCrontab,
}

/// The values that a field selects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// One bit per value.
    pub(super) values: u64,
    /// Days whose date varies by month. `L-n` is bit `n`; weekday `d#n` is bit `7 * n + d`, and `dL` is bit `d`.
    pub(super) floating: u64,
}

impl Field {
    /// The error names the field.
    pub(super) fn parse(self, text: &str, dialect: Dialect) -> Result<Selection, String> {
        let mut selection = Selection::default();
        for part in text.to_ascii_lowercase().split(',') {
            if let Some(bit) = self.floating_day(part) {
                selection.floating |= 1 << bit;
            } else if self.add_range(part, dialect, &mut selection).is_none() {
                let (name, min, max) = (self.name, self.min, self.max());
                return Err(format!("{name}: {text:?} must consist of values from {min} to {max}"));
            }
        }
        Ok(selection)
    }

    /// Sunday is both 0 and 7.
    fn max(self) -> u32 {
        if self == WEEKDAY { 7 } else { self.min + self.count - 1 }
    }

    fn value(self, text: &str) -> Option<u32> {
        let mut names = self.names.iter().zip(self.min..);
        let named = names.find(|(name, _)| text.len() >= 3 && name.starts_with(text)).map(|(_, value)| value);
        named.or_else(|| text.parse().ok().filter(|value| (self.min..=self.max()).contains(value)))
    }

    fn floating_day(self, part: &str) -> Option<u32> {
        if self == DAY {
            if part == "l" {
                Some(0)
            } else {
                part.strip_prefix("l-")?.parse().ok().filter(|days| *days < 31)
            }
        } else if self == WEEKDAY {
            let (day, nth) = match part.split_once('#') {
                Some((day, nth)) => (day, nth.parse::<u32>().ok().filter(|nth| (1..=5).contains(nth))?),
                None => (part.strip_suffix('l')?, 0),
            };
            Some(7 * nth + self.value(day)? % 7)
        } else {
            None
        }
    }

    fn add_range(self, part: &str, dialect: Dialect, selection: &mut Selection) -> Option<()> {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let step = step.parse::<usize>().ok().filter(|step| *step > 0)?;
        let last = if dialect == Dialect::Vixie { self.max() } else { self.min + self.count - 1 };
        let (from, to) = match range.split_once('-') {
            Some((from, to)) => (self.value(from)?, self.value(to)?),
            None if range == "*" || part == "?" && [DAY, WEEKDAY].contains(&self) => (self.min, last),
            None if range == part => (self.value(range)?, self.value(range)?),
            None => (self.value(range)?, last),
        };
        let to = if from > to { to + self.count } else { to };
        for value in (from..=to).step_by(step) {
            selection.values |= 1 << ((value - self.min) % self.count + self.min);
        }
        Some(())
    }
}
