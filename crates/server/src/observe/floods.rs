//! Warnings of one code come only so often. Whoever collects lines drops those of a process that writes too many, and
//! with them the one that would have said what happened.
//!
//! Not here: lines that nobody takes (`relay`).

use std::collections::BTreeMap;
use std::time::Duration;

/// So many warnings of one code are written in a [`WINDOW`]; after them, those whose count is a power of two.
const WARNINGS_MAX: u64 = 512;
const WINDOW: Duration = Duration::from_secs(60);

/// By code, of which the register has a few hundred.
#[derive(Debug, Default)]
pub(super) struct Floods(BTreeMap<String, Flood>);

#[derive(Debug, Default)]
struct Flood {
    /// When the window began, by the wall clock, and how many have come in it.
    since: Duration,
    count: u64,
    left_out: u64,
}

impl Floods {
    /// How many were left out before this warning; `None`: it is left out too.
    pub(super) fn admit(&mut self, code: &str, now: Duration) -> Option<u64> {
        let flood = self.0.entry(code.to_owned()).or_default();
        if now.abs_diff(flood.since) >= WINDOW {
            (flood.since, flood.count) = (now, 0);
        }
        flood.count += 1;
        if flood.count <= WARNINGS_MAX || flood.count.is_power_of_two() {
            return Some(std::mem::take(&mut flood.left_out));
        }
        flood.left_out += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_and_keeps_no_other_code_from_being_written() {
        let (mut floods, now) = (Floods::default(), 10 * WINDOW);
        let written: Vec<u64> = (0..3_000).filter_map(|_| floods.admit("OL-3006", now)).collect();
        assert_eq!(written, [vec![0; 512], vec![511, 1_023]].concat());
        assert_eq!(floods.admit("OL-3021", now), Some(0));
        assert_eq!(floods.admit("OL-3006", now - WINDOW), Some(952), "also where the clock was set back");
    }
}
