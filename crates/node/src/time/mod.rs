//! A node's time: its [`TrustedTime`], and the record of when it last ran.

mod downtimes;
mod trusted;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::serving::clocks::AGREES;
use engine::time::{StoredTimestamp, Timestamp};
use partition::clock::timestamp;
use platform::{Clock, Disk, Mode};
use prost::Message as _;
use runtime::config::Config;

use self::downtimes::Downtimes;
pub use self::trusted::{SigningClock, TimeStatus, TrustedTime};
use crate::Platform;
use crate::system::files::replace;

/// When the node last ran. The logs alone would make an idle node look stopped.
const RECORD: &str = "log/last-run";

/// A smaller difference between two times does not affect health.
pub const FAR: Duration = Duration::from_secs(60);

/// The contents of [`RECORD`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct LastRun {
    #[prost(message, required, tag = "1")]
    at: StoredTimestamp,
    #[prost(message, required, tag = "2")]
    unconfirmed: Downtimes,
}

/// The time of a starting node.
pub(crate) fn open(config: &Config, platform: &Platform) -> Arc<TrustedTime> {
    let time = TrustedTime::new(Arc::clone(&platform.clock), config.node.downtime_max);
    // Without the record, the logs decide.
    if let Some(LastRun { at, unconfirmed }) = read_record(platform, &config.node.data_dir) {
        time.resume(unconfirmed);
        time.observe_stored(at.into());
    }
    Arc::new(time)
}

fn read_record(platform: &Platform, data_dir: &Path) -> Option<LastRun> {
    let bytes = platform.disk.open(&data_dir.join(RECORD), Mode::Read).and_then(|it| it.read_all()).ok()?;
    LastRun::decode(&bytes[..]).ok()
}

impl TrustedTime {
    /// The wall clock, unless the seed nodes contradict it or the time is held. It follows a jump at once, so nothing
    /// may be deleted by it.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock_within(AGREES)
    }

    /// The reading of [`Self::clock`], for comparing with the clocks of users and other clusters.
    pub fn time_of_day(&self) -> Timestamp {
        timestamp(self.clock().wall())
    }

    /// Records that the node runs at `now`. It blocks.
    pub(crate) fn write_record(&self, disk: &dyn Disk, data_dir: &Path, now: Timestamp) {
        let path = data_dir.join(RECORD);
        let record = LastRun { at: now.into(), unconfirmed: self.unconfirmed() };
        if let Err(error) = replace(disk, &path, &record.encode_to_vec()) {
            tracing::debug!(%error, "the next start may overestimate the downtime");
        }
    }
}
