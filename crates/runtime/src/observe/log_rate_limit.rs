//! Rate-limits warnings per code.
//!
//! Log collectors drop lines from a noisy process, which could hide the line that explains a failure.

use std::collections::BTreeMap;
use std::time::Duration;

/// Warnings logged per code in a [`WINDOW`]. Beyond it, only those whose count is a power of two are logged.
const WARNINGS_MAX: u64 = 512;
const WINDOW: Duration = Duration::from_secs(60);

/// Counters by code, bounded by the size of the error catalogue.
#[derive(Debug, Default)]
pub(super) struct LogRateLimiter(BTreeMap<String, Window>);

#[derive(Debug, Default)]
struct Window {
    /// Wall-clock start of the current window.
    since: Duration,
    count: u64,
    left_out: u64,
}

impl LogRateLimiter {
    /// Returns the number of warnings suppressed before this one, or `None` to suppress it too.
    pub(super) fn admit(&mut self, code: &str, now: Duration) -> Option<u64> {
        let window = self.0.entry(code.to_owned()).or_default();
        if now.abs_diff(window.since) >= WINDOW {
            (window.since, window.count) = (now, 0);
        }
        window.count += 1;
        if window.count <= WARNINGS_MAX || window.count.is_power_of_two() {
            return Some(std::mem::take(&mut window.left_out));
        }
        window.left_out += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_warnings_are_counted_and_other_codes_are_unaffected() {
        let (mut rate_limiter, now) = (LogRateLimiter::default(), 10 * WINDOW);
        let written: Vec<u64> = (0..3_000).filter_map(|_| rate_limiter.admit("OL-3006", now)).collect();
        assert_eq!(written, [vec![0; 512], vec![511, 1_023]].concat());
        assert_eq!(rate_limiter.admit("OL-3021", now), Some(0));
        assert_eq!(
            rate_limiter.admit("OL-3006", now - WINDOW),
            Some(952),
            "also where the clock was set back"
        );
    }
}
