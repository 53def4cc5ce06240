//! Decides when a version keeps failing on this node, so that the scheduler tries another.
//!
//! The verdict outlives the assignment and a change of catalog leader, so the instance does not come straight back.

use std::time::Duration;

use engine::catalog::services::{Service, ServiceVersion};

use crate::hosting::calls::Failing;

/// Older failures are forgotten, and the node is then tried again.
const WINDOW: Duration = Duration::from_secs(600);
const FAILURES_MAX: usize = 5;
/// Two consecutive failures are enough if the second attempt took this long.
const SLOW_ATTEMPT: Duration = Duration::from_secs(30);

/// The recent failures of one version.
#[derive(Debug, Default)]
pub(super) struct Failures {
    version: Option<ServiceVersion>,
    times: Vec<Duration>,
    /// The last cause, once there were too many.
    verdict: Option<String>,
}

impl Failures {
    pub(super) fn record(&mut self, version: &ServiceVersion, cause: &str, consecutive: u32, now: Duration) {
        if self.version.as_ref() != Some(version) {
            *self = Self { version: Some(version.clone()), ..Self::default() };
        }
        let is_slow = consecutive > 1 && self.times.last().is_some_and(|last| *last + SLOW_ATTEMPT <= now);
        self.times.retain(|at| now < *at + WINDOW);
        self.times.push(now);
        self.verdict = (is_slow || self.times.len() >= FAILURES_MAX).then(|| cause.to_owned());
    }

    /// The failures still count towards the next verdict.
    pub(super) fn recovered(&mut self) {
        self.verdict = None;
    }

    /// A deleted or recreated service starts afresh.
    pub(super) fn retain(&mut self, service: Option<&Service>) {
        let active = service.filter(|it| it.deleted.is_none());
        if !active.zip(self.version.as_ref()).is_some_and(|(it, version)| it.versions.contains(version)) {
            *self = Self::default();
        }
    }

    pub(super) fn verdict(&self, now: Duration) -> Option<Failing> {
        let (version, cause) = (self.version.as_ref()?.number, self.verdict.clone()?);
        (now < *self.times.last()? + WINDOW).then_some(Failing { version, cause })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Failures are (second, consecutive count).
    fn keeps_failing(history: &[(u64, u32)], now: u64) -> bool {
        let mut failures = Failures::default();
        for (at, consecutive) in history {
            failures.record(&ServiceVersion::default(), "exited", *consecutive, Duration::from_secs(*at));
        }
        failures.verdict(Duration::from_secs(now)).is_some()
    }

    #[test]
    fn frequent_or_slow_failures_count_until_they_are_old() {
        let every = |seconds: u64| [0, 1, 2, 3, 4].map(|it: u64| (it * seconds, 1));
        assert!(keeps_failing(&every(60), 240) && !keeps_failing(&every(60)[..4], 240));
        assert!(!keeps_failing(&every(60), 840) && !keeps_failing(&every(200), 800));
        assert!(keeps_failing(&[(60, 1), (120, 2)], 120) && !keeps_failing(&[(0, 1), (1, 2)], 120));
    }
}
