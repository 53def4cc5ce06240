//! The periods in which log time differed from the clock.
//!
//! Log time never jumps, so it needs a while to follow a clock that was set. A restore point is chosen by log time, and
//! an operator names it by the clock.

use std::time::Duration;

use engine::partition::maintenance::ClockSkew;
use engine::time::Timestamp;

use crate::{Archive, Error, time_pairs};

const FOLDER: &str = "skews";
/// Smaller differences also occur between healthy nodes.
pub const TOLERANCE: Duration = Duration::from_secs(2);
/// Log time closes the difference by a tenth of the elapsed time.
const CATCH_UP: u32 = 10;

/// Two readings of one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skew {
    /// Log time.
    pub log: Timestamp,
    /// The leader's clock.
    pub clock: Timestamp,
}

impl Skew {
    /// `None` if `log`, which was read between two readings of the clock, agrees with them.
    pub fn between(before: Timestamp, log: Timestamp, after: Timestamp) -> Option<Self> {
        Some(Self { log, clock: log.max(before).min(after) }).filter(|it| it.size() > TOLERANCE)
    }

    /// The difference.
    pub fn size(self) -> Duration {
        self.log.since(self.clock).max(self.clock.since(self.log))
    }

    /// The first time that it affects, by either reading.
    pub fn start(self) -> Timestamp {
        self.log.min(self.clock)
    }

    /// When log time has caught up at the latest.
    pub fn end(self) -> Timestamp {
        self.clock.plus(self.size() * CATCH_UP)
    }

    /// Whether `later` is what remains of this difference.
    pub fn explains(self, later: Self) -> bool {
        (self.log < self.clock) == (later.log < later.clock)
            && later.size() <= self.size() + TOLERANCE
            && (self.start()..=self.end()).contains(&later.clock)
    }

    /// Adds it to an archive.
    pub async fn record(self, archive: &Archive) -> Result<(), Error> {
        time_pairs::add(archive, FOLDER, [self.log, self.clock]).await
    }
}

impl From<ClockSkew> for Skew {
    fn from(ClockSkew { log, clock }: ClockSkew) -> Self {
        Self { log: log.into(), clock: clock.into() }
    }
}

impl From<Skew> for ClockSkew {
    fn from(Skew { log, clock }: Skew) -> Self {
        Self { log: log.into(), clock: clock.into() }
    }
}

/// Oldest first, with one for all the leaders that have recorded the same difference.
pub async fn load(archive: &Archive) -> Result<Vec<Skew>, Error> {
    let pairs = time_pairs::list(archive, FOLDER).await?;
    let mut skews = Vec::from_iter(pairs.into_iter().map(|[log, clock]| Skew { log, clock }));
    skews.dedup_by(|later, kept| {
        kept.explains(*later) && later.end().since(kept.end()) <= TOLERANCE * CATCH_UP
    });
    Ok(skews)
}

/// Deletes those that ended before the oldest restore point that retention keeps.
pub async fn prune(archive: &Archive) -> Result<(), Error> {
    time_pairs::prune(archive, FOLDER, |[log, clock]| Skew { log, clock }.end()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_read_is_no_skew_and_a_skew_lasts_until_log_time_has_caught_up() {
        let at = |second| Timestamp::new(second, 0);
        let skews = [90, 98, 105, 112, 120].map(|log| Skew::between(at(100), at(log), at(110)));
        let periods = skews.map(|it| it.map(|it| (it.start().seconds(), it.end().seconds())));
        assert_eq!(periods, [Some((90, 200)), None, None, None, Some((110, 210))]);
        let explains = |(log, clock)| skews[0].unwrap().explains(Skew { log: at(log), clock: at(clock) });
        assert_eq!(
            [(145, 150), (155, 150), (120, 150), (295, 300)].map(explains),
            [true, false, false, false]
        );
    }
}
